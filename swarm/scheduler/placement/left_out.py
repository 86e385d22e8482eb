"""Nodes that would fit a job's tasks but for their Python, a package or a program.

A node gossips its Python. That it cannot build an environment or lacks a program is known only from a failed
attempt, after which like tasks go elsewhere for a while. A job's watchers get rows ``[node, why, python]``,
where `python` is the option that rules the node out, if that is the cause. A new leader finds all this anew.
"""

from __future__ import annotations

from typing import Final

from swarm.core.errors import DecodeError
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker
from swarm.wire.codec import unpack_untrusted
from swarm.wire.facts import Failure
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import KIND_PROGRAM
from swarm.wire.orders import without_attachment

REBUILD_PAUSE_S: Final = 600.0
"""How long a node that could not build an environment is passed over for the tasks that need it."""
PROGRAM_PAUSE_S: Final = 60.0
"""The same for a missing program, but within one job: looking again is cheap."""
ROWS_MAX: Final = 256


def note_unfit(job: Job, options: TaskOptions, workers: list[Worker], now: float) -> None:
    """Note the nodes that only their Python, or an earlier failed build, keeps from a kind of task."""
    for worker in workers:
        why = worker.why_other_python(options)
        if why and worker.why_unfit(options) == why:
            python = options.python_need()
            _note(job, worker, python.encode(), f"Python {worker.python}", python)
        elif not worker.may_build(options.environment, now):
            _note_passed_over(job, options, worker, without_attachment(options.environment), workers)


def note_unmet_need(
    job: Job, task: Task, worker: Worker, failure: Failure, workers: list[Worker], now: float
) -> None:
    """Have like tasks avoid a node that could not build a task's environment or lacks its program."""
    need, pause_s = without_attachment(task.spec.options.environment), REBUILD_PAUSE_S
    if failure.is_missing_program():
        job.misses_program = True
        need, pause_s = program_of(job, task), PROGRAM_PAUSE_S
    if need:
        worker.avoid(need, failure.message, now, now + pause_s)
        _note_passed_over(job, task.spec.options, worker, need, workers)


def program_of(job: Job, task: Task) -> bytes:
    """Return what is equal for a job's tasks that start the same program; b"" until a node has lacked one."""
    if not job.misses_program or task.spec.kind != KIND_PROGRAM:
        return b""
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
    if (worker.node, need) not in job.left_out and not worker.why_unfit(options):
        if any([other is not worker and not other.why_unfit(options) for other in workers]):
            _note(job, worker, need, worker.failed_builds[need][1], "")


def _note(job: Job, worker: Worker, need: bytes, why: str, python: str) -> None:
    if (worker.node, need) not in job.left_out and len(job.left_out) < ROWS_MAX:
        job.left_out[(worker.node, need)] = [worker.node, why, python]
        job.changed = True
