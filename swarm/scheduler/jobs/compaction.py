"""Applying a checkpoint to the leader's view of a job (`swarm.scheduler.jobs.checkpoints` plans it).

The view may be the planner's, a moment later. It may also be that of another leader, which knows less or
other winners: the checkpoint counts, and everything derived from the graph is computed anew.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.invalidation import outdate_descendants
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import dependency_failure
from swarm.scheduler.jobs.task_states import DONE, FAILED, Task
from swarm.scheduler.jobs.task_table import ANY
from swarm.wire.checkpoint import NO_PART, Checkpoint, Settled
from swarm.wire.job_part import TaskOptions, TaskSpec
from swarm.wire.messages import KIND_DATA

_NO_OPTIONS: Final = TaskOptions()


def apply_checkpoint(job: Job, estimates: Estimates) -> bool:
    """Apply the newest checkpoint of a job if all parts that stay are here; return whether that was done."""
    checkpoint = job.checkpoints.next
    if checkpoint is None or not _has_parts(job, checkpoint):
        return False
    scope = checkpoint.scope
    job.checkpoints.advance()
    staying = [index for spans in (scope.open, scope.settled) for run in spans.lists() for index in run]
    for index in staying + job.tasks.find(ANY, scope.tasks):
        job.tasks.get(index)  # unpacks it; what stays packed is forgotten unread
    needed: list[Task] = []
    for task in job.tasks.unpacked():
        if task.running and not scope.may_run(task.index):
            job.take_back(task)
        if scope.needs_task(task.index):
            needed.append(task)
        else:
            job.history.note_forgotten(task)
            task.detach()
    job.keep_only(needed)
    replaced: list[Task] = []
    learnt: list[Task] = []
    for row in checkpoint.settled:
        _settle(job, row, replaced, learnt)
    job.read_meta(checkpoint.meta)
    job.relink()
    for task in replaced:
        outdate_descendants(job, task)
    for task in learnt:
        for dependent in [job.tasks[index] for index in task.dependents]:
            if task.state == FAILED:
                job.fail(dependent, dependency_failure(task))
            else:
                job.take_back(dependent)  # it may wait for the run that was just stopped
    job.skip_to(checkpoint, estimates)
    for node in job.replicas.holdings:
        note_brought(job, node)
    job.pin([])
    return True


def note_brought(job: Job, node: NodeId) -> None:
    """Take that a keeper has the large objects that came with its parts.

    It may have reported them before a checkpoint was applied. Or the job ended before the node was known as
    a keeper: then it was told to release them, which a keeper does not do.
    """
    holding = job.replicas.holdings.get(node)
    for task in (
        job.tasks.unpacked() if job.end.verdict and job.inputs.has_brought else job.checkpoints.stored
    ):
        is_stored = task.spec.kind == KIND_DATA and task.state == DONE and not task.has_data()
        if (
            is_stored
            and task.index not in job.inputs.lent
            and holding is not None
            and task.part in holding.parts
        ):
            task.holders[node] = True


def _has_parts(job: Job, checkpoint: Checkpoint) -> bool:
    bounds = checkpoint.scope.staying.bounds()
    for place in range(0, len(bounds), 2):
        for number in range(max(bounds[place], job.parts.added), bounds[place + 1]):
            if number not in job.parts.waiting:
                return False
    return True


def _settle(job: Job, row: Settled, replaced: list[Task], learnt: list[Task]) -> None:
    """Give a task its outcome; add it to `learnt` if that is news here, to `replaced` if it was another."""
    completion = row.completion
    outputs = completion.outputs
    digests = [output.digest for output in outputs or []]
    spec = TaskSpec(KIND_DATA, row.name, -1, b"", [], len(digests) or 1, _NO_OPTIONS, row.is_kept)
    task = Task(completion.task, spec, FAILED if outputs is None else DONE)
    task.is_settled, task.is_data = True, row.is_data
    task.part = job.checkpoints.part if row.part == NO_PART else row.part
    task.outputs, task.failure = outputs, completion.failure
    task.ran_on, task.duration_s = completion.node, completion.duration_s
    task.attempts, task.inputs_digest = 0 if row.is_data else completion.attempt, completion.inputs_digest
    before = job.tasks.get(task.index)
    job.tasks.put(task)
    known = [] if before is None else [output.digest for output in before.outputs or []]
    if before is not None:
        task.is_kept = task.is_kept and before.is_kept
        if before.state == task.state and known == digests:
            task.holders, task.copies = before.holders, before.copies
            before.detach()
            return
        known = known or ([] if before.lost is None else before.lost[2])
        before.detach()
    learnt.append(task)
    if outputs is not None and known and known != digests:
        replaced.append(task)
    if not task.is_data and (task.is_kept or outputs is None):
        job.outbox.updates.append(completion)
