"""`swarm cancel`: cancel a job or a task."""

from __future__ import annotations

from functools import partial
from pathlib import Path

import click

from swarm.cli.shared import ask, complain, job_argument, json_option, mesh_options, print_json, task_argument
from swarm.client.management.control import CANCEL, change_job
from swarm.client.management.queries import locate_task


@click.command("cancel")
@job_argument
@task_argument
@mesh_options
@json_option
def cancel_command(identity: str, task: str | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Cancel a job: stop its running tasks and start no more.

    A script or command gets a signal and 5 seconds to end. `swarm results` then saves what it wrote.

    With TASK, only that task is stopped. It fails without retries, as do the tasks that
    depend on it. Other tasks continue if the job is a script or a map, or has `on_error = "continue"`.
    """
    asker = partial(ask, home=home, mesh=mesh)
    job, row = locate_task(asker, identity, task, complain)
    value = change_job(asker, CANCEL, job, row.get("task"))
    if as_json:
        print_json(value)
    elif row:
        click.echo(f"task {row['name']!r} of job {value.get('job')} is cancelled")
    elif value.get("state") in ("done", "failed"):
        click.echo(f"job {value.get('job')} had ended ({value.get('state')}): there was nothing to cancel")
    else:
        click.echo(f"job {value.get('job')} is cancelled")
        if "script" in value:
            complain(f"`swarm results {value['job']}` saves the files that it has written")
