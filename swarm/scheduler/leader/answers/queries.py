"""Questions of clients to the leader, through any node: about jobs, what they printed and what they made."""

from __future__ import annotations

from swarm.core.ids import JOB_ID_SIZE, JobId, NodeId, ids_beginning, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.reruns import submitted
from swarm.scheduler.jobs.task_states import DONE
from swarm.scheduler.leader.answers.resubmit import again, finished_tasks, with_data
from swarm.scheduler.leader.answers.step_rows import step_rows
from swarm.scheduler.leader.answers.task_inputs import task_with_inputs
from swarm.scheduler.leader.answers.timeline import costs_of, history_of
from swarm.scheduler.leader.status.explanations import why_unfit_without
from swarm.scheduler.leader.status.job_rows import about_stdout, row_of
from swarm.scheduler.leader.status.paging import LIST, Cursor
from swarm.scheduler.leader.status.results import (
    arguments_of,
    calls_of,
    captured_stdout,
    outcomes_of,
    results_of,
)
from swarm.scheduler.leader.status.subscriptions import Watches, details_of
from swarm.scheduler.leader.status.time_left import children_of, whole_outlook
from swarm.scheduler.leader.suspension import SUSPENDING_OPS
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.core import JobRecords
from swarm.wire.job_part import LINEAGE, PLACE
from swarm.wire.levels import OLDEST_LEVEL, level_of
from swarm.wire.live import NO_TASK, is_miss

CODE_FAILED = 1
CODE_USAGE = 2
CODE_NO_MESH = 3
"""Not at present: whoever asks again later may get an answer."""


def refused(message: str, code: int = CODE_FAILED) -> tuple[bool, object]:
    """Return the answer to a request that has failed; `code` is the exit code of the command that asked."""
    return (False, {"code": code, "message": message})


def answer_question(
    jobs: dict[JobId, Job],
    records: JobRecords,
    watches: Watches,
    names: dict[NodeId, str],
    op: str,
    args: dict[str, object],
    now: float,
    is_sure: bool,
    dispatcher: Dispatcher | None = None,
) -> tuple[bool, object]:
    """Return (ok, value); when not ok the value is a map of code and message.

    `is_sure` says whether all nodes have told what they have: what nobody has named may still be somewhere.
    `dispatcher` knows why tasks wait; an archived job needs none.
    """
    if op == "jobs":
        listed = [job for job in jobs.values() if job.parts.added or job.meta.is_known]
        script = args.get("script")
        if isinstance(script, str):
            listed = [job for job in listed if job.meta.script_name == script or short(job.job) == script]
        listed = [job for job in listed if PLACE not in args or job.meta.raw.get(PLACE) == args[PLACE]]
        children = children_of(jobs)
        return (True, [_listed(job, children, records, watches, dispatcher, now) for job in listed])
    if op == "submitted":
        earlier = submitted(jobs, args)
        later = {
            "code": CODE_NO_MESH,
            "message": "its earlier work is being read",
            "again": True,
        }
        return (False, later) if earlier is None else (True, earlier)
    found = find_job(jobs, args.get("job"))
    if isinstance(found, str):
        forgotten = _forgotten(jobs, records, args.get("job"))
        is_missed = op == "locate" and not is_sure and not forgotten  # who knows it may not have said so yet
        is_missed = is_missed or (op == "outcomes" and not forgotten)  # it may be on its way
        code = CODE_NO_MESH if is_missed else CODE_FAILED
        return (False, {"code": code, "message": forgotten or found, "has_ended": forgotten != ""})
    if op in SUSPENDING_OPS and found.end.verdict:
        message = f"job {short(found.job)} has ended ({found.end.verdict}): nothing of it can be suspended"
        return refused(message)
    if op == "cancel" or op in SUSPENDING_OPS:
        return (True, row_of(found, records, now))
    if not found.parts.added and not found.end.verdict:
        message = f"what job {short(found.job)} consists of is on its way to a new leader; try again"
        return refused(message, CODE_NO_MESH)
    if op == "logs" and args.get("missed") is True:
        return (True, _misses_of(found, jobs, records, watches))
    if op in ("job", "logs"):
        return _tell_tasks(found, jobs, records, watches, names, op, args, now, dispatcher)
    return (
        _locate(found, records, args, is_sure)
        if op == "locate"
        else _tell_results(found, records, names, op, args)
    )


def _tell_results(
    job: Job, records: JobRecords, names: dict[NodeId, str], op: str, args: dict[str, object]
) -> tuple[bool, object]:
    cursor, record = Cursor(args.get("page")), records.record(job.job)
    if record is not None and record.is_oversized:
        return refused(records.budget.why_oversized(job.job))
    only = args.get("task")
    if op == "again" and isinstance(only, int) and only in job.tasks:
        return (True, task_with_inputs(job, records, job.tasks[only]))
    if op == "again" and args.get("records") is True:
        is_brief = args.get("brief") is True
        return (True, finished_tasks(job, records, args.get("first"), args.get("graph") is True, is_brief))
    if op == "results":
        results = {**results_of(job, cursor, args.get("first"), only=only), **about_stdout(job)}
        if args.get("first") == 0 and level_of(args) < OLDEST_LEVEL:  # only here does a client show its age
            return refused("this computer's swarm is too old to read results; install the nodes' release")
        return (True, cursor.finish(results, op))
    if op == "outcomes" and args.get("steps") is True:
        return (True, cursor.finish(step_rows(job, cursor), LIST))
    if op == "outcomes":
        return (True, cursor.finish(outcomes_of(job, cursor, args), op))
    if op == "calls":
        return (True, cursor.finish(calls_of(job, cursor, names), LIST))
    if op == "again":
        first = args.get("first")
        first = first if isinstance(first, int) and first >= 0 else 0
        value = again(job, records, cursor, first, args.get("script") is True)
        return refused(value) if isinstance(value, str) else (True, value)
    return refused(f"unknown request {op!r}", CODE_USAGE)


def find_job(jobs: dict[JobId, Job], wanted: object) -> Job | str:
    """Return the job named by its id, its short id, a unique beginning of it, or why there is none."""
    if isinstance(wanted, bytes):
        job = jobs.get(wanted)
        return job if job is not None else f"no job {short(wanted)} is known; see `swarm jobs`"
    if not isinstance(wanted, str) or not wanted:
        return "name a job; see `swarm jobs`"
    first, last = ids_beginning(wanted, JOB_ID_SIZE)
    matches = [job for job_id, job in jobs.items() if first <= job_id <= last]
    if len(matches) == 1:
        return matches[0]
    if not matches:
        return f"no job {wanted!r} is known; see `swarm jobs`"
    return f"{wanted!r} is the beginning of {len(matches)} jobs; give more of it"


def why_no_task(job: Job, task: object) -> str:
    """Return that a job has no task of that number, "" when it has."""
    if isinstance(task, int) and task in job.tasks:
        return ""
    if isinstance(task, int) and 0 <= task < job.counters.tasks:
        return (
            f"task {task} of job {short(job.job)} has ended and was forgotten: its session dropped the future"
        )
    return f"job {short(job.job)} has no task {task!r}; see `swarm job {short(job.job)}`"


def _forgotten(jobs: dict[JobId, Job], records: JobRecords, wanted: object) -> str:
    """Return what is to be said of a job that ended and was forgotten, "" of any other."""
    found = [wanted] if isinstance(wanted, bytes) else []
    if isinstance(wanted, str) and wanted:
        first, last = ids_beginning(wanted, JOB_ID_SIZE)
        found = [job for job in jobs if first <= job <= last] + records.forgotten(first, last)
    if len(found) != 1 or not records.verdict(found[0]):
        return ""
    job = found[0]
    return f"job {short(job)} has ended ({records.verdict(job)}) and {records.archived.why_gone(job)}"


def _listed(
    job: Job,
    children: dict[JobId, list[Job]],
    records: JobRecords,
    watches: Watches,
    dispatcher: Dispatcher | None,
    now: float,
) -> dict[str, object]:
    row = row_of(job, records, now)
    row["reason"] = row["reason"] or watches.wait_for_client(job)
    if dispatcher is not None and not job.end.verdict and not job.pause.is_loading:
        outlook = whole_outlook(job, children, dispatcher.workers, now)
        row["left_s"] = outlook.left_s if outlook.left_s > 0 else None
        row["is_lower_bound"] = outlook.is_lower_bound
    return row


def _tell_tasks(
    job: Job,
    jobs: dict[JobId, Job],
    records: JobRecords,
    watches: Watches,
    names: dict[NodeId, str],
    op: str,
    args: dict[str, object],
    now: float,
    dispatcher: Dispatcher | None,
) -> tuple[bool, object]:
    """Answer "job" and "logs", of one task when it is given."""
    if op == "job" and "history" in args:
        page = history_of(job, args["history"], names, records.archived.wall_offset_s, now)
        row = _listed(job, children_of(jobs), records, watches, dispatcher, now)
        return (True, {**row, "id": job.job, "history": page})
    if op == "job" and "costs" in args:
        return (True, costs_of(job, args["costs"], names))
    if op == "job" and "calls" in args:
        return (True, {"calls": arguments_of(job, args["calls"])})
    without = args.get("without")
    if op == "job" and isinstance(without, list):
        return (True, {"unfit": why_unfit_without(job, without, names, dispatcher)})
    task, cursor = args.get("task"), Cursor(args.get("page"))
    has_log = op == "logs" and isinstance(task, int) and 0 <= task < job.counters.tasks
    if task is not None and not has_log and why_no_task(job, task):
        return refused(why_no_task(job, task))
    if op == "logs":
        stored = records.with_log(job.job, watches.output_rows(job.job)) if cursor.is_new else []
        rows = _logs([row for row in stored if not is_miss(row)], task)
        last = args.get("last")
        if isinstance(last, int) and last > 0:
            rows = rows[-last:]
        if args.get("stdout") is True:
            rows.extend(captured_stdout(job, cursor, task))
        return (True, cursor.finish(rows, LIST))
    details = details_of(job, now, names, watches, task, args.get("named"), dispatcher, cursor)
    details = {**details, **row_of(job, records, now), "reason": details["reason"]}
    if isinstance(task, int) and LINEAGE in job.meta.raw and (key := job.keys.of(task)):
        details[LINEAGE] = [key, job.fan_outs.template_of(task), job.meta.raw[LINEAGE]]
    return (True, cursor.finish(details, "tasks_detail"))


def _misses_of(job: Job, jobs: dict[JobId, Job], records: JobRecords, watches: Watches) -> list[object]:
    """Return the notes about missed files, also those of the jobs that a script has submitted."""
    name = short(job.job)
    rows: list[object] = []
    for own in [job, *[other for other in jobs.values() if other.meta.script_name == name]]:
        rows += filter(is_miss, records.with_log(own.job, watches.output_rows(own.job)))
        rows += watches.miss_rows(own.job)
    return [] if job.meta.allows_missing else _logs(rows, None)


def _logs(printed: list[object], task: object) -> list[object]:
    rows: list[object] = []
    for row in printed:
        assert isinstance(row, list), "rows of output are lists"
        if task is None or row[0] in (task, NO_TASK):
            told: dict[str, object] = {"task": row[0], "attempt": row[1], "stream": row[2], "offset": row[3]}
            told["data"], told["node"] = row[4], row[5]
            rows.append(told)
    return rows


def _locate(job: Job, records: JobRecords, args: dict[str, object], is_sure: bool) -> tuple[bool, object]:
    index, number = args.get("task"), args.get("output", 0)
    if not isinstance(index, int) or not isinstance(number, int) or not 0 <= index < job.counters.tasks:
        wanted = f" {index}" if isinstance(index, int) else " of that kind of number"
        is_to_come = isinstance(index, int) and index >= 0 and not job.parts.has_all() and not job.end.verdict
        code = CODE_NO_MESH if is_to_come else CODE_USAGE
        return refused(f"job {short(job.job)} has no task{wanted}", code)
    task = job.tasks.get(index)
    if task is None:
        return refused(why_no_task(job, index))
    if not task.is_final() and not job.end.verdict:
        message = f"task {index} has no output {number} at present: it runs, or is to run; wait for it"
        return refused(message, CODE_NO_MESH)
    if task.state != DONE or task.outputs is None or not 0 <= number < len(task.outputs):
        return refused(f"task {index} has no output {number} at present")
    output = task.outputs[number]
    if output.data is None and task.is_released:  # a small output is freed with the large ones beside it
        output = with_data(output, number, records.facts_of(job.job).of_task(index))
    holders = list(task.holders)
    if output.data is None and not holders and not task.is_released and not (job.end.verdict and is_sure):
        message = f"no node is known to hold the result of task {index} at present; try again"
        return refused(message, CODE_NO_MESH)
    if output.data is None and not holders and not (task.is_released and args.get("cached") is True):
        message = f"the result of task {index} is lost: no node holds it any more"
        if task.is_released and not job.meta.is_session:
            message = "the result was freed after its use; to store it, list the task in run_graph's `keep`"
        return refused(message)
    value: dict[str, object] = {
        "job": job.job,
        "digest": output.digest,
        "size": output.size,
        "encoding": output.encoding,
        "data": output.data,
        "holders": holders,
        "is_freed": output.data is None and not holders,
        "lacks_copy": len(holders) == 1 and task.is_kept and not job.meta.is_session,
    }
    return (True, value)
