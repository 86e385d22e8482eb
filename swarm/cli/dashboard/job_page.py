"""What the page shows of one job: its summary, and the panel that is open. Everything here blocks."""

from __future__ import annotations

import itertools
import threading
import time
from typing import Any, Final, final

from swarm.cli.dashboard.feed import Feed
from swarm.cli.dashboard.http import field
from swarm.client.console.task_output import LineCutter
from swarm.client.monitor import Row
from swarm.client.views.arguments import calls_of
from swarm.client.views.graph import graph_svg
from swarm.client.views.job_model import JobModel
from swarm.client.views.timeline import timeline_svg
from swarm.client.views.usage import job_usage_line
from swarm.wire.live import NO_TASK

TASKS_LISTED_MAX: Final = 200
ARGUMENTS_KEPT_MAX: Final = 2000
FAILURES_SHOWN_MAX: Final = 3
LOG_ROWS_MAX: Final = 500
LOG_SIZE_MAX: Final = 128 * 1024
CAPTURED_TASKS_MAX: Final = 1000
"""In a larger job, standard output that is a result shows only with its task: finding it is slow."""
QUICK_TASKS_MAX: Final = 5000
REUSED_S: Final = 15.0
WIDTHS: Final = (320, 2400)
_FIRST_STATES: Final = ("failed", "running")


@final
class JobPage:
    """One job, shared by the pages that show it."""

    def __init__(self, feed: Feed, job: str) -> None:
        self._feed = feed
        self._job = job
        self._model = JobModel(job)
        self._lock = threading.Lock()
        self._refreshed_at = 0.0
        self._failures: dict[int, Row] = {}
        self._arguments: dict[int, str] = {}

    def read(self, wish: Row, is_awaited: bool) -> Row:
        """Return the job as it is now, with the ``panel`` or the ``task`` that a page wishes for.

        While somebody awaits the answer to a click, a large job is shown as it was.

        Raises:
            SwarmError, TimeoutError: the mesh does not know the job, or does not answer.
        """
        with self._lock:
            model, age_s = self._model, time.monotonic() - self._refreshed_at
            if not (is_awaited and len(model.tasks) > QUICK_TASKS_MAX and age_s < REUSED_S):
                model.refresh(self._feed.call)
                self._refreshed_at = time.monotonic()
            panel = field(wish, "panel", "")
            job = {**model.to_json(), "usage_line": job_usage_line(model.summary)}
            shown = {"job": job, "failures": self._first_failures(), "panel": panel}
            if (task := field(wish, "task", NO_TASK)) != NO_TASK:
                shown |= {"task": self._task(task), "log": self._log(task)}
            elif panel == "timeline":
                width = min(max(field(wish, "width", 960), WIDTHS[0]), WIDTHS[1])
                shown["svg"] = timeline_svg(model, width=width)
            elif panel == "graph":
                shown["svg"] = graph_svg(model)
            elif panel == "tasks":
                shown |= self._tasks(field(wish, "search", "").casefold(), field(wish, "state", ""))
            elif panel == "logs":
                shown["log"] = self._log(None, field(wish, "search", "").casefold())
            return shown

    def _task(self, task: int) -> Row:
        row = self._feed.call("job", {"job": self._job, "task": task})["tasks_detail"][0]
        return self._described([row])[0]

    def _described(self, rows: list[Row]) -> list[Row]:
        """Return rows of tasks with their ``job`` and ``arguments``, which are asked for once."""
        known = {row["task"]: self._arguments.get(row["task"]) for row in rows}
        calls = calls_of(self._feed.call, self._job, [task for task, text in known.items() if text is None])
        if len(self._arguments) > ARGUMENTS_KEPT_MAX:
            self._arguments = {}
        self._arguments |= {task: text or calls.get(task, (0, ""))[1] for task, text in known.items()}
        job = self._model.summary["job"]
        return [{**row, "job": job, "arguments": self._arguments[row["task"]]} for row in rows]

    def _first_failures(self) -> list[Row]:
        """Return the first tasks that failed by running; those that never ran are consequences."""
        failed = self._model.summary["tasks"]["failed"]
        if len(self._failures) < min(failed, FAILURES_SHOWN_MAX):
            tasks = [task for task, state in self._model.states().items() if state == "failed"]
            tasks = [task for task in tasks if task in self._model.troubled] or tasks
            for task in tasks[:FAILURES_SHOWN_MAX]:
                if task not in self._failures and len(self._failures) < FAILURES_SHOWN_MAX:
                    self._failures[task] = self._task(task)
        return list(self._failures.values())

    def _tasks(self, search: str, wanted: str) -> Row:
        model = self._model
        by_state: dict[str, list[int]] = {state: [] for state in (*_FIRST_STATES, "")}
        states = model.states()
        for task, state in states.items():
            is_wanted = wanted in ("", "waiting" if state == "ready" else state)
            if is_wanted and (not search or search in self._label(task).casefold()):
                by_state[state if state in _FIRST_STATES else ""].append(task)
        first = itertools.islice(itertools.chain(*by_state.values()), TASKS_LISTED_MAX)
        rows = model.task_rows({task: states[task] for task in first})
        return {"tasks": self._described(rows), "found": sum(map(len, by_state.values()))}

    def _label(self, task: int) -> str:
        known = self._model.tasks.get(task)
        return "" if known is None else f"{known.name}#{known.number}"

    def _log(self, task: int | None, search: str = "") -> Row:
        """Return the end of the log as ``pieces`` [task, its name, stream, text], with ``is_cut``.

        With `search`, the last lines of the whole log that contain it, whatever their case.
        """
        with_stdout = task is not None or self._model.summary["tasks"]["total"] <= CAPTURED_TASKS_MAX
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
