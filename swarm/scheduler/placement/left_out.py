"""Nodes that would fit a job's tasks but for their Python, a package, a program or their results.

A node gossips its Python. That it cannot build an environment or lacks a program is known only from a failed
attempt, after which like tasks go elsewhere for a while. A job's watchers get rows ``[node, why, python]``,
where `python` is the option that rules the node out, if that is the cause. The name of a missing program and
the node's system may follow. A row without a node tells what keeps work at home. A new leader finds all
this anew.
"""

from __future__ import annotations

from typing import Final

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.core.machines import OS_TAG
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.review import PROGRAM_PAUSE_S, Exclusion
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Failure
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import KIND_PROGRAM
from swarm.wire.orders import without_attachment

REBUILD_PAUSE_S: Final = 600.0
"""How long a node that could not build an environment is passed over for the tasks that need it."""
ROWS_MAX: Final = 256


def note_unfit(job: Job, options: TaskOptions, workers: list[Worker], now: float) -> None:
    """Note the nodes that only their Python, or an earlier failed build, keeps from a kind of task."""
    for worker in workers:
        why = worker.why_other_python(options)
        if why and worker.why_unfit(options) == why:
            python = options.python_need()
            _note(job, worker.node, python.encode(), f"Python {worker.python}", python)
        elif not worker.may_build(options.environment, now):
            _note_passed_over(job, options, worker, without_attachment(options.environment), workers)


def note_unmet_need(
    job: Job, task: Task, worker: Worker, failure: Failure, workers: list[Worker], now: float
) -> None:
    """Have like tasks avoid a node that lacks a task's environment, program, files or memory."""
    if failure.is_missing_program():
        program = failure.message.partition("'")[2].partition("'")[0]
        leave_out(job, task, worker, Exclusion(failure.message, PROGRAM_PAUSE_S, program), workers, now)
    elif failure.is_of_node:
        leave_out(job, task, worker, Exclusion(failure.message, REBUILD_PAUSE_S), workers, now)
    elif need := without_attachment(task.spec.options.environment):
        worker.avoid(need, failure.message, now, now + REBUILD_PAUSE_S)
        _note_passed_over(job, task.spec.options, worker, need, workers)


def leave_out(
    job: Job, task: Task, worker: Worker, exclusion: Exclusion, workers: list[Worker], now: float
) -> bool:
    """Have a job's tasks with the same program avoid a node; return whether they have not done so yet."""
    job.left_out.misses_program = True
    if not (need := program_of(job, task)):
        return False
    is_new = worker.may_build(need, now)
    worker.avoid(need, exclusion.why, now, now + exclusion.pause_s)
    _note_passed_over(job, task.spec.options, worker, need, workers)
    row = job.left_out.rows.get((worker.node, need), [])
    if exclusion.program and row[1:] == [exclusion.why, ""]:
        systems = [tag.removeprefix(OS_TAG) for tag in worker.machine_tags if tag.startswith(OS_TAG)]
        row.extend([exclusion.program, "".join(systems)])
    return is_new


def note_kept_home(job: Job, why: str) -> None:
    """Tell why some of a job's work runs on the submitter's node."""
    _note(job, b"", why.encode(), why, "")


def program_of(job: Job, task: Task) -> bytes:
    """Return what is equal for a job's tasks with one program or function; b"" until a node is left out."""
    if not job.left_out.misses_program:
        return b""
    if task.spec.kind != KIND_PROGRAM:
        return b"function " + job.job + str(task.spec.function).encode()
    try:
        order = unpack_untrusted(task.spec.payload)
    except DecodeError:
        return b""
    argv = order.get("argv") if isinstance(order, dict) else None
    if not isinstance(argv, list):
        return b""
    words = [str(word).strip().partition(" ")[0] for word in argv[:3]]
    return b"program " + job.job + " ".join(words if words[1:2] == ["-c"] else words[:1]).encode()


def _note_passed_over(
    job: Job, options: TaskOptions, worker: Worker, need: bytes, workers: list[Worker]
) -> None:
    """Note a node unless no other fits: then the task's own error says it all."""
    if (worker.node, need) not in job.left_out.rows and not worker.why_unfit(options):
        if any([other is not worker and not other.why_unfit(options) for other in workers]):
            _note(job, worker.node, need, worker.failed_builds[need][1], "")


def _note(job: Job, node: NodeId, need: bytes, why: str, python: str) -> None:
    if (node, need) not in job.left_out.rows and len(job.left_out.rows) < ROWS_MAX:
        job.left_out.rows[(node, need)] = [node, why, python]
        job.outbox.note_change()
