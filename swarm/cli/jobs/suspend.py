"""`swarm suspend` and `swarm continue`: one job, or one task, stands still while others go on."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.shared import ask, json_option, mesh_options, print_json


@click.command("suspend")
@click.argument("identity", metavar="ID")
@click.argument("task", type=click.IntRange(min=0), required=False)
@click.option("--finish", is_flag=True, help="Let running tasks finish, but start no new ones.")
@mesh_options
@json_option
def suspend_command(
    identity: str, task: int | None, finish: bool, home: Path | None, mesh: str, as_json: bool
) -> None:
    """Suspend a job or one TASK until `swarm continue`.

    Running tasks are stopped and later restart from the beginning, without using up a retry. Finished tasks
    stay finished. The suspension survives node restarts. To pause this computer instead, use `swarm pause`.
    """
    value = ask("suspend", {"job": identity, "task": task, "finish": finish}, home, mesh)
    _say(value, task, "is suspended", as_json)


@click.command("continue")
@click.argument("identity", metavar="ID")
@click.argument("task", type=click.IntRange(min=0), required=False)
@mesh_options
@json_option
def continue_command(identity: str, task: int | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Continue a suspended job or TASK. A task that was suspended by itself must be continued by itself."""
    _say(ask("continue", {"job": identity, "task": task}, home, mesh), task, "may go on", as_json)


def _say(value: dict[str, Any], task: int | None, of_task: str, as_json: bool) -> None:
    if as_json:
        print_json(value)
        return
    tasks = value.get("tasks", {})
    if task is not None:
        click.echo(f"task {task} {of_task}")
    click.echo(
        f"job {value.get('job')} is {value.get('state')}: {tasks.get('done')} of {tasks.get('total')} tasks "
        f"done, {tasks.get('running')} running"
    )
