"""`swarm logs`: the output of a job's tasks."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import click

from swarm.cli.jobs.follow import asker, follow_job
from swarm.cli.jobs.job_results import is_text
from swarm.cli.jobs.task_names import Ask, TaskNames, job_details, job_that_ran
from swarm.cli.jobs.terminal import Terminal
from swarm.cli.shared import ask, connect, json_option, mesh_options, print_json, size_text
from swarm.core.ids import short
from swarm.wire.live import NO_TASK


@click.command("logs")
@click.argument("identity", metavar="ID")
@click.argument("task", required=False)
@click.option("-f", "--follow", is_flag=True, help="Keep printing until the job ends.")
@click.option("--no-labels", is_flag=True, help="Do not prefix lines with the task name.")
@mesh_options
@json_option
def logs_command(
    identity: str,
    task: str | None,
    follow: bool,
    no_labels: bool,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    """Show the standard output and standard error of a job, or of one TASK.

    With several tasks, each line starts with the task name. Standard output that is a task's result appears
    once that task has ended.

    The mesh keeps the last 1 MiB of output per job for as long as the job's results. A line on standard
    error says when output is missing.
    """
    if not follow:
        _Logs(partial(ask, home=home, mesh=mesh), identity, task, no_labels, as_json).show_kept()
        return 0
    with connect(home, mesh, "swarm logs") as opened:
        logs = _Logs(asker(opened), identity, task, no_labels, as_json)
        job = follow_job(opened, logs.job, logs.show)
        logs.show_captured()
        return 0 if job.state == "done" else 1


class _Logs:
    """The output of a job, or of the tasks that a user named."""

    def __init__(self, ask: Ask, identity: str, task: str | None, no_labels: bool, as_json: bool) -> None:
        details = job_details(ask, identity if task is None else job_that_ran(ask, identity, task), task)
        rows = details["tasks_detail"]
        self.job: str = details["job"]
        self._ask = ask
        self._as_json = as_json
        self._names = TaskNames(ask, details)
        self._wanted = None if task is None else {NO_TASK, *[row["task"] for row in rows]}
        self._only = rows[0]["task"] if task is not None and len(rows) == 1 else None
        self._terminal = Terminal(self._names.label, (1, 2) if len(rows) > 1 and not no_labels else ())

    def show(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Print one piece of output."""
        if self._wanted is not None and task not in self._wanted:
            return
        if self._as_json and task != NO_TASK:
            print_json({**self._named(task), "attempt": attempt, "stream": stream, "data": data})
        else:
            self._terminal.take(task, attempt, stream, data)

    def show_kept(self) -> None:
        """Print all that the mesh has: task by task, or as one JSON array."""
        rows = self._rows()
        if self._as_json:
            self._show_rows([row for row in rows if row["task"] == NO_TASK])
            rows = [row for row in rows if row["task"] != NO_TASK and row["data"] is not None]
            print_json(
                [{**row, **self._named(row["task"]), "node": short(row["node"] or b"")} for row in rows]
            )
        else:
            self._show_rows(sorted(rows, key=lambda row: row["task"]))

    def show_captured(self) -> None:
        """Print the standard output that tasks kept as their result."""
        self._show_rows([row for row in self._rows() if "size" in row])

    def _rows(self) -> list[dict[str, Any]]:
        rows = self._ask("logs", {"job": self.job, "task": self._only, "stdout": True})
        return [{"node": b"", **row} for row in rows if self._wanted is None or row["task"] in self._wanted]

    def _show_rows(self, rows: list[dict[str, Any]]) -> None:
        for number, row in enumerate(rows):
            if number and row["task"] != rows[number - 1]["task"]:
                self._terminal.finish()
            stream, data = row["stream"], row["data"]
            if "size" in row and (data is None or not is_text(data)):
                cure = f"`swarm results {self.job} --save DIR` saves it"
                note = f"swarm: standard output ({size_text(row['size'])}) is not shown; {cure}\n"
                stream, data = 2, note.encode()
            self.show(row["task"], row["attempt"], stream, data)
        self._terminal.finish()

    def _named(self, task: int) -> dict[str, object]:
        return {"task": task, "name": self._names.row(task)["name"]}
