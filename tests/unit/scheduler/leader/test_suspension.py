"""A suspended job stands still, under every leader, until somebody lets it go on; others do not."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from swarm.scheduler.leader.suspension import FINISHES, GOES_ON, STANDS_STILL, next_value
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import ANSWER, INTENT_SUSPEND, JOB_INTENT, RECORD_OFFER
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, bag, chain
from tests.unit.scheduler.scheduler_env import SchedulerEnv, new_leader


def answer(env: SchedulerEnv) -> object:
    """What the last question got: the value, or why not."""
    (body,) = env.take(ANSWER)
    return body[2]


def test_values_grow_to_the_next_one_that_says_the_mode() -> None:
    assert [next_value(0, mode) for mode in (GOES_ON, STANDS_STILL, FINISHES)] == [0, 1, 2]
    assert [next_value(2, mode) for mode in (GOES_ON, STANDS_STILL, FINISHES)] == [3, 4, 2]
    assert next_value(next_value(7, GOES_ON), STANDS_STILL) == 10


def test_what_runs_is_taken_back_and_begins_again_when_the_job_goes_on() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(3, options=TaskOptions(retries=0)))
    running = env.take_given(3)
    env.watch(ONE)
    env.take_updates()
    env.ask("suspend", job=JOB)
    told = answer(env)
    assert isinstance(told, dict)
    assert (told["state"], told["tasks"]["running"]) == ("suspended", 0)
    assert sum([len(env.take_cancelled(node)) for node in {given.node for given in running}]) == 3
    assert env.states() == ["ready"] * 3
    assert env.take_updates()[-1].reason == f"suspended: `swarm continue {short(JOB)[:8]}` lets it go on"
    env.wait(30.0)
    env.take_given(0)
    env.ask("continue", job=short(JOB)[:6])
    answer(env)
    again = env.take_given(3)
    assert {given.order.attempt for given in again} == {2}
    assert env.take_updates()[-1].reason == ""
    env.done(*again)
    assert env.job().end.verdict == "done"


def test_with_finish_running_tasks_end_and_no_others_begin() -> None:
    env = SchedulerEnv(1)
    env.submit(chain(3))
    (first,) = env.take_given(1)
    env.ask("suspend", job=JOB, finish=True)
    env.done(first)
    env.take_given(0)
    assert env.states() == ["done", "ready", "waiting"]
    env.ask("continue", job=JOB)
    assert [given.order.task for given in env.take_given(2)] == [1, 2]


def test_other_jobs_go_on() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    env.submit(bag(1), job=OTHER_JOB)
    env.take_given(2)
    env.ask("suspend", job=JOB)
    assert env.states() == ["ready"]
    assert env.states(OTHER_JOB) == ["running"]


def test_the_next_leader_gives_nothing_out_and_stops_what_it_finds() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    env.ask("suspend", job=JOB)
    env.take(ANSWER)
    env.take_cancelled(given.node)
    new_leader(env)
    env.report(ME)
    env.report(ONE, [(JOB, 0, 1)])  # the order to stop it was lost with the old leader
    env.take_given(0)
    assert env.take_cancelled(ONE) == [(0, 1)]
    assert env.states() == ["ready"]


def test_keepers_are_told_and_an_older_word_changes_nothing() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    env.take_given(1)
    env.receive(
        ONE, RECORD_OFFER, [[[JOB, [0], 1, False, 0, [], 0]]]
    )  # from a node that knows no suspensions
    env.take(JOB_INTENT)
    env.ask("suspend", job=JOB)
    assert env.take(JOB_INTENT, ONE) == [[JOB, INTENT_SUSPEND, 1]]
    env.receive(ONE, RECORD_OFFER, [[[JOB, [0], 1, False, 0, [], 0, 3]]])
    assert env.take_given(1)
    env.receive(ONE, JOB_INTENT, [JOB, INTENT_SUSPEND, 1])
    assert env.states() == ["running"]


@pytest.mark.parametrize("op", ["suspend", "continue"])
def test_a_job_that_ended_or_is_not_known_is_named(op: str) -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    env.done(*env.take_given(1))
    env.ask(op, job=JOB)
    assert "has ended (done)" in str(answer(env))
    env.ask(op, job="zzzz")
    assert "no job 'zzzz' is known" in str(answer(env))


def test_sessions_stand_still_with_their_script() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    session = bag(1, session=True, parent=short(JOB), session_number=0, life=0)
    env.submit(session, job=OTHER_JOB, total=0)
    env.take_given(2)
    env.ask("suspend", job=JOB)
    assert (env.states(), env.states(OTHER_JOB)) == (["ready"], ["ready"])
    env.ask("continue", job=JOB)
    assert len(env.take_given(2)) == 2


def test_a_count_that_nobody_reaches_is_not_taken() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    env.receive(ONE, JOB_INTENT, [JOB, INTENT_SUSPEND, 2**31 - 1])
    record = env.records.record(JOB)
    assert record is not None
    assert record.suspensions == 0
