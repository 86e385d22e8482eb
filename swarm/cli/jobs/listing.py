"""`swarm jobs` and `swarm job`: the jobs of the mesh and their tasks."""

from __future__ import annotations

import contextlib
import shlex
import time
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from swarm.cli.jobs.plots import plot_options, write_plots
from swarm.cli.jobs.restarts import restart_lines
from swarm.cli.jobs.task_names import TaskNames
from swarm.cli.shared import ask, complain, job_argument, json_option, mesh_options, print_json, task_argument
from swarm.cli.tables import print_table, wide_option
from swarm.cli.text import counted, printable, printable_lines
from swarm.client.management import queries
from swarm.client.management.queries import Ask, job_details, locate_task, numbered
from swarm.client.views.scripts import as_one, folded, shown_total, with_work
from swarm.client.views.usage import job_usage_line
from swarm.core.errors import SwarmError

WITH_ARGUMENTS_MAX: Final = 1000
ARGUMENTS_WIDTH: Final = 30
_JOB_TITLES: Final = (
    *("job", "name", "state", "tasks", "done", "failed", "running"),
    *("submitter", "submitted", "ended", "seconds", "reason"),
)


@click.command("jobs")
@wide_option
@mesh_options
@json_option
def jobs_command(wide: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """List running and recently finished jobs, in the order of their submission.

    A submitted script and the tasks that it starts are one job. --json also lists the jobs that hold those
    tasks, with the script's ID as their `parent`.
    """
    rows = ask("jobs", {}, home, mesh)
    if as_json:
        print_json(with_work(rows))
        return
    counts = ("done", "failed", "running")
    print_table(
        _JOB_TITLES,
        [
            (
                row.get("job"),
                row.get("name"),
                row.get("state"),
                shown_total(row.get("tasks", {})),
                *[row.get("tasks", {}).get(key) for key in counts],
                row.get("submitter"),
                _date_text(row.get("submitted_at")),
                _date_text(row.get("ended_at")),
                _seconds_text(row),
                row.get("reason"),
            )
            for row in folded(rows)
        ],
        drop=("submitter", "running", "ended", "seconds", "reason", "done", "failed", "submitted", "tasks"),
        prose="reason",
        wide=wide,
    )


@click.command("job")
@job_argument
@task_argument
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
        value = queries.with_work(asker, job_details(asker, identity))
    else:
        identity, found = locate_task(asker, identity, task, complain)
        value = asker("job", {"job": identity, "task": found["task"]})
        value["tasks_detail"] = [{**found, **value["tasks_detail"][0]}]
    rows = value["tasks_detail"]
    if as_json:
        _add_arguments(asker, value)
        print_json(value)
        return
    for line in _head_lines(as_one(value)):
        click.echo(printable(line))
    work = value.get("work", {})
    table = _task_lines(asker, value)
    for job in work.get("jobs", []):
        with contextlib.suppress(SwarmError):  # it has just expired
            table += _task_lines(asker, job_details(asker, job))
    table += [[numbered(row), "failed", "", "", "", "", row["error"]] for row in work.get("failures", [])]
    print_table(
        ("task", "state", "attempts", "node", "progress", "arguments", "why"),
        table,
        drop=("attempts", "arguments", "node", "progress", "why"),
        prose="why",
        wide=wide or task is not None,
    )
    if task is not None and rows[0].get("notes"):
        click.echo(printable_lines(rows[0]["notes"]))
    if task is not None and rows[0]["state"] == "failed":
        click.echo(f"`swarm logs {value['job']} {printable(shlex.quote(task))}` shows its output")


def _add_arguments(asker: Ask, job: dict[str, Any]) -> None:
    """Add ``arguments`` to the rows of a job's tasks; in a large job, to failed and running ones first."""
    from swarm.client.views.arguments import calls_of

    rows = sorted(job["tasks_detail"], key=lambda row: row["state"] not in ("failed", "running"))
    found = calls_of(asker, job["job"], [row["task"] for row in rows[:WITH_ARGUMENTS_MAX]])
    for row in rows[:WITH_ARGUMENTS_MAX]:
        if row["task"] in found:
            row["arguments"] = found[row["task"]][1]


def _task_lines(asker: Ask, job: dict[str, Any]) -> list[list[object]]:
    _add_arguments(asker, job)
    names, rows = TaskNames(asker, job), job["tasks_detail"]
    return [
        [
            names.label(row["task"]),
            *[row.get(key) for key in ("state", "attempts", "node")],
            f"{row['progress']:.0%} {row.get('doing', '')}".rstrip() if "progress" in row else "",
            row.get("arguments") if len(rows) == 1 else _shortened(row.get("arguments", "")),
            _why_text(row),
        ]
        for row in rows
    ]


def _shortened(text: str) -> str:
    """Return text that fits the column; it loses its middle, as commands often differ at the end."""
    half = ARGUMENTS_WIDTH // 2
    return text if len(text) <= ARGUMENTS_WIDTH else f"{text[: half - 1]}…{text[-half:]}"


def _why_text(row: dict[str, Any]) -> str:
    """Return why a task has failed, waits or ran where it did, and the error of an earlier attempt."""
    why, error = row.get("why", ""), row.get("error", "")
    if row["state"] == "failed" or not why:
        return str(error)
    return f"{why}; last error: {error}" if error else str(why)


def _head_lines(job: dict[str, Any]) -> list[str]:
    tasks = job.get("tasks", {})
    attempts = counted(job.get("attempts", 0), "attempt")
    if "work" in job and "script" in job:
        attempts += " of the script"
    reused = f" ({job['reused']} reused)" if job.get("reused") else ""
    lines = [
        f"{job.get('job')}  {job.get('name')}  {job.get('state')}  by {job.get('submitter')}",
        (
            f"{tasks.get('done')} of {shown_total(tasks)} tasks done{reused}, {tasks.get('failed')} failed, "
            f"{tasks.get('running')} running; {attempts}, {_seconds_text(job)} s"
        ),
    ]
    dates = [
        f"{word} {_date_text(job[f'{word}_at'], ':%S')}"
        for word in ("submitted", "ended")
        if job.get(f"{word}_at")
    ]
    lines += filter(None, [", ".join(dates), job_usage_line(job), *restart_lines(job)])
    if job.get("parent"):
        lines.append(f"started by job {job['parent']}")
    if "sessions" in job and "work" in job and not job["work"]["jobs"]:
        lines.append("the list of the script's tasks has expired; the counts and the first failures remain")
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


def _date_text(unix_s: float | None, more: str = "") -> str:
    """Return a local time to the minute; the year only if it is another."""
    if unix_s is None:
        return ""
    date = time.localtime(unix_s)
    return time.strftime(
        f"{'' if date.tm_year == time.localtime().tm_year else '%Y '}%b %d %H:%M{more}", date
    )


def _seconds_text(row: dict[str, Any]) -> str:
    """Return how long a job took so far, "?" when the leader does not know."""
    wall_s = row.get("wall_s")
    return "?" if wall_s is None else f"{wall_s:.1f}"
