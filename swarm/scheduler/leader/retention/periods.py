"""For how long an ended job stays: in memory, and in all."""

from __future__ import annotations

from typing import Final

from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job

DISCARDED_TTL_S: Final = 1.0
"""Time for the end of a job to be told before the job is forgotten."""
MEMORY_SHARE: Final = 0.05
"""A job is archived after this share of its time, if that is sooner than `archive_s`."""
RELOADED_SHARE: Final = 1 / 30
RELOADED_MIN_S: Final = 10.0
MANY_JOBS: Final = 100
"""Among more jobs than this, one that ended under an earlier leader is archived after that share of its time
in memory, or after those seconds. If each leader waited anew, frequent elections would let them pile up."""
LARGE_TASKS: Final = 20_000
"""A job of more is archived as soon as its client has had time to fetch the results."""


def keep_of(job: Job, config: SchedulerConfig) -> float:
    """Return for how many seconds a job is kept after its end; 0 for one that is never archived.

    There is always `session_ttl_s` for a client to fetch the results.
    """
    if job.meta.is_session or job.end.is_discarded or not (job.parts.added or job.pause.is_loading):
        return 0.0
    if job.meta.keep_s is not None:
        return max(job.meta.keep_s, config.session_ttl_s)
    return max(config.keep_s, config.session_ttl_s) if config.keep_s else 0.0


def ttl_of(job: Job, config: SchedulerConfig, is_large: bool = False) -> float:
    """Return how many seconds an ended job stays in memory while there is room; then it is archived, or goes.

    A session's results were for its client alone; a script that runs again wants those of its sessions.
    """
    if job.end.is_discarded:
        return DISCARDED_TTL_S
    keep_s = keep_of(job, config)
    if keep_s and (is_large or len(job.tasks) > LARGE_TASKS):
        return min(config.archive_s, config.session_ttl_s)
    if keep_s:
        return min(config.archive_s, MEMORY_SHARE * keep_s)
    return config.session_ttl_s if job.meta.is_session and not job.meta.life[0] else config.results_ttl_s


def first_ttl_of(job: Job, config: SchedulerConfig, job_count: int) -> float:
    """Return :func:`ttl_of` for a job of whose end a leader with `job_count` jobs has just learned."""
    ttl_s = ttl_of(job, config)
    if job.end.is_reloaded and job_count > MANY_JOBS and keep_of(job, config):
        return min(ttl_s, max(RELOADED_SHARE * ttl_s, RELOADED_MIN_S))
    return ttl_s


def period_text(seconds: float) -> str:
    """Return a period in its largest unit, such as ``7 days``."""
    size, unit = 1.0, "second"
    for larger in ((60.0, "minute"), (3600.0, "hour"), (86400.0, "day")):
        if seconds >= larger[0]:
            size, unit = larger
    count = round(seconds / size, 1)
    return f"{count:g} {unit}" + ("" if count == 1 else "s")
