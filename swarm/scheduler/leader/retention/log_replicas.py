"""The leader writes what jobs print into their records, and so onto the disks of their keepers."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.retention.periods import keep_of
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.scheduler.term import Part, Term

PAUSE_S: Final = 2.0
BYTES_S: Final = 50_000
"""The pause grows with what was sent: a chatty job must not fill the network."""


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
            size += self.write(job, now)
        self._free_at = now + size / BYTES_S

    def write(self, job: Job, now: float) -> int:
        """Append what a job has printed to its log, on all keepers; return the bytes sent to one of them."""
        count = self._watches.unsaved.pop(job.job, 0) if job.parts.added else 0
        lasting = self.term.jobs.get(job.meta.owner, job)  # a copy of a service lives as long as its owner
        if not count or not keep_of(lasting, self.term.config):
            return 0
        count = self._records.add_log(job.job, self._watches.output_rows(job.job)[-count:], now)
        return self.send(job.job, list(job.replicas.holdings), count) if count else 0

    def send(self, job: JobId, keepers: list[NodeId], count: int = 0) -> int:
        """Send the last `count` rows of a log, or all, to keepers; return the most bytes that one gets."""
        workers, size = self.term.workers, 0
        for node in keepers:
            if node in workers:
                size = max(size, self._records.send_log(node, job, count))
        return size
