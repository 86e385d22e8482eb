"""Tasks that take the failure of an input as its value."""

import pickle

import pytest

from swarm.core.errors import TaskFailed
from swarm.core.ids import short
from swarm.scheduler.jobs.task_states import DONE, FAILED
from swarm.wire.job_part import TaskOptions, job_part_untrusted, options_untrusted
from swarm.wire.messages import ANSWER, KIND_DATA
from tests.unit.scheduler.scheduler_builder import JOB, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv

FIRST = TaskOptions(tolerated=(0,))


def started(*tasks):
    env = SchedulerEnv(1, cores=8.0)
    env.submit(part(*tasks, on_error="continue"))
    return env


def given(env, index):
    return next(one for one in reversed(env.take_given()) if one.order.task == index)


def test_the_positions_travel_with_the_options():
    assert options_untrusted(TaskOptions(tolerated=(0, 5)).to_wire()).tolerated == (0, 5)


def test_a_failure_passes_through_other_tasks_and_arrives_as_an_error():
    env = started(task(name="parse"), task(0, name="double"), task(1, kept=True, options=FIRST))
    env.fail(given(env, 0))
    report = given(env, 2)
    error = pickle.loads(report.order.inputs[0].data)
    assert isinstance(error, TaskFailed)
    assert error.task == "double"
    env.done(report)
    assert (env.job().end.verdict, env.job().counts()) == ("failed", [3, 1, 2, 0])


def test_another_input_still_fails_it():
    env = started(task(), task(), task(0, 1, kept=True, options=FIRST))
    for attempt in env.take_given()[:2]:
        env.fail(attempt)
    assert env.job().tasks[2].state == FAILED


@pytest.mark.parametrize("which", [None, 0])
def test_cancelling_ends_it(which):
    env = started(task(), task(0), task(1, kept=True, options=FIRST))
    env.ask("cancel", job=JOB, task=which)
    assert env.job().end.verdict
    assert not env.job().counters.done


def test_a_part_that_comes_after_the_failure():
    env = SchedulerEnv(1)
    env.submit(part(task(), on_error="continue"), total=0)
    env.fail(given(env, 0))
    env.submit(part(task(0, kept=True, options=FIRST), first=1), number=1, total=2)
    env.done(given(env, 1))
    assert env.job().tasks[1].state == DONE


def test_a_retry_repeats_what_has_tolerated_the_failure():
    env = started(task(), task(0, options=FIRST), task(1, kept=True))
    env.fail(given(env, 0))
    attempts = {one.order.task: one for one in env.take_given()}
    env.done(attempts[1])
    env.done(attempts.get(2) or given(env, 2))
    env.ask("again", job=short(JOB), first=0, split=True)
    ((_, _, answer),) = env.take(ANSWER)
    specs = job_part_untrusted(answer["part"]).tasks
    assert KIND_DATA not in [spec.kind for spec in specs]
    assert specs[1].options.tolerated == (0,)
