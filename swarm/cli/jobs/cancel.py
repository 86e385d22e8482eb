"""`swarm cancel`: cancel a job or a task."""

from __future__ import annotations

from pathlib import Path

import click

from swarm.cli.shared import (
    ask,
    json_option,
    mesh_options,
    print_json,
)


@click.command("cancel")
@click.argument("identity", metavar="ID")
@click.argument("task", type=click.IntRange(min=0), required=False)
@mesh_options
@json_option
def cancel_command(identity: str, task: int | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Cancel a job: kill its running tasks and start no more.

    With TASK, only that task is killed. It fails without retries, as do the tasks that depend on it. Other
    tasks continue if the job is a script or has `on_error = "continue"`.
    """
    value = ask("cancel", {"job": identity, "task": task}, home, mesh)
    if as_json:
        print_json(value)
    elif task is None and value.get("state") in ("done", "failed"):
        click.echo(f"job {value.get('job')} had ended ({value.get('state')}): there was nothing to cancel")
    else:
        click.echo(f"{'' if task is None else f'task {task} of '}job {value.get('job')} is cancelled")
