"""`swarm logs`: the output of a job's tasks."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.jobs.follow import follow_job, while_read, write_stream
from swarm.cli.shared import (
    ask,
    connect,
    json_option,
    mesh_options,
    print_json,
)
from swarm.core.ids import short
from swarm.wire.live import NO_TASK


@click.command("logs")
@click.argument("identity", metavar="ID")
@click.argument("task", type=click.IntRange(min=0), required=False)
@click.option("-f", "--follow", is_flag=True, help="Keep printing until the job ends.")
@mesh_options
@json_option
def logs_command(
    identity: str, task: int | None, follow: bool, home: Path | None, mesh: str, as_json: bool
) -> int:
    """Show the output of a job, or of one TASK.

    The mesh keeps the last 1 MiB of output per job and drops that of old jobs when space is short. A line on
    standard error says when output is missing.
    """
    if follow:
        return _follow(identity, task, home, mesh, as_json)
    printed: list[dict[str, Any]] = []
    for row in ask("logs", {"job": identity, "task": task}, home, mesh):
        if as_json and row["task"] != NO_TASK:
            printed.append({**row, "node": short(row.get("node") or b"")})
        else:
            write_stream(int(row["stream"]), bytes(row["data"]))
    if as_json:
        print_json(printed)
    return 0


def _follow(identity: str, task: int | None, home: Path | None, mesh: str, as_json: bool) -> int:
    def on_output(number: int, attempt: int, stream: int, data: bytes) -> None:
        if task is not None and number not in (task, NO_TASK):
            return
        if as_json and number != NO_TASK:
            print_json({"task": number, "attempt": attempt, "stream": stream, "data": data})
        else:
            write_stream(stream, data)

    with connect(home, mesh, "swarm logs") as opened:
        return 0 if follow_job(opened, identity, while_read(on_output)).state == "done" else 1
