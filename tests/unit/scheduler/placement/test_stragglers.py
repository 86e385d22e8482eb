"""Second copies of slow tasks: when they start, who wins, and what a new leader makes of them."""

from __future__ import annotations

import pytest

from swarm.scheduler.placement.stragglers import LOOK_S, RAN_MIN_S
from swarm.wire.facts import Completion
from swarm.wire.job_part import TaskOptions, TaskSpec
from swarm.wire.messages import COMPLETIONS, KIND_SCRIPT
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, TWO, bag, part, task
from tests.unit.scheduler.scheduler_env import Given, SchedulerEnv, new_leader

TWICE = TaskOptions(is_speculative=True)


def finish(env: SchedulerEnv, given: Given, duration_s: float, text: str = "") -> Completion:
    made = env.completion_of(given, text)
    timed = Completion(made.task, made.attempt, made.node, made.inputs_digest, duration_s, made.outputs, None)
    env.receive(given.node, COMPLETIONS, [[[given.order.job, timed.to_wire()]]])
    return timed


def one_left(options: TaskOptions = TWICE, names: tuple[str, str] = ("t", "t")) -> tuple[SchedulerEnv, Given]:
    """Of two tasks one has taken 2 s; the other one runs on."""
    env = SchedulerEnv(2)
    env.submit(part(*[task(name=name, kept=True, options=options) for name in names], session=True), total=0)
    env.watch()
    (quick,), (slow,) = env.take_given(1, ME), env.take_given(1, ONE)
    env.wait(2.0)
    finish(env, quick, 2.0)
    return env, slow


def racing() -> tuple[SchedulerEnv, Given, Given]:
    env, slow = one_left()
    env.wait(2.0)
    (copy,) = env.take_given(1)
    return env, slow, copy


def lead_again(env: SchedulerEnv, *running: Given) -> None:
    new_leader(env)
    for node in (ME, ONE):
        env.report(node, [(JOB, one.order.task, one.order.attempt) for one in running if one.node == node])


@pytest.mark.parametrize("names", [("t", "t"), ("a.jpg", "b.jpg")])
def test_an_overdue_task_gets_one_copy_on_an_idle_node(names: tuple[str, str]) -> None:
    env, slow = one_left(names=names)
    env.wait(0.9)
    assert env.take_given() == [], "it is late, but not by half"
    env.wait(1.0)
    assert [one.key for one in env.take_given()] == [(ME, slow.order.task, 2)]
    env.join(TWO)
    env.wait(50.0)
    assert env.take_given() == []


def test_nothing_runs_twice_unless_it_may() -> None:
    env, _ = one_left(TaskOptions())
    env.wait(50.0)
    assert env.take_given() == []


def test_a_script_never_runs_twice() -> None:
    env = SchedulerEnv(1)
    env.submit(part(TaskSpec(KIND_SCRIPT, "s.py", -1, b"", [], 1, TWICE, True)))
    env.take_given(1)
    env.join(ONE, speed=10.0)
    env.wait(50.0)
    assert env.take_given() == []


@pytest.mark.parametrize(("speed", "count"), [(0.5, 0), (1.0, 0), (2.0, 1)])
def test_a_task_of_unknown_length_is_copied_only_to_a_faster_node(speed: float, count: int) -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1, options=TWICE))
    env.take_given(1)
    env.join(ONE, speed=speed)
    env.wait(RAN_MIN_S - LOOK_S)
    assert env.take_given() == []
    env.wait(100.0)
    env.take_given(count, ONE)


@pytest.mark.parametrize(("ran_s", "count"), [(2.0, 1), (37.0, 0)])
def test_a_task_on_a_slow_node_is_copied_unless_it_is_nearly_done(ran_s: float, count: int) -> None:
    env = SchedulerEnv(0)
    env.join(ME, speed=0.1)
    env.submit(bag(2, options=TWICE))
    first, _ = env.take_given(2)
    env.wait(40.0)
    finish(env, first, 40.0)
    env.wait(ran_s)
    env.join(ONE)
    env.wait(1.0)
    env.take_given(count, ONE)


def test_ready_tasks_of_any_job_go_before_copies() -> None:
    env, _ = one_left()
    env.submit(bag(1, name="other", submitter="bob"), OTHER_JOB)
    (other,) = env.take_given(1, ME)
    env.wait(10.0)
    assert env.take_given() == []
    env.done(other)
    env.wait(LOOK_S)
    assert [one.order.job for one in env.take_given()] == [JOB]


def test_a_copy_goes_only_where_the_task_fits() -> None:
    env = SchedulerEnv(0)
    env.join(ME, tags=["camera"])
    env.join(ONE, speed=10.0)
    env.submit(bag(1, options=TaskOptions(tags=("camera",), is_speculative=True)))
    env.take_given(1, ME)
    env.wait(50.0)
    assert env.take_given() == []


@pytest.mark.parametrize("copy_wins", [True, False])
def test_the_first_result_wins_and_the_other_run_is_stopped(copy_wins: bool) -> None:
    env, slow, copy = racing()
    winner, loser = (copy, slow) if copy_wins else (slow, copy)
    won = finish(env, winner, 1.0, "first")
    assert env.take_cancelled(loser.node) == [(loser.order.task, loser.order.attempt)]
    finish(env, loser, 1.0, "second")
    assert env.task(slow.order.task).outputs == won.outputs
    assert [update.tasks for update in env.take_updates()].count([slow.order.task]) == 1


@pytest.mark.parametrize("copy_fails", [True, False])
def test_a_failure_waits_for_the_other_run(copy_fails: bool) -> None:
    env, slow, copy = racing()
    failing, other = (copy, slow) if copy_fails else (slow, copy)
    env.fail(failing)
    env.wait(20.0)
    assert (env.take_cancelled(other.node), env.take_given()) == ([], [])
    env.done(other)
    assert env.states() == ["done", "done"]


def test_a_task_fails_when_both_runs_have() -> None:
    env, slow, copy = racing()
    env.fail(copy)
    env.fail(slow)
    assert sorted(env.states()) == ["done", "failed"]


def test_cancelling_stops_both_runs() -> None:
    env, slow, copy = racing()
    env.ask("cancel", job=JOB, task=slow.order.task)
    assert env.take_cancelled(ONE) + env.take_cancelled(ME) == [slow.key[1:], copy.key[1:]]


def test_the_copy_goes_on_when_the_slow_node_is_lost() -> None:
    env, _, copy = racing()
    env.lose(ONE)
    assert env.take_given() == []
    env.done(copy)
    assert env.states() == ["done", "done"]


def test_what_was_sent_ahead_to_the_loser_runs_elsewhere() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1, name="next"), OTHER_JOB)
    env.done(*env.take_given(1))
    env.core.dispatcher.estimates.observe("first", 0.01, 1.0)
    env.submit(part(task(name="first", options=TWICE), task(0, name="next", kept=True)))
    env.take_given(2, ME)
    env.join(ONE)
    env.wait(2.0)
    (copy,) = env.take_given(1, ONE)
    env.done(copy)
    assert sorted(env.take_cancelled(ME)) == [(0, 1), (1, 1)]
    env.done(*env.take_given(1))
    assert env.job().end.verdict == "done"


def test_a_new_leader_adopts_both_runs_and_starts_no_third() -> None:
    env, slow, copy = racing()
    lead_again(env, slow, copy)
    env.join(TWO, speed=10.0)
    env.wait(20.0)
    assert (env.take_cancelled(ME), env.take_cancelled(ONE), env.take_given()) == ([], [], [])
    env.done(copy)
    assert env.take_cancelled(ONE) == [slow.key[1:]]


def test_a_new_leader_does_not_fail_a_task_whose_other_run_goes_on() -> None:
    env, slow, copy = racing()
    env.fail(copy)
    lead_again(env, slow)
    env.wait(20.0)
    assert (env.take_cancelled(ONE), env.take_given()) == ([], [])
    env.done(slow)
    assert env.states() == ["done", "done"]


def test_a_new_leader_stops_a_loser_that_runs_on() -> None:
    env, slow, copy = racing()
    env.done(copy)
    env.take_cancelled(ONE)
    lead_again(env, slow)
    assert env.take_cancelled(ONE) == [slow.key[1:]]


@pytest.mark.parametrize("copy_wins", [True, False])
def test_a_new_leader_keeps_the_winner_in_whatever_order_it_hears_of_both(copy_wins: bool) -> None:
    env, slow, copy = racing()
    winner, loser = (copy, slow) if copy_wins else (slow, copy)
    won = finish(env, winner, 1.0, "first")
    finish(env, loser, 1.0, "second")
    facts = env.records.facts_of(JOB)
    turned = facts.values()[::-1]
    facts._pages.clear()
    facts.memory_bytes = 0
    facts._last_page = facts._cached_page = -1
    for completion in turned:
        facts.add(completion)
    assert facts.values() == turned
    lead_again(env)
    assert env.task(slow.order.task).outputs == won.outputs
    assert env.task(slow.order.task).node_faults == 0
