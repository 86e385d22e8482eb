"""Single tasks stand still, go on and are cancelled, under every leader; the others are not touched."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from swarm.scheduler.leader.task_intents import IS_CANCELLED, TASKS_MAX
from swarm.scheduler.records.core import TASK_INTENTS_MAX
from swarm.wire.facts import Completion
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import (
    ANSWER,
    COMPLETIONS,
    ERROR_CANCELLED,
    ERROR_DEPENDENCY,
    ERROR_DEPENDENCY_CANCELLED,
    INTENT_END,
    JOB_INTENT,
    RECORD_OFFER,
    TASK_INTENTS,
)
from tests.unit.scheduler.jobs.test_groups import group_of
from tests.unit.scheduler.records_env import RecordsEnv
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, TWO, bag, chain, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv, new_leader


def ask(env: SchedulerEnv, op: str, index: object, finish: bool = False) -> str:
    """Why not, "" when it was done."""
    env.ask(op, job=JOB, task=index, finish=finish)
    ((_, ok, value),) = env.take(ANSWER)
    assert isinstance(value, dict)
    return "" if ok else str(value["message"])


def shown(env: SchedulerEnv) -> list[str]:
    env.ask("job", job=JOB)
    ((_, _, value),) = env.take(ANSWER)
    assert isinstance(value, dict)
    return [row["state"] for row in value["tasks_detail"]]


def lead_anew(env: SchedulerEnv) -> None:
    new_leader(env)
    env.report(ME)
    env.report(ONE)


def test_a_suspended_task_is_taken_back_and_begins_again_at_no_cost() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(2, options=TaskOptions(retries=0)))
    first, second = sorted(env.take_given(2), key=lambda given: given.order.task)
    assert ask(env, "suspend", 0) == ""
    assert env.take_cancelled(first.node) == [(0, 1)]
    assert shown(env) == ["suspended", "running"]
    env.done(second)
    env.wait(30.0)
    env.take_given(0)
    assert (
        env.job().told_reason() == f"task 0 is suspended: `swarm continue {short(JOB)[:8]} 0` lets it go on"
    )
    assert ask(env, "continue", 0) == ""
    (again,) = env.take_given(1)
    assert (again.order.task, again.order.attempt, env.job().told_reason()) == (0, 2, "")
    env.done(again)
    assert env.job().end.verdict == "done"


def test_with_finish_a_running_task_may_end() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    ask(env, "suspend", 0, finish=True)
    assert (env.take_cancelled(ME), shown(env)) == ([], ["running"])
    env.done(given)
    assert env.job().end.verdict == "done"


def test_a_suspended_task_is_not_given_ahead_and_what_was_given_ahead_of_one_comes_back() -> None:
    env = SchedulerEnv(1)
    env.submit(chain(5))
    (first,) = env.take_given(1)
    ask(env, "suspend", 3)
    env.done(first)
    assert [given.order.task for given in env.take_given(2)] == [1, 2]
    ask(env, "suspend", 1)
    assert sorted(env.take_cancelled(ME)) == [(1, 1), (2, 1)]
    assert shown(env) == ["done", "suspended", "waiting", "suspended", "waiting"]


def test_a_task_stays_suspended_when_its_job_goes_on_and_the_other_way_round() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(2))
    env.take_given(2)
    for op, index in (("suspend", 0), ("suspend", 1), ("suspend", None), ("continue", 1)):
        ask(env, op, index)
    env.take_given(0)
    assert env.job().told_reason().startswith("suspended")
    ask(env, "continue", None)
    assert [given.order.task for given in env.take_given(1)] == [1]


def test_a_suspended_task_of_an_urgent_job_takes_no_reservation_from_others() -> None:
    env = SchedulerEnv(1, cores=2.0)
    env.submit(bag(1, priority=5))
    env.take_given(1)
    ask(env, "suspend", 0)
    env.submit(bag(100, name="narrow"), job=b"narrow".ljust(len(JOB)))
    running = env.take_given()
    env.submit(bag(1, name="wide", options=TaskOptions(cpus=2.0)), job=OTHER_JOB)
    for _ in range(10):
        env.wait(1.0)
        given = running.pop(0)
        made = env.completion_of(given)
        slow = Completion(made.task, made.attempt, made.node, made.inputs_digest, 2.0, made.outputs, None)
        env.receive(given.node, COMPLETIONS, [[[given.order.job, slow.to_wire()]]])
        running.extend(env.take_given())
    assert env.task(0, OTHER_JOB).attempts == 1


def test_the_next_leader_stops_a_suspended_task_that_it_finds() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    ask(env, "suspend", 0)
    env.take_cancelled(given.node)
    new_leader(env)
    env.report(ME)
    env.report(ONE, [(JOB, 0, 1)])
    env.take_given(0)
    assert env.take_cancelled(ONE) == [(0, 1)]


def test_a_cancelled_task_fails_without_retries_and_with_it_only_what_needs_it() -> None:
    env = SchedulerEnv(2)
    env.submit(part(task(options=TaskOptions(retries=5)), task(), task(0), on_error="continue"))
    first, second = sorted(env.take_given(2), key=lambda given: given.order.task)
    assert ask(env, "cancel", 0) == ""
    assert env.take_cancelled(first.node) == [(0, 1)]
    assert shown(env) == ["failed", "running", "failed"]
    failure = env.task(0).failure
    assert failure is not None
    assert failure.kind == ERROR_CANCELLED
    assert ask(env, "cancel", 0) == "", "a client may say it twice"
    assert "was cancelled" in ask(env, "continue", 0)
    env.done(second)
    assert (env.job().end.verdict, "it was cancelled" in env.job().end.reason) == ("failed", True)


def test_who_needs_a_cancelled_task_is_told_from_who_needs_a_failed_one_of_that_name() -> None:
    env = SchedulerEnv(2)
    twins = [task(name="twin", options=TaskOptions(retries=0)) for _ in range(2)]
    env.submit(part(*twins, task(0), task(1), task(2), task(3), on_error="continue"))
    _, second = sorted(env.take_given(2), key=lambda given: given.order.task)
    ask(env, "cancel", 0)
    env.fail(second)
    failures = [env.task(index).failure for index in range(2, 6)]
    assert [each.kind for each in failures if each] == [ERROR_DEPENDENCY_CANCELLED, ERROR_DEPENDENCY] * 2


def test_a_cancelled_task_of_a_session_is_to_be_submitted_again() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(1, session=True), total=0)
    ask(env, "cancel", 0)
    assert ask(env, "continue", 0).endswith("was cancelled; the program that submitted it has to do so again")


def test_a_success_that_crossed_the_cancel_does_not_take_back_the_end_of_the_job() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    ask(env, "cancel", 0)
    env.done(given)
    lead_anew(env)
    assert (env.job().end.verdict, env.states()) == ("failed", ["failed"])


def test_a_result_that_was_told_stays_although_a_leader_of_before_had_cancelled_the_task() -> None:
    env = SchedulerEnv(2)
    env.submit(chain(2))
    env.done(*env.take_given(1))
    env.receive(ONE, TASK_INTENTS, [JOB, [0, IS_CANCELLED]])
    lead_anew(env)
    assert env.states() == ["done", "running"]


def test_a_job_is_not_told_as_done_by_a_leader_that_lacks_a_result() -> None:
    env = SchedulerEnv(2)
    env.submit(part(task(kept=True), task(kept=True), on_error="continue"))
    given = env.take_given(2)
    ask(env, "cancel", 0)
    env.receive(ONE, JOB_INTENT, [JOB, INTENT_END, 1])
    env.done(*given)
    assert (env.job().end.verdict, env.states()) == ("failed", ["failed", "done"])


def test_a_job_that_was_done_on_the_other_side_of_a_cut_is_done() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    (given,) = env.take_given(1)
    ask(env, "cancel", 0)
    env.done(given)
    env.receive(ONE, JOB_INTENT, [JOB, INTENT_END, 1])
    lead_anew(env)
    assert (env.job().end.verdict, env.states()) == ("done", ["done"])


def test_a_task_on_whose_lost_result_others_may_rest_is_not_cancelled() -> None:
    env = SchedulerEnv(2)
    env.submit(chain(2))
    (first,) = env.take_given(1)
    env.done(first, is_large=True)
    env.lose(first.node)
    assert "its result was lost" in ask(env, "cancel", 0)


@pytest.mark.parametrize("op", ["suspend", "cancel"])
def test_a_task_that_has_ended_or_does_not_exist_is_named(op: str) -> None:
    env = SchedulerEnv(1)
    env.submit(chain(2))
    env.done(*env.take_given(1))
    assert ask(env, op, 0) == f"task 't' of job {short(JOB)} has ended (done)"
    for wrong in (2, -1, "first"):
        assert f"has no task {wrong!r}" in ask(env, op, wrong)
    assert env.states() == ["done", "running"]


@pytest.mark.parametrize("op", ["suspend", "cancel"])
def test_a_group_is_not_a_task_to_suspend_or_cancel(op: str) -> None:
    env = SchedulerEnv(1)
    env.submit(part(task(), group_of(0), task(1, kept=True)))
    assert "never runs" in ask(env, op, 1)
    assert env.states() == ["running", "waiting", "waiting"]


def test_only_so_many_tasks_are_named_one_by_one() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(TASKS_MAX + 1))
    env.receive(ONE, TASK_INTENTS, [JOB, [number for index in range(TASKS_MAX) for number in (index, 1)]])
    assert "the most there can be" in ask(env, "cancel", TASKS_MAX)
    assert ask(env, "continue", 5) == ""


def test_keepers_are_told_and_an_older_word_changes_nothing() -> None:
    env = SchedulerEnv(2)
    env.submit(bag(1))
    env.take_given(1)
    env.receive(ONE, RECORD_OFFER, [[[JOB, [0], 1, False, 0, [], 0]]])
    ask(env, "suspend", 0)
    assert env.take(TASK_INTENTS, ONE) == [[JOB, [0, 1]]]
    env.receive(ONE, TASK_INTENTS, [JOB, [0, 3]])
    env.take_given(1)
    env.receive(ONE, TASK_INTENTS, [JOB, [0, 1]])
    assert env.states() == ["running"]


def test_a_keeper_passes_on_what_a_leader_of_before_tells_it() -> None:
    env = RecordsEnv(leader=ONE)
    env.accept()
    env.take()
    env.receive(TASK_INTENTS, [JOB, [0, 1]], ONE)
    assert env.take_messages(TASK_INTENTS) == []
    env.receive(TASK_INTENTS, [JOB, [0, IS_CANCELLED]], TWO)
    assert env.take_messages(TASK_INTENTS) == [(ONE, [JOB, [0, IS_CANCELLED]])]


def test_a_faulty_node_fills_no_record() -> None:
    env = RecordsEnv()
    flat = [number for index in range(1, 2 * TASK_INTENTS_MAX) for number in (index, 1)]
    env.receive(TASK_INTENTS, [JOB, [0, IS_CANCELLED + 1, *flat]])
    record = env.core.record(JOB)
    assert record is not None
    assert (len(record.task_intents), 0 in record.task_intents) == (TASK_INTENTS_MAX, False)


def test_a_job_does_not_wait_for_a_task_that_fitted_nowhere_and_was_cancelled() -> None:
    env = SchedulerEnv(1)
    unfit = task(options=TaskOptions(tags=("gpu",)))
    env.submit(part(unfit, task(), *[task(1) for _ in range(200)], on_error="continue"))
    given = env.take_given()[0]
    assert "no node " in env.job().told_reason()
    ask(env, "cancel", 0)
    assert env.job().told_reason() == "", "nothing is ready"
    env.done(given)
    assert env.job().told_reason() == "", "other tasks are ready"


def cancel_futures(env: SchedulerEnv, tasks: list[object], parts: int = 1) -> dict[str, object]:
    env.ask("cancel", job=JOB, task=tasks, parts=parts)
    ((_, _, value),) = env.take(ANSWER)
    return value


def test_cancelled_futures_stay_cancelled_under_a_new_leader() -> None:
    env = SchedulerEnv(2)
    retried = TaskOptions(retries=3)
    env.submit(part(task(options=retried), task(0), task(), task(2), session=True))
    assert cancel_futures(env, [0, 1, 2, 99, "x"]) == {"needed": [2]}
    assert [env.job().tasks[index].failure.kind for index in (0, 1)] == [ERROR_CANCELLED] * 2
    lead_anew(env)
    assert [env.job().tasks[index].failure.kind for index in (0, 1)] == [ERROR_CANCELLED] * 2
    assert not env.job().tasks[2].is_final()


def test_futures_are_not_cancelled_where_the_job_would_suffer() -> None:
    env = SchedulerEnv(1)
    env.submit(bag(2))
    assert cancel_futures(env, [0]) == {"needed": [0]}
    assert cancel_futures(env, [0], parts=2)["code"] == 3, "a task that needs it may be on its way"
