"""Giving out the short steps of a plan ahead of time, so that the nodes follow it without the leader.

A step is queued on its node once all that it needs is done or queued. Values from other nodes are forwarded
(`swarm.scheduler.placement.planning.forwarding`). The queues are filled together, in the plan's order, when
one of them runs low. So orders and reports come several times a second, however many tasks there are.
"""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import is_available
from swarm.scheduler.jobs.task_states import ASSIGNED, DONE, READY, Task
from swarm.scheduler.placement.planning.forecast import can_be_planned
from swarm.scheduler.placement.planning.forwarding import Forwarding
from swarm.scheduler.placement.planning.plan import Lane, Plan
from swarm.scheduler.workers import Worker
from swarm.wire.orders import environment_number

QUEUE_S: Final = 0.5
"""The work that is queued for each slot; a node gets no more than it has done for the job so far."""
LOW: Final = 0.7
"""The share of that below which a queue runs low."""
DEPTH_MAX: Final = 128
"""Tasks for each slot."""
REPORTS_PER_QUEUE: Final = 3


@final
class Queues:
    """Picks the steps to queue."""

    def __init__(self, config: SchedulerConfig, forwarding: Forwarding) -> None:
        self._config: Final = config
        self._forwarding: Final = forwarding

    def next_task(self, plan: Plan, lane: Lane, now: float) -> Task | None:
        """Return the first task of a lane if it can be queued now."""
        job, worker = plan.job, lane.worker
        if not lane.steps or worker.backlog_s >= _queue_s(job, worker):
            return None
        task = lane.steps[0].task
        options = task.spec.options
        if task.state > READY or options.cpus > 1 or not self._forwarding.is_short(task, worker):
            return None
        if not self._forwarding.suits(job, task, worker):
            return None
        if task.index in job.early or not can_be_planned(job, task, now) or worker.why_unfit(options):
            return None
        if worker.is_cold(environment_number(options.environment)):
            return None
        if not worker.has_room(options, 0.0, False, self._config, 0.0, DEPTH_MAX):
            return None
        return (
            task if job.tasks.get(task.index) is task and self._has_inputs(job, task, worker, now) else None
        )

    def _has_inputs(self, job: Job, task: Task, worker: Worker, now: float) -> bool:
        """Return whether a node has all that a task needs, will make it, or gets it without a fetch."""
        function = task.spec.function
        if function >= 0 and not (
            job.tasks[function].has_data() or job.tasks[function].is_at(worker.node, 0)
        ):
            return False
        inputs = task.spec.inputs
        for position in range(0, len(inputs), 2):
            source, output = job.tasks[inputs[position]], inputs[position + 1]
            if source.index in job.groups.by_task or source.state not in (ASSIGNED, DONE):
                return False
            if source.state == DONE and (source.is_released or not is_available(source)):
                return False
            is_there = source.state == DONE and (source.has_data() or source.is_at(worker.node, output))
            is_made_there = source.lost is None and list(source.running.values()) == [worker.node]
            if not (is_there or is_made_there or self._forwarding.sender_of(source, output, worker, now)):
                return False
        return True


def runs_low(plan: Plan) -> bool:
    """Return whether a node has steps left and a short queue."""
    for lane in plan.lanes:
        if lane.steps and lane.worker.backlog_s < LOW * _queue_s(plan.job, lane.worker):
            return True
    return False


def report_pause_s(plan: Plan) -> float:
    """Return for how long the nodes may gather reports before one with steps left would run dry."""
    shortest_s = QUEUE_S
    for lane in plan.lanes:
        if lane.steps:
            shortest_s = min(shortest_s, lane.worker.backlog_s / max(lane.worker.slots, 1.0))
    return shortest_s / REPORTS_PER_QUEUE


def _queue_s(job: Job, worker: Worker) -> float:
    return min(QUEUE_S * worker.slots, job.history.run_s.get(worker.node, 0.0))
