"""Reports that cross something else on their way: what a node said before may hold no more."""

from __future__ import annotations

import pytest

from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import ASK, INVENTORY, REPORT_WANTED
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, OTHER_JOB, TWO, bag
from tests.unit.scheduler.scheduler_env import SchedulerEnv, new_leader


def test_what_a_node_gives_back_during_the_collection_is_not_adopted() -> None:
    """Its owner holds it back, or it answers a second question: nothing of it runs there any more."""
    env = SchedulerEnv(2)
    env.submit(bag(1))
    env.take_given(1)
    new_leader(env)
    env.report(ME, running=[(JOB, 0, 1)])
    env.retracted(ME, [(JOB, 0, 1)])
    env.report(ONE)
    env.take_given(1)


def test_what_a_node_gives_back_before_its_job_is_known_is_not_adopted() -> None:
    env = SchedulerEnv(1)
    env.lead()
    env.join(ME, is_reporting=False)
    env.report(ME, running=[(JOB, 0, 1), (JOB, 1, 1)])
    env.retracted(ME, [(JOB, 0, 1)])
    env.submit(bag(2))
    (given,) = env.take_given(1)
    assert given.order.task == 0
    assert env.task(1).running == {1: ME}


def test_of_two_reports_during_the_collection_the_later_one_counts() -> None:
    """What was given back in between was perhaps said on the stream that broke."""
    env = SchedulerEnv(3)
    env.submit(bag(2))
    env.take_given(2)
    env.take(REPORT_WANTED)
    env.lead()
    for node in (ME, ONE, TWO):
        env.join(node, is_reporting=False)
    env.report(ONE, running=[(JOB, 0, 1), (JOB, 1, 1)])
    env.wait(0.1)
    env.core.on_link_lost(ONE, env.now)
    env.wait(0.2)
    env.report(ONE, running=[(JOB, 1, 1)])
    env.report(ME)
    env.report(TWO)
    (given,) = env.take_given(1)
    assert given.order.task == 0
    assert env.task(1).running == {1: ONE}


def test_what_was_just_stopped_is_not_adopted_and_frees_what_it_held() -> None:
    """A job is suspended, and a report that still names its task comes in the same turn."""
    env = SchedulerEnv(1)
    env.join(ONE, resources=["gpu=1"])
    env.submit(bag(1, options=TaskOptions(memory_bytes=1000, resources=(("gpu", 1),))))
    env.take_given(1)
    env.core.on_link_lost(ONE, env.now)
    env.wait(0.15)
    ((request, *_),) = env.take(REPORT_WANTED, ONE)
    env.core.receive_message(ME, ASK, [1, "suspend", {"job": JOB}], env.now)
    env.core.receive_message(ONE, INVENTORY, [request, [[JOB, 0, 1]], []], env.now)
    env.pump()
    assert (0, 1) in env.take_cancelled(ONE)
    worker = env.core.dispatcher.workers[ONE]
    assert (worker.given, worker.taken, worker.memory) == ({}, {"gpu": 0}, 0)
    env.ask("continue", job=JOB)
    env.take_given(1)


@pytest.mark.parametrize("options", [TaskOptions(resources=(("gpu", 1),)), TaskOptions(memory_bytes=1 << 30)])
def test_what_was_given_before_a_running_task_was_known_is_asked_back(options: TaskOptions) -> None:
    """Its job comes behind the reports, and the other task would wait there for as long as it runs."""
    env = SchedulerEnv(0)
    env.join(ONE, cores=4.0, resources=["gpu=1"], is_reporting=False)
    env.report(ONE, running=[(OTHER_JOB, 0, 1)])
    env.submit(bag(1, options=options))
    env.take_given(1)
    env.submit(bag(1, options=options), OTHER_JOB)
    assert (0, 1) in env.take_retracts(ONE)
    env.join(TWO, resources=["gpu=1"])
    env.retracted(ONE, [(JOB, 0, 1)])
    (given,) = env.take_given(1)
    assert (given.node, given.order.job) == (TWO, JOB)
