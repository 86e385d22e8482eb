"""The leader writes what jobs print into their records, and so onto the disks of their keepers."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.retention.periods import keep_of
from swarm.scheduler.leader.subscriptions import Watches
from swarm.scheduler.term import Part, Term
from swarm.wire.levels import LEVEL_0_2

PAUSE_S: Final = 2.0
BYTES_S: Final = 50_000
"""A log is written whole, so the pause grows with its size: a chatty job must not wear out SD cards."""


@final
class LogReplicas(Part):
    """When logs are written: now and then while a job runs, and before its end."""

    def __init__(self, term: Term, watches: Watches) -> None:
        super().__init__(term)
        self._records: Final = term.records
        self._watches: Final = watches
        self._free_at = 0.0

    def note_output(self, now: float) -> None:
        """Take that tasks have printed something."""
        self.wake_at(max(self._free_at, now + PAUSE_S))

    def handle_deadline(self, now: float) -> None:
        """Write the logs that have grown."""
        jobs, size = self.term.jobs, 0
        for job in [jobs[job_id] for job_id in self._watches.unsaved if job_id in jobs]:
            size += self.write(job)
        self._free_at = now + size / BYTES_S

    def write(self, job: Job) -> int:
        """Write the log of a job if it has grown; return its bytes then."""
        has_grown = job.parts_added and self._watches.unsaved.pop(job.job, False)
        if not has_grown or not keep_of(job, self.term.config):
            return 0
        size = self._records.add_log(job.job, self._watches.output_rows(job.job))
        self.send(job.job, list(job.records) if size else [])
        return size

    def send(self, job: JobId, keepers: list[NodeId]) -> None:
        """Send the log of a job to keepers of its record."""
        workers = self.term.workers
        for node in keepers:
            if node in workers and workers[node].level >= LEVEL_0_2:
                self._records.send_log(node, job)
