"""A script, its graphs and their tasks' graphs, shown as one job.

The mesh keeps each as a job with a ``parent``. Every view takes the state and counts of the whole from here.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, TypeAlias

from swarm.formats.terminal import seconds_text
from swarm.wire.job_part import ALLOWS_FAILURE
from swarm.wire.messages import FAULT

Row: TypeAlias = dict[str, Any]

ACTIVE: Final = ("running", "suspended")
_COUNTS: Final = ("total", "done", "failed", "running")


def with_work(rows: list[Row]) -> list[Row]:
    """Return the rows of `swarm jobs`, with ``work`` added to each job that has started others.

    ``work`` has the summed ``tasks`` and how many were ``reused``, the ids of the ``jobs`` that are still
    kept, the ``reason`` why one of them waits, the ``cause`` of the last that failed, and the first
    ``failures`` of those that have expired.
    A job that is done becomes failed, with ``is_tolerated``, if a graph of it failed behind `allow_failure`.
    So does one with a ``fault``, which a client has found in its results.
    """
    by_parent = _by_parent(rows)
    return [_with_work(row, by_parent) for row in rows]


def script_with_work(script: Row, rows: list[Row]) -> Row:
    """Return the row of one job as :func:`with_work` does; `rows` include those of its jobs."""
    return _with_work(script, _by_parent(rows))


def owners(rows: list[Row]) -> dict[str, str]:
    """Return, for each job that is shown as a part of another, the id of that one."""
    return {job: row["job"] for row in with_work(rows) if "work" in row for job in row["work"]["jobs"]}


def may_have_work(row: Row) -> bool:
    """Return whether a job is shown with those that it has started."""
    return "script" in row or not ("parent" in row or "is_process" in row)


def _by_parent(rows: list[Row]) -> dict[str, list[Row]]:
    by_parent: dict[str, list[Row]] = {}
    for row in rows:
        by_parent.setdefault(row.get("parent", ""), []).append(row)
    return by_parent


def _jobs_of(job: Row, by_parent: dict[str, list[Row]]) -> list[Row]:
    """Return the jobs of a script, and the graphs of any task unless those were cut off."""
    own = by_parent.get(job["job"], [])
    family = list(own)
    for row in family:
        family += [] if row.get("is_abandoned") else by_parent.get(row["job"], [])
    count = len(own) if "script" in job else 0
    graphs = [row for row in family[count:] if not row["is_session"] and row["state"] != "cancelled"]
    return [row for row in own[:count] + graphs if not _outlives(row, job)]


def _outlives(row: Row, parent: Row) -> bool:
    """Return whether a job goes on by itself. Those of a script that has not succeeded end with it."""
    if parent["state"] in ACTIVE or row.get("is_auxiliary"):
        return False
    if "script" in parent and parent["state"] != "done":
        return False
    has_ended_later = (row.get("ended_at") or 0) > (parent.get("ended_at") or 0)
    return row["state"] in ACTIVE or ("is_detached" in row and has_ended_later)


def _judged(row: Row) -> Row:
    return (
        {**row, "state": "failed", "reason": row[FAULT]} if FAULT in row and row["state"] == "done" else row
    )


def _with_work(job: Row, by_parent: dict[str, list[Row]]) -> Row:
    job = _judged(job)
    is_script = "script" in job
    children = list(map(_judged, _jobs_of(job, by_parent))) if may_have_work(job) else []
    if not children and not is_script:
        return job
    current = [row for row in children if not row.get("is_abandoned")]  # a restart has replaced the others
    counted = [row for row in current if not row.get("is_auxiliary")]
    sessions, failures = _summed([row["tasks"] for row in counted if row["is_session"]]), []
    if "sessions" in job and job["sessions"]["tasks"]["total"] > sessions["total"]:
        sessions, failures = job["sessions"]["tasks"], job["sessions"]["failures"]
    own = call_counts(job, children) if is_script else job["tasks"]
    tasks = _summed([sessions, own, *[row["tasks"] for row in counted if not row["is_session"]]])
    if not tasks["total"] and not children:
        return job
    failed = [row for row in counted if row["state"] == "failed"]
    work = {
        "tasks": tasks,
        "reused": sum([row.get("reused", 0) for row in [job, *counted]]),
        "jobs": [row["job"] for row in children],
        "reason": next((row["reason"] for row in current if row["state"] in ACTIVE and row["reason"]), ""),
        "cause": failed[-1]["reason"] if failed else "",
        "failures": failures,
    }
    # Any other failure is raised in the program, which may handle it.
    tolerated = [row for row in failed if row.get(ALLOWS_FAILURE)]
    if tolerated and job["state"] == "done":
        return {
            **job,
            "work": work,
            "state": "failed",
            "reason": tolerated[-1]["reason"],
            "is_tolerated": True,
        }
    return {**job, "work": work}


def call_counts(script: Row, children: Iterable[Row] = ()) -> Row:
    """Return the calls of a script's pools as ``tasks``.

    The script reports them itself. The jobs of its pools would count some calls twice and others never.
    """
    calls = script.get("calls", {"done": 0, "total": 0})
    running = sum(
        [row["tasks"]["running"] for row in children if row.get("is_auxiliary") and row["state"] == "running"]
    )
    unknown = {"total": calls["done"] + running, "is_total_unknown": True} if calls["total"] is None else {}
    return {**calls, "failed": 0, "running": running, **unknown}


def as_one(row: Row) -> Row:
    """Return a row with the counts of its ``work``, if it has any, in place of its own."""
    work = row.get("work")
    if not work or not work["tasks"]["total"]:
        return row
    reason = row["reason"] or work["reason"]
    if row["state"] == "failed" and work["cause"] and "is_tolerated" not in row:
        reason = f"{work['cause']}; then {reason}"
    return {**row, "tasks": work["tasks"], "reused": work["reused"], "reason": reason}


def folded(rows: list[Row]) -> list[Row]:
    """Return the jobs as people think of them: each script with its work, in one row."""
    rows = with_work(rows)
    hidden = {job for row in rows if "work" in row for job in row["work"]["jobs"]}
    return [as_one(row) for row in rows if row["job"] not in hidden]


def left_text(row: Row) -> str:
    """Return the time left of a job, such as ``at least 45 s``; "" if it is unknown."""
    if not row.get("left_s"):
        return ""
    return ("at least " if row.get("is_lower_bound") else "") + seconds_text(row["left_s"])


def shown_total(counts: Row) -> object:
    """Return the total of a row's ``tasks``, "?" while its program does not know it."""
    return "?" if counts.get("is_total_unknown") else counts.get("total")


def _summed(counts: Iterable[Row]) -> Row:
    listed = list(counts)
    unknown = {"is_total_unknown": True} if any(one.get("is_total_unknown") for one in listed) else {}
    return {key: sum([one[key] for one in listed]) for key in _COUNTS} | unknown
