"""One leader follows another while a node has things to say: the new one hears all of it, once."""

from __future__ import annotations

from swarm.core.effects import SendPacket, SendToClient
from swarm.core.ids import Ballot, NodeId
from swarm.wire.codec import Body, Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import (
    ANSWER,
    ASK,
    BEAT,
    BEAT_REPLY,
    CLIENT_ACCEPTED,
    CLIENT_CALL,
    CLIENT_REPLY,
    CLIENT_SUBMIT,
    COMPLETIONS,
    FACTS,
    INTENT_CLOSE,
    INVENTORY,
    JOB_INTENT,
    OBJECT_COPIED,
    RECORD_OFFER,
    RECORD_STORE,
    RECORD_STORED,
    REPORT_WANTED,
    STAND,
    VOTE_REPLY,
    VOTE_REQUEST,
)
from tests.unit.node.test_core import BALLOT, CLIENT, OTHER, NodeEnv
from tests.unit.scheduler.scheduler_builder import JOB, ONE, OTHER_JOB, THREE, TWO, bag, failed

NEXT: Ballot = (4, TWO)
CLOSE = pack_frame(CLIENT_CALL, CLIENT, [4, "close", {"job": JOB, "parts": 1}])


class Succession(NodeEnv):
    """A node that follows ONE, and brings several inputs before it acts."""

    def read(
        self, kind: int, body: list[object], sender: NodeId = ONE, ballot: Ballot = BALLOT, beat: int = 6
    ) -> None:
        """Take a message; nothing is done about it before `pump`."""
        self.node.receive_message(sender, pack_frame(kind, Stamp(sender, ballot, beat), body), self.now)

    def lead(self) -> Ballot:
        """Let this node be the leader; return the next ballot of TWO."""
        while not self.node.election.is_leader():
            self.now = max(self.now, self.node.next_deadline())
            self.node.handle_deadline(self.now)
            self.pump()
        return self.node.election.ballot()[0] + 1, TWO


def test_a_session_that_is_closed_behind_the_question_of_a_new_leader() -> None:
    env = Succession()
    env.open()
    env.read(REPORT_WANTED, [1], TWO, NEXT, 1)
    env.node.receive_client(1, CLOSE, env.now)
    env.pump()
    assert env.take(JOB_INTENT, TWO) == [[JOB, INTENT_CLOSE, 1]]
    assert env.take(JOB_INTENT, ONE) == []


def test_a_session_that_is_closed_at_a_leader_just_deposed() -> None:
    env = Succession()
    env.open()
    env.read(REPORT_WANTED, [1], TWO, env.lead(), 1)
    env.node.receive_client(1, CLOSE, env.now)
    env.read(JOB_INTENT, [OTHER_JOB, INTENT_CLOSE, 2])
    env.read(COMPLETIONS, [[]])
    env.pump()
    assert env.take(JOB_INTENT, TWO) == [[JOB, INTENT_CLOSE, 1]]


def test_a_leader_just_deposed_confirms_no_cancel() -> None:
    """Who asked would believe it, and the new leader has had its report before."""
    env = Succession()
    env.receive(RECORD_STORE, [5, JOB, 0, 1, bag(1).to_wire()])
    ballot = env.lead()
    env.read(REPORT_WANTED, [1], TWO, ballot, 1)
    env.read(ASK, [1, "cancel", {"job": JOB}], ONE, (ballot[0] - 1, ONE))
    env.pump()
    assert env.take(ANSWER, ONE) == []


def test_a_part_that_is_kept_behind_the_question_is_offered_to_who_asked() -> None:
    env = Succession()
    env.read(REPORT_WANTED, [1], TWO, NEXT, 1)
    env.read(RECORD_STORE, [5, JOB, 0, 1, bag(1).to_wire()])
    env.pump()
    assert env.take(RECORD_STORED, ONE) == [[5, JOB, 0, True]]
    (offer,) = env.take(RECORD_OFFER, TWO)
    row = Body(Body(offer).take_list()).take_body()
    assert (row.take_bytes(), row.take_list()) == (JOB, [0])


def test_an_object_that_a_client_put_before_the_new_leader_was_trusted() -> None:
    """THREE told of it, so its question in that beat is none of its own life; the next beat is."""
    env = Succession()
    env.read(FACTS, [JOB, []], THREE, NEXT, 7)
    env.read(REPORT_WANTED, [1], TWO, NEXT, 7)
    env.pump()
    assert len(env.take(INVENTORY, TWO)) == 1
    env.node.on_object_put((JOB, 0, 0), b"d" * 16, 100_000, 0, env.now)
    env.pump()
    env.node.receive_packet(pack_frame(BEAT, Stamp(TWO, NEXT, 8), [False]), OTHER, env.now)
    env.pump()
    assert env.node.election.leader() == TWO
    assert env.take(OBJECT_COPIED, TWO) == [[[[JOB, 0, 0, b"d" * 16]]]]


def test_a_failure_told_with_the_vote_that_makes_a_leader_counts_once() -> None:
    env = Succession()
    env.receive(RECORD_STORE, [5, JOB, 0, 1, bag(1, options=TaskOptions(retries=1)).to_wire()])
    env.now += 1.0
    env.node.receive_packet(pack_frame(STAND, Stamp(ONE, BALLOT, 7), [*BALLOT]), OTHER, env.now)
    env.pump()
    sent = [unpack_frame_untrusted(one.payload) for one in env.effects if isinstance(one, SendPacket)]
    request = [frame.body for frame in sent if frame.kind == VOTE_REQUEST][-1]
    env.read(FACTS, [JOB, [failed(0, 1, THREE).to_wire()]], beat=7)
    _, counter, candidate = request[:3]
    assert isinstance(counter, int)
    assert isinstance(candidate, bytes)
    vote = pack_frame(VOTE_REPLY, Stamp(ONE, (counter, candidate), 0), [*request, True])
    env.node.receive_packet(vote, OTHER, env.now)
    env.pump()
    assert env.node.election.is_leader()
    while env.node.scheduler.is_collecting:
        env.now += 0.2
        env.node.handle_deadline(env.now)
        env.pump()
        answer = pack_frame(BEAT_REPLY, Stamp(ONE, *env.node.election.stamp()), [])
        env.node.receive_packet(answer, OTHER, env.now)
    job = env.node.scheduler.jobs[JOB]
    assert job.tasks[0].failures == 1
    assert job.end.verdict == ""


# What is meant for an earlier run of this node


def test_a_copy_of_another_part_is_no_copy_of_this_one() -> None:
    env = Succession()
    env.open()
    env.client(CLIENT_SUBMIT, [1, JOB, 0, bag(1).to_wire(), 1])
    ((request, *_),) = env.take(RECORD_STORE)
    env.receive(RECORD_STORED, [request, OTHER_JOB, 0, True])
    told = [unpack_frame_untrusted(one.payload).kind for one in env.effects if isinstance(one, SendToClient)]
    assert CLIENT_ACCEPTED not in told
    env.receive(RECORD_STORED, [request, JOB, 0, True])
    told = [unpack_frame_untrusted(one.payload).kind for one in env.effects if isinstance(one, SendToClient)]
    assert CLIENT_ACCEPTED in told


def test_an_answer_for_an_earlier_run_is_none_for_this_one() -> None:
    """The node was killed, and its next run asks something else before the leader answers."""
    killed, env = Succession(4), Succession(5)
    numbers: list[object] = []
    for run in (killed, env):
        run.open()
        run.client(CLIENT_CALL, [9, "results", {"job": JOB}])
        numbers.append(run.take(ASK)[0][0])
    for number, is_answered in zip(numbers, (False, True), strict=True):
        env.receive(ANSWER, [number, True, {}])
        told = [unpack_frame_untrusted(one.payload) for one in env.effects if isinstance(one, SendToClient)]
        assert (CLIENT_REPLY in [frame.kind for frame in told]) == is_answered
