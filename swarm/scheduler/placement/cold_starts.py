"""Tasks whose executors have yet to start: no job waits for a node that is still importing.

A node is *cold* for an environment until it tells of an executor that has entered it. That takes a board many
seconds, or minutes if it has to install packages, and nobody knows beforehand how long. So a task that waits
for a cold node is taken back once a warm node has room for it and would be sooner. The start goes on, and the
node is warm for later tasks.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import AttemptKey, NodeId
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.node_choice import is_within_reach, missing_bytes
from swarm.scheduler.placement.planning.forecast import can_be_planned
from swarm.scheduler.placement.planning.links import Links
from swarm.scheduler.workers import Worker
from swarm.wire.messages import RETRACT
from swarm.wire.orders import environment_number

PATIENCE_S: Final = 0.75
"""An equal node gets no task sooner, so nodes that start together keep theirs. For a faster one, this is
divided by the square of its advantage."""
LOOK_S: Final = 0.05


@final
class _Waiting:
    def __init__(self, job: Job, task: Task, worker: Worker, environment: int) -> None:
        self.job: Final = job
        self.task: Final = task
        self.worker: Final = worker
        self.environment: Final = environment


@final
class ColdStarts:
    """The attempts that were given to cold nodes.

    Attributes:
        due_at: when :meth:`take_back` is to be called.
    """

    def __init__(self, estimates: Estimates, links: Links) -> None:
        self._estimates: Final = estimates
        self._links: Final = links
        self._waiting: dict[AttemptKey, _Waiting] = {}
        self.due_at = math.inf

    def note_given(self, job: Job, task: Task, attempt: int, worker: Worker, now: float) -> None:
        """Take that a node was given an attempt."""
        environment = environment_number(task.spec.options.environment)
        if worker.is_starting(environment) and can_be_planned(job, task, now) and not job.meta.has_commands:
            self._waiting[job.job, task.index, attempt] = _Waiting(job, task, worker, environment)
            self.due_at = min(self.due_at, now + LOOK_S)

    def take_back(self, workers: list[Worker], now: float) -> list[Effect]:
        """Return the orders for the attempts that would end sooner on the free slots of warm nodes."""
        self._waiting = {
            key: waiting
            for key, waiting in self._waiting.items()
            if key in waiting.worker.given and waiting.worker.is_starting(waiting.environment)
        }
        free = {worker.node: worker.slots - worker.cpus for worker in workers}
        idle = [worker for worker in workers if worker.cpus < worker.slots]
        rows: dict[NodeId, list[object]] = {}
        for key, waiting in self._waiting.items():
            given = waiting.worker.given[key]
            for worker in idle if now >= given.ask_at else []:
                if free[worker.node] > 0 and self._is_sooner(waiting, worker, now - given.since, now):
                    free[worker.node] -= 1
                    given.ask_at = now + PATIENCE_S
                    waiting.task.is_unplanned = True
                    rows.setdefault(waiting.worker.node, []).append(list(key))
                    break
        self.due_at = now + LOOK_S if self._waiting else math.inf
        return [Message(node, RETRACT, [attempts, False, True]) for node, attempts in rows.items()]

    def _is_sooner(self, waiting: _Waiting, worker: Worker, waited_s: float, now: float) -> bool:
        """Return whether a node would end a task before a start does that lasts as long again."""
        job = waiting.job
        task = waiting.task
        if (
            worker.is_cold(waiting.environment)
            or worker.quarantine
            or not worker.could_run(task.spec.options)
        ):
            return False
        if (
            worker is waiting.worker
            or waited_s < PATIENCE_S * min(waiting.worker.speed / worker.speed, 1.0) ** 2
        ):
            return False
        work_s = self._estimates.task_s(task)
        fetch_s = missing_bytes(job, task, worker.node) / self._links.rate_bytes_s(worker.node, False)
        is_sooner = fetch_s + work_s / worker.speed < waited_s + work_s / waiting.worker.speed
        return is_sooner and is_within_reach(job, task, worker, now)


def prefer_warm(task: Task, workers: list[Worker]) -> list[Worker]:
    """Return those of some nodes that are warm for a task and have a free slot; all if none is."""
    environment = environment_number(task.spec.options.environment)
    warm = [worker for worker in workers if worker.cpus < worker.slots and not worker.is_cold(environment)]
    return warm or workers
