"""`swarm attach`: take up a job that was left, as if this command had submitted it."""

from __future__ import annotations

from pathlib import Path

import click

from swarm.cli.jobs.follow import ASK_TIMEOUT_S, follow_job, output_writer, show_end
from swarm.cli.jobs.result_files import fetch_results, output_option
from swarm.cli.shared import connect, json_option, mesh_options


@click.command("attach")
@click.argument("identity", metavar="ID")
@output_option
@mesh_options
@json_option
def attach_command(identity: str, output: Path | None, home: Path | None, mesh: str, as_json: bool) -> int:
    """Reattach to a detached job and wait for it to end.

    Prints the output so far, then follows new output. Ctrl-C detaches again. Exits with 1 if the job failed.
    """
    with connect(home, mesh, "swarm attach") as opened:
        job = follow_job(opened, identity, output_writer(as_json))
        rows = fetch_results(opened, identity, ASK_TIMEOUT_S)[1] if job.state == "done" else []
    return show_end(job, rows, output, as_json)
