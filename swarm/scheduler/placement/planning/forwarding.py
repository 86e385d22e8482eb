"""Values that their nodes send to their readers unasked, so that neither the leader nor a request is needed.

The order of a reader names such an input without a digest, and with the node that is to *forward* it
(`swarm.exec.worker.forwarding`). That node gets an OBJECT_FORWARD, perhaps before it has made the value. The
reader's success counts only if it has had the winner's value (P3).

Large values, slow links and second attempts are left to fetches, which can be resumed and measure the links.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import ASSIGNED, DONE, Task
from swarm.scheduler.placement.planning.forecast import LARGE_BYTES
from swarm.scheduler.placement.planning.links import Links
from swarm.scheduler.workers import Worker
from swarm.wire.levels import LEVEL_0_11
from swarm.wire.messages import KIND_PROGRAM, KIND_PYTHON
from swarm.wire.orders import Assignment, InputRef, environment_number

ANY_LINK_BYTES: Final = 8 * 1024
SLOW_BYTES_S: Final = 10e6
"""On a slower link, a fetch gains by compression."""
FAST_BYTES_S: Final = 25e6
"""Large values are fetched until their link has shown this rate."""
COPY_MAX_S: Final = 0.1
RUN_MAX_S: Final = 0.1
"""The large inputs of a longer task are fetched while the task before it runs."""
WAIT_MAX_S: Final = 0.75
"""A value is waited for only on a node with less work for each slot; half the patience of its reader."""
INPUTS_MAX: Final = 64
TRUSTED_S: Final = 1.0
"""A value whose copy has not been reported so long after it could have left is forwarded again."""


@final
class Forwarding:
    """Decides what is forwarded.

    Attributes:
        orders: node -> rows of an OBJECT_FORWARD, until somebody takes them.
    """

    def __init__(self, workers: dict[NodeId, Worker], estimates: Estimates, links: Links) -> None:
        self._workers: Final = workers
        self._estimates: Final = estimates
        self._links: Final = links
        self.orders: Final[dict[NodeId, list[object]]] = {}

    def suits(self, job: Job, task: Task, worker: Worker) -> bool:
        """Return whether the next attempt of a task may wait for forwarded values on a node."""
        spec = task.spec
        if task.attempts or not _is_plain(task) or len(spec.inputs) > 2 * INPUTS_MAX or spec.options.pin:
            return False
        if job.has_layers or job.meta.has_commands or job.counters.unsure or job.classes.has_validation:
            return False
        return _takes_part(worker)

    def is_short(self, task: Task, worker: Worker) -> bool:
        """Return whether a task may be queued ahead, with even its large inputs forwarded."""
        return self._estimates.is_measured(task) and self._estimates.task_s(task) <= RUN_MAX_S * worker.speed

    def sender_of(self, source: Task, output: int, target: Worker, now: float) -> Worker | None:
        """Return the node that can forward an output to another one, which lacks it; None for none."""
        sender = self._workers.get(_origin_of(source))
        if sender is None or not _takes_part(sender) or not _is_plain(source):
            return None
        if sender.cut_to.get(target.node, now) > now or not target.reaches(sender.node, now):
            return None
        if source.state != DONE and not self._is_soon_made(source, sender):
            return None
        size_bytes = self._estimates.output_bytes(source, output)
        if size_bytes < 0:
            return None
        if size_bytes <= ANY_LINK_BYTES:
            return sender
        rate_bytes_s = self._links.between_bytes_s(sender.node, target.node)
        least_bytes_s = SLOW_BYTES_S if size_bytes < LARGE_BYTES else FAST_BYTES_S
        is_brief = rate_bytes_s >= least_bytes_s and size_bytes <= COPY_MAX_S * rate_bytes_s
        return sender if is_brief and not self._links.is_shared() else None

    def _is_soon_made(self, source: Task, maker: Worker) -> bool:
        is_warm = not maker.is_cold(environment_number(source.spec.options.environment))
        return is_warm and self._estimates.is_measured(source) and maker.backlog_s <= WAIT_MAX_S * maker.slots

    def arrange(self, job: Job, order: Assignment, target: Worker, now: float) -> float:
        """Have the inputs of an order forwarded that can be; return the seconds that this takes the links.

        Its task must be one that it `suits`.
        """
        copy_s, is_short = 0.0, self.is_short(job.tasks[order.task], target)
        for position, ref in enumerate(order.inputs):
            is_here = ref.data is not None or (ref.digest is not None and target.node in ref.holders)
            if is_here or (ref.digest is not None and not ref.holders):
                continue
            source = job.tasks[ref.task]
            sender = self.sender_of(source, ref.output, target, now)
            if sender is None or sender is target or (ref.size >= LARGE_BYTES and not is_short):
                continue
            order.inputs[position] = InputRef(ref.task, ref.output, None, 0, 0, None, [sender.node])
            if _note_target(source, ref.output, target.node, now):
                self.orders.setdefault(sender.node, []).append([job.job, ref.task, ref.output, target.node])
                size_bytes = self._estimates.output_bytes(source, ref.output)
                copy_s += size_bytes / self._links.between_bytes_s(sender.node, target.node)
        return copy_s


def is_forwarded_to(source: Task, node: NodeId) -> bool:
    """Return whether the last attempt of a task forwards some output to a node."""
    return source.targets is not None and node in [target for target, _ in source.targets]


def _is_plain(task: Task) -> bool:
    """Return whether a run of a task counts as it is. That of a command in a workspace is reviewed first."""
    return task.spec.kind == KIND_PYTHON or (
        task.spec.kind == KIND_PROGRAM and not task.spec.options.environment
    )


def _takes_part(worker: Worker) -> bool:
    return (
        worker.level >= LEVEL_0_11
        and worker.has_reported
        and not (worker.copies_nothing or worker.quarantine)
    )


def _origin_of(source: Task) -> NodeId:
    """Return the node that has the outputs of a task or is making them, b"" if that is uncertain."""
    if source.state == DONE and not source.is_released:
        for node in source.holders:
            return node
    elif source.state == ASSIGNED and len(source.running) == 1 and source.lost is None:
        for node in source.running.values():
            return node
    return b""


def _note_target(source: Task, output: int, node: NodeId, now: float) -> bool:
    """Note that an output goes to a node; return False if it is on its way already."""
    if source.targets is None:
        source.targets = {}
    ordered_at = source.targets.get((node, output))
    if ordered_at is not None and (source.state != DONE or now < ordered_at + TRUSTED_S):
        return False
    source.targets[node, output] = now
    return True
