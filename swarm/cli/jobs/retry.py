"""`swarm retry`: a new job runs the tasks that did not succeed."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

from swarm.cli.jobs.detached.destinations import remember_destination, restore_destination
from swarm.cli.jobs.ending import show_detached, show_end
from swarm.cli.jobs.following.follow import Follower
from swarm.cli.jobs.following.status import JobStatus
from swarm.cli.jobs.following.stdout import ScriptOutput
from swarm.cli.jobs.following.terminal import Terminal
from swarm.cli.jobs.retrying.submissions import remember_submission, submission_of
from swarm.cli.jobs.save_options import keep_newer_option, save_options
from swarm.cli.jobs.saving.delivery import Delivery, default_folder
from swarm.cli.shared import (
    Duration,
    complain,
    connect,
    job_argument,
    json_option,
    mesh_options,
    size_option,
    wait_option,
)
from swarm.cli.text import counted, printable
from swarm.client.errors import Refused
from swarm.client.management.control import retry_job
from swarm.client.management.destinations import destination_of
from swarm.client.management.queries import ENDED, asker, whole_job
from swarm.client.management.results import list_results
from swarm.client.specs.allowed_misses import allowed_paths, allows_missing
from swarm.core.errors import SwarmError
from swarm.core.ids import short
from swarm.results.interrupted import complete_saves

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh

_NAMES_MAX: Final = 5
_OPTION_FIELDS: Final = {"memory": "memory_bytes", "disk": "disk_bytes"}
"""The keywords of `make_options` whose fields of `TaskOptions` have another name."""


@dataclass(frozen=True, eq=False, repr=False)
class RetryArguments:
    """The options of `swarm retry`, by the names under which click passes them."""

    update: bool
    shared: tuple[str, ...]
    env: tuple[str, ...]
    rerun: tuple[str, ...]
    timeout: float | None
    memory: str | None
    disk: str | None
    cpus: float | None
    retries: int | None
    is_attached: bool
    save: Path | None
    is_tree: bool
    output: Path | None
    submitted_at: float
    home: Path | None
    mesh: str
    as_json: bool


@click.command("retry")
@job_argument
@click.option("--update", is_flag=True, help="Use the script and the folder as they are now.")
@click.option(
    "--with", "shared", multiple=True, metavar="FILE", help="With --update: also send this. Repeatable."
)
@click.option(
    "--env", multiple=True, metavar="KEY[=VALUE]", help="With --update: set a variable. Repeatable."
)
@click.option(
    "--rerun", multiple=True, metavar="TASK", help="With --update: run this task in any case. Repeatable."
)
@click.option("--timeout", type=Duration(), help="New time limit per task, e.g. 90s or 1h30m.")
@size_option("--memory", "New memory limit per task, e.g. 500M.")
@size_option("--disk", "New disk limit per task, e.g. 500M.")
@click.option("--cpus", type=click.FloatRange(min=0), metavar="N", help="New number of cores per task.")
@click.option("--retries", type=click.IntRange(0, 1000), metavar="N", help="Retry a task N times.")
@wait_option
@save_options
@keep_newer_option
@mesh_options
@json_option
def retry_command(identity: str, **values: Any) -> int:
    """Rerun the tasks of an ended job that did not succeed, or whose results are lost.

    This creates a new job with its own ID, whose results include those of the earlier job. It uses the files
    as they were first sent. A script starts over, and its pools reuse their finished calls.

    With --update, the job's command line runs again on the files as they are now. A finished task, step or
    call of a pool is reused if its code, inputs, variables, packages, programs and files are unchanged.

    Exits with 1 if the new job failed.
    """
    args = RetryArguments(**values)
    if not args.update and (args.shared or args.env):
        raise click.UsageError("--with and --env change what is sent; add --update")
    if args.rerun and not args.update:
        raise click.UsageError("--rerun needs --update")
    with connect(args.home, args.mesh, "swarm retry") as opened:
        row = whole_job(asker(opened), identity)
        if recorded := destination_of(row["job"]):
            complete_saves(Path(recorded.folder), complain)
        try:
            retry = None if args.update else _stored_retry(opened, row)
        except Refused:
            if row["state"] != "done" or recorded is None or recorded.is_saved:
                raise
            return _save_again(row["job"], args)
        if retry:
            return _run(opened, *retry, row, args)
        _check_update(row)
    from swarm.cli.jobs.retrying.update import Update

    again = Update(row["job"], args.submitted_at)
    replaced: dict[str, Any] = {
        "is_attached": args.is_attached,
        "as_json": args.as_json,
        "mesh": args.mesh,
        "home": args.home and args.home.absolute(),
    }
    replaced.update(
        rerun=args.rerun, dry_run=False
    )  # what the job itself has forced or planned counts no more
    return again.run([*_limit_words(args), *_other_words(args, Path(again.earlier.folder))], replaced)


def _stored_retry(opened: Mesh, row: dict[str, Any]) -> tuple[ClientJob, int, bytes] | None:
    """Return what `retry_job` does, or None if lost results need this computer's files."""
    from swarm.client.management.task_records import finished_tasks

    try:
        return retry_job(opened, row)
    except Refused:
        if "is_tolerated" in row and submission_of(row["job"]) is not None:
            complain("the job's files are no longer stored, so it runs as with --update")
            return None
        # A job that has succeeded keeps no large inputs, and a retry has no tasks for the earlier results.
        if row["state"] != "done" or submission_of(row["job"]) is None:
            raise
        made = {(own[0].job, own[0].task) for own in list_results(opened, row["job"], say=complain)[1]}
        lost = [(job, task) for job in dict(made) for task, one in finished_tasks(opened, job) if one.is_lost]
        if made.isdisjoint(lost):
            raise
    complain("results are lost and their inputs are not stored, so they are computed as with --update")
    return None


def _save_again(job: str, args: RetryArguments) -> int:
    """Save the results of a job that has nothing to run again, and return the exit code."""
    from swarm.cli.jobs.results import results_command

    complain(f"job {job} is done, so only its results are left to save")
    names = ("save", "is_tree", "submitted_at", "output", "home", "mesh", "as_json")
    options = {name: getattr(args, name) for name in names}
    return int(click.get_current_context().invoke(results_command, identity=job, task=None, **options))


def _check_update(row: dict[str, Any]) -> None:
    if row["state"] not in ENDED:
        raise SwarmError(f"job {row['job']} has not ended; wait for it, or `swarm cancel {row['job']}`")


def _limit_words(args: RetryArguments) -> list[str]:
    limits = {
        "timeout": None if args.timeout is None else f"{args.timeout:f}s",
        "memory": args.memory,
        "disk": args.disk,
        "cpus": args.cpus,
        "retries": args.retries,
    }
    return [f"--{name}={value}" for name, value in limits.items() if value is not None]


def _other_words(args: RetryArguments, folder: Path) -> list[str]:
    """Return the options that the job's own command takes over, as it needs them in its folder."""
    paths: list[tuple[str, Path | str | None]] = [("save", args.save), ("output", args.output)]
    paths += [("with", path) for path in args.shared]
    start = Path() if Path.cwd() == folder else Path.cwd()
    words = [f"--{name}={start / path}" for name, path in paths if path]
    words += [f"--env={variable}" for variable in args.env]
    if args.is_tree:
        words.append("--tree")
    if allows_missing():
        words.append("--allow-missing")
    return words + [f"--allow-missing-path={path}" for path in allowed_paths()]


def _set_limits(job: ClientJob, args: RetryArguments) -> None:
    from swarm.client.specs.options import changed, make_options

    limits: dict[str, Any] = {
        "timeout_s": args.timeout,
        "memory": args.memory,
        "disk": args.disk,
        "cpus": args.cpus,
        "retries": args.retries,
    }
    if named := {keyword: value for keyword, value in limits.items() if value is not None}:
        asked = make_options(**named)
        names = [_OPTION_FIELDS.get(keyword, keyword) for keyword in named]
        fields = {name: getattr(asked, name) for name in names}
        job.builder.change_options(lambda options: changed(options, **fields))


def _run(
    opened: Mesh, job: ClientJob, total: int, script: bytes, row: dict[str, Any], args: RetryArguments
) -> int:
    """Start the retry of the job that has a row, and return the exit code."""
    from swarm.cli.jobs.retrying.stored_files import StoredFiles

    earlier = row["job"]
    output, as_json, submission = args.output, args.as_json, submission_of(earlier)
    is_quiet = output is not None
    delivery = Delivery(
        args.save, output, as_json, is_quiet, is_tree=args.is_tree, submitted_at=args.submitted_at
    )
    restore_destination(row, delivery)
    _set_limits(job, args)
    remember_submission(job.job, submission and submission.with_options(_limit_words(args)))
    if not as_json:
        complain(f"job {short(job.job)} runs {job.builder.run_count} of {counted(total, 'task')} again")
    files = StoredFiles(job, submission)
    if names := files.changed():
        what = ", ".join(names[:_NAMES_MAX])
        if len(names) > _NAMES_MAX:
            what += f" and {len(names) - _NAMES_MAX:,} more"
        cure = f"`swarm retry --update {earlier}`" if submission else "a new submission"
        complain(
            f"warning: {what} {'has' if len(names) == 1 else 'have'} changed on disk; "
            f"this retry runs the stored version, and {cure} runs your changes"
        )
    elif names is None and not as_json:
        complain("it uses the files as they were first sent")
    if not args.is_attached:
        if script:
            opened.engine.avoid_this_host(job)
        opened.start_job(job)
        opened.wait_accepted(job)
        show_detached(opened, job, delivery)
        return 0
    files.serve(opened)
    delivery.before_change = files.preserve
    return _follow(opened, job, total, delivery, bool(script))


def _follow(opened: Mesh, job: ClientJob, total: int, delivery: Delivery, is_script: bool) -> int:
    from swarm.wire.snapshots import PAYLOAD_KEY

    as_json = delivery.as_json
    job.is_awaited = True
    delivery.prepare()
    remember_destination(job.job, delivery)
    terminal = Terminal(lambda task: printable(job.task_name(task)), (2,) if total > 1 else (), as_json)
    delivery.default = default_folder(job.job)
    status = JobStatus(opened, terminal, is_script, is_brief=as_json or job.is_map())

    def step(_job: ClientJob) -> None:
        status.show(job)
        delivery.keep_up(opened, job)

    stdout = ScriptOutput(opened, job.job, terminal, is_new=True) if PAYLOAD_KEY in job.meta else None
    follower = Follower(job, terminal.take, step, stdout)
    opened.start_job(job, with_output=True)
    try:
        follower.wait()
        delivery.lost += stdout is not None and not stdout.finish(delivery.save)
    finally:
        terminal.finish()
    return show_end(opened, job, delivery)
