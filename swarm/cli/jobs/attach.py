"""`swarm attach`: follow a detached job as if this command had submitted it."""

from __future__ import annotations

from pathlib import Path

import click

from swarm.cli.jobs.delivery import Delivery
from swarm.cli.jobs.ending import show_end
from swarm.cli.jobs.follow import asker, follow_job
from swarm.cli.jobs.result_files import save_options
from swarm.cli.jobs.task_names import TaskNames, job_details
from swarm.cli.jobs.terminal import Terminal
from swarm.cli.shared import connect, json_option, mesh_options


@click.command("attach")
@click.argument("identity", metavar="ID")
@save_options
@mesh_options
@json_option
def attach_command(
    identity: str, save: Path | None, output: Path | None, home: Path | None, mesh: str, as_json: bool
) -> int:
    """Reattach to a detached job and wait for it to end.

    Prints the output so far, follows new output, then delivers the results as `swarm submit` does. Ctrl-C
    detaches again. Exits with 1 if the job failed.
    """
    delivery = Delivery(save, output, as_json, is_quiet=output is not None)
    with connect(home, mesh, "swarm attach") as opened:
        details = job_details(asker(opened), identity)
        delivery.prepare()
        labelled = (2,) if details["tasks"]["total"] > 1 else ()
        terminal = Terminal(TaskNames(asker(opened), details).label, labelled, as_json)
        try:
            job = follow_job(opened, details["job"], terminal.take, terminal.show_progress)
        finally:
            terminal.finish()
        return show_end(opened, job, delivery)
