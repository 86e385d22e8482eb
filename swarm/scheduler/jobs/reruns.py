"""The jobs of submitted scripts: what a script finds when it runs again, and when they stop.

A script is a task like others: when its node is lost it runs again elsewhere, from its first line. Its jobs
say in their metadata whose they are: ``parent`` is the short id of the script's job, ``attempt`` the attempt
that made them, ``session_number`` counts its sessions or its graphs, and ``life`` the jobs that this one has
had. A new attempt asks for these jobs (:func:`submitted`), and uses the tasks whose keys equal its own. Its
other work goes into new jobs, so no two attempts ever add to one job.

A lost attempt may be alive behind a partition, and a cancel is a fact that would reach it afterwards. So:

1. While a script has not ended, no attempt cancels or closes the job of another.
2. A job that the running attempt has no use for is *abandoned*: it stands still until somebody watches it.
3. When the script ends, its jobs are cancelled, but for graphs that its successful attempt has left running.

docs/internals/decisions/0013-scripts-that-run-again.md has the reasons.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from swarm.core.ids import DIGEST_SIZE, AttemptKey, JobId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from swarm.scheduler.jobs.task_graph import is_available
from swarm.scheduler.jobs.task_states import DONE
from swarm.scheduler.jobs.task_table import ANY
from swarm.wire.facts import Completion
from swarm.wire.job_part import KEYS_MAX, digest_of_task
from swarm.wire.messages import ERROR_TASK, KIND_DATA

DIGESTS_MAX: Final = KEYS_MAX
"""Tasks of a session that a script is told of: what is behind them it submits again."""


def is_caller_gone(jobs: dict[JobId, Job], caller: AttemptKey) -> bool:
    """Return whether the run of a function is over; to be asked when all nodes have reported."""
    job = jobs.get(caller[0])
    if job is None or job.lacks(caller[1]):
        return False  # not known yet, or no more: the session ends as others do that nobody watches
    task = job.tasks.get(caller[1])
    return task is None or caller[2] not in task.running


def has_caller_finished(jobs: dict[JobId, Job], caller: AttemptKey) -> bool:
    """Return whether a function whose run is over has returned or raised, and was not cut off."""
    task = jobs[caller[0]].tasks.get(caller[1])
    return (
        task is None or task.state == DONE or (task.failure is not None and task.failure.kind == ERROR_TASK)
    )


def ends_with_script(job: Job, verdict: str, facts: list[Completion], users: list[int]) -> bool:
    """Return whether a job is to be cancelled now that its parent has a verdict.

    `facts` are those of the script's task; there are none once the script's job has left the leader's memory.
    `users` are the numbers of the attempts that have picked the job up.
    """
    if job.meta.caller is not None:
        return False  # functions are many in one job, and `is_caller_gone` tells of each
    if job.meta.is_session:
        return job.meta.life[0] != "" or job.meta.script_attempt is not None or job.meta.is_auxiliary
    successes = [(fact.attempt, fact.node) for fact in facts if fact.failure is None]
    is_picked_up = not job.client.is_abandoned and any([number in users for number, _ in successes])
    is_wanted = not successes or job.meta.script_attempt in successes or is_picked_up
    return verdict != VERDICT_DONE or not is_wanted


def is_left_behind(jobs: dict[JobId, Job], job: Job, watched: list[JobId]) -> bool:
    """Return whether a job is of an attempt that does not run here, and of no use to one that does."""
    script = jobs.get(job.meta.script)
    if job.meta.script_attempt is None or script is None or script.pause.is_loading:
        return False
    task = script.tasks.get(script.counters.tasks - 1)
    running = [] if task is None else list(task.running.items())
    if job.meta.script_attempt in running:
        return False
    if not job.meta.life[0]:  # such as a pool's, which no attempt can find again
        return True
    for other in jobs.values():
        if other.meta.life[:2] == job.meta.life[:2] and other.meta.is_session == job.meta.is_session:
            # An attempt goes through the jobs of a session in their order, and picks up one of a graph.
            is_preferred = other.job in watched and (
                not job.meta.is_session or other.meta.life[2] > job.meta.life[2]
            )
            if is_preferred or other.meta.script_attempt in running:
                return True
    return False


def submitted(jobs: dict[JobId, Job], args: dict[str, object]) -> list[object] | None:
    """Return the jobs that earlier attempts of a script made for one session or graph, the oldest first.

    Args:
        jobs: of the leader.
        args: "parent", and "session" for the number. For a graph also "graph", its digest; for a session
            "keys", unless the client knows only digests.

    Returns:
        One map for each job: its id, its number of parts, and the keys or digests of the tasks that can be
        used, in one text of bytes. None when there is more to read than one step may: the next call goes on.
    """
    found: list[tuple[int, JobId]] = []
    for job in jobs.values():
        parent, session, life = job.meta.life
        if parent and parent == args.get("parent") and session == args.get("session"):
            if not job.is_cancelled and job.meta.is_session == ("graph" not in args):
                found.append((life, job.job))
    rows: list[object] = []
    for _, job_id in sorted(found):
        job = jobs[job_id]
        row: dict[str, object] = {"job": job_id, "parts": job.parts.added}
        usable = min(_first_lost(job), _first_unwritten(job)) if job.meta.is_session else _first_lost(job)
        if not job.meta.is_session:
            content = job.meta.graph
            is_usable = content == args["graph"] and job.parts.has_all() and usable == job.counters.tasks
            row.update({"graph": content, "has_ended": job.end.verdict != ""})
            row["digests"] = bytes(job.keys.data) if is_usable else b""
        elif job.keys.data and args.get("keys") is True:
            row["digests"] = bytes(job.keys.data[: usable * DIGEST_SIZE])
        else:
            digests = job.keys.digests  # such a session has no checkpoints, so its tasks stay
            unread = job.tasks.find(ANY, 0, DIGESTS_MAX)[len(digests) :]
            digests.extend([digest_of_task(task.spec) for task in job.tasks.read(unread[: job.slice_tasks])])
            if len(unread) > job.slice_tasks:
                return None
            row["digests"] = b"".join(digests[:usable])
        rows.append(row)
    return rows


def _first_lost(job: Job) -> int:
    """Return the first task whose result is out of reach for good, or the number of tasks.

    A job that has ended computes nothing again.
    """
    kept = [task for task in job.tasks.unpacked() if task.is_kept] if job.end.verdict else []
    lost = [task for task in kept if task.state == DONE and not is_available(task)]
    return min([task.index for task in lost if task.spec.kind != KIND_DATA], default=job.counters.tasks)


def _first_unwritten(job: Job) -> int:
    """Return the first task of a part that no present node has on its disk, or the number of tasks.

    The last parts of a lost attempt may have run before they were written. They would go with this leader.
    """
    written = 0
    while any([written in holding.parts for holding in job.replicas.holdings.values()]):
        written += 1
    return bisect_left(range(job.counters.tasks), written, key=lambda index: job.tasks[index].part)


def may_run_again(jobs: dict[JobId, Job], job: Job) -> bool:
    """Return whether the script whose job this is has not ended: it may run again and want it.

    The same goes for a job's owner.
    """
    if job.meta.owner in jobs:
        return not jobs[job.meta.owner].end.verdict
    return job.meta.life[0] != "" and job.meta.script in jobs and not jobs[job.meta.script].end.verdict
