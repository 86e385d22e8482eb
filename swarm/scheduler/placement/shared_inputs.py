"""Lets an input that the commands of a map share leave the submitter's machine about once.

One node fetches it while the others wait. They then fetch it from that node, and from each other.
Of a layer that many steps share, a node fetches only the ranges that they read.
"""

from __future__ import annotations

import math
from typing import Final

from swarm.core.ids import GATHERED, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker
from swarm.wire.codec import pack
from swarm.wire.messages import ENCODING_LAYER, ENCODING_REMOTE_LAYER, KIND_PROGRAM
from swarm.wire.orders import Assignment, InputRef

SHARED_BYTES_MIN: Final = 1_000_000
FIRST_COPY_S: Final = 30.0
"""The longest wait for the first copy, whose node may have a poor link."""


def without_waiting_for_copy(job: Job, task: Task, workers: list[Worker], now: float) -> list[Worker]:
    """Return the nodes that may get a task now: not those that should wait for an input's first copy."""
    for index, output in _inputs_of(task) if job.client.home else []:
        source = job.tasks[index]
        if (
            _is_shared(source)
            and not _remote_bytes(task, source, output)
            and all([node in job.client.home for node in source.holders])
        ):
            began = {
                one.node: _fetches_since(job, index, one)
                for one in workers
                if one.node not in job.client.home
            }
            if 0 <= now - min(began.values(), default=math.inf) < FIRST_COPY_S:
                workers = [one for one in workers if began.get(one.node, now) <= now]
    return workers


def prefer_peers(job: Job, task: Task, worker: Worker, order: Assignment) -> None:
    """Take the submitter's nodes out of the sources of shared inputs, unless a fetch may have failed."""
    if worker.node in job.client.home or worker.cut_from or task.retractions:
        return
    for ref in order.inputs:
        peers = [node for node in ref.holders if node not in job.client.home]
        if peers and _is_shared(job.tasks[ref.task]):
            ref.holders[:] = peers


def leave_layers_remote(job: Job, task: Task, worker: Worker, order: Assignment) -> None:
    """Put descriptions in place of the shared layers that a node lacks, unless a range may have failed.

    Only the copy of a whole object is relayed, and tells the leader of a loss.
    """
    if worker.cut_from or worker.failing:
        return
    for position, ref in enumerate(order.inputs):
        if (
            ref.output < GATHERED
            and worker.node not in ref.holders
            and _remote_bytes(task, job.tasks[ref.task], ref.output)
        ):
            data = pack([ref.size, job.job, ref.task, ref.output, ref.digest, ref.holders])
            order.inputs[position] = InputRef(
                ref.task, GATHERED + ref.output, ref.digest, len(data), ENCODING_REMOTE_LAYER, data, []
            )


def unread_bytes(job: Job, task: Task, node: NodeId) -> int:
    """Return how much of what a node lacks for a step should stay remote, if all steps read equal shares."""
    total = 0
    for index, output in _inputs_of(task):
        source = job.tasks[index]
        if (size := _remote_bytes(task, source, output)) and not source.is_at(node, output):
            total += size - size // len(source.dependents)
    return total


def _inputs_of(task: Task) -> list[tuple[int, int]]:
    return list(zip(task.spec.inputs[::2], task.spec.inputs[1::2], strict=True))


def _remote_bytes(task: Task, source: Task, output: int) -> int:
    """Return the size of an input from which a task may read ranges, else 0."""
    spec, outputs = task.spec, source.outputs or []
    # A function may open a file while it holds the lock that its executor needs to ask for a range.
    is_command = spec.kind == KIND_PROGRAM and spec.output_count > 1  # a merge has one output
    if not is_command or task.node_faults or (spec.signature and source.is_data) or output >= len(outputs):
        return 0
    made = outputs[output]
    return made.size if made.encoding == ENCODING_LAYER and made.data is None and _is_shared(source) else 0


def _is_shared(source: Task) -> bool:
    return len(source.dependents) > 2 and sum([one.size for one in source.outputs or []]) >= SHARED_BYTES_MIN


def _fetches_since(job: Job, index: int, worker: Worker) -> float:
    """Return when a node got its first task with this input, infinity if it has none."""
    for key, given in worker.given.items():
        if key[0] == job.job and index in job.tasks[key[1]].spec.inputs[::2]:
            return given.since
    return math.inf
