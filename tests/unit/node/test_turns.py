"""Inputs that a driver brings in one turn, before it takes their effects: what came first counts first."""

from __future__ import annotations

from swarm.core.effects import Persist, SendMessage, SendPacket
from swarm.core.ids import NO_BALLOT
from swarm.core.rng import Rng
from swarm.node import Node
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.facts import Completion, digest_of_inputs
from swarm.wire.job_part import JobPart, TaskSpec
from swarm.wire.messages import (
    ANSWER,
    ASK,
    BEAT,
    BEAT_REPLY,
    FACTS,
    HELLO,
    INVENTORY,
    JOB_FORGET,
    KIND_PROGRAM,
    ORDERS,
    RECORD_GIVE,
    REPORT_WANTED,
    VOTE_REQUEST,
)
from tests.audit import check_node
from tests.unit.gossip.gossip_builder import alive
from tests.unit.node.test_core import OTHER, config
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OPTIONS, TWO, bag, chain, output_of


class Leading:
    """A node that leads, and ONE, which follows it and has reported."""

    def __init__(self) -> None:
        self.node = Node(config(), [], Rng("turns"))
        self.node.start([], 0.0)
        self.now = 0.0
        while not self.node.election.is_leader():
            self.wait(0.1)
        self.now += 1.0
        hello: list[object] = [alive(ONE, 1, OTHER), b"digest..", False, 1, 1, True]
        self.node.receive_packet(pack_frame(HELLO, Stamp(ONE, NO_BALLOT, 0), hello), OTHER, self.now)
        self.answer()

    def wait(self, seconds: float) -> None:
        """Let time pass, in which ONE answers the beats."""
        end = self.now + seconds
        while self.now < end:
            self.now = min(self.now + 0.2, end)
            self.node.handle_deadline(self.now)
            self.take()
            stamp = Stamp(ONE, *self.node.election.stamp())
            self.node.receive_packet(pack_frame(BEAT_REPLY, stamp, []), OTHER, self.now)

    def say(self, kind: int, body: list[object]) -> None:
        """ONE says something; nothing is done about it before `take`."""
        stamp = Stamp(ONE, self.node.election.ballot(), 0)
        self.node.receive_message(ONE, pack_frame(kind, stamp, body), self.now)

    def take(self) -> list[tuple[int, list[object]]]:
        """Return the kinds and bodies of what is said to ONE."""
        effects = [
            one for one in self.node.take_effects() if isinstance(one, SendMessage) and one.peer == ONE
        ]
        check_node(self.node)
        frames = [unpack_frame_untrusted(one.payload) for one in effects]
        return [(frame.kind, frame.body) for frame in frames]

    def answer(self) -> None:
        """ONE is asked for a report, and has nothing."""
        ((request, *_),) = [body for kind, body in self.take() if kind == REPORT_WANTED]
        self.say(INVENTORY, [request, [], []])


def test_a_job_is_known_to_who_asks_behind_it() -> None:
    env = Leading()
    env.say(RECORD_GIVE, [JOB, 0, 1, bag(1).to_wire()])
    env.say(ASK, [1, "cancel", {"job": JOB}])
    assert [body[:2] for kind, body in env.take() if kind == ANSWER] == [[1, True]]


def test_a_new_leader_knows_the_facts_of_the_last_node_before_it_chooses_winners() -> None:
    """Two runs of a task had different results, and this node alone knows on which one the job was built."""
    env = Leading()
    env.say(RECORD_GIVE, [JOB, 0, 1, chain(2).to_wire()])
    env.say(FACTS, [JOB, [Completion(0, 1, TWO, b"", 0.1, [output_of("one")], None).to_wire()]])
    env.take()
    env.node.scheduler = env.node.scheduler.lead(env.now)
    env.node.records.on_leader(ME)
    env.node._is_scheduler_new = env.node._members_changed = True
    ((request, *_),) = [body for kind, body in env.take() if kind == REPORT_WANTED]
    two = output_of("two")
    first = Completion(0, 2, ONE, b"", 0.1, [two], None)
    second = Completion(1, 1, ONE, digest_of_inputs([two.digest]), 0.1, [output_of("end")], None)
    env.say(FACTS, [JOB, [first.to_wire(), second.to_wire()]])
    env.say(INVENTORY, [request, [], []])
    env.take()
    assert env.node.scheduler.jobs[JOB].end.verdict == "done"


def test_the_record_of_a_job_that_was_just_forgotten_is_not_copied_on() -> None:
    env = Leading()
    for number in range(2):
        program = TaskSpec(KIND_PROGRAM, "t", -1, bytes(1_000_000), [], 1, OPTIONS, True)
        env.say(RECORD_GIVE, [JOB, number, 2, JobPart(number, {}, [program]).to_wire()])
    env.take()
    while not env.node.scheduler.custody.new_keepers(JOB):
        env.wait(0.1)
    env.now += 0.5
    env.say(JOB_FORGET, [[[JOB, "done"]]])
    env.node.handle_deadline(env.now)
    env.take()
    assert JOB not in env.node.scheduler.jobs


def test_who_is_overtaken_in_the_same_turn_gives_no_orders() -> None:
    """They would carry the ballot of the new leader, and be obeyed."""
    env = Leading()
    env.node.scheduler._takeover.request_report(ONE, env.now)
    counter = env.node.election.ballot()[0]
    news = pack_frame(FACTS, Stamp(ONE, (counter + 1, TWO), 1), [JOB, []])
    env.node.receive_message(ONE, news, env.now)
    assert [kind for kind, _ in env.take() if kind in ORDERS] == []
    assert env.node.counts["orders_late"] == 1


def test_who_wakes_up_after_an_hour_ends_no_session() -> None:
    """Its timers are due in the turn in which it ceases to lead, and news of the client are on their way."""
    env = Leading()
    env.say(RECORD_GIVE, [JOB, 0, 0, bag(1, session=True).to_wire()])
    env.take()
    env.now += 3600.0
    env.node.wake(env.now)
    env.node.handle_deadline(env.now)
    env.take()
    record = env.node.records.record(JOB)
    assert record is not None
    assert not record.is_cancelled


def test_nothing_leaves_with_a_fence_that_is_not_on_disk() -> None:
    """An answer that was decided before a higher fence was heard of is stamped with that fence."""
    node = Node(config(), [], Rng("fence"))
    node.start([], 0.0)
    node.take_effects()
    ask: list[object] = [7, 3, TWO, True]
    node.receive_packet(pack_frame(VOTE_REQUEST, Stamp(TWO, NO_BALLOT, 0), ask), OTHER, 0.1)
    node.receive_packet(pack_frame(BEAT, Stamp(ONE, (5, ONE), 3), [True]), OTHER, 0.1)
    is_written = False
    for effect in node.take_effects():
        if isinstance(effect, Persist) and effect.key == b"fence":
            is_written = True
        elif isinstance(effect, SendPacket):
            assert is_written or unpack_frame_untrusted(effect.payload).stamp.ballot < (5, ONE)
    assert is_written
