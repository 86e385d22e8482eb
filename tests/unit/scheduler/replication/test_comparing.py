"""The records of ended jobs are compared by a digest, and made equal where something went astray."""

from __future__ import annotations

from swarm.core.effects import Message
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.replication.record_replicas import COMPARE_S
from swarm.wire.messages import FACTS, RECORD_COMPARE, RECORD_STORE
from tests.unit.scheduler.records_env import success
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, TWO, bag
from tests.unit.scheduler.scheduler_env import SchedulerEnv

SECONDS = 4 * int(COMPARE_S)


class Pair:
    """A leader and one other keeper of a job of one task."""

    def __init__(self) -> None:
        self.env = SchedulerEnv(2, config=SchedulerConfig(replicas=2))
        self.keeper = JobRecords(SchedulerConfig(), ONE)
        self.keeper.on_leader(ME)
        self.env.submit(bag(1))
        self.keeper.receive_message(ME, RECORD_STORE, [0, JOB, 0, 1, bag(1).to_wire()], 0.0)
        (self.given,) = self.env.take_given(1)
        self.talk(1)

    def talk(self, seconds: int, without: int = -1) -> list[int]:
        """Let time pass and messages go, but those of one kind; return the kinds that went."""
        kinds: list[int] = []
        for _ in range(seconds):
            self.env.wait(1.0)
            told, self.env.outbox = self.env.outbox, []
            for message in [one for one in told if one.peer == ONE and one.kind != without]:
                kinds.append(message.kind)
                self.keeper.receive_message(ME, message.kind, message.body, self.env.now)
            for effect in self.keeper.take_effects():
                if isinstance(effect, Message):
                    kinds.append(effect.kind)
                    self.env.receive(ONE, effect.kind, effect.body)
        return kinds


def test_a_keeper_that_agrees_is_asked_once_and_says_nothing() -> None:
    pair = Pair()
    assert RECORD_COMPARE not in pair.talk(SECONDS), "not while the job runs"
    pair.env.done(pair.given)
    pair.talk(3)
    assert pair.talk(SECONDS) == [RECORD_COMPARE]


def test_equally_many_completions_that_are_others_are_found_and_exchanged() -> None:
    pair = Pair()
    pair.keeper.add_completion(JOB, success(0, 7, TWO))
    pair.env.done(pair.given)
    pair.talk(3, without=FACTS)
    assert (0, 7, TWO) not in pair.env.records.facts_of(JOB)
    assert len(pair.keeper.facts_of(JOB)) == 1
    pair.talk(SECONDS)
    assert len(pair.keeper.facts_of(JOB)) == 2
    assert pair.keeper.facts_of(JOB).digest == pair.env.records.facts_of(JOB).digest
    assert pair.talk(SECONDS) == []


def test_a_job_that_is_named_many_times_is_sent_once() -> None:
    pair = Pair()
    pair.keeper.add_completion(JOB, success(0))
    pair.keeper.take_effects()
    pair.keeper.receive_message(ME, RECORD_COMPARE, [[[JOB, b""]] * 100], 0.0)
    sent = [one for one in pair.keeper.take_effects() if isinstance(one, Message) and one.kind == FACTS]
    assert [len(message.body[1]) for message in sent] == [1, 0], "its page, then that page's digest"


def test_nobody_but_the_leader_gets_an_answer() -> None:
    pair = Pair()
    pair.keeper.receive_message(TWO, RECORD_COMPARE, [[[JOB, bytes(16)]]], 0.0)
    assert pair.keeper.take_effects() == []
