"""Finding jobs and tasks. Users name a task by its name, or as ``name#number`` where several share one.

That number counts only the user's tasks. The index, which also counts input files and functions, is never
shown; programs find it in the JSON field ``task`` and may pass it instead of a name.
"""

from __future__ import annotations

import contextlib
import inspect
import warnings
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from swarm.core.errors import ConfigError, SwarmError

if TYPE_CHECKING:
    from swarm.client.management.session import Session

Ask: TypeAlias = Callable[[str, dict[str, Any]], Any]
"""Returns the mesh's answer to an operation with its arguments."""
Say: TypeAlias = Callable[[str], None]
"""Tells the user of something that is no error."""

ENDED: Final = ("done", "failed", "cancelled")
ASK_TIMEOUT_S: Final = 30.0
PAST_ALL_TASKS: Final = 2**31


def asker(opened: Session) -> Ask:
    """Return a function that asks the mesh over an open session."""
    return lambda op, args: opened.call(op, args, ASK_TIMEOUT_S)


def warn(text: str) -> None:
    """Issue a Python warning at the line that called swarm; the default `Say`."""
    level, frame = 1, inspect.currentframe()
    while frame is not None and frame.f_globals.get("__name__", "").startswith("swarm."):
        level, frame = level + 1, frame.f_back
    warnings.warn(text, stacklevel=level)


def job_row(ask: Ask, identity: str) -> dict[str, Any]:
    """Return the row of a job; the empty name matches no task, so none is listed."""
    return dict(ask("job", {"job": identity, "named": ""}))


def job_details(ask: Ask, identity: str, named: str | None = None, say: Say = warn) -> dict[str, Any]:
    """Return a job with a row for each task, or for each that `named` means; a name outranks an index.

    Raises:
        SwarmError: there is no such job or task, or nobody to ask.
    """
    details = dict(ask("job", {"job": identity, "named": named}))
    rows = details["tasks_detail"]
    if named is not None:
        by_name = [row for row in rows if named in (row["name"], numbered(row))]
        rows = by_name or [row for row in rows if str(row["task"]) == named]
        if rows and not by_name and rows[0]["name"].isdigit():  # as in a map over a range: easily mistaken
            say(f"no task is named {named!r}; using task {rows[0]['name']!r}, which has that index")
        if not rows:
            job = details["job"]
            raise SwarmError(f"job {job} has no task {named[:200]!r}; `swarm job {job}` lists its tasks")
    return {**details, "tasks_detail": rows}


def task_rows(opened: Session, identity: str) -> list[dict[str, Any]]:
    """Return the rows of the tasks that a job lists."""
    return list(job_details(asker(opened), identity)["tasks_detail"])


def job_that_ran(ask: Ask, identity: str, named: str) -> str:
    """Return the job that has a task of that name: the given one, or one that it is a retry of.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    from swarm.client.errors import Refused

    job: str | bytes = identity
    seen: list[str | bytes] = []
    with contextlib.suppress(Refused):  # an earlier job has expired
        while job and job not in seen:
            seen.append(job)
            details = ask("job", {"job": job, "named": named})
            if any([row["name"] == named for row in details["tasks_detail"]]):
                return str(details["job"])
            job = ask("results", {"job": job, "first": PAST_ALL_TASKS}).get("retry_of")
    return job_with_task(ask, identity, named)


def with_work(ask: Ask, details: dict[str, Any]) -> dict[str, Any]:
    """Return a job with ``work`` if it has started others, and with the state of the whole."""
    from swarm.client.views.scripts import may_have_work, script_with_work

    has_work = may_have_work(details)
    if has_work and "script" not in details:  # the whole list may be long
        has_work = any(["parent" in row for row in ask("jobs", {"script": details["job"]})])
    return script_with_work(details, ask("jobs", {}) if has_work else [])


def whole_job(ask: Ask, identity: str) -> dict[str, Any]:
    """Return the row, with ``work``, of the job that the user has submitted, given any part of it."""
    from swarm.client.views.scripts import owners

    row = job_row(ask, identity)
    if "parent" in row and (owner := owners(ask("jobs", {})).get(row["job"])):
        row = job_row(ask, owner)
    return with_work(ask, row)


def started_jobs(details: dict[str, Any]) -> list[str]:
    """Return the jobs that a script has started, from what `with_work` has added to its details."""
    return list(details.get("work", {}).get("jobs", []))


def job_with_task(ask: Ask, identity: str, named: str) -> str:
    """Return the job that has a task: the given one, or else the latest one that it started as a script.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    details = ask("job", {"job": identity, "named": named})
    if _has_name(details, named):
        return identity
    by_index = [identity] if details["tasks_detail"] else []
    for job in reversed(started_jobs(with_work(ask, details))):
        details = ask("job", {"job": job, "named": named})
        if _has_name(details, named):  # which outranks an index: the nodes of a graph are often numbers
            return str(job)
        if details["tasks_detail"]:
            by_index.append(job)
    return by_index[0] if by_index else identity


def _has_name(details: dict[str, Any], named: str) -> bool:
    rows = details["tasks_detail"]
    return any([named in (row["name"], numbered({"number": 0, **row})) for row in rows])


def one_task(ask: Ask, identity: str, named: str, say: Say = warn) -> dict[str, Any]:
    """Return the row of the task that a user named; its ``task`` is the index for the wire.

    Raises:
        SwarmError: there is no such job or task, or nobody to ask.
        ConfigError: several tasks have that name.
    """
    rows = job_details(ask, identity, named, say)["tasks_detail"]
    if len(rows) > 1:
        numbers = ", ".join([numbered(row) for row in rows[:3]]) + (", …" if len(rows) > 3 else "")
        raise ConfigError(f"{len(rows)} tasks are named {named!r}; choose one of {numbers}")
    return dict(rows[0])


def numbered(row: dict[str, Any]) -> str:
    """Return ``name#number`` for the row of a task."""
    return f"{row['name']}#{row['number']}"


def locate_task(ask: Ask, identity: str, named: str | None, say: Say = warn) -> tuple[str, dict[str, Any]]:
    """Return the job that has a task, and the task's row; for None the given job and an empty row.

    Raises:
        SwarmError: there is no such job or task, or nobody to ask.
        ConfigError: several tasks have that name.
    """
    if named is None:
        return identity, {}
    job = job_with_task(ask, identity, named)
    return job, one_task(ask, job, named, say)
