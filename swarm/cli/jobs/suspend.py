"""`swarm suspend` and `swarm continue`: suspend and continue a job or a task."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

import click

from swarm.cli.jobs.task_names import one_task
from swarm.cli.shared import ask, json_option, mesh_options, print_json


@click.command("suspend")
@click.argument("identity", metavar="ID")
@click.argument("task", required=False)
@click.option("--finish", is_flag=True, help="Let running tasks finish, but start no new ones.")
@mesh_options
@json_option
def suspend_command(
    identity: str, task: str | None, finish: bool, home: Path | None, mesh: str, as_json: bool
) -> None:
    """Suspend a job or one TASK until `swarm continue`.

    Running tasks are stopped and later restart from the beginning, without using up a retry. Finished tasks
    stay finished. The suspension survives node restarts. To pause this computer instead, use `swarm pause`.
    """
    _change("suspend", {"job": identity, "finish": finish}, task, home, mesh, as_json)


@click.command("continue")
@click.argument("identity", metavar="ID")
@click.argument("task", required=False)
@mesh_options
@json_option
def continue_command(identity: str, task: str | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Continue a suspended job or TASK. A task that was suspended by itself must be continued by itself."""
    _change("continue", {"job": identity}, task, home, mesh, as_json)


def _change(
    op: str, args: dict[str, Any], task: str | None, home: Path | None, mesh: str, as_json: bool
) -> None:
    row = {} if task is None else one_task(partial(ask, home=home, mesh=mesh), args["job"], task)
    value = ask(op, {**args, "task": row.get("task")}, home, mesh)
    if as_json:
        print_json(value)
        return
    tasks = value.get("tasks", {})
    if row:
        click.echo(f"task {row['name']!r} {'is suspended' if op == 'suspend' else 'continues'}")
    click.echo(
        f"job {value.get('job')} is {value.get('state')}: {tasks.get('done')} of {tasks.get('total')} tasks "
        f"done, {tasks.get('running')} running"
    )
