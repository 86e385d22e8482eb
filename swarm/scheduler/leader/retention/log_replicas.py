"""The leader writes what jobs print into their records, and so onto the disks of their keepers."""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.retention.periods import keep_of
from swarm.scheduler.leader.subscriptions import Watches
from swarm.scheduler.placement.workers import Worker
from swarm.scheduler.records.core import JobRecords

PAUSE_S: Final = 2.0
BYTES_S: Final = 50_000
"""A log is written whole, so the pause grows with its size: a chatty job must not wear out SD cards."""


@final
class LogReplicas:
    """When logs are written: now and then while a job runs, and before its end.

    Attributes:
        due_at: when :meth:`write_all` is wanted.
    """

    def __init__(self, config: SchedulerConfig, records: JobRecords) -> None:
        self._config: Final = config
        self._records: Final = records
        self._free_at = 0.0
        self.due_at = math.inf

    def note_output(self, now: float) -> None:
        """Take that tasks have printed something."""
        self.due_at = min(self.due_at, max(self._free_at, now + PAUSE_S))

    def write_all(
        self, jobs: dict[JobId, Job], watches: Watches, workers: dict[NodeId, Worker], now: float
    ) -> None:
        """Write the logs that have grown."""
        size = 0
        for job in [jobs[job_id] for job_id in watches.unsaved if job_id in jobs]:
            size += self.write(job, watches, workers)
        self.due_at, self._free_at = math.inf, now + size / BYTES_S

    def write(self, job: Job, watches: Watches, workers: dict[NodeId, Worker]) -> int:
        """Write the log of a job if it has grown; return its bytes then."""
        if not job.parts_added or not watches.unsaved.pop(job.job, False) or not keep_of(job, self._config):
            return 0
        size = self._records.add_log(job.job, watches.output_rows(job.job))
        self.send(job.job, list(job.records) if size else [], workers)
        return size

    def send(self, job: JobId, keepers: list[NodeId], workers: dict[NodeId, Worker]) -> None:
        """Send the log of a job to keepers of its record."""
        for node in keepers:
            if node in workers and not workers[node].is_legacy:
                self._records.send_log(node, job)
