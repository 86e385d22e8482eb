"""`swarm results`: show or save the results of a job."""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.jobs.detached.destinations import note_saved, recorded_destination, restore_destination
from swarm.cli.jobs.detached.missed_data import report_missed
from swarm.cli.jobs.ending import report_edges_of_map
from swarm.cli.jobs.save_options import keep_newer_option, save_options
from swarm.cli.jobs.saving.delivery import Delivery
from swarm.cli.jobs.saving.result_text import described
from swarm.cli.jobs.service_names import AMBIGUOUS_LENGTH_MAX
from swarm.cli.jobs.unfinished.failed import fetch_failed_files
from swarm.cli.jobs.unfinished.partial import drop_partial_files, save_partial_files
from swarm.cli.shared import (
    complain,
    connect,
    job_argument,
    json_option,
    mesh_options,
    print_json,
    task_argument,
)
from swarm.cli.text import counted
from swarm.client.errors import Refused
from swarm.client.management.destinations import destination_of
from swarm.client.management.queries import asker, job_details, job_row, job_with_task, task_rows
from swarm.client.management.results import Result, has_files, list_results, stored_results
from swarm.core.ids import short

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

_WHY_NO_RESULTS: Final = {
    "running": "has no results yet; `swarm attach {}` waits for it to end",
    "failed": "has failed without results; `swarm job {}` says why",
    "cancelled": "was cancelled before it had results",
    "done": "is done and has no results",
}
_WHY_SOME_RESULTS: Final = {
    "running": "is still running, so more results may follow; `swarm attach {}` waits for it to end",
    "failed": "has failed, so some results are missing; `swarm retry {}` reruns those tasks",
    "cancelled": "was cancelled, so some results are missing; `swarm retry {}` runs those tasks",
}


@click.command("results")
@job_argument
@task_argument
@click.option("-f", "--follow", is_flag=True, help="Deliver each task when it ends, until the job has ended.")
@click.option("--exec", "command", metavar="COMMAND", help="Run this shell command once for each ended task.")
@click.option("--restart", is_flag=True, help="With --exec: also handle the tasks that were handled before.")
@save_options
@keep_newer_option
@mesh_options
@json_option
def results_command(
    identity: str,
    task: str | None,
    follow: bool,
    command: str | None,
    restart: bool,
    save: Path | None,
    is_tree: bool,
    submitted_at: float,
    output: Path | None,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    """Show or save the results of a job, or of one TASK.

    Files that are not saved yet, as those of a detached job, go where its submission would have saved them.

    The results of a script are its standard output and the files that it wrote. While a script or
    command runs, its files so far are saved in swarm-JOB-partial, and a later call fetches only what has
    changed. After a failure or a stop they are saved in swarm-JOB-failed. Both are below any --save DIR.

    ID may also be the name of a schedule or service, and TASK that of a node. The files in its lasting
    folders are then saved as swarm-NAME/NODE/FILE, or below --save.

    The command of --exec gets the task's output on standard input, and the variables SWARM_TASK_NAME,
    SWARM_TASK_STATE, SWARM_TASK_ERROR and SWARM_RESULT_DIR; {} also stands for that directory, which holds
    the task's files. Running the same command again for the same job continues where it stopped.
    """
    if restart and command is None:
        raise click.UsageError("--restart applies only to --exec")
    if follow or command is not None:
        if task is not None or output is not None or is_tree:
            cure = "use --save DIR for files"
            raise click.UsageError(f"--follow and --exec take no TASK, -o or --tree; {cure}")
        return _stream(identity, command, restart, follow, save, home, mesh, as_json)
    with connect(home, mesh, "swarm results") as opened:
        if len(identity) <= AMBIGUOUS_LENGTH_MAX and (code := _save_lasting(opened, identity)) is not None:
            return code
        try:
            identity = identity if task is None else job_with_task(asker(opened), identity, task)
            state, listing = list_results(opened, identity, with_printed=True, say=complain)
        except Refused as refusal:
            if refusal.code != 1 or (code := _save_lasting(opened, identity, with_ended=True)) is None:
                raise
            return code
        tasks = list(listing) if task is None else _of_task(opened, identity, task, list(listing))
        row = job_row(asker(opened), identity)
        delivery = Delivery(save, output, as_json, is_tree=is_tree, submitted_at=submitted_at)
        _choose_place(delivery, row, tasks, is_whole=task is None)
        delivery.prepare()
        delivery.expect(listing)
        delivery.deliver_steps(opened, tasks, listing if task is None else None)
        delivery.deliver(opened, tasks)
        unfinished = None if state == "done" else _save_unfinished(opened, row, task, delivery)
        if state == "done" and tasks and delivery.save is not None and not delivery.lost:
            drop_partial_files(short(tasks[0][0].job), delivery.save)
        if task is None and state != "running":
            delivery.report_fetched(opened, tasks)
            note_saved(row["job"], delivery)
        missed = report_missed(opened, listing)
        if delivery.save:
            missed += report_edges_of_map(opened, listing, row)
        missed += delivery.report_faults() + delivery.report_unrelocated()
    if as_json:
        rows = [described(result, value) for pairs in delivery.values for result, value in pairs]
        more = {"unfinished": str(unfinished)} if unfinished else {}
        print_json({"job": identity, "state": state, "results": rows, **more})
    elif (tasks or not unfinished) and not delivery.missing_edges:
        _show_summary(identity, state, task, tasks, delivery)
    may_be_stale = delivery.missing_edges or delivery.is_unverified
    return 1 if delivery.lost or missed or listing.why_cut or may_be_stale else 0


def _choose_place(delivery: Delivery, row: dict[str, Any], tasks: list[list[Result]], is_whole: bool) -> None:
    """Complete what the options say by the job's own layout and, if its files are not saved, their place."""
    recorded = recorded_destination(row) if is_whole else None
    if delivery.save is not None:
        # Without files a tree would be empty, so standard output is saved by task, but not among the user's.
        is_merged = any(map(has_files, tasks)) or delivery.save.resolve() == Path.cwd()
        delivery.is_tree |= "has_workspace" in row and is_merged
    elif recorded is not None and not recorded.is_saved:
        restore_destination(row, delivery)
    delivery.is_quiet = (delivery.save is not None and not delivery.is_tree) or delivery.output is not None


def _of_task(opened: Mesh, identity: str, task: str, tasks: list[list[Result]]) -> list[list[Result]]:
    """Return the results of a task, or of all items of a step that fans out."""
    named = [
        listed
        for listed in tasks
        if listed[0].name == task or (listed[-1].step and listed[0].name.startswith(f"{task}["))
    ]
    rows = [] if named else job_details(asker(opened), identity, task, complain)["tasks_detail"]
    kept = named or [listed for listed in tasks if listed[0].order in [row["task"] for row in rows]]
    return kept or [results for row in rows for results in stored_results(opened, identity, row["task"])]


def _save_lasting(opened: Mesh, name: str, with_ended: bool = False) -> int | None:
    """Save the files of a schedule or service and return the exit code; None if none has that name."""
    from swarm.cli.jobs.detached.lasting_files import find_command, save_files

    found = find_command(opened, name, with_ended)
    return None if found is None else save_files(opened, found, click.get_current_context().params)


def _save_unfinished(opened: Mesh, row: dict[str, Any], task: str | None, delivery: Delivery) -> Path | None:
    """Save the files of scripts and commands that have not succeeded, and return where they are."""
    identity = row["job"]
    folder = delivery.save or delivery.output
    is_single = row["tasks"]["total"] == 1 or "script" in row
    if folder is None and (delivery.as_json or not is_single):
        return None
    if is_single and row["tasks"]["running"]:
        running = task_rows(opened, identity)[-1]
        return save_partial_files(opened, row["job"], running, folder)
    return (
        fetch_failed_files(opened, identity, folder, task) if is_single or row["state"] != "running" else None
    )


def _show_summary(
    identity: str, state: str, task: str | None, tasks: list[list[Result]], delivery: Delivery
) -> None:
    save, output = delivery.save, delivery.output
    if task is not None and not tasks:
        complain(f"task {task!r} has no stored results; see `swarm job {identity}`")
    elif task is None and (why := (_WHY_SOME_RESULTS if tasks else _WHY_NO_RESULTS).get(state)):
        complain(f"job {identity} {why.format(identity)}")
    if output is not None:
        click.echo(f"{sum([len(results) for results in tasks])} results are in {output}")
    is_empty = bool(tasks) and not any([result.size for row in tasks for result in row])
    are_files = any(map(has_files, tasks))
    if save is not None and delivery.is_tree:
        if are_files:
            complain(f"the job's files are in {delivery.places_text()}")
    elif save is not None and is_empty:
        complain(f"nothing was saved, as the results are empty; `swarm logs {identity}` shows the output")
    elif save is not None:
        click.echo(f"saved the results of {counted(len(tasks) - delivery.lost, 'task')} in {save}")
    elif output is None and are_files:
        recorded = destination_of(short(tasks[0][0].job))
        already = (
            "the job's files were saved before; to get them again, " if recorded and recorded.is_saved else ""
        )
        complain(f"{already}save the files with `swarm results {identity} --save DIR`")
    elif output is None and is_empty:
        complain(f"the results are empty; `swarm logs {identity}` shows the output")


def _stream(
    identity: str,
    command: str | None,
    restart: bool,
    follow: bool,
    save: Path | None,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    from swarm.cli.jobs.saving.ended_tasks import EndedTasks
    from swarm.cli.jobs.saving.result_handler import ResultHandler
    from swarm.cli.jobs.saving.result_stream import stream_results
    from swarm.home.directory import Home

    if command is not None and not command.strip():
        raise click.UsageError("--exec needs a command, such as --exec 'cat >> all.txt'")
    if command is not None and as_json:
        raise click.UsageError("--json cannot be combined with --exec, which prints what its command prints")
    with connect(home, mesh, "swarm results") as opened, contextlib.ExitStack() as stack:
        tasks, handler = EndedTasks(opened, identity), None
        if command is not None:
            handler = ResultHandler(command, tasks.job, Home(home).handled)
            stack.callback(handler.close)
            if restart:
                handler.forget()
        code = stream_results(opened, tasks, handler, save, as_json, follow)
        with contextlib.suppress(Refused):  # the job may be forgotten as soon as it has ended
            listing = list_results(opened, tasks.job, tasks.state == "done", lambda _line: None)[1]
            return 1 if report_missed(opened, listing) or listing.why_cut else code
        return code
