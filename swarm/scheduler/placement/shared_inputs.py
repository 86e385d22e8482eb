"""Lets an input that the commands of a map share leave the submitter's machine about once.

One node fetches it while the others wait. They then fetch it from that node, and from each other.
"""

from __future__ import annotations

import math
from typing import Final

from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker
from swarm.wire.orders import Assignment

SHARED_BYTES_MIN: Final = 1_000_000
FIRST_COPY_S: Final = 30.0
"""The longest wait for the first copy, whose node may have a poor link."""


def without_waiting_for_copy(job: Job, task: Task, workers: list[Worker], now: float) -> list[Worker]:
    """Return the nodes that may get a task now: not those that should wait for an input's first copy."""
    for index in task.spec.inputs[::2] if job.home else []:
        source = job.tasks[index]
        if _is_shared(source) and all([node in job.home for node in source.holders]):
            began = {one.node: _fetches_since(job, index, one) for one in workers if one.node not in job.home}
            if 0 <= now - min(began.values(), default=math.inf) < FIRST_COPY_S:
                workers = [one for one in workers if began.get(one.node, now) <= now]
    return workers


def prefer_peers(job: Job, task: Task, worker: Worker, order: Assignment) -> None:
    """Take the submitter's nodes out of the sources of shared inputs, unless a fetch may have failed."""
    if worker.node in job.home or worker.cut_from or task.retractions:
        return
    for ref in order.inputs:
        peers = [node for node in ref.holders if node not in job.home]
        if peers and _is_shared(job.tasks[ref.task]):
            ref.holders[:] = peers


def _is_shared(source: Task) -> bool:
    return len(source.dependents) > 2 and sum([one.size for one in source.outputs or []]) >= SHARED_BYTES_MIN


def _fetches_since(job: Job, index: int, worker: Worker) -> float:
    """Return when a node got its first task with this input, infinity if it has none."""
    for key, given in worker.given.items():
        if key[0] == job.job and index in job.tasks[key[1]].spec.inputs[::2]:
            return given.since
    return math.inf
