"""Single tasks that somebody suspended or cancelled: `swarm suspend ID TASK`, `continue`, `cancel`.

Those are facts of the job, one value for each task, read as that of a whole job is (`suspending`). The
highest value there is says that the task is cancelled, so nothing undoes that. A cancelled task has failed,
whatever retries it had left: what needs it fails too, and so does a job that ends at its first failure. A
success that crossed the cancel does not count, or the next leader would take back what this one has told;
unless the whole job was done by it, on the other side of a cut.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import short
from swarm.scheduler.dispatch import Dispatcher
from swarm.scheduler.job_facts import JobRecord
from swarm.scheduler.jobs import VERDICT_DONE, VERDICTS, Job
from swarm.scheduler.record_store import SUSPENSIONS_MAX, TASK_INTENTS_MAX
from swarm.scheduler.records import JobRecords
from swarm.scheduler.suspending import GOES_ON, MODE_COUNT, STANDS_STILL, mode_asked, next_value
from swarm.scheduler.task_states import READY, STATE_NAMES, Task
from swarm.wire.facts import Failure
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
    name = f"task {task.index} of job {short(job.job)}"
    if before == IS_CANCELLED:
        return "" if op == "cancel" else f"{name} was cancelled; `swarm retry` runs it when its job has ended"
    # A task that is done may have to run again, and is not to stand still then.
    if job.verdict or (task.is_final() and op != "continue"):
        return f"{name} has ended ({STATE_NAMES[task.state] if task.is_final() else job.verdict})"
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


def heed_task_intents(job: Job, records: JobRecords, dispatcher: Dispatcher) -> None:
    """Apply what the record of a job says of its tasks, be it news, what a leader left, or as before."""
    record = records.record(job.job)
    if record is None or not record.task_intents:
        return
    for index in sorted(record.task_intents):
        if index >= len(job.tasks):
            break
        task, value = job.tasks[index], record.task_intents[index]
        mode = GOES_ON if value == IS_CANCELLED or _is_done(job, record) else value % MODE_COUNT
        _set_suspended(job, task, mode != GOES_ON)
        if is_cancelled(job, task, records):
            job.fail(task, Failure(ERROR_CANCELLED, "", "it was cancelled", "", b""))
        elif mode == STANDS_STILL and not task.is_final():
            job.take_back(task)
            dispatcher.recall_ahead(job, task)


def is_cancelled(job: Job, task: Task, records: JobRecords) -> bool:
    """Return whether a task has not ended and is to fail for a cancel, whatever its attempts bring."""
    record = records.record(job.job)
    if record is None or not record.task_intents or task.is_final():
        return False
    return record.task_intents.get(task.index) == IS_CANCELLED and not _is_done(job, record)


def _is_done(job: Job, record: JobRecord) -> bool:
    """Return whether all tasks of a job have succeeded somewhere; a session is done with failures too."""
    return record.ended == VERDICTS.index(VERDICT_DONE) + 1 and not job.is_session


def _set_suspended(job: Job, task: Task, is_suspended: bool) -> None:
    if is_suspended == (task.index in job.suspended_tasks):
        return
    job.changed = True
    if is_suspended:
        job.suspended_tasks[task.index] = True
        return
    del job.suspended_tasks[task.index]
    job.stall = ""
    if task.state == READY:
        job.push_back(task)
