"""Sessions of scripts that run inside the mesh, and what a script finds when it runs again.

A script is a task like others: when its node dies it runs again elsewhere, from its first line.
Its sessions say in their metadata whose they are: ``parent`` is the short id of the script's job,
``session`` counts the sessions that the script opens, ``life`` counts the jobs that one of them has had.
When it runs again it asks for what it submitted before (:func:`submitted`) and goes through it from the
beginning: as long as what it submits equals that, nothing is submitted and the old tasks are its own. From
the first difference on its work is a new job, so no two lives of a script ever add to one job.
docs/internals/decisions/0013-scripts-that-run-again.md has the reasons.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import AttemptKey, JobId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.parentage import parent_of
from swarm.scheduler.jobs.task_pages import selector
from swarm.scheduler.jobs.task_states import DONE, FAILED
from swarm.scheduler.jobs.task_table import ANY
from swarm.wire.job_part import digest_of_task
from swarm.wire.messages import AUXILIARY, ERROR_CANCELLED, ERROR_TASK, ERROR_TIMEOUT

DIGESTS_MAX: Final = 50_000
"""Tasks of a job that a script is told of: what is behind them it submits again."""
_FAILED: Final = selector([FAILED])


def is_caller_gone(jobs: dict[JobId, Job], caller: AttemptKey) -> bool:
    """Return whether the run of a function is over; to be asked when all nodes have reported."""
    job = jobs.get(caller[0])
    if job is None or caller[1] >= job.task_count:
        return False  # not known yet, or no more: the session ends as others do that nobody watches
    task = job.tasks.get(caller[1])
    return task is None or caller[2] not in task.running


def has_caller_finished(jobs: dict[JobId, Job], caller: AttemptKey) -> bool:
    """Return whether a function whose run is over has returned or raised, and was not cut off."""
    task = jobs[caller[0]].tasks.get(caller[1])
    return (
        task is None or task.state == DONE or (task.failure is not None and task.failure.kind == ERROR_TASK)
    )


def is_script_cancelled(jobs: dict[JobId, Job], job: Job) -> bool:
    """Return whether this is the session of a script that was cancelled or ran out of time.

    A pool's job is of no use after any end of its script.
    """
    script = jobs.get(parent_of(job.meta))
    if script is None or script.is_cancelled:
        return script is not None
    if job.caller is not None or not script.verdict:
        return False  # functions are many in one job, and `is_caller_gone` tells of each
    if job.meta.get(AUXILIARY) is True or not script.failed:
        return job.meta.get(AUXILIARY) is True
    failures = [task.failure for task in script.tasks.read(script.tasks.find(_FAILED, 0, job.slice_tasks))]
    return any(
        [failure is not None and failure.kind in (ERROR_CANCELLED, ERROR_TIMEOUT) for failure in failures]
    )


def submitted(jobs: dict[JobId, Job], args: dict[str, object]) -> list[object] | None:
    """Return what a session of a script submitted in its earlier lives, the oldest first.

    Args:
        jobs: of the leader.
        args: "parent" and "session", as in the metadata.

    Returns:
        One map for each job: its id, its number of parts, and the digests of its tasks in one text of bytes.
        None when there is more to read than one step may: the next call goes on.
    """
    found: list[tuple[int, JobId]] = []
    for job in jobs.values():
        parent, session, life = job.life
        if parent and parent == args.get("parent") and session == args.get("session"):
            if not job.is_cancelled and job.is_session:
                found.append((life, job.job))
    rows: list[object] = []
    for _, job_id in sorted(found):
        job = jobs[job_id]
        digests = job.digests  # such a session has no checkpoints, so its tasks stay
        unread = job.tasks.find(ANY, 0, DIGESTS_MAX)[len(digests) :]
        digests.extend([digest_of_task(task.spec) for task in job.tasks.read(unread[: job.slice_tasks])])
        if len(unread) > job.slice_tasks:
            return None
        rows.append({"job": job_id, "parts": job.parts_added, "digests": b"".join(digests)})
    return rows


def may_run_again(jobs: dict[JobId, Job], job: Job) -> bool:
    """Return whether the script whose session this is has not ended: it may run again and want it.

    The same goes for a job's owner.
    """
    if job.owner in jobs:
        return not jobs[job.owner].verdict
    parent = job.life[0]
    if not parent:
        return False
    for other in jobs.values():
        if not other.verdict and short(other.job) == parent:
            return True
    return False
