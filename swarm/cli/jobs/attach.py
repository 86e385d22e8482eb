"""`swarm attach`: follow a detached job as if this command had submitted it."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import TYPE_CHECKING

import click

from swarm.cli.jobs.detached.destinations import restore_destination
from swarm.cli.jobs.ending import show_end
from swarm.cli.jobs.following.follow import follow_jobs
from swarm.cli.jobs.following.status import JobStatus
from swarm.cli.jobs.following.stdout import ScriptOutput, keeps_stdout
from swarm.cli.jobs.following.terminal import Terminal
from swarm.cli.jobs.save_options import keep_newer_option, save_options
from swarm.cli.jobs.saving.delivery import Delivery, default_folder
from swarm.cli.jobs.task_names import TaskNames
from swarm.cli.shared import complain, connect, job_argument, json_option, mesh_options
from swarm.client.management.queries import ENDED, asker, job_details
from swarm.core.ids import JOB_ID_SIZE, parse_short
from swarm.wire.levels import LEVEL

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh


@click.command("attach")
@job_argument
@save_options
@keep_newer_option
@mesh_options
@json_option
def attach_command(
    identity: str,
    save: Path | None,
    is_tree: bool,
    submitted_at: float,
    output: Path | None,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    """Reattach to a detached job and wait for it to end.

    Prints the output so far, follows new output, then delivers the results as `swarm submit` does. Ctrl-C
    detaches again. Exits with 1 if the job failed.

    Files go where the job's submission would have saved them, unless options name another place. On another
    computer they go into a new folder, swarm-JOB.
    """
    is_quiet = output is not None
    delivery = Delivery(save, output, as_json, is_quiet, is_tree=is_tree, submitted_at=submitted_at)
    with connect(home, mesh, "swarm attach") as opened:
        details = job_details(asker(opened), identity)
        job_id = parse_short(details["job"], JOB_ID_SIZE)
        restore_destination(details, delivery)
        delivery.prepare()
        labelled = (2,) if details["tasks"]["total"] > 1 else ()
        terminal = Terminal(TaskNames(asker(opened), details).label, labelled, as_json)
        delivery.default = default_folder(job_id)
        status = JobStatus(opened, terminal, "script" in details, is_brief=as_json or "is_map" in details)
        status.restarts.show(details)
        has_ended, stdout = details["state"] in ENDED, None
        is_logged = has_ended and "script" in details and not details.get("resumes")
        if is_logged or ("is_map" not in details and keeps_stdout(opened, job_id)):
            stdout = ScriptOutput(opened, job_id, terminal, is_new=False, attempts=details["attempts"])
            if has_ended:  # before its standard error, which may end with a traceback
                stdout.finish(delivery.save)
        # A script of an earlier release has only its log, which has all attempts.
        starts = [] if details.get("resumes") else details.get("restarts", [])
        latest = max([start["attempt"] for start in starts], default=0)

        received: Counter[int] = Counter()

        def take(task: int, attempt: int, stream: int, data: bytes) -> None:
            received[task] += len(data)
            if stream != 1 or attempt >= latest:
                terminal.take(task, attempt, stream, data)

        def step(job: ClientJob) -> None:
            status.show(job)
            delivery.keep_up(opened, job)

        try:
            [job] = follow_jobs(opened, {details["job"]: take}, step, stdout, "is_map" in details)
        finally:
            terminal.finish()
        delivery.lost += stdout is not None and not stdout.finish(delivery.save)
        if stdout is None and "is_map" not in details:
            delivery.lost += _count_incomplete(opened, job_id, received)
        return show_end(opened, job, delivery)


def _count_incomplete(opened: Mesh, job: bytes, received: Counter[int]) -> int:
    """Report the commands of `swarm run` that have printed more than was received; return how many."""
    sizes = asker(opened)("results", {"job": job, "first": 0, "level": LEVEL}).get("printed", [])
    incomplete = [task for task, size in sizes if received[task] < int(size or 0)]
    if incomplete:
        complain(f"the log has only part of the output of {len(incomplete)} of the job's commands")
    return len(incomplete)
