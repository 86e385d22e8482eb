"""`swarm jobs` and `swarm job`: the jobs of the mesh and their tasks."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.shared import (
    ask,
    json_option,
    mesh_options,
    print_json,
    print_table,
)


def _seconds_text(row: dict[str, Any]) -> str:
    """Return how long a job took so far, "?" when the leader does not know."""
    wall_s = row.get("wall_s")
    return "?" if wall_s is None else f"{wall_s:.1f}"


@click.command("jobs")
@mesh_options
@json_option
def jobs_command(home: Path | None, mesh: str, as_json: bool) -> None:
    """List running and recently finished jobs."""
    rows = ask("jobs", {}, home, mesh)
    if as_json:
        print_json(rows)
        return
    print_table(
        ("job", "name", "state", "tasks", "done", "failed", "running", "submitter", "seconds", "reason"),
        [
            (
                row.get("job"),
                row.get("name"),
                row.get("state"),
                *[row.get("tasks", {}).get(key) for key in ("total", "done", "failed", "running")],
                row.get("submitter"),
                _seconds_text(row),
                row.get("reason"),
            )
            for row in rows
        ],
    )


@click.command("job")
@click.argument("identity", metavar="ID")
@click.argument("task", type=click.IntRange(min=0), required=False)
@mesh_options
@json_option
def job_command(identity: str, task: int | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Show a job and its tasks, or one TASK with its notes. ID can be a prefix of the job ID."""
    value = ask("job", {"job": identity, "task": task}, home, mesh)
    if as_json:
        print_json(value)
        return
    tasks = value.get("tasks", {})
    click.echo(f"{value.get('job')}  {value.get('name')}  {value.get('state')}  by {value.get('submitter')}")
    click.echo(
        f"{tasks.get('done')} of {tasks.get('total')} tasks done, {tasks.get('failed')} failed, "
        f"{tasks.get('running')} running; {value.get('attempts')} attempts, {_seconds_text(value)} s"
    )
    if value.get("reason"):
        click.echo(str(value["reason"]))
    for row in value.get("tasks_detail", []):
        if row.get("other_results"):
            nodes = ", ".join([str(other.get("node")) for other in row["other_results"]])
            click.echo(
                f"task {row.get('task')} ({row.get('name')}) does not compute the same every time: what "
                f"{row.get('node')} made counts, {nodes} made something else"
            )
    print_table(
        ("task", "name", "state", "attempts", "node", "progress", "error"),
        [
            [
                *[row.get(key) for key in ("task", "name", "state", "attempts", "node")],
                _progress_text(row),
                row.get("error"),
            ]
            for row in value.get("tasks_detail", [])
        ],
    )
    if task is not None:
        click.echo(value["tasks_detail"][0].get("notes") or "it noted nothing")


def _progress_text(row: dict[str, Any]) -> str:
    """Return how far a running task said that it is."""
    return f"{row['progress']:.0%} {row.get('doing', '')}".rstrip() if "progress" in row else ""
