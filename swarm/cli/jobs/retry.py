"""`swarm retry`: a new job runs the tasks that did not succeed."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from swarm.cli.jobs.delivery import Delivery, default_folder
from swarm.cli.jobs.ending import show_detached, show_end
from swarm.cli.jobs.follow import ASK_TIMEOUT_S, Follower
from swarm.cli.jobs.result_files import keep_newer_option, out_dir_option, save_options
from swarm.cli.jobs.terminal import Terminal
from swarm.cli.shared import complain, connect, json_option, mesh_options, wait_option
from swarm.cli.text import counted, printable

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh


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
    is rerun only if its result is needed and no longer stored. Exits with 1 if the new job failed.
    """
    from swarm.core.ids import short

    delivery = Delivery(save, output, as_json, is_quiet=output is not None, is_tree=is_tree, folders=out_dir)
    delivery.submitted_at = submitted_at
    with connect(home, mesh, "swarm retry") as opened:
        job, total, script = retry_job(opened, identity)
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
            opened.start_job(job)
            opened.wait_accepted(job)
            show_detached(opened, job, as_json)
            return 0
        delivery.prepare()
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


def retry_job(opened: Mesh, identity: str) -> tuple[ClientJob, int, bytes]:
    """Return a job that does what an ended one has not done, the ended one's task count, and its script.

    The last is the payload of the script's task, b"" for other jobs.

    Raises:
        SwarmError: there is no such job, or nothing of it to run again, or nobody to ask.
    """
    from swarm.client.jobs.graphs import new_job
    from swarm.wire.job_part import job_part_untrusted
    from swarm.wire.messages import KIND_SCRIPT

    job: ClientJob | None = None
    while True:
        first = 0 if job is None else job.builder.task_count()
        told = opened.call("again", {"job": identity, "first": first, "split": True}, ASK_TIMEOUT_S)
        if job is None:
            job = new_job(
                opened,
                str(told["name"]),
                is_session=False,
                on_error=str(told["on_error"]),
                priority=int(told["priority"]),
                more={"retry_of": told["job"], "shift": told.get("shift", 0)},
            )
            if told.get("keep_s") is not None:
                job.meta["keep_s"] = told["keep_s"]
        part = job_part_untrusted(bytes(told["part"]))
        sources = told.get("sources") or [(task, 0) for task in told["bring"]]  # a leader of 0.1.0 has none
        brought = {
            int(task): opened.fetch_output(told["job"], *source)
            for task, source in zip(told["bring"], sources, strict=True)
        }
        script = next((task.payload for task in part.tasks if task.kind == KIND_SCRIPT), b"")
        if script and (path := opened.call("job", {"job": told["job"]}, ASK_TIMEOUT_S).get("script")):
            job.meta["script"] = path
        job.builder.add_specs(part.tasks, brought)
        if job.builder.task_count() >= int(told["tasks"]) or not part.tasks:
            job.is_complete = True
            return job, int(told.get("total", told["tasks"])), script
