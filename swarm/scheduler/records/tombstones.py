"""The verdicts of forgotten jobs. They keep a node that was away from bringing such a job back.

Their ages count the uptime of `swarm.scheduler.records.archived_jobs`, so a restart does not renew them.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Erase, Persist
from swarm.core.ids import JobId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.archived_jobs import ArchivedJobs
from swarm.scheduler.records.job_facts import TABLE_TOMBS
from swarm.wire.codec import Body, pack, unpack_untrusted
from swarm.wire.files import is_name_record

TABLE_TOMB_DATES: Final = "tomb_dates"
"""Apart from the verdicts, which release 0.4.0 has to read when an upgrade is rolled back."""


@final
class Tombstones:
    """Those of one node, bounded in number and age; that of an archived job stays as long as its archive.

    Attributes:
        verdicts: only to be read.
        due_at: when :meth:`expire` is wanted.
    """

    def __init__(self, config: SchedulerConfig, archived: ArchivedJobs, effects: list[Effect]) -> None:
        self._config: Final = config
        self._archived: Final = archived
        self._effects: Final = effects
        self.verdicts: Final[dict[JobId, str]] = {}
        self._made: dict[JobId, float] = {}  # the uptime at which each was made, oldest first
        self._of_names: dict[JobId, bool] = {}
        self.due_at = math.inf

    def restore(self, table: str, job: JobId, value: bytes) -> None:
        """Take a row of either table; raises DecodeError."""
        body = Body([unpack_untrusted(value)])
        if table == TABLE_TOMBS:
            self.verdicts[job] = body.take_text()
        else:
            self._made[job] = body.take_number()

    def start(self, now: float) -> None:
        """Let the restored ones age again, and those without an age from now on."""
        self._archived.start(now, max([0.0, *self._made.values()]))
        for job in [job for job in self.verdicts if job not in self._made]:
            self._date(job, now)
        order = sorted([(made_s, job) for job, made_s in self._made.items()])
        self._made = {job: made_s for made_s, job in order if job not in self._archived.jobs}
        self._of_names = {job: True for job in self._made if is_name_record(job)}
        self.expire(now)

    def add(self, job: JobId, verdict: str, now: float) -> None:
        """Make or renew one; the oldest may go for it."""
        self.verdicts[job] = verdict
        self._effects.append(Persist(TABLE_TOMBS, job, pack(verdict), False))
        self._date(job, now)
        if is_name_record(job):
            self._of_names[job] = True
            if len(self._of_names) > self._config.name_tombstones_max:
                self._drop(next(iter(self._of_names)))
        if len(self.verdicts) > self._config.tombstones_max and self._made:
            self._drop(next(iter(self._made)))
        self.expire(now)

    def expire(self, now: float) -> None:
        """Drop those that are old enough."""
        self.due_at = math.inf
        while self._made:
            oldest = next(iter(self._made))
            left_s = self._made[oldest] + self._config.tombstone_ttl_s - self._archived.uptime_s(now)
            if now + left_s > now:
                self.due_at = now + left_s
                return
            self._drop(oldest)

    def _date(self, job: JobId, now: float) -> None:
        self._made.pop(job, None)
        if job not in self._archived.jobs:
            self._made[job] = self._archived.uptime_s(now)
            self._effects.append(Persist(TABLE_TOMB_DATES, job, pack(self._made[job]), False))

    def _drop(self, job: JobId) -> None:
        self.verdicts.pop(job, None)
        self._made.pop(job, None)
        self._of_names.pop(job, None)
        self._effects.extend([Erase(TABLE_TOMB_DATES, job), Erase(TABLE_TOMBS, job)])
        self._archived.drop(job)
