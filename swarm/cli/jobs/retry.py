"""`swarm retry`: a new job runs the tasks that did not succeed."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

import click

from swarm.cli.jobs.delivery import Delivery, default_folder
from swarm.cli.jobs.detached.destinations import remember_destination, restore_destination
from swarm.cli.jobs.ending import show_detached, show_end
from swarm.cli.jobs.follow import Follower
from swarm.cli.jobs.save_options import keep_newer_option, out_dir_option, save_options
from swarm.cli.jobs.terminal import Terminal
from swarm.cli.shared import complain, connect, json_option, mesh_options, wait_option
from swarm.cli.text import counted, printable
from swarm.client.management.control import retry_job

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob


@click.command("retry")
@click.argument("identity", metavar="ID")
@wait_option
@save_options
@out_dir_option
@keep_newer_option
@mesh_options
@json_option
def retry_command(
    identity: str,
    is_attached: bool,
    save: Path | None,
    is_tree: bool,
    out_dir: list[str],
    submitted_at: float,
    output: Path | None,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    """Rerun the tasks of a failed or cancelled job that did not succeed.

    This creates a new job with its own ID, whose results include those of the earlier job. A finished task
    is rerun only if its result is needed and no longer stored. A script starts over, and its pools reuse
    their finished calls. Exits with 1 if the new job failed.
    """
    from swarm.core.ids import short

    delivery = Delivery(save, output, as_json, is_quiet=output is not None, is_tree=is_tree, folders=out_dir)
    delivery.submitted_at = submitted_at
    with connect(home, mesh, "swarm retry") as opened:
        job, total, script = retry_job(opened, identity)
        restore_destination(cast("bytes", job.meta["retry_of"]), delivery)
        if not as_json:
            complain(f"job {short(job.job)} runs {job.builder.run_count} of {counted(total, 'task')} again")
        if changed := _changed_sources(job, script):
            complain(
                f"warning: {changed} on disk; this retry runs the stored version, "
                "so use `swarm submit` to run your changes"
            )
        elif not as_json:
            complain(
                "it uses the files as they were first sent; if you have changed one, submit the job anew"
            )
        if not is_attached:
            if script:
                opened.engine.avoid_this_host(job)
            opened.start_job(job)
            opened.wait_accepted(job)
            show_detached(opened, job, delivery)
            return 0
        job.is_awaited = True
        delivery.prepare()
        remember_destination(job.job, delivery)
        terminal = Terminal(lambda task: printable(job.task_name(task)), (2,) if total > 1 else (), as_json)
        delivery.default = default_folder(job.job)

        def step(_job: ClientJob) -> None:
            terminal.show_progress(job)
            delivery.keep_up(opened, job)

        follower = Follower(job, terminal.take, step)
        opened.start_job(job, with_output=True)
        try:
            follower.wait()
        finally:
            terminal.finish()
        return show_end(opened, job, delivery)


def _changed_sources(job: ClientJob, payload: bytes) -> str:
    """Return which files of a stored script differ from those here, "" if none does or it is not here."""
    from swarm.client.specs.scripts import script_payload
    from swarm.core.errors import ConfigError
    from swarm.wire.codec import unpack_untrusted

    if not payload:
        return ""
    stored: Any = unpack_untrusted(payload)
    places = [str(job.meta.get("script", "")), stored["name"]]
    path = next((Path(one) for one in places if os.path.isfile(one)), None)  # noqa: PTH113 - never raises
    if path is None:
        return ""
    try:
        present: Any = script_payload(path, [])
    except ConfigError:  # it was valid when it was sent
        return f"{path} or a module that it imports has changed"
    changed = [str(path)] if present["source"] != stored["source"] else []
    changed += [
        str(path.parent / name)
        for name, data in present["files"].items()
        if stored.get("files", {}).get((Path(stored["name"]).parent / name).as_posix()) != data
    ]
    return f"{', '.join(changed)} {'has' if len(changed) == 1 else 'have'} changed" if changed else ""
