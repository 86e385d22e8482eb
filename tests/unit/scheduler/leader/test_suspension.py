"""A suspended job stands still, under every leader, until somebody lets it go on; others do not."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from swarm.scheduler.leader.suspension import FINISHES, GOES_ON, STANDS_STILL, next_value
from swarm.wire.job_part import PROCESS_TAG, TaskOptions
from swarm.wire.levels import LEVEL
from swarm.wire.messages import ANSWER, CANCEL_ATTEMPTS, INTENT_SUSPEND, JOB_INTENT, RECORD_OFFER
from swarm.wire.processes import BEGIN, FIND, META_KEY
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


def start_process(env: SchedulerEnv, about: dict[str, object], **meta: object) -> None:
    """Have OTHER_JOB run as a process on the node ONE."""
    env.join(ONE, level=LEVEL)
    options = TaskOptions(cpus=0, retries=2**30, tags=(PROCESS_TAG,))
    env.submit(bag(1, options=options, **{META_KEY: about}, **meta), job=OTHER_JOB)
    env.take_given(1, ONE)
    env.ask(BEGIN, ONE, pid=OTHER_JOB, token=1)
    assert answer(env) == 1


def expect_first_life(env: SchedulerEnv) -> None:
    assert repr(OTHER_JOB) not in repr(env.take(CANCEL_ATTEMPTS))
    assert env.job(OTHER_JOB).tasks[0].running == {1: ONE}
    env.ask(FIND, pid=OTHER_JOB)
    row = answer(env)
    assert isinstance(row, dict)
    assert (row["state"], row["restarts"]) == ("running", 0)


@pytest.mark.parametrize("how", [{}, {"task": 0}, {"finish": True}])
@pytest.mark.parametrize("max_restarts", [0, -1])
@pytest.mark.parametrize("kind", ["actor", "process"])
def test_what_would_lose_its_state_is_not_suspended(kind: str, max_restarts: int, how: dict) -> None:
    env = SchedulerEnv(0)
    start_process(env, {"kind": kind, "max_restarts": max_restarts, "namespace": "service"})
    env.ask("suspend", job=OTHER_JOB, **how)
    assert "would lose its state" in str(answer(env))
    assert not env.job(OTHER_JOB).pause.is_suspended
    expect_first_life(env)


@pytest.mark.parametrize("is_whole", [True, False])
def test_a_suspension_that_an_older_leader_recorded_stops_no_actor(is_whole: bool) -> None:
    env = SchedulerEnv(0)
    start_process(env, {"kind": "actor", "max_restarts": -1})
    if is_whole:
        env.records.intend(OTHER_JOB, INTENT_SUSPEND, STANDS_STILL, env.now)
    else:
        env.records.intend_for_tasks(OTHER_JOB, {0: STANDS_STILL})
    new_leader(env)
    env.report(ME)
    env.report(ONE, [(OTHER_JOB, 0, 1)])
    expect_first_life(env)
    env.ask("continue", job=OTHER_JOB, task=None if is_whole else 0)
    answer(env)
    assert (env.job(OTHER_JOB).pause.is_suspended, env.job(OTHER_JOB).pause.tasks) == (False, {})
    expect_first_life(env)


def test_an_actor_goes_on_while_its_script_is_suspended() -> None:
    env = SchedulerEnv(0)
    start_process(env, {"kind": "actor"}, parent=short(JOB), session_number=0, life=0)
    env.submit(bag(1))
    env.ask("suspend", job=JOB)
    answer(env)
    assert (env.job().pause.is_suspended, env.job(OTHER_JOB).pause.is_suspended) == (True, False)
    expect_first_life(env)


@pytest.mark.parametrize("namespace", ["service", "cron", "service-copy"])
def test_a_command_is_stopped_and_started_again(namespace: str) -> None:
    env = SchedulerEnv(0)
    start_process(env, {"max_restarts": -1, "namespace": namespace, "meta": {"command": "serve"}})
    env.ask("suspend", job=OTHER_JOB)
    assert env.take_cancelled(ONE) == [(0, 1)]
    env.take_given(0)
    env.ask("continue", job=OTHER_JOB)
    env.take_given(1, ONE)
