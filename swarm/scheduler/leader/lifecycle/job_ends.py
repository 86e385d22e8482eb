"""Ending jobs, and expiring them.

A job gets its verdict when nothing is left to run and its results are replicated. It stays in memory for its
retention period (`swarm.scheduler.leader.retention.periods`), and is then archived or forgotten.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.reruns import may_run_again
from swarm.scheduler.leader.components import Components
from swarm.scheduler.leader.lifecycle.job_cleanup import crowded_out, finish_job
from swarm.scheduler.leader.retention.periods import LARGE_TASKS, first_ttl_of, keep_of
from swarm.scheduler.leader.status.job_rows import summary_to_keep
from swarm.scheduler.records.budget import TINY_BYTES
from swarm.scheduler.recovery.loading import verdict_of
from swarm.scheduler.recovery.takeover import Takeover
from swarm.scheduler.term import TIMER_EXPIRE


@final
class JobEnds:
    """Decides when the jobs of one term end and expire."""

    def __init__(self, components: Components, takeover: Takeover) -> None:
        self._config: Final = components.term.config
        self._me: Final = components.term.me
        self._records: Final = components.term.records
        self._jobs: Final = components.term.jobs
        self._timers: Final = components.term.timers
        self._effects: Final = components.effects
        self._dispatcher: Final = components.dispatcher
        self._watches: Final = components.watches
        self._background: Final = components.background
        self._custody: Final = components.custody
        self._results: Final = components.results
        self._snapshots: Final = components.snapshots
        self._archivist: Final = components.archivist
        self._logs: Final = components.logs
        self._takeover: Final = takeover
        self._has_ended = False

    def end_if_complete(self, job: Job, now: float) -> None:
        """Give a job its verdict if it may end, and start the retention period of one that has ended."""
        job_id = job.job
        if self._may_end(job, now):
            self._custody.spread(now)
            self._logs.write(job, now)
            self._archivist.note_end(job, len(self._watches.watchers(job_id)) > 0, now)
            keepers = self._custody.new_keepers(job_id)
            self._effects.extend(finish_job(job, self._dispatcher, self._records, self._me, keepers, now))
            summary = summary_to_keep(job, self._jobs, self._records, self._dispatcher, now)
            self._records.add_summary(job_id, summary)
            self._custody.withhold(job, now)
        if job.end.verdict and not self._timers.is_set(TIMER_EXPIRE, job_id):
            self._start_retention(job, now)
            self._results.note_job(job, now)
        if job.end.verdict:
            self._custody.want_comparison(job_id, now)

    def _may_end(self, job: Job, now: float) -> bool:
        """Return whether a job gets its verdict now: nothing is left to run, and its results are safe."""
        if (
            job.end.verdict
            or not job.is_complete()
            or job.groups.idle
            or self._takeover.may_recompute(job)
            or self._background.has(job.job)
        ):
            self._results.stop_waiting(job)
            return False
        if not self._snapshots.may_end(job, len(self._watches.watchers(job.job)) > 0, now):
            return False
        may_end = self._results.may_end(job, now)
        if may_end or not job.is_complete():
            self._results.stop_waiting(job)
        return may_end

    def _start_retention(self, job: Job, now: float) -> None:
        """Set when an ended job expires, counted from now if the time of its end is unknown."""
        record = self._records.record(job.job)
        record_bytes = 0
        if record is not None:
            record_bytes = record.log.memory_bytes() + max(record.part_bytes - TINY_BYTES, 0)
        job.end.begin_retention(record_bytes, now)
        self._timers.set(TIMER_EXPIRE, job.job, now + first_ttl_of(job, self._config, len(self._jobs)))
        self._has_ended = True

    def shorten_retention(self, now: float) -> None:
        """Expire ended jobs early if their results exceed the memory budget."""
        if self._has_ended:
            self._has_ended = False
            for job in crowded_out(self._jobs, self._config, self._records.budget.bytes_max // 2):
                if not job.end.is_crowded_out:
                    job.end.is_crowded_out = True
                    when = max(now, job.end.at + self._config.session_ttl_s)
                    self._timers.set(TIMER_EXPIRE, job.job, when)

    def _awaits_restart(self, job: Job) -> bool:
        """Return whether a script's graph stays in memory, where the script's next attempt would look."""
        has_room = len(self._jobs) <= self._config.jobs_max // 2 and len(job.tasks) <= LARGE_TASKS
        is_wanted = job.meta.graph is not None and not (
            job.end.is_discarded or job.end.is_crowded_out or job.client.is_abandoned
        )
        return has_room and is_wanted and may_run_again(self._jobs, job)

    def expire(self, job: Job, now: float) -> None:
        """Archive or forget a job whose retention period is over."""
        if self._awaits_restart(job):
            self._timers.set(TIMER_EXPIRE, job.job, now + self._config.session_ttl_s)
            return
        if job.pause.is_loading and keep_of(job, self._config):
            self._takeover.request_load(job.job, True, now)
            return
        if job.pause.is_loading:
            self._records.forget(job.job, verdict_of(self._records.record(job.job)), now)
            return
        self._logs.write(job, now)
        again_at = self._archivist.let_go(job, now)
        if again_at < math.inf:
            self._timers.set(TIMER_EXPIRE, job.job, again_at)
