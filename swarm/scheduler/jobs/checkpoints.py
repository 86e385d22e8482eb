"""Planning a checkpoint of a session: which tasks stay, and which of those can be settled.

A task is *needed* when the client keeps its outputs, when it has not ended, or when an open task takes its
outputs. A needed task is settled, which cuts its lineage, when its outcome can be written into the checkpoint
and no open task is among its ancestors: such an ancestor may be computed again with another result, and
all that was built on it would have to follow (P3). Other needed tasks stay open; the rest is forgotten.

The leader only proposes a checkpoint. The client submits it as its next part, so the checkpoints of a job
form one sequence whatever leaders there were, and each is as durable as any acknowledged part.
docs/internals/checkpoints.md has the reasons.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.spans import Spans
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import is_available, producers_of, told_failure
from swarm.scheduler.jobs.task_pages import KEPT, selector
from swarm.scheduler.jobs.task_states import ASSIGNED, CANCELLED, DONE, FAILED, READY, WAITING, Task
from swarm.wire.checkpoint import NO_PART, Checkpoint, Scope, Settled
from swarm.wire.facts import Completion
from swarm.wire.messages import KIND_DATA, KIND_GROUP

TASK_BYTES: Final = 2000
"""What a task takes in the memory of a leader besides its payload and its outputs, about."""
ROW_BYTES: Final = 100
"""What a settled task takes in a checkpoint besides its outcome, about."""
ROWS_BYTES_MAX: Final = 32 * 1024 * 1024
"""Of settled tasks in one checkpoint: it has to fit into a message."""
ROWS_COST: Final = 2
"""Bytes that each byte of those has to free: it goes to the client, back, and to every keeper's disk."""
BROUGHT_BYTES_MAX: Final = 256 * 1024 * 1024
"""Of large results that one checkpoint takes through the client's memory."""
STAYING_MAX: Final = 10_000
FORGOTTEN_PER_STAYING: Final = 50
"""A checkpoint unpacks all tasks that stay, in one step, and no other. So with more than `STAYING_MAX` of
them it waits until it forgets so many for each."""
PAUSE_MIN_S: Final = 0.05
PAUSE_TASK_S: Final = 0.0001
"""The pause between two plans, and what each task of the job adds: planning takes a few percent of it."""

_KEPT_OR_UNFINISHED: Final = bytes(
    map(max, selector([DONE, FAILED, CANCELLED], KEPT), selector([WAITING, READY, ASSIGNED]))
)
_NO_MORE: Final = 0
_SMALL: Final = 1
_ALL: Final = 2
"""Which outcomes a plan settles: those that are settled already, those that ride in messages, or all."""


@final
class _Plan:
    """The needed tasks of a job, and what keeping them costs.

    Attributes:
        needed, open: indexes; needed tasks that are not open are settled.
        kept_bytes: memory and disk that the needed tasks take afterwards.
        rows_bytes: the size of the checkpoint.
        brought_bytes: large results that the client has to bring.
    """

    def __init__(self, job: Job, level: int) -> None:
        self._tasks: Final = job.tasks
        self._level: Final = level
        self.needed: Final[dict[int, bool]] = {}
        self.open: Final[dict[int, bool]] = {}
        self._tainted: Final[dict[int, bool]] = {}
        self.kept_bytes = 0
        self.rows_bytes = 0
        self.brought_bytes = 0
        self._mark([job.tasks[index] for index in job.tasks.find(_KEPT_OR_UNFINISHED)])
        self._weigh()

    def _mark(self, stack: list[Task]) -> None:
        while stack:
            task = stack.pop()
            self.needed[task.index] = True
            is_tainted = task.state == DONE and task.index in self._tainted
            if task.index in self.open or (not is_tainted and self._can_settle(task)):
                continue
            self.open[task.index] = True
            stack.extend([self._tasks[index] for index in producers_of(task) if index not in self.needed])
            if task.spec.kind not in (KIND_DATA, KIND_GROUP):
                self._taint(task, stack)

    def _taint(self, task: Task, again: list[Task]) -> None:
        """Mark the descendants of an open task; add those to `again` that were taken for settled."""
        stack = [task]
        while stack:
            for index in stack.pop().dependents:
                if index not in self._tainted:
                    self._tainted[index] = True
                    stack.append(self._tasks[index])
                    if index in self.needed:
                        again.append(self._tasks[index])

    def _can_settle(self, task: Task) -> bool:
        if task.is_settled:
            return True
        if task.spec.kind == KIND_GROUP:
            return False
        if task.state == FAILED or task.has_data():
            return self._level >= _SMALL
        return self._level == _ALL and _is_result(task) and not task.is_released and is_available(task)

    def _weigh(self) -> None:
        for index in self.needed:
            task = self._tasks[index]
            self.kept_bytes += _bytes_of(task)
            if index in self.open:
                continue
            if task.spec.kind != KIND_DATA:
                self.kept_bytes -= len(task.spec.payload)
            self.rows_bytes += ROW_BYTES + len(task.spec.name) + _outcome_bytes(task)
            if not task.is_settled:
                self.brought_bytes += _stored_bytes(task)


def propose(job: Job, after: object, config: SchedulerConfig) -> dict[str, object]:
    """Answer the question "checkpoint" of a session's client.

    Args:
        job: the session.
        after: the number of the part that holds its last checkpoint, -1 for none.
        config: says how much a checkpoint has to free.

    Returns:
        ``checkpoint``, packed, None when none is due; ``pause_s``, when to ask again.
    """
    job.pin([])
    is_current = after == job.checkpoints.part and job.parts.added > job.checkpoints.part
    is_going_on = not (job.end.verdict or job.is_cancelled or job.parts.total or job.counters.cancelled)
    is_sound = is_going_on and not (job.fails_whole and job.counters.failed)
    plan = _choose(job, config) if job.meta.is_session and is_current and is_sound else None
    packed: bytes | None = None
    if plan is not None:
        checkpoint = _checkpoint_of(job, plan)
        job.pin([task for task, _, _ in checkpoint.brought()])
        packed = checkpoint.to_wire()
    count = len(job.tasks) if plan is None else len(plan.needed)  # not the garbage: pauses would grow
    return {"checkpoint": packed, "pause_s": PAUSE_MIN_S + PAUSE_TASK_S * count}


def _choose(job: Job, config: SchedulerConfig) -> _Plan | None:
    """Return the plan to follow, None when it frees too little for what it costs."""
    least_bytes = config.checkpoint_bytes
    if not _may_free_enough(job, least_bytes):
        return None
    plan = _Plan(job, _SMALL)
    if plan.rows_bytes > ROWS_BYTES_MAX:
        plan = _Plan(job, _NO_MORE)
    elif any([_is_result(job.tasks[index]) for index in plan.open]):
        whole = _Plan(job, _ALL)
        gain = plan.kept_bytes - whole.kept_bytes + _lent_bytes(job, whole.open) - _lent_bytes(job, plan.open)
        fits = whole.rows_bytes <= ROWS_BYTES_MAX and whole.brought_bytes <= BROUGHT_BYTES_MAX
        if (
            fits
            and gain >= max(least_bytes, 1)
            and whole.brought_bytes <= config.checkpoint_copy_ratio * gain
        ):
            plan = whole
    total = sum([_bytes_of(task) for task in job.tasks.unpacked()]) + _packed_bytes(job)
    total += _lent_bytes(job, plan.open)
    cost = ROWS_COST * plan.rows_bytes + TASK_BYTES * len(plan.needed) // 4
    return plan if total - plan.kept_bytes > max(least_bytes, cost) else None


def _lent_bytes(job: Job, staying: dict[int, bool]) -> int:
    """Return the size of the lent payloads of the tasks that have ended and are not `staying`."""
    sizes = job.inputs.calls.sizes
    ended = [index for index in sizes if job.checkpoints.may_run(index) and job.is_final_task(index)]
    return sum([sizes[index] for index in ended if index not in staying])


def _packed_bytes(job: Job) -> int:
    return TASK_BYTES * job.tasks.packed_count + job.tasks.packed_payload_bytes


def _may_free_enough(job: Job, least_bytes: int) -> bool:
    """Return False when no plan can pay, at a fraction of the cost of one; so while all futures are held."""
    dropped = job.tasks.count(selector([DONE, FAILED], excluded=KEPT))
    freed, staying = TASK_BYTES * dropped + _lent_bytes(job, {}), job.tasks.packed_count - dropped
    for task in job.tasks.unpacked():
        if not task.is_final():
            staying += 1
        elif task.is_kept:
            staying += 1
            freed += len(task.spec.payload)
        else:
            freed += _bytes_of(task)
    if staying > STAYING_MAX and len(job.tasks) < FORGOTTEN_PER_STAYING * staying:
        return False
    return freed > max(least_bytes, TASK_BYTES * staying // 4)


def _checkpoint_of(job: Job, plan: _Plan) -> Checkpoint:
    staying, open_tasks, settled = Spans(), Spans(), Spans()
    rows: list[Settled] = []
    _, done, failed, _ = job.counts()  # less what stays, these are forgotten
    attempts = job.counters.attempts
    for index in sorted(plan.needed):
        task = job.tasks[index]
        attempts -= task.attempts
        if not task.is_data:
            done -= 1 if task.state == DONE else 0
            failed -= 1 if task.state == FAILED else 0
        if index in plan.open:
            open_tasks.add(index)
            staying.add(task.part)
        else:
            settled.add(index)
            part = task.part if task.is_settled and _stored_bytes(task) else NO_PART
            if part != NO_PART:
                staying.add(part)
            rows.append(Settled(task.spec.name, task.is_data, task.is_kept, part, _outcome_of(task)))
    scope = Scope(job.parts.added, job.counters.tasks, staying, open_tasks, settled)
    numbers = [job.tasks[index].number + 1 for index in sorted(plan.needed)]
    return Checkpoint(scope, job.meta.raw, (done, failed, attempts), rows, job.counters.work, numbers)


def _is_result(task: Task) -> bool:
    return task.state == DONE and task.spec.kind not in (KIND_DATA, KIND_GROUP)


def _outcome_of(task: Task) -> Completion:
    if task.state == FAILED:
        return told_failure(task)
    attempt = max(task.attempts, 1)
    return Completion(
        task.index, attempt, task.ran_on, task.inputs_digest, task.duration_s, task.outputs, None
    )


def _bytes_of(task: Task) -> int:
    """Return what a task takes until it is forgotten; a large result goes sooner, when it is released."""
    is_brought = task.spec.kind == KIND_DATA
    return TASK_BYTES + _outcome_bytes(task) + (_stored_bytes(task) if is_brought else len(task.spec.payload))


def _outcome_bytes(task: Task) -> int:
    """Return the bytes of a task's failure, or of its outputs that ride in messages."""
    failure = task.failure
    if failure is not None:
        return failure.size_bytes()
    size = 0
    if task.outputs is not None:
        for output in task.outputs:
            size += 0 if output.data is None else output.size
    return size


def _stored_bytes(task: Task) -> int:
    return sum([output.size for output in task.outputs or [] if output.data is None])
