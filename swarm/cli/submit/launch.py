"""From the work of `swarm submit` or `swarm map` to a job that is sent, followed and reported."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar, final

from swarm.cli.jobs.detached.destinations import remember_destination
from swarm.cli.jobs.detached.schedule_jobs import time_of_run
from swarm.cli.jobs.ending import show_detached, show_end
from swarm.cli.jobs.following.follow import Follower
from swarm.cli.jobs.following.repeated_errors import RepeatedErrors
from swarm.cli.jobs.following.status import JobStatus
from swarm.cli.jobs.following.stdout import ScriptOutput
from swarm.cli.jobs.following.terminal import Terminal
from swarm.cli.jobs.retrying.submissions import (
    Submission,
    current_submission,
    remember_submission,
    running_update,
)
from swarm.cli.jobs.saving.delivery import Delivery, default_folder
from swarm.cli.jobs.unfinished.failed import save_failed_files
from swarm.cli.shared import ask, complain, connect, load_client
from swarm.cli.submit.arguments import JobArguments
from swarm.cli.submit.options import follow_settings, follow_submitter
from swarm.cli.text import counted, printable
from swarm.client.management.results import STDOUT, Result
from swarm.client.specs.allowed_misses import allows_missing
from swarm.core.errors import ConfigError, StorageError, SwarmError
from swarm.core.ids import short
from swarm.wire.messages import INLINE_SIZE_MAX

if TYPE_CHECKING:
    from swarm.client.jobs.futures import Future
    from swarm.client.jobs.job import ClientJob
    from swarm.client.mesh import Mesh
    from swarm.exec.ipc.submitter import Submitter
    from swarm.workspace.project import Workspace

Kept: TypeAlias = "dict[Hashable, Future[Any]]"
"""The futures of the tasks whose results are wanted, by name; a map has none, but `FutureTable.bare`."""
T = TypeVar("T")

CANCEL_TIMEOUT_S: Final = 5.0


@dataclass(frozen=True, eq=False, repr=False)
class Work:
    """What is submitted, checked before any node is asked.

    Attributes:
        name: of the job unless it is given one; "" where `fill` names it.
        fill: adds all tasks to a job.
        on_error: as for `swarm.client.jobs.graphs.new_job`.
        is_script: its one task is a script, whose output is always shown.
        is_command: its one task is a program.
        is_map: the standard output of its tasks is printed in their order while it runs.
        has_steps: it is a graph in the workspace.
        hint: a likely cure, said if tasks fail.
        workspace: what its tasks see of the current folder.
        words: its command line, for the variables that it names.
        environment: returns the packed one of a map's tasks.
        is_reusing: it is a workflow or map under ``--reuse``, whose dry run asks the mesh what would run.
        offer: gives the filled job of a workflow the earlier results that still count.
    """

    name: str
    fill: Callable[[ClientJob], Kept]
    on_error: str = ""
    is_script: bool = False
    is_command: bool = False
    is_map: bool = False
    has_steps: bool = False
    hint: str = ""
    workspace: Workspace | None = None
    words: Sequence[str] = ()
    is_reusing: bool = False
    environment: Callable[[], bytes] = bytes
    offer: Callable[[], object] = bool


def launch(work: Work, args: JobArguments) -> int:
    """Submit work with the options of `swarm.cli.submit.options`, and return the exit code."""
    load_client()
    from swarm.client.jobs.graphs import new_job
    from swarm.client.views.own_node import Stopwatch

    if args.dry_run and not work.is_reusing:
        from swarm.cli.submit.dry_run import dry_run

        return dry_run(work.fill, args.home, args.mesh, args.as_json, work.workspace)
    stopwatch = Stopwatch(args.home)
    submitted_at = time.time()
    with connect(args.home, args.mesh, "swarm submit") as opened:
        follow_settings(opened, work.words, args.env)
        submitter = follow_submitter(opened, args, work.is_map or work.has_steps)
        if opened.shell_settings is not None and work.workspace is not None:
            opened.shell_settings.unsent = work.workspace.unsent_options()
        job = new_job(
            opened,
            args.name or work.name,
            is_session=False,
            on_error=work.on_error,
            priority=args.priority,
            more={"in_order": True} if work.is_map else None,
        )
        _note_origins(job, work, args)
        job.is_detached = args.is_detached
        job.is_awaited = not job.is_detached
        job.builder.setup.is_named = bool(args.idempotency_key)
        opened.following.may_leave = args.is_detached
        if args.workspace:
            job.meta["has_workspace"] = True
        if args.keep is not None:
            job.meta["keep_s"] = args.keep
        if not args.idempotency_key:  # else its id follows from its content, on any mesh
            opened.allow_groups(job)
        kept, submission = _fill(opened, job, work, args)
        if args.dry_run:  # it has printed what would be reused
            return 0
        job.is_complete = True
        is_reused = bool(args.idempotency_key) and _name(opened, job, work, args.idempotency_key, submitter)
        delivery = _delivery(work, args, job, kept)
        delivery.submitted_at = update.keep_after if (update := running_update()) else submitted_at
        remember_submission(job.job, submission)
        if not args.is_attached:
            if work.is_script and not args.idempotency_key:
                opened.engine.avoid_this_host(job)
            opened.start_job(job)
            with _cancelled_if_incomplete(opened, job):
                opened.wait_accepted(job)
            show_detached(opened, job, delivery)
            return 0
        delivery.prepare()
        remember_destination(job.job, delivery)
        if not args.idempotency_key:  # else its parts have to be the same each time
            is_tree = args.is_tree and delivery.save and not work.has_steps  # those are saved at the end
            opened.engine.lend_to(job, Path(delivery.save or "").resolve() if is_tree else None)
        shows_output = args.shows_output or work.is_script
        with _cancelled_if_incomplete(opened, job):
            try:
                _run(opened, job, work, delivery, shows_output)
            except KeyboardInterrupt:
                _interrupt(opened, job, delivery, args.home, args.mesh)
                raise
        more: dict[str, object] = {"wall_s": round(stopwatch.wall_s(), 3)}
        if work.is_script:
            more["results"] = {}
        return show_end(
            opened,
            job,
            delivery,
            more,
            shows_output=shows_output,
            hint=work.hint,
            stopwatch=stopwatch,
            is_reused=is_reused,
        )


def _fill(opened: Mesh, job: ClientJob, work: Work, args: JobArguments) -> tuple[Kept, Submission | None]:
    """Add the tasks to a job; under `swarm retry --update`, without those that are reused."""
    if update := running_update():  # else the same code would get other packages
        opened.following.may_leave |= update.earlier.takes_extras
    with opened.engine.bunch():  # else each task wakes the session's thread
        kept = work.fill(job)
    if work.workspace is not None and not args.unchecked:
        from swarm.client.jobs.tracing import avoid_untraced_helpers

        avoid_untraced_helpers(job)
    submission = current_submission(opened, work.workspace, args.shared)
    if update and not work.has_steps:
        update.reuse(opened, job, submission, args, work.environment())
    elif work.is_map and args.reuse and submission is not None:
        from swarm.cli.jobs.retrying.finished_commands import leave_out_finished

        leave_out_finished(opened, job, submission, args, work.environment())
    work.offer()
    return kept, submission


def _name(opened: Mesh, job: ClientJob, work: Work, key: str, submitter: Submitter) -> bool:
    """Give a job the id of its work under a key; return whether the mesh has that job already."""
    from swarm.client.connection.idempotency import name_work
    from swarm.client.connection.script_restart import is_submitted

    name_work(job, key)
    if work.words or job.builder.describes_client():  # else two computers may submit it at the same moment
        job.builder.describe_client(submitter.added_to)
    return is_submitted(opened, job)


def _delivery(work: Work, args: JobArguments, job: ClientJob, kept: Kept) -> Delivery:
    keys = {one.task: str(key) for key, one in kept.items()}
    tasks = job.table.bare if work.is_map else keys
    names = _ByTask(
        tasks, lambda task: (keys.get(task, job.task_name(task)), job.builder.names.outputs_of(task))
    )
    is_quiet = args.output is not None and len(kept) > 1
    delivery = Delivery(
        args.save,
        args.output,
        args.as_json,
        is_quiet,
        submitted=names,
        is_tree=args.is_tree,
        default=default_folder(job.job),
        task_names=_ByTask(tasks, job.task_name),
        origins=_origins(work, args),
        mtime=time_of_run(args.name),
    )
    if (workspace := work.workspace) is not None:  # later tasks may still ask for the old version
        delivery.before_change = lambda path: None if job.is_finished() else workspace.preserve(path)
    return delivery


@final
class _ByTask(Mapping[int, T]):
    """What a function returns for some tasks, without the memory of a dictionary."""

    def __init__(self, tasks: Collection[int], value_of: Callable[[int], T]) -> None:
        self._tasks = tasks
        self._value_of = value_of

    def __getitem__(self, task: int) -> T:
        if task not in self._tasks:
            raise KeyError(task)
        return self._value_of(task)

    def __iter__(self) -> Iterator[int]:
        return iter(self._tasks)

    def __len__(self) -> int:
        return len(self._tasks)


def _note_origins(job: ClientJob, work: Work, args: JobArguments) -> None:
    """Let a job know where its files come from, and what a miss among them means."""
    job.news.origins = _origins(work, args)
    job.meta["origins"] = list(job.news.origins)
    if not allows_missing():
        job.news.warns_of_data = False
    elif not args.idempotency_key:  # else the job has to be the same without the option
        job.meta["allows_missing"] = True


def _origins(work: Work, args: JobArguments) -> tuple[str, ...]:
    from swarm.client.specs.sendable import readable

    folders = [Path(), args.working_dir or Path()]
    folders = [*map(Path.resolve, folders), *(work.workspace.included() if work.workspace else ())]
    return tuple(dict.fromkeys([readable(str(folder)) for folder in folders]))


def _run(opened: Mesh, job: ClientJob, work: Work, delivery: Delivery, shows_output: bool) -> None:
    """Start a job and wait for its end."""
    from swarm.wire.snapshots import PAYLOAD_KEY

    def step(_job: ClientJob) -> None:
        errors.release(time.monotonic())
        in_order.step(follower, delivery)
        status.show(job)
        delivery.keep_up(opened, job)

    ordered = () if delivery.as_json or job.meta.get("reused") else job.table.bare
    labelled = (2,) if job.builder.run_count > 1 else ()
    terminal = Terminal(lambda task: printable(job.task_name(task)), labelled, delivery.as_json)
    delivery.printed = in_order = _InOrder(job, ordered, terminal, shows_output)
    is_brief = work.is_map or work.is_command or delivery.as_json  # these are often parts of pipelines
    status = JobStatus(opened, terminal, work.is_script, is_brief)
    if not is_brief:
        terminal.heading = f"job {short(job.job)} is submitted; Ctrl-C cancels it"
    show = terminal.take
    errors = RepeatedErrors(show, job.task_name, job.table.bare.has_failed)
    is_kept = shows_output and PAYLOAD_KEY in job.meta
    stdout = ScriptOutput(opened, job.job, terminal, is_new=not job.is_named) if is_kept else None
    delivery.on_saved = in_order.note_saved
    follower = Follower(job, errors.take if work.is_map and labelled else show, step, stdout)
    opened.start_job(job, with_output=shows_output)
    try:
        follower.wait()
        delivery.lost += stdout is not None and not stdout.finish(delivery.save)
    finally:
        errors.release(math.inf)
        terminal.finish()
        for task, count in errors.omitted.items():
            complain(
                f"the error of task {job.task_name(task)!r} was repeated {counted(count, 'time')}; "
                f"`swarm logs {short(job.job)}` shows all output"
            )


def _interrupt(opened: Mesh, job: ClientJob, delivery: Delivery, home: Path | None, mesh: str) -> None:
    """Cancel a job, and save what has ended and what the stopped tasks have written."""
    name, is_cancelled = short(job.job), False
    if is_sending := job.counts[0] < job.builder.run_count:  # in this session it would wait for the uploads
        with contextlib.suppress(SwarmError, TimeoutError):
            ask("cancel", {"job": name}, home, mesh, CANCEL_TIMEOUT_S)
            is_cancelled = True
    if not (is_cancelled or _cancel(opened, job)):
        complain(f"job {name} may still be running; `swarm cancel {name}` ends it")
        return
    if is_sending:
        complain(f"job {name} is cancelled before all of its tasks were sent")
    else:
        complain(f"job {name} is cancelled; `swarm retry {name}` runs the rest")
    delivery.keep_up(opened, job, is_last=True)
    if job.counts[1] and delivery.places():
        complain(f"the results so far are in {delivery.places_text()}")
    if not is_sending:
        save_failed_files(opened, name, delivery.save)


def _cancel(opened: Mesh, job: ClientJob) -> bool:
    try:
        opened.call("cancel", {"job": job.job}, CANCEL_TIMEOUT_S)
    except (SwarmError, TimeoutError):
        return False
    return True


@contextlib.contextmanager
def _cancelled_if_incomplete(opened: Mesh, job: ClientJob) -> Iterator[None]:
    """Cancel a job of which an input could not be sent: it would wait for the rest for ever."""
    try:
        yield
    except (ConfigError, StorageError) as error:
        if error is job.error:
            _cancel(opened, job)
        raise


@final
class _InOrder:
    """Prints the standard output of tasks in their order, each as soon as those before it have ended.

    It contains the tasks whose result it has printed.
    """

    def __init__(
        self, job: ClientJob, tasks: Collection[int], terminal: Terminal, shows_output: bool
    ) -> None:
        self._job = job
        self._tasks = tasks
        self._waiting = iter(tasks)
        self._next = next(self._waiting, None)
        self._terminal = terminal
        self._shows_output = shows_output
        self._saved: dict[int, bytes | None] = {}  # standard output, of the run whose files are saved

    def __contains__(self, task: object) -> bool:
        if not isinstance(task, int) or (self._next is not None and task >= self._next):
            return False
        return task in self._tasks and not self._job.table.bare.has_failed(task)

    def note_saved(self, results: list[Result]) -> None:
        """Keep the standard output that goes with a task's saved files, since the task may run again."""
        task = results[0].order
        if self._next is not None and task >= self._next and task not in self._saved:
            # Large files were fetched after they were listed, and so are of the latest run.
            is_listed = results[0].role == STDOUT and all(
                [result.size <= INLINE_SIZE_MAX for result in results]
            )
            self._saved[task] = results[0].data if is_listed else self._job.table.bare.peek(task)

    def _stored_stdout(self, task: int, size: int) -> Iterable[bytes]:
        from swarm.client.jobs.downloads import PIECE_BYTES, Downloads  # most tasks print little

        if size <= PIECE_BYTES:
            return [self._job.fetch_blocking(task, 0, None)]
        downloads = Downloads(self._job.mesh)
        return downloads.pieces(downloads.fetch(self._job.job, task, 0))

    def step(self, follower: Follower, delivery: Delivery | None = None) -> None:
        """Print what is due. If files are saved, a task's come first: they may be lost and made again."""
        from swarm.client.jobs.task_errors import PRINTED_ATTRIBUTE

        job = self._job
        while self._next is not None and (has_failed := job.table.bare.has_failed(self._next)) is not None:
            has_files = job.table.bare.has_files(self._next)
            is_saving = delivery and (
                delivery.output or (delivery.save and (has_files or not delivery.is_tree))
            )
            if is_saving and not (has_failed or self._next in self._saved or job.is_finished()):
                return
            task, self._next = self._next, next(self._waiting, None)
            outcome, saved = job.table.bare.take(task), self._saved.pop(task, None)
            if not isinstance(outcome, Exception):
                follower.map_output.take_stdout(task)
                data = outcome.data if saved is None else saved
                for piece in self._stored_stdout(task, outcome.size) if data is None else [data]:
                    self._terminal.write(1, piece)
                continue
            follower.drain()  # the output that came just before the failure
            data = follower.map_output.take_stdout(task)
            self._terminal.write(1, data)
            if len(data) < getattr(outcome, PRINTED_ATTRIBUTE, 0) and self._shows_output:
                notice = (
                    f"swarm: task {job.task_name(task)!r} failed, so its standard output is cut to "
                    f"{len(data)} bytes; to get all, ignore the exit code:"
                    """ -- sh -c '"$@" || true' sh COMMAND\n"""
                )
                self._terminal.write(2, notice.encode(errors="replace"))
