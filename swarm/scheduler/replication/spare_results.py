"""Intermediate results that no task needs any more, and that stay where they are for a while.

A lost result is computed again from its inputs. If those have been deleted, they are computed again too, and
so on back to the start of the job. Keeping the latest of them moves no bytes and ends that chain at the first
input that a surviving node has. To the rest of the leader a spare result is released: nothing copies it, and
its loss costs nothing.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.term import Part, Term

SPARE_BYTES_MAX: Final = 128 * 1024 * 1024
"""Of all jobs together, and so the most that any one node keeps. The oldest go first."""
RESULT_BYTES_MAX: Final = SPARE_BYTES_MAX // 8
LINEAGE_MIN_S: Final = 0.1
"""What is computed again more quickly is not kept."""


@final
class SpareResults(Part):
    """Decides when released results are deleted; see the module's text."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._sizes: Final[dict[JobId, dict[int, int]]] = {}  # task -> bytes, oldest first
        self._total_bytes = 0

    def hold_back(self, job: Job) -> None:
        """Take what is worth keeping out of `Outbox.released`, and put in what has been kept long enough."""
        if not job.keeps_spares():
            job.outbox.released.extend(self._sizes.get(job.job, {}))
            self.forget_job(job.job)
            return
        sizes = self._sizes.setdefault(job.job, {})
        deleted: list[int] = []
        for index in job.outbox.released:
            size = _spare_bytes(job.tasks[index])
            self._total_bytes += size - sizes.pop(index, 0)
            if size:
                sizes[index] = size
            else:
                deleted.append(index)
        while sizes and self._total_bytes > SPARE_BYTES_MAX:
            oldest = next(iter(sizes))
            self._total_bytes -= sizes.pop(oldest)
            deleted.append(oldest)
        job.outbox.released = deleted

    def give_up(self) -> None:
        """Have the present jobs keep nothing more: a node could not run a task, perhaps for lack of room."""
        for job_id in self._sizes:
            self.term.jobs[job_id].replicas.is_short_of_room = True
            self.term.touched[job_id] = True

    def forget_job(self, job: JobId) -> None:
        """Forget what a job has kept."""
        sizes = self._sizes.pop(job, None)
        if sizes is not None:
            self._total_bytes -= sum(sizes.values())


def _spare_bytes(task: Task) -> int:
    """Return the size of a task's outputs if they are worth keeping, else 0."""
    if not task.is_released or task.has_data() or max(task.lineage_s, task.duration_s) < LINEAGE_MIN_S:
        return 0
    size = task.output_bytes()
    return size if task.holders and size <= RESULT_BYTES_MAX else 0
