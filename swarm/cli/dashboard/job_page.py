"""What the page shows of one job: its summary, and the panel that is open. Everything here blocks."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import Counter
from dataclasses import asdict
from typing import Any, Final, final

from swarm.cli.dashboard.feed import Feed
from swarm.cli.dashboard.http import field, page_of
from swarm.cli.dashboard.results import preview_of
from swarm.cli.jobs.retrying.submissions import submission_of
from swarm.client.console.task_output import LineCutter
from swarm.client.errors import Refused
from swarm.client.management.queries import started_jobs
from swarm.client.management.results import stored_results
from swarm.client.monitor import Row
from swarm.client.views.arguments import calls_of
from swarm.client.views.graph import graph_svg
from swarm.client.views.job_model import Group, JobModel
from swarm.client.views.scripts import ACTIVE, as_one, script_with_work
from swarm.client.views.timeline import timeline_svg
from swarm.client.views.usage import job_usage_line
from swarm.wire.live import NO_TASK
from swarm.wire.messages import FAULT

ARGUMENTS_KEPT_MAX: Final = 2000
FAILURES_SHOWN_MAX: Final = 3
PLOTS_SHOWN_MAX: Final = 5
LOG_ROWS_MAX: Final = 500
LOG_SIZE_MAX: Final = 128 * 1024
CAPTURED_TASKS_MAX: Final = 1000
"""In a larger job, standard output that is a result shows only with its task: finding it is slow."""
QUICK_TASKS_MAX: Final = 5000
REUSED_S: Final = 15.0
WIDTHS: Final = (320, 2400)
_RANKS: Final = {"failed": 0, "running": 1, "frozen": 1}
_FILTERED_AS: Final = {
    "ready": "waiting",
    "suspended": "waiting",
    "frozen": "running",
    "cancelled": "not run",
}


@final
class JobPage:
    """A job with all that it has started, shared by the pages that show it."""

    def __init__(self, feed: Feed, job: str) -> None:
        self._feed = feed
        self._own = _Part(feed, job)
        self._started: dict[str, _Part] = {}
        self._lock = threading.Lock()

    def read(self, wish: Row, wished: str, is_awaited: bool) -> Row:
        """Return the job as it is now, with the ``panel`` that a page wishes for, or a ``task`` of `wished`.

        While somebody awaits the answer to a click, a large job is shown as it was.

        Raises:
            SwarmError, TimeoutError: the mesh does not know the job, or does not answer.
        """
        with self._lock:
            job = self._refresh(is_awaited)
            parts = [part for part in self._started.values() if part.model.tasks]
            if not parts or "script" not in job:
                parts.insert(0, self._own)
            job |= {"groups": _groups_of(parts), "usage_line": job_usage_line(job)}
            job["not_reused"] = Counter([why for part in parts for why in part.model.not_reused.values()])
            is_unfinished = job["state"] in ("failed", "cancelled") and "is_process" not in job
            job["may_retry"] = is_unfinished and FAULT not in job  # the same code would have the same fault
            job["may_update"] = is_unfinished and submission_of(job["job"]) is not None
            panel = field(wish, "panel", "")
            shown = {"job": job, "failures": self._first_failures(), "panel": panel}
            if (task := field(wish, "task", NO_TASK)) != NO_TASK:
                part = self._started.get(wished, self._own)
                shown |= {"task": part.task_with_result(task), "log": part.log(task)}
            elif panel in ("timeline", "graph"):
                shown |= _plots(parts, panel, wish)
            elif panel == "tasks":
                shown |= _tasks(parts, wish)
            elif panel == "logs":
                shown["log"] = self._own.log(None, field(wish, "search", "").casefold())
            return shown

    def _refresh(self, is_awaited: bool) -> Row:
        """Bring all parts up to date, and return the row that `swarm jobs` has for the whole."""
        self._own.refresh(is_awaited)
        summary = self._own.model.summary
        # The view may be a second old, and the page of an ended job is seldom read again.
        rows = self._feed.view.jobs if summary["state"] in ACTIVE else self._feed.call("jobs", {})
        job = script_with_work(summary, rows)
        known, self._started = self._started, {}
        for name in started_jobs(job):
            part = known.get(name) or _Part(self._feed, name)
            with contextlib.suppress(Refused):  # it has just expired
                if not part.model.summary or part.model.summary["state"] in ACTIVE:
                    part.refresh(is_awaited)
                self._started[name] = part
        return dict(as_one(job))

    def _first_failures(self) -> list[Row]:
        """Return the first failures of the latest work, then the job's own, which they may have caused."""
        found: list[Row] = []
        for part in reversed(self._started.values()):
            if len(found) < FAILURES_SHOWN_MAX:
                found += part.first_failures()
        return found[:FAILURES_SHOWN_MAX] + self._own.first_failures()


def _groups_of(parts: list[_Part]) -> list[Row]:
    """Return the stages of all parts; those of one name are one."""
    merged: dict[str, Group] = {}
    for group in [group for part in parts for group in part.model.groups]:
        merged.setdefault(group.name, Group(group.name, group.color)).add(group)
    return [{**asdict(group), "mean_s": group.mean_s} for group in merged.values()]


def _plots(parts: list[_Part], panel: str, wish: Row) -> Row:
    width = min(max(field(wish, "width", 960), WIDTHS[0]), WIDTHS[1])
    plots = [
        {
            "job": part.model.summary["job"],
            "name": part.model.summary["name"],
            "state": part.model.summary["state"],
            "svg": graph_svg(part.model) if panel == "graph" else timeline_svg(part.model, width=width),
        }
        for part in parts[page_of(wish, PLOTS_SHOWN_MAX)]
    ]
    return {"plots": plots, "found": len(parts), "page_size": PLOTS_SHOWN_MAX}


def _tasks(parts: list[_Part], wish: Row) -> Row:
    """Return a page of the tasks that match the filters, failed and running ones first."""
    filters = [field(wish, name, "") for name in ("search", "state", "stage")]
    found = [(part, task, state) for part in parts for task, state in part.matching(*filters).items()]
    found.sort(key=lambda match: _RANKS.get(match[-1], len(_RANKS)))
    by_part: dict[_Part, dict[int, str]] = {}
    for part, task, state in found[page_of(wish)]:
        by_part.setdefault(part, {})[task] = state
    rows = [row for part, states in by_part.items() for row in part.described(part.model.task_rows(states))]
    return {"tasks": sorted(rows, key=lambda row: _RANKS.get(row["state"], len(_RANKS))), "found": len(found)}


@final
class _Part:
    """One of the mesh's jobs, with what has been asked about its tasks."""

    def __init__(self, feed: Feed, job: str) -> None:
        self.model = JobModel(job)
        self._feed = feed
        self._job = job
        self._refreshed_at = 0.0
        self._failures: dict[int, Row] = {}
        self._arguments: dict[int, str] = {}

    def refresh(self, is_awaited: bool) -> None:
        age_s = time.monotonic() - self._refreshed_at
        if not (is_awaited and len(self.model.tasks) > QUICK_TASKS_MAX and age_s < REUSED_S):
            self.model.refresh(self._feed.call)
            self._refreshed_at = time.monotonic()

    def _task(self, task: int) -> Row:
        row = self._feed.call("job", {"job": self._job, "task": task})["tasks_detail"][0]
        return {**self.described([row])[0], "not_reused": self.model.not_reused.get(task)}

    def task_with_result(self, task: int) -> Row:
        row = self._task(task)
        if row["state"] == "done":
            row["result"] = "\n".join(map(preview_of, stored_results(self._feed.mesh, self._job, task)))
        return row

    def described(self, rows: list[Row]) -> list[Row]:
        """Return rows of tasks with their ``job`` and ``arguments``, which are asked for once."""
        known = {row["task"]: self._arguments.get(row["task"]) for row in rows}
        calls = calls_of(self._feed.call, self._job, [task for task, text in known.items() if text is None])
        if len(self._arguments) > ARGUMENTS_KEPT_MAX:
            self._arguments = {}
        self._arguments |= {task: text or calls.get(task, (0, ""))[1] for task, text in known.items()}
        job = self.model.summary["job"]
        return [{**row, "job": job, "arguments": self._arguments[row["task"]]} for row in rows]

    def first_failures(self) -> list[Row]:
        """Return the first tasks that failed by running; those that never ran are consequences."""
        failed = self.model.summary["tasks"]["failed"]
        if len(self._failures) < min(failed, FAILURES_SHOWN_MAX):
            tasks = [task for task, state in self.model.states().items() if state == "failed"]
            tasks = [task for task in tasks if task in self.model.troubled] or tasks
            for task in tasks[:FAILURES_SHOWN_MAX]:
                if task not in self._failures and len(self._failures) < FAILURES_SHOWN_MAX:
                    self._failures[task] = self._task(task)
        return list(self._failures.values())

    def matching(self, search: str, wanted: str, stage: str) -> dict[int, str]:
        """Return the states of the tasks that pass three filters, each of which may be empty."""
        model = self.model
        by_reuse = {"reused": model.reused, "not reused": model.not_reused}.get(wanted, ())
        return {
            task: state
            for task, state in model.states().items()
            if (wanted in ("", _FILTERED_AS.get(state, state)) or task in by_reuse)
            and stage in ("", model.all_groups[model.tasks[task].group].name)
            and (not search or search.casefold() in self._label(task).casefold())
        }

    def _label(self, task: int) -> str:
        known = self.model.tasks.get(task)
        return "" if known is None else f"{known.name}#{known.number}"

    def log(self, task: int | None, search: str = "") -> Row:
        """Return the end of the log as ``pieces`` [task, its name, stream, text], with ``is_cut``.

        With `search`, the last lines of the whole log that contain it, whatever their case.
        """
        with_stdout = task is not None or self.model.summary["tasks"]["total"] <= CAPTURED_TASKS_MAX
        question = {
            "job": self._job,
            "task": task,
            "last": 0 if search else LOG_ROWS_MAX,
            "stdout": with_stdout,
        }
        rows = self._feed.call("logs", question)
        rows = _lines_with(rows, search)[-LOG_ROWS_MAX:] if search else rows
        pieces: list[list[Any]] = []
        room, is_cut = LOG_SIZE_MAX, len(rows) >= LOG_ROWS_MAX
        for row in reversed(rows):
            data = row["data"] if row["data"] is not None else b"(large standard output: see Results)\n"
            if pieces and (pieces[-1][0], pieces[-1][2]) == (row["task"], row["stream"]):
                pieces[-1][3] = data[-room:] + pieces[-1][3]  # a character may lie in two rows
            else:
                pieces.append([row["task"], self._label(row["task"]), row["stream"], data[-room:]])
            room -= len(data)
            if room <= 0:
                is_cut = True
                break
        return {
            "pieces": [[*piece[:3], piece[3].decode(errors="replace")] for piece in pieces[::-1]],
            "is_cut": is_cut,
        }


def whole_log(feed: Feed, job: str) -> bytes:
    """Return all output that the mesh keeps of a job, task by task."""
    rows = feed.call("logs", {"job": job, "task": None, "stdout": True})
    return b"".join([row["data"] or b"" for row in sorted(rows, key=lambda row: row["task"])])


def _lines_with(rows: list[Row], search: str) -> list[Row]:
    """Return a row for each line of a log that contains some text, and the mesh's notices."""
    found: list[Row] = []

    def take(task: int, stream: int, line: bytes) -> None:
        if task == NO_TASK or search in line.decode(errors="replace").casefold():
            found.append({"task": task, "stream": stream, "data": line + b"\n"})

    cutter = LineCutter(take)
    for row in rows:
        cutter.take(row["task"], row["attempt"], row["stream"], row["data"] or b"")
    cutter.finish()
    return found
