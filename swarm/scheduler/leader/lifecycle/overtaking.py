"""Reports that arrive before those of their inputs.

A forwarded value reaches its reader directly, and each node gathers its own reports. So the end of the reader
may be told first. It then waits here, and its attempt counts as running.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import ASSIGNED, DONE
from swarm.scheduler.placement.planning.forwarding import is_forwarded_to
from swarm.wire.facts import Completion
from swarm.wire.messages import ERROR_TASK


@final
class Overtaking:
    """The completions that wait, by job and task."""

    def __init__(self) -> None:
        self.waiting: Final[dict[JobId, dict[int, Completion]]] = {}

    def holds(self, job: Job, completion: Completion) -> bool:
        """Keep a completion that a node has just told if it is too early; return whether it is."""
        if not _is_early(job, completion):
            return False
        self.waiting.setdefault(job.job, {})[completion.task] = completion
        return True

    def take(self, job: JobId) -> list[Completion]:
        """Remove and return the completions of a job, each behind those of its inputs."""
        waiting = self.waiting.pop(job)
        return [waiting[index] for index in sorted(waiting)]


def is_running(job: Job, completion: Completion) -> bool:
    """Return whether the attempt of a completion still counts as running."""
    index = completion.task
    if index not in job.tasks or job.tasks.state_of(index) != ASSIGNED:
        return False
    return job.tasks[index].running.get(completion.attempt) == completion.node


def _is_early(job: Job, completion: Completion) -> bool:
    """Return whether an attempt has read values whose makers are about to be reported."""
    if not is_running(job, completion):
        return False
    task = job.tasks[completion.task]
    if not (task.ahead and task.waiting_count) or not _has_read_inputs(completion):
        return False
    lacks_some = False
    for index in task.spec.inputs[::2]:
        if job.tasks.state_of(index) == DONE:
            continue
        source = job.tasks[index]
        if completion.node not in source.running.values() and not (
            source.running and is_forwarded_to(source, completion.node)
        ):
            return False
        lacks_some = True
    return lacks_some


def _has_read_inputs(completion: Completion) -> bool:
    return completion.failure is None or completion.failure.kind == ERROR_TASK
