"""`swarm logs`: the output of a job's tasks."""

from __future__ import annotations

import contextlib
import re
import sys
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

import click

from swarm.cli.jobs.following.follow import follow_jobs
from swarm.cli.jobs.following.terminal import Terminal
from swarm.cli.jobs.service_names import AMBIGUOUS_LENGTH_MAX, ended_jobs, living_jobs, only_on
from swarm.cli.jobs.task_names import TaskNames
from swarm.cli.shared import (
    ask,
    complain,
    connect,
    json_option,
    mesh_options,
    print_json,
    size_text,
    task_argument,
)
from swarm.client.console.task_output import LineCutter
from swarm.client.errors import Refused
from swarm.client.management.queries import Ask, asker, job_details, job_that_ran
from swarm.client.management.results import is_text
from swarm.core.ids import short
from swarm.home.api_client import CallRefused
from swarm.wire.live import NO_TASK

_NO_COLOUR_CODE: Final = re.compile(rb"\x1b(?!\[[0-9;]*[mK])")
"""Begins an escape sequence that does more than colour text or erase its line, such as setting the title."""


@click.command("logs")
@click.argument("identity", metavar="ID|NAME")
@task_argument
@click.option("-f", "--follow", is_flag=True, help="Keep printing until the job ends.")
@click.option("--no-labels", is_flag=True, help="Do not prefix lines with the task name.")
@click.option("--grep", "pattern", metavar="REGEX", help="Show only the lines that match, ignoring case.")
@mesh_options
@json_option
def logs_command(
    identity: str,
    task: str | None,
    follow: bool,
    no_labels: bool,
    pattern: str | None,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    """Show the standard output and standard error of a job, or of one TASK.

    NAME is a service or a schedule. If it runs on each node, TASK may name one node.

    With several tasks, each line starts with the task name. Standard output that is a task's result appears
    once that task has ended. The log of a script, which includes what its tasks print, goes to standard
    output as a whole.

    The mesh keeps the last 1 MiB of output per job for as long as the job's results. A line on standard
    error says when output is missing.
    """
    if pattern is not None and as_json:
        raise click.UsageError("--grep selects lines, and --json prints pieces of output: leave one out")
    try:
        wanted = None if pattern is None else re.compile(pattern, re.IGNORECASE)
    except re.error as error:
        cure = "write \\ before ( [ * + or ? to find that character"
        raise click.UsageError(f"--grep {pattern!r} is not a regular expression: {error}; {cure}") from None
    with contextlib.ExitStack() as stack:
        opened = stack.enter_context(connect(home, mesh, "swarm logs")) if follow else None
        asking: Ask = partial(ask, home=home, mesh=mesh) if opened is None else asker(opened)
        logs = _logs_of(asking, identity, task, _Style(no_labels, as_json, wanted))
        if opened is not None:
            jobs = follow_jobs(opened, {log.job: log.show for log in logs})
            for log in logs:
                log.show_captured()
            return int(any([job.state != "done" for job in jobs]))
        rows = [row for log in logs for row in log.show_kept()]
    if as_json:
        print_json(rows)
    return 0


class _Style(NamedTuple):
    no_labels: bool
    as_json: bool
    pattern: re.Pattern[str] | None


def _logs_of(ask: Ask, identity: str, task: str | None, style: _Style) -> list[_Logs]:
    """Return the logs that a word means: a living service or schedule, else a job by its id or name."""
    jobs = living_jobs(ask, identity)
    if not jobs:
        # Listing all jobs is costly, but a short name may also begin the id of another job.
        jobs = ended_jobs(ask, identity) if len(identity) <= AMBIGUOUS_LENGTH_MAX else {}
        try:
            if not jobs:
                return [_Logs(ask, identity, task, style)]
        except (Refused, CallRefused):
            jobs = ended_jobs(ask, identity)
            if not jobs:
                raise
        if not any(jobs.values()):
            return [_Logs(ask, job, task, style) for job in jobs]
    jobs = only_on(jobs, identity, task)
    is_labelled = len(jobs) > 1 and not style.no_labels
    return [_Logs(ask, job, None, style, node if is_labelled else "") for job, node in jobs.items()]


class _Logs:
    """The output of a job, or of the tasks that a user named."""

    def __init__(self, ask: Ask, identity: str, task: str | None, style: _Style, label: str = "") -> None:
        no_labels, as_json, pattern = style
        job = identity if task is None else job_that_ran(ask, identity, task)
        details = job_details(ask, job, task, complain)
        rows = details["tasks_detail"]
        self.job: str = details["job"]
        self._ask = ask
        self._as_json = as_json
        self._names = TaskNames(ask, details)
        self._wanted = None if task is None else {NO_TASK, *[row["task"] for row in rows]}
        self._only = rows[0]["task"] if task is not None and len(rows) == 1 else None
        self._is_labelled = label != "" or (len(rows) > 1 and not no_labels)
        self._label = label
        self._is_merged = "script" in details or pattern is not None
        self._pattern = pattern
        self._terminal = Terminal(self._names.label, ())
        self._cutter = LineCutter(self._show_line)

    def show(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Print one piece of output."""
        if self._wanted is not None and task not in self._wanted:
            return
        if self._as_json and task != NO_TASK:
            print_json({**self._named(task), "attempt": attempt, "stream": stream, "data": data})
        elif task == NO_TASK:
            self._terminal.write(stream, data)
        elif self._is_labelled or self._pattern is not None:
            self._cutter.take(task, attempt, stream, data)
        else:
            self._write(stream, data)

    def _show_line(self, task: int, stream: int, line: bytes) -> None:
        if self._pattern is None or self._pattern.search(line.decode(errors="replace")):
            label = f"{self._label or self._names.label(task)} | " if self._is_labelled else ""
            self._write(stream, label.encode(errors="replace") + line + b"\n")

    def _write(self, stream: int, data: bytes) -> None:
        stream = 1 if self._is_merged else stream
        is_terminal = (sys.stdout if stream == 1 else sys.stderr).isatty()
        self._terminal.write(stream, _NO_COLOUR_CODE.sub(rb"\\x1b", data) if is_terminal else data)

    def _finish(self) -> None:
        self._cutter.finish()
        self._terminal.finish()

    def show_kept(self) -> list[dict[str, Any]]:
        """Print all that the mesh has, task by task; for JSON, return the rows of the array instead."""
        rows = self._rows()
        if not self._as_json:
            self._show_rows(sorted(rows, key=lambda row: row["task"]))
            return []
        self._show_rows([row for row in rows if row["task"] == NO_TASK])
        rows = [row for row in rows if row["task"] != NO_TASK and row["data"] is not None]
        return [{**row, **self._named(row["task"]), "node": short(row["node"] or b"")} for row in rows]

    def show_captured(self) -> None:
        """Print the standard output that tasks kept as their result."""
        self._show_rows([row for row in self._rows() if "size" in row])

    def _rows(self) -> list[dict[str, Any]]:
        rows = self._ask("logs", {"job": self.job, "task": self._only, "stdout": True})
        return [{"node": b"", **row} for row in rows if self._wanted is None or row["task"] in self._wanted]

    def _show_rows(self, rows: list[dict[str, Any]]) -> None:
        for number, row in enumerate(rows):
            if number and row["task"] != rows[number - 1]["task"]:
                self._finish()
            stream, data = row["stream"], row["data"]
            if "size" in row and (data is None or not is_text(data)):
                cure = f"`swarm results {self.job} --save DIR` saves it"
                note = f"swarm: standard output ({size_text(row['size'])}) is not shown; {cure}\n"
                stream, data = 2, note.encode()
            self.show(row["task"], row["attempt"], stream, data)
        self._finish()

    def _named(self, task: int) -> dict[str, object]:
        return {"task": task, "name": self._names.row(task)["name"]}
