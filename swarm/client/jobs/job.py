"""A job as its submitter sees it: tasks go in, parts come out, news of the mesh settle the futures.

No network and no clock here. Tasks are added by the threads of the user (`builder`); parts are taken and
updates applied by the thread of the session.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from swarm.client.jobs.building.builder import JobBuilder
from swarm.client.jobs.building.groups import slice_outcomes
from swarm.client.jobs.building.mesh_link import MeshLink
from swarm.client.jobs.building.task_files import TaskFiles
from swarm.client.jobs.building.task_setup import Surroundings
from swarm.client.jobs.events import ItemFeed, TaskNews
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.future_table import FutureTable
from swarm.client.jobs.futures import Future
from swarm.client.jobs.notices.left_out import LeftOut
from swarm.client.jobs.notices.stall_notice import Standstill
from swarm.client.jobs.notices.unretrieved import UnretrievedErrors
from swarm.client.jobs.task_errors import error_of, unsaved_error
from swarm.client.progress import is_wanted
from swarm.client.specs.parts import NAMED_PART_TASKS_MAX, Part, Upload
from swarm.client.specs.pickling.snapshots import Snapshots
from swarm.client.specs.signing import SigningKey
from swarm.core.errors import DecodeError, SwarmError, TaskCancelled, TaskError, TaskFailed
from swarm.core.ids import JobId, short
from swarm.exec.runtime.current import current
from swarm.wire.checkpoint import Checkpoint, Scope
from swarm.wire.facts import completion_untrusted, outputs_untrusted
from swarm.wire.live import STREAM_SCRIPT, TEXT_STREAM_MAX
from swarm.wire.messages import AUXILIARY, sending_reason

if TYPE_CHECKING:
    from swarm.client.specs.workspaces import SessionFiles
    from swarm.wire.facts import Completion, Output
    from swarm.workspace.manifest import Manifest
    from swarm.workspace.project import Workspace

FINAL_STATES: Final = ("done", "failed", "cancelled")
FAILURES_MAX: Final = 100
SIBLINGS_REACH: Final = 200
PRINTED_KEPT_BYTES: Final = 1 << 16


class Update(NamedTuple):
    """The arguments of `ClientJob.on_update`."""

    state: str
    counts: list[object]
    completions: list[Any]
    reason: str
    is_whole: bool


class FileGate(Protocol):
    """See `swarm.client.steps.graph_files.GraphFiles`."""

    def holds(self, update: Update) -> bool:
        """Return whether the outcomes in an update have to wait for files."""

    def save_early(self) -> None:
        """Have each future settled as soon as its task has ended."""

    def save_without(self, skipped: Collection[int], state: str, has_layers: bool) -> SwarmError | None:
        """Save the files of an ended job, apart from those of some tasks."""


class StateGate(Protocol):
    """See `swarm.client.in_script.graph_watch.GraphWatch`."""

    def holds(self, update: Update) -> bool:
        """Return whether the outcomes in an update have to wait for the script."""

    def take_over(self, updaters: frozenset[int]) -> None:
        """Leave the rest of the graph to the script."""


class Owner(Protocol):
    """What a job needs of the mesh it was made by.

    Attributes:
        environment: of tasks that name none; see `TaskOptions`.
        shows_output: whether what tasks print and log appears here.
        signing_key: signs its tasks, None for none.
        digest_key: see `swarm.wire.job_part.DIGEST_KEY`.
    """

    environment: bytes
    shows_output: bool
    signing_key: SigningKey | None
    digest_key: bytes

    def wake(self) -> None:
        """Have parts and releases taken soon; called from any thread."""

    def node_name(self, node: bytes) -> str:
        """Return the name of a node, its short id when unknown."""

    def fetch_blocking(self, job: FutureSource, task: int, output: int, timeout: float | None) -> bytes:
        """Return the bytes of a large result, waiting for them."""

    async def fetch(self, job: FutureSource, task: int, output: int) -> bytes:
        """Return the bytes of a large result."""
        ...

    def in_session(self, function: Callable[[], object]) -> None:
        """Have a function called in the thread of the session, soon; of one that has ended, never."""

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Have a function of the user's called where it may block; with `is_later`, not in this thread."""

    def is_running(self, job: FutureSource, task: int) -> bool:
        """Ask the mesh whether a node has a task."""

    def want_output(self, job: ClientJob) -> None:
        """Have what the job's tasks say sent here from now on (thread of the session)."""


class Printed:
    """What was handed on of one stream of an attempt.

    Leaders tell output again, and a node that started anew may run an attempt of the same number: what
    differs from what was said before at its place is of another attempt, and is handed on.
    """

    def __init__(self) -> None:
        self._end = 0
        self._tail = b""

    def take(self, offset: int, data: bytes) -> bytes:
        """Return what is new of the bytes that begin at an offset."""
        begin = max(offset, self._end - len(self._tail))
        end = min(offset + len(data), self._end)
        start = begin - self._end + len(self._tail)
        if begin < end and self._tail[start : start + end - begin] != data[begin - offset : end - offset]:
            self._end, self._tail = offset, b""
        if offset > self._end:
            self._tail = b""  # something between was never told
        fresh = data[max(0, self._end - offset) :]
        if fresh:
            self._end = offset + len(data)
            self._tail = (self._tail + fresh)[-PRINTED_KEPT_BYTES:]
        return fresh


class ClientJob(FutureSource):
    """One job being submitted or watched.

    Attributes:
        job: its id.
        builder: adds tasks and cuts parts.
        table: who holds which future.
        shared: futures that other clients may borrow, by task and output; their results stay to the end.
        state: as the mesh told last, "waiting" before.
        counts: (total, done, failed, running), as the mesh told last.
        reason: why it is in this state, for people.
        attempts: runs of its tasks so far, as the mesh told last.
        is_complete: no task will be added any more; set before the last is taken.
        error: why this client could not go on with it: refused by the mesh, or the mesh is gone.
        failures: task index and error of the first failed tasks.
        on_change: called after each update, in the session's thread.
        on_output: called with task, attempt, stream and bytes of new printed output.
        on_stdout: if set, takes the attempt, offset and bytes of each row of standard output instead.
        unretrieved: errors to be printed. A graph or a job that fails fast has none: it tells its own.
        news: what tasks told besides text.
        standstill: says on stderr why it stands still.
        left_out: says there which nodes cannot run its tasks.
        is_awaited: whether this client stays until it has ended, although it is no session.
        is_detached: whether its tasks have to do without this client, even while it is connected.
        is_graph: whether a program has submitted it whole, and may or may not wait for it.
        is_named: whether its id follows from its content.
        wants_progress: whether its subscription asks for the reports that become `news.report`.
        writes: what merges the files of its functions, and its short id; None until one may write.
        files: saves what the tasks of a graph write, and holds their outcomes back until then.
        watch: holds them back if its script may have to go on with the graph.
        graph_run: its `GraphRun`, if the user holds it as a graph.
        checkpoint_part: the number of the part with its last checkpoint, -1 for none.
        engine: the connection of its mesh; None in a dry run.
        on_checkpoint: called with the scope of each checkpoint, in the session's thread.
    """

    can_fetch = True

    def __init__(self, job: JobId, meta: Mapping[str, object], owner: Owner) -> None:
        self.job = job
        self.meta: Final = dict(meta)
        self.table: Final = FutureTable()
        self.builder: Final = self._make_builder(owner)
        self.engine: Final = getattr(owner, "engine", None)
        self.writes: tuple[SessionFiles, str] | None = None
        self.is_awaited = self.is_graph = self.is_named = False
        self.is_detached = False
        self.wants_progress = not meta.get("session") and is_wanted()
        self.shared: Final[dict[tuple[int, int], Future[Any]]] = {}
        self.state = "waiting"
        self.counts = (0, 0, 0, 0)
        self.reason = ""
        self.attempts = 0
        self.is_complete = False
        self.failures: dict[int, SwarmError] = {}
        self._origins: dict[bytes, TaskError] = {}  # by pickle, which is all that a dependent is told
        self.on_change: list[Callable[[ClientJob], object]] = []
        self.on_output: list[Callable[[int, int, int, bytes], object]] = []
        self.on_stdout: Callable[[int, int, bytes], object] | None = None
        self.unretrieved: Final = UnretrievedErrors()
        self.news: Final = TaskNews()
        self.standstill: Final = Standstill()
        self.left_out: Final = LeftOut()
        self.error: SwarmError | None = None
        self.files: FileGate | None = None
        self.watch: StateGate | None = None
        self.graph_run: Any = None
        self.checkpoint_part = -1
        self.on_checkpoint: list[Callable[[Scope], object]] = []
        self._forgotten_count = 0
        self._owner = owner
        self.mesh: Final[Any] = owner  # for the few features that need more of it than an `Owner` has
        self._is_ended = False
        self._is_whole_coming = False
        self._failed_on: dict[int, tuple[int, bytes]] = {}
        self._printed: dict[tuple[int, int, int, bytes], Printed] = {}
        self._is_asking = False

    def _make_builder(self, owner: Owner) -> JobBuilder:
        """Return the builder, with what the owner has of a mesh; that of a dry run has none."""
        snapshots = Snapshots()
        snapshots.shows_output = owner.shows_output
        snapshots.is_attended = self.meta.get("session") is not False and "owner" not in self.meta
        has_own_folder = getattr(owner, "_own_folder", None) is not None
        return JobBuilder(
            self,
            self.meta,
            self.table,
            link=MeshLink(getattr(owner, "nodes", list), owner.wake),
            surroundings=Surroundings(
                environment=owner.environment,
                following=getattr(owner, "following", None),
                settings=getattr(owner, "shell_settings", None),
                sent_modules=getattr(owner, "sent_modules", lambda _environment: None),
            ),
            files=TaskFiles(
                shares_folder=getattr(owner, "has_folder", False),
                folder_layers=getattr(owner, "_folder_layers", None) if has_own_folder else None,
            ),
            signer=owner.signing_key and owner.signing_key.job_signer(),
            snapshots=snapshots,
            expect_writes=self._expect_writes,
        )

    def drop(self, future: Future[Any]) -> None:
        """Handle the loss of a future; any thread, no lock."""
        self.table.dropped.append(future.index)
        if future.failure() is not None and all(
            [one is future for one in self.table.held_of([future.index])]
        ):
            self.unretrieved.report(future.index)

    def dismiss(self, task: int) -> None:
        """Do not print the error of a task as one that was never retrieved."""
        self.unretrieved.dismiss(task)

    def cancel_task(self, task: int) -> None:
        """Take that a future of the task was cancelled."""
        self.table.cancel(task)
        self._owner.wake()

    def is_running(self, task: int) -> bool:
        """Ask the mesh whether a node has the task."""
        return self._owner.is_running(self, task)

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Have a function of the user's called; see :class:`Owner`."""
        self._owner.call_back(function, is_later)

    def task_name(self, task: int) -> str:
        """Return the name of a task."""
        return self.builder.task_name(task)

    def output_future(self, future: Future[Any], which: str | int) -> Future[Any]:
        """Return the future of another output of the same task; KeyError when there is none."""
        return self.builder.output_future(future, which)

    def fetch_blocking(self, task: int, output: int, timeout: float | None) -> bytes:
        """Return the bytes of a large result; see :class:`Owner`."""
        return self._owner.fetch_blocking(self, task, output, timeout)

    async def fetch(self, task: int, output: int) -> bytes:
        """Return the bytes of a large result, in the session's thread."""
        return await self._owner.fetch(self, task, output)

    def is_sliced(self, task: int) -> bool:
        """Return whether the outputs of a task are the slices of one object."""
        return task in self.builder.groups.sliced

    def siblings_of(self, task: int) -> list[Future[Any]]:
        """Return the futures that are likely to be read next: the task's neighbours of the same name."""
        around = [*range(task, task + SIBLINGS_REACH), *range(task - 1, max(task - SIBLINGS_REACH, -1), -1)]
        name = self.task_name(task)
        return [future for future in self.table.held_of(around) if self.task_name(future.task) == name]

    def progress_of(self, task: int) -> tuple[float, str] | None:
        """Return how far a running task said that it is; asks for such news when called first."""
        if not self._is_asking:
            self._is_asking = True
            self._owner.in_session(lambda: self._owner.want_output(self))
        return self.news.progress.get(task)

    def doing(self) -> str:
        """Return in a few words how far the task is that told so last, "" while none did."""
        task, fraction, text = self.news.newest
        return f"{self.task_name(task)}: {fraction:.0%} {text}".rstrip() if task >= 0 else ""

    def open_feed(self, feed: ItemFeed) -> None:
        """Have the items of a task's generator told to a feed until :meth:`close_feed`."""
        is_first, self._is_asking = not self._is_asking, True

        def open_here() -> None:
            self.news.open(feed)
            if is_first:
                self._owner.want_output(self)

        self._owner.in_session(open_here)

    def close_feed(self, feed: ItemFeed) -> None:
        """Tell a feed nothing more."""
        self._owner.in_session(lambda: self.news.close(feed))

    def reason_text(self) -> str:
        """Return one line about where the job stands."""
        total, done, failed, running = self.counts
        text = f"job {self.state}: {done} of {total} tasks done, {failed} failed, {running} running"
        return f"{text}; {self.reason}" if self.reason else text

    def is_quiet(self) -> bool:
        """Return whether its waits and errors are not the user's concern."""
        return AUXILIARY in self.meta

    def is_finished(self) -> bool:
        """Return whether the job has ended, or its session gave up."""
        if self.table.remembers and self.state == "done":
            return self._is_ended  # whoever runs again may ask for any of the results
        return self._is_ended or self.state in FINAL_STATES

    def has_items_left(self) -> bool:
        """Let maps take no more items, and return whether they may still add tasks for those they have."""
        for array in list(self.table.arrays):
            array.close()
        return bool(self.table.arrays) and not self.is_finished()

    def call_counts(self) -> tuple[int, int, int]:
        """Return (total, done, failed) as in `counts`, but with a range counting as its calls."""
        total, done, failed, _ = self.counts
        left, ended = sum([array.surplus() for array in list(self.table.arrays)]), self.table.surplus_done
        return total + left + ended, done + ended, failed

    def may_be_given_up(self) -> bool:
        """Return whether what is left may be nothing but tasks that were cancelled; the mesh knows."""
        total, done, failed, _ = self.counts
        return not self.is_finished() and total - done - failed <= len(self.table.cancelled) > 0

    def is_given_up(self, details: Mapping[str, Any]) -> bool:
        """Return whether only tasks are left that their submitter cancelled, by the mesh's answer to "job".

        Nobody waits for them then, and the rest of the job may be cancelled, too.
        """
        rows = details["tasks_detail"]
        left = [row["task"] for row in rows if row["state"] not in FINAL_STATES]
        is_all = len(rows) + self._forgotten_count == self.builder.run_count
        return is_all and bool(left) and all([self.table.is_given_up(task) for task in left])

    def take_checkpoint(self, packed: bytes, checkpoint: Checkpoint, uploads: list[Upload]) -> Part:
        """Return a checkpoint as the next part, and forget what is known here of the tasks that it ends."""
        scope = checkpoint.scope
        for callback in self.on_checkpoint:
            callback(scope)
        part = self.builder.take_checkpoint(packed, scope, uploads)
        self.checkpoint_part, self._forgotten_count = part.number, sum(checkpoint.forgotten[:2])
        self._printed = {key: one for key, one in self._printed.items() if scope.needs_task(key[0])}
        self.unretrieved.keep_only(scope.needs_task)
        for by_task in (self.news.progress, self.table.cancelled):
            for task in [task for task in list(by_task) if not scope.needs_task(task)]:
                del by_task[task]
        return part

    def rename(self, job: JobId) -> None:
        """Give the job another id; nothing of it has been sent."""
        assert not self.builder.parts_taken, "a job that was sent keeps its id"
        self.job = job
        self.builder.link.part_tasks = NAMED_PART_TASKS_MAX
        self.is_named = True

    def needs_whole(self) -> bool:
        """Return whether the job is done and yet the results of some futures did not come."""
        if self.state != "done" or self._is_ended or self._is_whole_coming:
            return False  # looking at all futures takes long, and this is asked at all news
        return self.table.remembers or self.table.unsettled_count() > 0

    def on_update(
        self,
        state: str,
        counts: list[object],
        completions: list[object],
        reason: str,
        is_whole: bool,
    ) -> None:
        """Apply what the mesh says about the job; the same news twice changes nothing.

        A large whole state comes in pieces. The first alone is marked as whole, the last alone tells that the
        job is done. They are all there is when the job was done before the first of them.

        Raises:
            DecodeError: the layout is wrong; what was before the wrong row is applied.
        """
        gate = self.files or self.builder.files.returned
        update = Update(state, counts, completions, reason, is_whole)
        if self.watch is not None and self.watch.holds(update):
            if not self._is_ended:
                self.apply_update("running", counts, [], "", False)
        elif gate is not None and gate.holds(update):
            self.apply_update("running", counts, [], reason, is_whole)
        else:
            self.apply_update(state, counts, completions, reason, is_whole)

    def apply_update(
        self, state: str, counts: list[object], completions: list[object], reason: str, is_whole: bool
    ) -> None:
        """Do :meth:`on_update` without waiting for files."""
        if not self.is_quiet():
            self.left_out.tell(may_wait=not completions and state == "running")  # else the program may end
        numbers = [number for number in counts if isinstance(number, int)]
        for row in completions:
            self._on_completion(row)
        if len(numbers) < 4:
            raise DecodeError("the counts of a job are four numbers")
        self.counts = (numbers[0], numbers[1], numbers[2], numbers[3])
        if is_whole and (state == "done" or self.state == "done"):
            self._is_whole_coming = True
        if reason != sending_reason(self.state):  # else a new leader repeats the results of an ended job
            self.state, self.reason = state, reason
        if state in ("failed", "cancelled"):
            cancelled = TaskCancelled(f"the job is {state}{': ' if reason else ''}{reason}")
            cancelled.__cause__ = next(iter(self.failures.values()), None) if state == "failed" else None
            if state == "cancelled" and self.meta.get("session") is True:
                current.cut_off = (current.attempt, str(cancelled))
            self.end(cancelled)
        elif state == "done" and self._is_whole_coming:
            self.end(TaskCancelled("the job is done and this result is not kept any more"))
        self.notify()

    def fail_with(self, error: SwarmError) -> None:
        """End the job with an error that outranks those of its tasks."""
        self.failures = {-1: error, **self.failures}
        self.state = "failed"
        self.reason = str(error)
        self.end(error)
        self.notify()

    def is_map(self) -> bool:
        """Return whether it was submitted as by `swarm map`."""
        return self.meta.get("in_order") is True and self.meta.get("session") is not True

    def failed_attempt(self, task: int) -> int:
        """Return the attempt whose standard output is that of a map's failed task, 0 for none."""
        last, node = self._failed_on.get(task, (0, b""))
        keys = [(task, attempt, 1, one) for attempt in range(last, 0, -1) for one in (node, b"")]
        return next((key[1] for key in keys if key in self._printed), 0)

    def on_left_out(self, rows: list[object]) -> None:
        """Take which nodes cannot run tasks of the job; DecodeError if a row is malformed."""
        self.left_out.take(rows, self._owner.node_name)

    def on_output_rows(self, rows: list[object]) -> None:
        """Hand on output of tasks that was not handed on before, and their news.

        Raises:
            DecodeError: the layout is wrong.
        """
        for row in rows:
            if not isinstance(row, list) or len(row) < 5 or not isinstance(row[4], bytes):
                raise DecodeError("output is [task, attempt, stream, offset, data]")
            task, attempt, stream, offset = [number if isinstance(number, int) else 0 for number in row[:4]]
            if stream > TEXT_STREAM_MAX and stream != STREAM_SCRIPT:
                self.news.take(task, attempt, stream, row[4])
                continue
            if stream == 1 and self.on_stdout is not None:
                self.on_stdout(attempt, offset, row[4])
                continue
            node = row[5] if len(row) > 5 and isinstance(row[5], bytes) else b""
            fresh = self._printed.setdefault((task, attempt, stream, node), Printed()).take(offset, row[4])
            if fresh and stream == STREAM_SCRIPT:
                self._on_told(task, node, row[4])
            elif fresh:
                for callback in self.on_output:
                    callback(task, attempt, stream, fresh)

    def _on_told(self, task: int, node: bytes, data: bytes) -> None:
        """Take a row for this program, and end the job if that fails."""
        reason = ""
        try:
            self.builder.guard.take(task, data)
        except Exception as cause:  # a filter or a handler of the program's has raised it
            reason = (
                f"the program could not take a log record or a report of {self.task_name(task)!r}: {cause!r}"
            )
        if reason and not self.is_finished():
            error = TaskFailed(reason, self.task_name(task), self._owner.node_name(node))
            self.fail_task(task, error)
            self.fail_with(error)
            with contextlib.suppress(SwarmError):
                self.mesh.engine.session.call("cancel", {"job": self.job}, lambda _answer: None)
            self._owner.wake()

    def end(self, error: SwarmError) -> None:
        """Settle every future that is left with an error; no task can be added any more."""
        self._is_ended = True
        if self.writes is not None:
            self.writes[0].on_job_ended(self.writes[1])
        self.builder.end(error)
        self.table.end(error)

    def fail(self, error: SwarmError) -> None:
        """End the job for this client because its session cannot go on."""
        if not self.is_finished():
            self.state, self.reason, self.error = "failed", str(error), error
        self.end(error)
        self.notify()

    def notify(self) -> None:
        """Call everybody who follows the job."""
        for callback in list(self.on_change):
            callback(self)

    def ticket(self) -> tuple[str, bytes]:
        """Return its short id and the ticket by which its tasks reach this client; empty if they cannot."""
        desk = None if self.is_detached else getattr(self._owner, "desk", None)
        return ("", b"") if desk is None else (short(self.job), desk.ticket())

    def session_files(self) -> SessionFiles:
        """Return what serves its workspaces."""
        from swarm.client.specs.workspaces import SessionFiles  # most programs have none

        return getattr(self._owner, "files", None) or SessionFiles({}, tuple)

    def is_lasting(self) -> bool:
        """Return whether it may go on after this client has ended, and not just while that sleeps."""
        return not self.is_awaited and (self.meta.get("session") is not True or "owner" in self.meta)

    def _expect_writes(
        self, task: int, workspace: Workspace, future: object, sources: list[int], version: Manifest | None
    ) -> None:
        self.writes = self.writes or (self.session_files(), short(self.job))
        self.writes[0].expect(self.writes[1], task, workspace, future, sources, version)

    def _ran(self, node: object, duration_s: object) -> tuple[str, float] | None:
        if isinstance(node, bytes) and isinstance(duration_s, (int, float)):
            return self._owner.node_name(node), duration_s
        return None

    def _on_completion(self, row: object) -> None:
        if not isinstance(row, list) or len(row) < 7:
            raise DecodeError("a completion is an array of 7")
        task, outputs = row[0], row[5]
        if self.writes is not None:
            (files, job), node = self.writes, self._owner.node_name(row[2])
            name, is_done = self.task_name(task), isinstance(outputs, list)
            failure = None if is_done else completion_untrusted(row).failure
            if cause := files.on_ended(job, task, row[1], node, failure, name):
                # The second output of a range says which calls have run, and must not run again.
                has_report = is_done and any([one.has_range(task) for one in list(self.table.arrays)])
                report = outputs_untrusted(outputs)[1:] if has_report else []
                self.fail_task(task, unsaved_error(cause, name, node, is_done), *report)
                return
        if isinstance(outputs, list) and isinstance(task, int):
            if self.table.is_wanted(task):
                has_others = bool(self.builder.names.outputs_of(task))
                made = outputs_untrusted(outputs)
                if has_others and task in self.builder.groups.sliced:
                    made = slice_outcomes(made[0], self.builder.groups.sliced[task])
                self.table.settle(task, made, has_others, self._ran(row[2], row[4]))
        else:
            self._on_failure(completion_untrusted(row))

    def _on_failure(self, completion: Completion) -> None:
        task, failure = completion.task, completion.failure
        if failure is None:
            raise DecodeError(f"the outputs of task {task} are no array")
        if self.is_map():
            self._failed_on[task] = (completion.attempt, completion.node)
        node = self._owner.node_name(completion.node)
        is_item = self.builder.template_of(task) != task and completion.inputs_digest
        name = completion.inputs_digest.decode(errors="replace") if is_item else self.task_name(task)
        error = error_of(failure, name, node, self._origins.get(failure.pickled))
        if failure.pickled and failure.traceback and len(self._origins) < FAILURES_MAX:
            self._origins.setdefault(failure.pickled, error)
        self.fail_task(task, error)

    def fail_task(self, task: int, error: SwarmError, *others: Output) -> None:
        """Settle the futures of a task with an error."""
        if len(self.failures) < FAILURES_MAX:
            self.failures.setdefault(task, error)
        if self.meta.get("session") is True and self.meta.get("on_error") != "fail" and not self.is_quiet():
            self.unretrieved.add(task, error)
        self.table.settle(task, [error, *others], bool(self.builder.names.outputs_of(task)))
        if not self.table.held_of([task]):
            self.unretrieved.report(task)
