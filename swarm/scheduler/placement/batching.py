"""Deeper queues and fewer messages while one job keeps a large mesh busy.

The usual window queues nothing behind a task that is as long as the window. Each such task then costs the
leader a report, a pass and an order, and its slot is idle until the leader has done all three. With many
slots, a small board spends all its time on those messages.

So while a single job has more ready tasks than the mesh has slots, its window is wider (`extra_window_s`). A
node with such a queue may delay its reports by half of the extra time, and then reports for all its slots in
one message; the other half covers the leader's delay. The last tasks of the job use the usual window again,
so they end together. When a second job has ready tasks, `shares` takes the queues back.

Short commands are queued in any mesh (`maps`), so their reports are delayed in the same way.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.core.rounding import to_ms
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker, extra_window_s

SLOTS_MIN: Final = 24
"""A leader as slow as a Raspberry Pi 4 serves fewer slots than these one task at a time."""
DRAIN_S: Final = 1.0
"""Deep queues have drained after this time. Batching also waits so long after jobs have competed."""


@final
class Batching:
    """Decides when tasks are assigned and reported in batches; see the module's text."""

    def __init__(self, estimates: Estimates) -> None:
        self._estimates: Final = estimates
        self._slots = 0.0
        self._contended_until = self._queued_until = -math.inf
        self._pauses_s: Final[dict[NodeId, float]] = {}
        self._is_on = False

    def begin(self, slots: float, waiting_jobs: int, now: float) -> None:
        """Begin a pass over a mesh with so many slots, in which so many jobs have ready tasks."""
        if waiting_jobs > 1:
            self._contended_until = now + DRAIN_S
        self._slots = slots
        self._is_on = now >= self._contended_until

    def covers(self, job: Job, task: Task) -> bool:
        """Return whether a task may be queued beyond the usual window."""
        return self._slots >= SLOTS_MIN and self._has_plenty(job, task)

    def _has_plenty(self, job: Job, task: Task) -> bool:
        if (
            not self._is_on
            or job.counters.ready <= self._slots
            or job.classes.has_validation
            or job.meta.caller is not None
        ):
            return False
        return self._estimates.is_measured(task) and not job.begins_chain(task)  # results would pile up

    def note_chosen(self, worker: Worker, job: Job, task: Task, now: float) -> None:
        """Note the node for a task. Only a node with a task queued for each slot may delay reports."""
        if self.covers(job, task):
            self._queued_until = now + DRAIN_S
        elif not (job.meta.has_commands and self._has_plenty(job, task)):
            return
        if worker.cpus >= 2 * worker.slots:
            self._pauses_s[worker.node] = extra_window_s(self._estimates.task_s(task) / worker.speed) / 2

    def take_report_pause_s(self, node: NodeId) -> float:
        """Return the pause between reports that goes with a node's next assignments, 0 for the usual one."""
        return to_ms(self._pauses_s.pop(node)) if node in self._pauses_s else 0.0

    def is_in_the_way(self, now: float) -> bool:
        """Return whether jobs compete while nodes may still have deep queues."""
        return now < self._queued_until and now < self._contended_until
