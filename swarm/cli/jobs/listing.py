"""`swarm jobs` and `swarm job`: the jobs of the mesh and their tasks."""

from __future__ import annotations

import shlex
from functools import partial
from pathlib import Path
from typing import Any

import click

from swarm.cli.jobs.plots import plot_options, write_plots
from swarm.cli.jobs.task_names import TaskNames, job_details, one_task
from swarm.cli.shared import ask, json_option, mesh_options, print_json
from swarm.cli.tables import print_table, wide_option
from swarm.cli.text import printable, printable_lines


@click.command("jobs")
@wide_option
@mesh_options
@json_option
def jobs_command(wide: bool, home: Path | None, mesh: str, as_json: bool) -> None:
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
        drop=("submitter", "running", "seconds", "reason", "failed", "done", "tasks"),
        prose="reason",
        wide=wide,
    )


@click.command("job")
@click.argument("identity", metavar="ID")
@click.argument("task", required=False)
@plot_options
@wide_option
@mesh_options
@json_option
def job_command(
    identity: str,
    task: str | None,
    plot: Path | None,
    graph: Path | None,
    wide: bool,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> None:
    """Show a job and its tasks, or one TASK with its notes.

    The last column says why a task waits, has failed, or ran where it did.

    In every command, ID can be a prefix of the job ID, and TASK is a name from this list.
    """
    if plot is not None or graph is not None:
        if task is not None or as_json:
            raise click.UsageError("--plot and --graph draw a whole job: leave out TASK and --json")
        write_plots(identity, plot, graph, home, mesh)
        return
    asker = partial(ask, home=home, mesh=mesh)
    if task is None:
        value = job_details(asker, identity)
    else:
        found = one_task(asker, identity, task)
        value = asker("job", {"job": identity, "task": found["task"]})
        value["tasks_detail"] = [{**found, **value["tasks_detail"][0]}]
    rows = value["tasks_detail"]
    if as_json:
        print_json(value)
        return
    for line in _head_lines(value):
        click.echo(printable(line))
    names = TaskNames(asker, value)
    print_table(
        ("task", "state", "attempts", "node", "progress", "why"),
        [
            [
                names.label(row["task"]),
                *[row.get(key) for key in ("state", "attempts", "node")],
                f"{row['progress']:.0%} {row.get('doing', '')}".rstrip() if "progress" in row else "",
                _why_text(row),
            ]
            for row in rows
        ],
        drop=("attempts", "node", "progress", "why"),
        prose="why",
        wide=wide or task is not None,
    )
    if task is not None and rows[0].get("notes"):
        click.echo(printable_lines(rows[0]["notes"]))
    if task is not None and rows[0]["state"] == "failed":
        click.echo(f"`swarm logs {value['job']} {printable(shlex.quote(task))}` shows its output")


def _why_text(row: dict[str, Any]) -> str:
    """Return why a task has failed, waits or ran where it did, and the error of an earlier attempt."""
    why, error = row.get("why", ""), row.get("error", "")
    if row["state"] == "failed" or not why:
        return str(error)
    return f"{why}; last error: {error}" if error else str(why)


def _head_lines(job: dict[str, Any]) -> list[str]:
    tasks = job.get("tasks", {})
    lines = [
        f"{job.get('job')}  {job.get('name')}  {job.get('state')}  by {job.get('submitter')}",
        (
            f"{tasks.get('done')} of {tasks.get('total')} tasks done, {tasks.get('failed')} failed, "
            f"{tasks.get('running')} running; {job.get('attempts')} attempts, {_seconds_text(job)} s"
        ),
    ]
    if job.get("reason"):
        lines.append(str(job["reason"]))
    for row in job["tasks_detail"]:
        if row.get("other_results"):
            nodes = ", ".join([str(other.get("node")) for other in row["other_results"]])
            lines.append(
                f"task {row['name']!r} is not deterministic: the result from {row['node']} is "
                f"used, and {nodes} computed a different one"
            )
    return lines


def _seconds_text(row: dict[str, Any]) -> str:
    """Return how long a job took so far, "?" when the leader does not know."""
    wall_s = row.get("wall_s")
    return "?" if wall_s is None else f"{wall_s:.1f}"
