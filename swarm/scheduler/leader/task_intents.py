"""Single tasks that somebody suspended or cancelled: `swarm suspend ID TASK`, `continue`, `cancel`.

Those are facts of the job, one value for each task, read as that of a whole job is (`suspending`). The
highest value there is says that the task is cancelled, so nothing undoes that. A cancelled task has failed,
whatever retries it had left: what needs it fails too, and so does a job that ends at its first failure.

A success that crossed the cancel outranks it for every leader that knows of both, as it outranks any failure
(P3): some leader may have told it. Only once the job has ended as failed the cancel counts, or the next
leader would take that end back.

The futures of a session are cancelled by the thousand. Each of those is a failure among the facts of the job
instead (:func:`cancellation_of`), and so needs no room here.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NODE_ID_SIZE, short
from swarm.scheduler.jobs.groups import has_readers_left
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE, VERDICT_FAILED, VERDICTS
from swarm.scheduler.jobs.task_states import STATE_NAMES, Task
from swarm.scheduler.leader.suspension import GOES_ON, STANDS_STILL, mode_asked, mode_of, next_value
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.core import SUSPENSIONS_MAX, TASK_INTENTS_MAX, JobRecords
from swarm.scheduler.records.job_facts import JobRecord
from swarm.wire.facts import Completion, Failure
from swarm.wire.messages import ERROR_CANCELLED

IS_CANCELLED: Final = SUSPENSIONS_MAX
TASKS_MAX: Final = TASK_INTENTS_MAX // 10
"""So many tasks of a job can be named one by one."""


def intend_for_task(job: Job, task: Task, op: str, args: dict[str, object], records: JobRecords) -> str:
    """Record what a client wants of a task; return why that cannot be, "" when it can.

    Args:
        job, task: which.
        op, args: the question: "cancel", or one of SUSPENDING_OPS.
        records: take the fact.
    """
    record = records.record(job.job)
    known = {} if record is None else record.task_intents
    before = known.get(task.index, 0)
    name = f"task {task.spec.name!r} of job {short(job.job)}"
    if task.index in job.groups.by_task:
        return f"{name} only groups the results of others and never runs; see `swarm job {short(job.job)}`"
    if before == IS_CANCELLED:
        advice = "`swarm retry` runs it when its job has ended"
        if job.meta.is_session:
            advice = "the program that submitted it has to do so again"
        return "" if op == "cancel" else f"{name} was cancelled; {advice}"
    # One that was suspended as it ended would stand still if it had to run again: `continue` is for that too.
    if job.end.verdict or (task.is_final() and op != "continue"):
        return f"{name} has ended ({STATE_NAMES[task.state] if task.is_final() else job.end.verdict})"
    if op == "cancel" and task.lost is not None:
        return f"{name} was done and runs again, as its result was lost; cancel the tasks that wait for it"
    value = IS_CANCELLED if op == "cancel" else next_value(before, mode_asked(op, args))
    if value == before:
        return ""
    if not before and len(known) >= TASKS_MAX:
        whole = f"`swarm {op} {short(job.job)}` is for all of its tasks"
        return f"{len(known)} tasks of this job were named one by one, the most there can be; {whole}"
    records.intend_for_tasks(job.job, {task.index: value})
    return ""


def is_needed(job: Job, task: Task) -> bool:
    """Return whether a task must go on although its future was cancelled: the job would suffer else."""
    return has_readers_left(job, task) or task.lost is not None or job.fails_whole or not job.meta.is_session


def cancellation_of(task: Task) -> Completion:
    """Return the fact that a task's future was cancelled: a final failure on no node."""
    failure = Failure(ERROR_CANCELLED, "", "it was cancelled")
    return Completion(task.index, max(task.attempts, 1), bytes(NODE_ID_SIZE), b"", 0.0, None, failure)


def heed_task_intents(job: Job, records: JobRecords, dispatcher: Dispatcher) -> None:
    """Apply what the record of a job says of its tasks, be it news, what a leader left, or as before."""
    record = records.record(job.job)
    if record is None or not record.task_intents:
        return
    # Then a success has crossed each cancel, and may be on its way here. A session is done with failures too.
    is_done = _has_ended_as(record, VERDICT_DONE) and not job.meta.is_session
    for index, value in record.task_intents.items():
        if index not in job.tasks or not job.checkpoints.may_run(index):
            continue
        task = job.tasks[index]
        mode = GOES_ON if value == IS_CANCELLED or is_done else mode_of(job, value)
        is_news = (mode != GOES_ON) != (index in job.pause.tasks)
        if is_news:
            _set_suspended(job, task, mode != GOES_ON)
        if task.is_final() or is_done:
            continue
        if value == IS_CANCELLED:
            job.fail(task, Failure(ERROR_CANCELLED, "", "it was cancelled"))
        elif mode == STANDS_STILL and (is_news or task.running):
            job.take_back(task)
            dispatcher.recall_ahead(job, task)


def is_overruled(job: Job, task: Task, records: JobRecords) -> bool:
    """Return whether what attempts of a task bring does not count: its job has failed with it cancelled."""
    record = records.record(job.job)
    if record is None or not record.task_intents or task.is_final():
        return False
    return record.task_intents.get(task.index) == IS_CANCELLED and _has_ended_as(record, VERDICT_FAILED)


def _has_ended_as(record: JobRecord, verdict: str) -> bool:
    return record.ended == VERDICTS.index(verdict) + 1


def _set_suspended(job: Job, task: Task, is_suspended: bool) -> None:
    job.pause.set_task_suspended(task.index, is_suspended)
    if not is_suspended:
        job.ready.push(task)
