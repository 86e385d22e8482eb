"""A job's row in `swarm jobs`: its summary, its dates, and how it is related to a submitted script.

Dates are for people and decide nothing. Boards may have a wrong clock, so a job is dated by its client's,
which the first part records, and its end is counted from there.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import JobId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from swarm.scheduler.jobs.task_pages import selector
from swarm.scheduler.jobs.task_states import FAILED
from swarm.scheduler.leader.status.results import order_of
from swarm.scheduler.leader.status.subscriptions import summary_of
from swarm.scheduler.leader.status.usage import usage_of
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.recovery.loading import verdict_of
from swarm.scheduler.recovery.script_starts import restarts_of
from swarm.wire.job_part import ALLOWS_FAILURE, PLACE, REUSE, SAMPLE
from swarm.wire.messages import FAULT, KIND_SCRIPT
from swarm.wire.snapshots import PAYLOAD_KEY

LASTING: Final = (
    "wall_s",
    "submitted_at",
    "ended_at",
    "sessions",
    "restarts",
    "resumes",
    "usage",
    "calls",
    "is_map",
    "reused",
    FAULT,
    ALLOWS_FAILURE,
)
"""The fields that only the leader that ended a job knows. They travel with its end and into its tombstone."""
UPLOAD_S_MAX: Final = 3600.0
"""A job that seems to have taken longer to reach the leader has met a wrong clock."""
FAILURES_KEPT_MAX: Final = 5
_FAILED: Final = selector([FAILED])


def row_of(job: Job, records: JobRecords, now: float) -> dict[str, object]:
    """Return the row of a job; while it is not read, with what its record says of its end."""
    record = records.record(job.job)
    if record is not None:
        job.client.recall_items(record.summary.get("items"))
    row = summary_of(job, now)
    _add_dates(row, job, records.archived.wall_offset_s)
    path = job.meta.raw.get("script")
    _add_parent(row, job)
    if job.meta.is_map:
        row["is_map"] = True
    row.update({ALLOWS_FAILURE: True} if job.meta.allows_failure else {})
    if job.meta.has_workspace:  # so its files are one tree
        row["has_workspace"] = True
    _add_reuse(row, job)
    if is_script(job):
        row["script"] = path[:1000] if isinstance(path, str) else ""
        restarts = restarts_of(records.facts_of(job.job).of_task(job.counters.tasks - 1))
        row["restarts"] = restarts
        if restarts and _has_in_payload(job, "checkpoint"):
            row["resumes"] = True
        done, total = job.client.pool_calls
        if done >= 0:
            row["calls"] = {"done": done, "total": None if total < 0 else total}
    if record is not None and record.ended and job.pause.is_loading:
        is_served = job.client.items[0] == job.client.items[1] >= 0
        return {**row, **record.summary, "state": VERDICT_DONE if is_served else verdict_of(record)}
    if record is not None and job.end.verdict:
        row.update(lasting(record.summary))
    return row


def lasting(row: dict[str, object]) -> dict[str, object]:
    """Return the `LASTING` fields of a row."""
    return {key: row[key] for key in LASTING if key in row}


def final_row(job: Job, jobs: dict[JobId, Job], records: JobRecords, now: float) -> dict[str, object]:
    """Return the row of an ended job. That of a script sums up its sessions, which are not kept as long."""
    row = row_of(job, records, now)
    if "script" not in row:
        return row
    name, counts = short(job.job), [0, 0, 0]
    failures: list[object] = []
    for one in [one for one in jobs.values() if one.meta.is_session and one.meta.script_name == name]:
        if one.pause.is_loading:
            return row
        if not one.meta.is_process and not one.meta.is_auxiliary:
            told = one.counts()
            counts = [counts[at] + told[at] for at in range(3)]
            for task in one.tasks.read(one.tasks.find(_FAILED, 0, FAILURES_KEPT_MAX)):
                error = "" if task.failure is None else task.failure.message[:200]
                failures.append({"name": task.spec.name[:100], "number": task.number, "error": error})
    if counts[0] and "sessions" not in row:
        tasks = {"total": counts[0], "done": counts[1], "failed": counts[2], "running": 0}
        row["sessions"] = {"tasks": tasks, "failures": failures[:FAILURES_KEPT_MAX]}
    return row


def summary_to_keep(
    job: Job, jobs: dict[JobId, Job], records: JobRecords, dispatcher: Dispatcher, now: float
) -> dict[str, object]:
    """Return what travels with the end of a job: of a large one all, so that it need not be read."""
    is_large = len(job.tasks) > job.slice_tasks
    is_dated = records.archived.wall_offset_s != 0 and not job.meta.is_session
    row = final_row(job, jobs, records, now) if is_large or is_dated else {}
    if is_dated:
        row["usage"] = usage_of(job, "script" in row, jobs, dispatcher)
    items: dict[str, object] = {"items": list(job.client.items)} if job.client.items[0] >= 0 else {}
    return (row if is_large else lasting(row)) | items


def is_script(job: Job) -> bool:
    """Return whether a job is a submitted script."""
    last = job.counters.tasks - 1
    if not job.is_single() or last not in job.tasks:
        return False
    return [task.spec.kind for task in job.tasks.read([last])] == [KIND_SCRIPT]


def about_stdout(job: Job) -> dict[str, object]:
    """Return the fields of "results" by which a client finds the standard output of a script or command."""
    told: dict[str, object] = {"is_script": True} if is_script(job) else {}
    if job.is_single() and _has_in_payload(job, PAYLOAD_KEY):
        told["keeps_stdout"] = True
    if told:
        told["ran_on"] = job.tasks[job.counters.tasks - 1].ran_on
    return told


def _has_in_payload(job: Job, key: str) -> bool:
    tasks = job.tasks.read([job.counters.tasks - 1] if job.counters.tasks - 1 in job.tasks else [])
    return any([key in order_of(task.spec) for task in tasks])


def submission_time(row: object) -> float:
    """Return the key that orders rows alike under every leader; those without a date come first."""
    date = row.get("submitted_at") if isinstance(row, dict) else None
    return date if isinstance(date, float) else 0.0


def _add_dates(row: dict[str, object], job: Job, wall_offset_s: float) -> None:
    told, wall_s = job.meta.raw.get("submitted_at"), row["wall_s"]
    arrived = job.started_at + wall_offset_s if wall_offset_s and job.started_at >= 0 else 0.0
    submitted = told if isinstance(told, float) and 0 < told < 1e11 else arrived
    ended = 0.0
    if job.end.verdict and submitted and isinstance(wall_s, float):
        ended = (arrived if 0 <= arrived - submitted < UPLOAD_S_MAX else submitted) + wall_s
    elif (
        job.end.verdict
        and wall_offset_s
        and not job.end.is_reloaded
        and job.end.at + wall_offset_s > submitted
    ):
        ended = job.end.at + wall_offset_s
    row["submitted_at"], row["ended_at"] = round(submitted, 6) or None, round(ended, 6) or None


def _add_parent(row: dict[str, object], job: Job) -> None:
    parent = job.meta.script
    if job.meta.is_process:
        row["is_process"] = True
    elif parent:
        row["parent"], row["is_session"] = short(parent), job.meta.is_session
        if job.meta.is_auxiliary:
            row["is_auxiliary"] = True
        if job.client.is_abandoned:
            row["is_abandoned"] = True
        if job.meta.is_alone:
            row["is_detached"] = True


def _add_reuse(row: dict[str, object], job: Job) -> None:
    """Add how many tasks were reused, and what clients need to find the graphs that they may reuse."""
    if job.history.reused:
        row["reused"] = len(job.history.reused)
    if isinstance(job.meta.raw.get(REUSE), dict):
        row[REUSE] = job.meta.raw[REUSE]
    if isinstance(job.meta.raw.get(SAMPLE), str):
        row[SAMPLE] = job.meta.raw[SAMPLE]
    if isinstance(job.meta.raw.get(PLACE), str):
        row[PLACE] = job.meta.raw[PLACE]
    origins = job.meta.raw.get("origins")
    if isinstance(origins, list) and origins:
        row["folder"] = origins[0]
