"""``--dry-run``: a job is built and checked, and the nodes that could run each task are listed."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final, cast

import click

from swarm.cli.shared import ask, complain, print_json
from swarm.cli.tables import print_table
from swarm.cli.text import counted

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob, Owner
    from swarm.wire.job_part import TaskOptions, TaskSpec
    from swarm.workspace.project import Workspace

LISTED_MAX: Final = 50
"""Of a job with more tasks, those that ask for the same share a row."""


def dry_run(
    fill: Callable[[ClientJob], object],
    home: Path | None,
    mesh: str,
    as_json: bool,
    workspace: Workspace | None = None,
) -> int:
    """Build a job without sending it; return 1 if no live node could run one of its tasks, else 0.

    Raises:
        SwarmError: the job is faulty.
    """
    from swarm.core.errors import ConnectFailed

    tasks = _tasks_of(fill)
    try:
        nodes = [row for row in ask("nodes", {}, home, mesh) if row["state"] in ("alive", "suspect")]
    except ConnectFailed as error:
        complain(f"the nodes were not checked: {error}")
        nodes = None
    fits = {options: _fit(options, nodes or []) for options in {task.options for task in tasks}}
    unfit = 0 if nodes is None else len([task for task in tasks if not fits[task.options][0]])
    ahead, rest = workspace.listing() if workspace else ([], [])
    files = {"sent": ahead, "not_sent" if workspace and workspace.is_detached else "on_demand": rest}
    if as_json:
        rows = [
            {"name": task.name, "nodes": None if nodes is None else fits[task.options][0]} for task in tasks
        ]
        print_json({"tasks": rows, "unfit": unfit, **({"files": files} if workspace else {})})
        return 1 if unfit else 0
    if ahead or rest:
        print_table(
            ("file", "content"), [(name, how.replace("_", " ")) for how in files for name in files[how]]
        )
    if nodes is not None:
        groups: dict[object, list[TaskSpec]] = {}
        for number, task in enumerate(tasks):
            groups.setdefault(number if len(tasks) <= LISTED_MAX else task.options, []).append(task)
        print_table(("task", "nodes"), [_row(group, *fits[group[0].options]) for group in groups.values()])
    verdict = f", but no node could run {unfit} of them" if unfit else ""
    click.echo(f"the job is valid ({counted(len(tasks), 'task')}){verdict}; nothing was submitted")
    return 1 if unfit else 0


def _tasks_of(fill: Callable[[ClientJob], object]) -> list[TaskSpec]:
    """Return the tasks of a job as the mesh would get them, without the data."""
    from swarm.client.jobs.graphs import new_job
    from swarm.wire.fan_outs import TEMPLATE_TAG, without_marks
    from swarm.wire.job_part import job_part_untrusted
    from swarm.wire.messages import KIND_DATA

    nobody = SimpleNamespace(
        environment=b"", shows_output=False, signing_key=None, digest_key=b"", wake=lambda: None
    )
    job = new_job(cast("Owner", nobody), "", is_session=False)
    fill(job)
    if job.builder.graph.templates:  # each stands for its items
        job.builder.change_options(lambda options: without_marks(options, options.tolerated))
    tasks: list[TaskSpec] = []
    while (part := job.builder.take_part()) is not None:
        tasks += [task for task in job_part_untrusted(part.blob).tasks if task.kind != KIND_DATA]
    return [task for task in tasks if TEMPLATE_TAG not in task.options.tags]


def _fit(options: TaskOptions, nodes: list[dict[str, Any]]) -> tuple[list[str], list[str]]:
    """Return the names of the nodes that fit, by the scheduler's own rule, and why the others do not."""
    from swarm.scheduler.workers import Worker

    names: list[str] = []
    reasons: list[str] = []
    for node in nodes:
        resources = [f"{name}={count}" for name, count in (node.get("resources") or {}).items()]
        why = Worker(b"", {**node, "cores": node["slots"], "resources": resources}).why_unfit(options)
        if why:
            reasons.append(f"{node['name']}: {why}")
        else:
            names.append(node["name"])
    return names, reasons


def _row(tasks: list[TaskSpec], names: list[str], reasons: list[str]) -> tuple[str, str]:
    more = f" and {len(tasks) - 1} more" if len(tasks) > 1 else ""
    return tasks[0].name + more, ", ".join(names) or f"none ({'; '.join(reasons[:3])})"
