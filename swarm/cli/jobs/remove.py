"""`swarm rm`: delete the results and logs of ended jobs."""

from __future__ import annotations

from pathlib import Path

import click

from swarm.cli.jobs.retrying.submissions import forget_submission
from swarm.cli.shared import complain, connect, json_option, mesh_options, print_json
from swarm.client.management.control import remove_jobs
from swarm.client.management.destinations import forget_destination


@click.command("rm")
@click.argument("identities", metavar="ID...", nargs=-1, required=True)
@mesh_options
@json_option
def rm_command(identities: tuple[str, ...], home: Path | None, mesh: str, as_json: bool) -> int:
    """Delete the results, logs and cached files of ended jobs from all nodes, before they expire.

    This cannot be undone. A job that was retried holds some of its retry's results, so name the retry
    first. Exits with 1 if a job could not be removed.
    """
    with connect(home, mesh, "swarm rm") as opened:
        removed = remove_jobs(opened, identities, lambda error: complain(str(error)))
    for job in removed:
        forget_submission(job)
        forget_destination(job)
    if as_json:
        print_json({"removed": removed})
    else:
        for job in removed:
            click.echo(f"job {job} is removed")
    return 0 if len(removed) == len(identities) else 1
