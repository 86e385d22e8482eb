"""`swarm suspend` and `swarm continue`: suspend and continue a job or a task."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click

from swarm.cli.shared import ask, complain, job_argument, json_option, mesh_options, print_json, task_argument
from swarm.client.management.control import CONTINUE, SUSPEND, change_job
from swarm.client.management.queries import locate_task
from swarm.client.views.scripts import as_one


@click.command("suspend")
@job_argument
@task_argument
@click.option("--finish", is_flag=True, help="Let running tasks finish, but start no new ones.")
@mesh_options
@json_option
def suspend_command(
    identity: str, task: str | None, finish: bool, home: Path | None, mesh: str, as_json: bool
) -> None:
    """Suspend a job or one TASK until `swarm continue`.

    Running tasks are stopped and later restart from the beginning, without using up a retry. Finished tasks
    stay finished. The suspension survives node restarts. To pause this computer instead, use `swarm pause`.
    An actor or a process cannot be suspended, since it would lose its state.
    """
    _change(SUSPEND, identity, task, finish, home, mesh, as_json)


@click.command("continue")
@job_argument
@task_argument
@mesh_options
@json_option
def continue_command(identity: str, task: str | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Continue a suspended job or TASK. A task that was suspended by itself must be continued by itself."""
    _change(CONTINUE, identity, task, False, home, mesh, as_json)


def _change(
    op: str, identity: str, task: str | None, finish: bool, home: Path | None, mesh: str, as_json: bool
) -> None:
    asker = partial(ask, home=home, mesh=mesh)
    job, row = locate_task(asker, identity, task, complain)
    value = change_job(asker, op, job, row.get("task"), finish)
    if as_json:
        print_json(value)
        return
    tasks = as_one(value).get("tasks", {})
    if row:
        click.echo(f"task {row['name']!r} {'is suspended' if op == SUSPEND else 'continues'}")
    click.echo(
        f"job {value.get('job')} is {value.get('state')}: {tasks.get('done')} of {tasks.get('total')} tasks "
        f"done, {tasks.get('running')} running"
    )
