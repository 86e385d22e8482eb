"""`swarm suspend` and `swarm continue`: one job, or one task, stands still while others go on."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.shared import ask, json_option, mesh_options, print_json


@click.command("suspend")
@click.argument("identity", metavar="ID")
@click.argument("task", type=click.IntRange(min=0), required=False)
@click.option("--finish", is_flag=True, help="Let running tasks end; only begin no more.")
@mesh_options
@json_option
def suspend_command(
    identity: str, task: int | None, finish: bool, home: Path | None, mesh: str, as_json: bool
) -> None:
    """Let a job, or one TASK of it, stand still until `swarm continue`, whatever nodes restart meanwhile.

    Its running tasks are stopped at once and begin anew later, which costs no retry. What it has done stays
    done. Other jobs go on. To let this computer rest instead, use `swarm pause`.
    """
    value = ask("suspend", {"job": identity, "task": task, "finish": finish}, home, mesh)
    _say(value, task, "is suspended", as_json)


@click.command("continue")
@click.argument("identity", metavar="ID")
@click.argument("task", type=click.IntRange(min=0), required=False)
@mesh_options
@json_option
def continue_command(identity: str, task: int | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Let a suspended job go on, or one suspended TASK; a task does not go on with its job."""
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
