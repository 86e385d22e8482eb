"""Tasks whose inputs a client brought, while no node has them, or before anybody knows of the tasks."""

from __future__ import annotations

from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.placement.dispatch import RETRIED_TASKS_S, Dispatcher
from swarm.wire.job_part import JobPart
from swarm.wire.messages import OBJECT_COPIED
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE, data, part, task
from tests.unit.scheduler.scheduler_env import SchedulerEnv, facts_of


def test_data_that_no_node_has_is_waited_for() -> None:
    env = SchedulerEnv(2)
    env.submit(part(data("bytes", is_brought=True), task(0, kept=True)))
    env.take_given(0)
    assert env.job().pause.reason.startswith("waiting: no running node has an input of task 't'")
    outputs = env.task(0).outputs
    assert outputs is not None
    digest = outputs[0].digest
    env.receive(ONE, OBJECT_COPIED, [[[JOB, 0, 0, digest]]])
    env.wait(0.5)
    (given,) = env.take_given(1)
    assert given.order.inputs[0].holders == [ONE]
    assert env.job().pause.reason == ""


def test_very_many_tasks_that_wait_for_data_are_looked_at_seldom() -> None:
    dispatcher = Dispatcher(SchedulerConfig())
    dispatcher.update_worker(ONE, facts_of()).has_reported = True
    job = Job(JOB, 1, 0.0)
    waiting = [task(0) for _ in range(RETRIED_TASKS_S - 1)]
    job.add_part(0, part(data("bytes", is_brought=True), *waiting), dispatcher.estimates)
    dispatcher.place([job], 0.0)
    assert dispatcher.wake_delayed(0.9) == 1.0


def test_data_put_before_its_part_is_there() -> None:
    env = SchedulerEnv(1)
    spec = data("bytes", is_brought=True)
    env.receive(ME, OBJECT_COPIED, [[[JOB, 0, 0, JobPart(0, {}, [spec]).tasks[0].payload[3:19]]]])
    env.submit(part(spec, task(0, kept=True)))
    env.take_given(1)
