"""The workspace of an executor, as its tasks use it. `swarm.exec.runtime.watcher` works on the files."""

from __future__ import annotations

import contextlib
import importlib
import os
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar, final

from swarm.core.ids import DIGEST_SIZE
from swarm.exec.ipc.submitter import is_home, submitter
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.isolation.sandbox import SANDBOX_VARIABLE
from swarm.exec.isolation.scratch_removal import remove_folder, remove_path
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import AsSent
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed, missing_object, sendable
from swarm.exec.runtime.folders.client_paths import ClientPaths, can_have_client_paths
from swarm.exec.runtime.folders.files_beside import FilesBeside, written_outside
from swarm.exec.runtime.folders.locked_tree import LockedTree
from swarm.exec.runtime.folders.task_folder import ChangedFiles, TaskFolder
from swarm.exec.runtime.folders.tracing_threads import TracingThreads
from swarm.exec.runtime.folders.watcher_link import WatcherLink
from swarm.exec.runtime.import_probes import sitecustomize
from swarm.exec.runtime.watcher.late_version import CallMark
from swarm.exec.runtime.workspace import unsent_variables
from swarm.exec.runtime.workspace.locked_opens import unheard
from swarm.exec.runtime.workspace.open_files import open_to_write
from swarm.trees.changes import Written
from swarm.trees.layout import Layout, is_within
from swarm.trees.originals import Original, pack_originals
from swarm.trees.walk import listed, walk
from swarm.wire.facts import CANNOT_FETCH, Failure, digest_of
from swarm.wire.messages import ENCODING_RAW, ERROR_TASK, KIND_PROGRAM, KIND_PYTHON
from swarm.workspace import opens
from swarm.workspace.errors import NeedsPrivileges
from swarm.workspace.folder_orders import ORDERS
from swarm.workspace.folders.identity import shared_places
from swarm.workspace.manifest import Header, folder_name_untrusted
from swarm.workspace.packs import manifest_in
from swarm.workspace.paths import TREE_PREFIX
from swarm.workspace.writes import Notes

if TYPE_CHECKING:
    from swarm.exec.runtime.watcher.server import Watcher
    from swarm.workspace.moved_files import Move
    from swarm.workspace.steps.own_layers import OwnFiles

T = TypeVar("T")

_READ_BYTES_MAX: Final = 4 * 1024 * 1024


class Left(NamedTuple):
    """What a task has written: the folder to which it was moved, and the result of `TaskTree.gather`.

    Attributes:
        declared: the paths of its own inputs and outputs, which are left out.
    """

    folder: Path
    originals: dict[str, Original]
    declared: list[str]


@final
class TaskTree(TaskFolder):
    """The traced form of a folder. It is its own `CallFolder` and `ChangedFiles`.

    Its methods raise AttemptFailed when a file cannot arrive, and OSError when the node is at fault.

    Args:
        attempt: the first.
        identity, ahead: of the workspace, and its first pack.
        home: the executor's scratch folder.
        store: of the node.
        fetch: has the node copy objects from its peers, given digests and sizes.
        variables: of its tasks' environment.

    Attributes:
        root: where the tree is.
        folder: the project in it.
        link, watcher: the process that keeps the tree, and its methods.
        is_newer: whether the tree has another version than the last task was submitted with.
        left: of the last plain call or program, until its client or its layer has that.
        layers, height: the inputs that :meth:`show` has put on it, and how many layers they stand for.
        held: as in `Gathered`.
        unrelocated, notes: as in `Writes`, of the files that were gathered last.
        only_job: how the stems of a job's tasks begin, if it cannot be traced, keeps a file open or was
            refused one. Others need a new executor.
    """

    has_files = True
    is_workspace = True
    mark = b""
    stops: tuple[tuple[int, ...], bool]
    """The arguments of its filter, once it `is_tracing`."""

    def __init__(
        self,
        attempt: Attempt,
        identity: bytes,
        ahead: TaskInput,
        home: Path,
        store: Path,
        fetch: Callable[[list[object]], str],
        variables: Mapping[str, str],
    ) -> None:
        with ahead.open() as file:
            name = folder_name_untrusted(manifest_in(file))
        self.home = home.resolve()
        self.root = self.folder = self.home / f"{TREE_PREFIX}{identity[:4].hex()}" / name
        self.header = Header()
        self.calls = self
        self.is_entered = False
        self.is_newer = False
        self.only_job = ""
        self.named: list[str] = []
        self.unrelocated: list[str] = []
        self.notes = Notes({}, {}, [])
        self._moves: list[Move] = []
        self._store = store
        self._fetch = fetch
        self._version: tuple[str, bytes] | None = None
        self._given: tuple[TaskInput, TaskInput, bool] | None = None
        self._entrance: tuple[int, os.stat_result] | None = None  # a descriptor of the folder
        self._beside: FilesBeside | None = None
        self._may_hold_files = False
        self._is_restored = False  # by `gather`, with nothing put into it since
        self._returned = home / "returned"  # what a call has written, until the client has it
        self.left: Left | None = None
        self.layers: list[TaskInput] = []
        self.height = 0
        self.held: dict[str, bool] = {}
        self._needs_showing = self._is_marked = False
        self._mark: CallMark | None = None
        self._is_deferring: bool | None = None
        self._return_count = 0
        self._paths = ClientPaths(self.root)
        self._threads: TracingThreads | None = None
        self._locked: LockedTree | None = None
        self.link: Final = WatcherLink(attempt, self.root, store, variables)
        self.watcher: Final = self.link.watcher

    @property
    def seen_folder(self) -> Path:
        """The path at which tasks see the project, which is the client's if they are traced."""
        return self._paths.seen_folder

    # Versions

    def update(self, ahead: TaskInput, manifest: TaskInput, is_nested: bool) -> None:
        """Bring the tree to the version of the attempt; `is_nested` if a task has submitted it."""
        self._given = (ahead, manifest, is_nested)
        self.is_newer = False
        self._build(ahead, manifest, is_nested)

    def catch_up(self, has_inputs: bool) -> None:
        """Give a call what the calls before it have written, if it may depend on them."""
        assert self._given is not None, "`update` comes first"
        ahead, manifest, is_nested = self._given
        answer = b""
        if has_inputs and self.file_return.follows_earlier_calls and current.ticket and not is_nested:
            if self.link.attempt.kind == KIND_PYTHON and self.is_tracing() and not self.is_newer:
                self._mark_call(ahead)
                return
            answer = self.watcher.files.newer(self.link.attempt.job, self.link.attempt.task)
        if answer:
            digest = answer if len(answer) == DIGEST_SIZE else digest_of(answer)
            manifest = TaskInput([digest, ENCODING_RAW, answer, None], self._store)
            self.is_newer = True  # also if it cannot be built
        self._build(ahead, manifest, is_nested)
        self.is_newer = bool(answer)

    def _mark_call(self, ahead: TaskInput) -> None:
        """Leave it to the watcher to catch up, if the call uses a path at all."""
        if self._mark is None:
            path = self.home / "environment" / "mark"
            self._mark = self.untraced(CallMark, path)
            self.watcher.view.follow_marks(path, ahead, current.ticket, self._store)
        self._mark.set(self.link.attempt.task)
        self._is_marked = True

    def _build(self, ahead: TaskInput, manifest: TaskInput, is_nested: bool) -> None:
        job = self.link.attempt.job
        version = (job, ahead.digest + manifest.digest)
        if version == self._version:
            return
        for given in (ahead, manifest):
            if given.data is None and given.path is not None and not given.path.exists():
                raise AttemptFailed(missing_object(given.path))
        self._version = self._mark = None
        self.header, self.file_return, lacking = self.watcher.load(job, current.ticket, ahead, manifest)
        self.folder = self.root / self.header.layout.project
        for pack in lacking:
            self._fetch([pack])  # what no peer has comes from the client
        if self._is_deferring is None:  # programs get their inputs, and pools their files, without a trace
            is_call = self.link.attempt.kind == KIND_PYTHON and not self.file_return.may_be_repeated
            is_plain = self.header.is_watched and not (self.file_return.is_kept or self.header.layout.top)
            self._is_deferring = is_call and is_plain
            self.watcher.files.tree.defer(self._is_deferring)
        self.link.events.is_complete = self.watcher.files.build(ahead)
        importlib.invalidate_caches()
        self._paths.follow(self.header, self.file_return, is_nested)
        if self._locked:
            self._locked.lock(self.header, self.file_return)
        self._version = version
        self._needs_showing = self.file_return.is_layer  # the overlay also notes why a step lists a folder

    def show(self, layers: list[TaskInput]) -> None:
        """Put the layers of an attempt on the workspace, the lowest first."""
        if layers or self._needs_showing:
            self._needs_showing = True
            given = [(layer.digest, layer.source(), layer.encoding) for layer in layers]
            self._is_restored = False
            self.height = self.watcher.files.overlay.show(given, True)
            importlib.invalidate_caches()
            self.layers = layers
            self._needs_showing = bool(layers)

    def is_inheritable(self) -> bool:
        """Return whether the tasks that its task submits run in it too."""
        return self.file_return.is_layer or not (self.file_return.is_kept or self.is_newer or self._is_marked)

    def own_files(self) -> OwnFiles | str:
        """Return what the running task has inherited and written, or why that cannot be had; any thread."""
        try:
            return self.watcher.changes.own_files(self.link.attempt.handle)
        except AttemptFailed as error:
            return error.failure.message
        except OSError as error:
            return str(error)

    def layout(self) -> Layout:
        return self.header.layout

    # Tracing

    def watch(self) -> None:
        """Have the opens of all tasks from now on seen, if that is needed and possible."""
        if is_home() and SANDBOX_VARIABLE not in os.environ:
            self.watcher.changes.trust_disk()
        if self.file_return.is_kept and not self.header.is_watched and self.link.attempt.kind == KIND_PYTHON:
            return  # the functions of a `working_dir` that has arrived whole run at full speed
        current.untraced = self.untraced
        if self.link.needs_privileges():
            self._stop_watching()
            return
        try:
            opens.check_support()
            threads = TracingThreads()
            self.link.trace_this_thread()
            more = opens.VIEW_ACTIONS if can_have_client_paths(self.header) else ()
            self.stops = ((*opens.TREE_ACTIONS, *more), self.header.is_watched or bool(more))
            opens.install_filter(*self.stops)
            current.is_traced = True
            (self.home / ORDERS).with_name(sitecustomize.TRACED).touch()
            self._threads = threads
        except OSError as error:
            self._paths.relocate()  # now that the submitter is known
            self._lock(str(error.strerror), is_of_task=False)

    def watch_variables(self) -> None:
        """Have work stopped that needs a variable of its submitter's which this executor lacks."""
        names = [name for name in submitter().variable_names if name not in os.environ]
        if names and submitter().is_judged:
            os.environ[unsent_variables.NAMES_VARIABLE] = " ".join(names)
            self.watcher.watch_variables(names, submitter().secret_names)
            unsent_variables.install(has_variables=True)

    def use_client_paths(self) -> None:
        """Let traced tasks find the folders of the workspace where the client has them."""
        if self.is_tracing() and can_have_client_paths(self.header):
            self.watcher.view.translate([folder for folder in sys.path if "-packages" in folder])
            self._paths.turn_on()

    def check_folders(self) -> None:
        """Leave a task to another node if it would not find the added folders here."""
        layout = self.header.layout
        if self._locked and layout.needs_tracing and not shared_places(layout):
            name = layout.shown(
                next((place for place in layout.places if place != layout.project), layout.project)
            )
            why = f"{CANNOT_FETCH} ({self._locked.reason})"
            text = f"the task has {name!r} outside its project, but {why}; move it into the project"
            raise AttemptFailed(Failure(ERROR_TASK, "FileUnavailable", sendable(text), is_of_node=True))

    def is_locked(self) -> bool:
        """Return whether hooks in Python stand in for a tracer that this node cannot have."""
        return self._locked is not None

    def is_tracing(self) -> bool:
        """Return whether the system calls of programs are seen."""
        return self._threads is not None and self._threads.is_tracing

    def traced(self, work: Callable[..., T], *arguments: object) -> T:
        return self._threads.traced(work, *arguments) if self._threads else work(*arguments)

    def untraced(self, work: Callable[..., T], *arguments: object) -> T:
        if self._threads and self._threads.is_tracing:
            return self._threads.untraced(work, *arguments)
        return unheard(work, *arguments)

    def helper_pids(self) -> list[int]:
        return [self.link.pid]

    def _stop_watching(self) -> None:
        self.reserve()
        if self._paths.is_on:
            self.watcher.view.stop_translating()
            self._paths.turn_off()
        self._lock("the task starts a setuid program or a debugger", is_of_task=True)

    def _lock(self, reason: str, is_of_task: bool) -> None:
        if self._threads:
            self._threads.is_tracing = False
        self._locked = LockedTree(reason, self.root, self.watcher, is_of_task)
        self._locked.lock(self.header, self.file_return)

    def reserve(self) -> None:
        """Leave the tasks of other jobs to a new executor."""
        self.only_job = f"{self.link.attempt.job}."

    # Any task

    def run_task(self, run: Callable[[], T]) -> T:
        """Run a task, and give the client what it wrote before its outcome is told."""
        kind = self.link.attempt.kind
        is_done = False
        self._may_hold_files |= kind != KIND_PROGRAM  # nothing of a command outlives it
        try:
            outputs = run()
            if kind == KIND_PYTHON and self.file_return.returns_calls:
                self._refuse_files_beside()
            is_done = True
        except AttemptFailed as error:
            if kind == KIND_PYTHON:
                self.printed(error.failure.message.encode(errors="replace"))
                self.check()
            raise
        finally:
            if self._is_marked:
                self._is_marked = False
                if self._mark is not None and self._mark.clear():
                    self._version = None
                    self.is_newer = True
            if (left := self.left) is not None and not self.file_return.is_layer:
                self.left = None
                self._upload(left.originals, is_done)
        return outputs

    def _refuse_files_beside(self) -> None:
        beside = self._beside = self._beside or self.untraced(FilesBeside, self.root)
        if beside.may_exist() and (names := self.untraced(beside.take)):
            raise written_outside(names[0])

    def adopt(self, digests: Mapping[str, bytes] = {}, /) -> None:
        self._is_restored = False
        self.watcher.adopt(dict(digests))

    def undo_changes(self) -> list[str]:
        """Restore the tree, and return the visible files that the task had written."""
        return self.watcher.changes.reset(keeps_changes=False)

    def written(self, tails: Path) -> dict[str, Written | None]:
        """Return what `written_so_far` does; any thread may call it."""
        return self.watcher.changes.written(tails)

    def gather(
        self, target: Path, warn: Callable[[str], object], goes_on: bool = False
    ) -> dict[str, Original]:
        """Move what the task wrote into a folder, and return the versions that it had."""
        open_files = open_to_write() if self.file_return.is_merged and self._may_hold_files else None
        outward = relocated.paths.outward
        gathered = self.watcher.changes.gather(target, goes_on, open_files, outward)
        self._is_restored = not goes_on
        self.unrelocated = gathered.unrelocated
        self.notes = gathered.notes
        self.held = gathered.held
        self._moves = gathered.moves
        if gathered.held:  # they are never replaced, so another job would not see its own version
            self.reserve()
        for line in gathered.warnings:
            warn(line)
        return gathered.originals

    def doubts(self) -> dict[str, str]:
        node = os.environ.get(NODE_VARIABLE, "a node")
        if self._moves:
            name, place = self._moves[0]
            where = f"to {place!r} on {node}" if place else f"out of your folder, as {node} cannot trace"
            return {"": f"{name!r} may have been moved {where}"}
        edited = self.notes.edited
        return {"": f"{node} had to replace a path in {edited[0]!r}"} if edited and self.is_locked() else {}

    def printed(self, data: bytes) -> bytes:
        if self._locked:
            self._locked.notice_complaint(data)
        outward = relocated.paths.outward
        return outward.printed(data) if outward else data

    def rewrite_printed(self, stdout: Path, /) -> None:
        if stdout.stat().st_size <= _READ_BYTES_MAX:
            printed = stdout.read_bytes()
            if (text := self.printed(printed)) != printed:
                stdout.write_bytes(text)
        elif relocated.paths.outward:
            relocated.paths.outward.rewrite(stdout)

    def check(self) -> None:
        locked = self._locked
        named = self.named
        self.named = []
        if not (locked or self._is_deferring or self._has_news()):
            return
        denied = locked.take_denied() if locked else ""
        self.link.clear_alarm()
        if self._is_deferring:  # a folder that was built since may have taken the last watch
            self.link.events.is_complete = self.watcher.files.tree.is_watched()
        if misses := self.watcher.check(named + locked.take_uses() if locked else []):
            progress_reporting.note(misses)
        if locked and denied:
            locked.refuse(denied)

    # Plain calls

    def enter(self) -> None:
        """Make it the current directory."""
        if self._entrance is not None:  # unlike `chdir` and `getcwd`, these calls need no watcher
            with contextlib.suppress(OSError):  # a task may have closed or removed it
                descriptor, known = self._entrance
                if os.path.samestat(status := os.fstat(descriptor), known):
                    if status.st_nlink:
                        os.fchdir(descriptor)
                        return
                    os.close(descriptor)
        os.chdir(self.folder)
        descriptor = os.open(self.folder, os.O_RDONLY | os.O_DIRECTORY)
        self._entrance = (descriptor, os.fstat(descriptor))

    def leave(self) -> str:
        """End a call; return the path of a file that it wrote in vain, "" for none."""
        if not self._has_news():
            return ""
        try:
            self.check()
        except BaseException:
            self.reserve()  # a library may keep the file that was refused
            self.undo_changes()
            raise
        if not self.file_return.returns_calls:
            return min(self.watcher.changes.reset(self.file_return.is_kept, may_return=False), default="")
        staged = self.link.attempt.staged  # these are results, and are not saved under their names as well
        self._gather_for_client([os.path.relpath(path, self.seen_folder) for path in staged])
        return ""

    def return_so_far(self) -> None:
        """End a call of an actor, which keeps what it wrote."""
        with self.link.lock:
            if self.file_return.returns_calls and self._has_news():
                self.check()
                originals = self.gather(self._returned, progress_reporting.warn, goes_on=True)
                if originals or self._returned.exists():
                    self._return_count += 1
                    self._upload(originals, True, self._return_count)

    def _has_news(self) -> bool:
        # What is written into a `working_dir` stays, and the warning about it is not worth a walk.
        if not (self.link.events.is_complete or self.file_return.is_kept) or self.link.has_news():
            return True
        return self._locked is not None and (bool(self.named) or self._locked.has_news())

    def _gather_for_client(self, without: list[str]) -> None:
        """Gather what the task has written for the client, except at some paths."""
        originals = self.gather(self._returned, progress_reporting.warn)
        if self.file_return.may_be_repeated and (self.unrelocated or self.doubts()):
            names = [*self.unrelocated, *self.notes.edited, *[move.name for move in self._moves]]
            text = f"{names[0]!r} would not return as it was left"  # so the pool runs the call at home
            remove_folder(self._returned)
            raise AttemptFailed(Failure(ERROR_TASK, "FileUnavailable", sendable(text)))
        for name in without:
            remove_path(self._returned / name)
        originals = {
            name: one for name, one in originals.items() if not any([is_within(name, at) for at in without])
        }
        if originals or self._returned.exists():
            self._returned.mkdir(exist_ok=True)
            self.left = Left(self._returned, originals, without)
            self.link.attempt.was_asked = True  # which ends a range behind this call

    def _upload(self, originals: dict[str, Original], is_done: bool, call: int = 0) -> None:
        attempt = self.link.attempt
        try:
            self._returned.mkdir(exist_ok=True)
            about = [
                attempt.job,
                attempt.task,
                attempt.number,
                os.environ.get(NODE_VARIABLE, ""),
                is_done,
                call,
            ]
            self.watcher.transfers.upload(self._returned, pack_originals(originals, self.doubts()), about)
        except AttemptFailed as error:
            names = [entry.name for entry in walk(self._returned) if not entry.is_folder] or [*originals]
            text = f"the changes to {listed(names) or 'folders'} are not saved: {error.failure.message}"
            if not is_done:
                progress_reporting.warn(text)
            else:
                raise AttemptFailed(Failure(ERROR_TASK, "StorageError", sendable(text))) from None
        finally:
            remove_folder(self._returned)

    # Programs, scripts and steps

    def run_program(self, run: Callable[[], T], say: Callable[[int, bytes], None], /) -> T:
        if self._is_deferring:
            self._is_deferring = False
            self.watcher.files.tree.build_deferred()
            self.link.events.is_complete = self.watcher.files.tree.is_watched()
        self._is_restored = False
        try:
            return self._threads.run(run, self.link.attempt.kind == KIND_PROGRAM) if self._threads else run()
        except NeedsPrivileges as obstacle:
            say(2, os.fsencode(f"swarm: starting again with the files sent ahead, as {obstacle}\n"))
            self.undo_changes()
            self._stop_watching()
            self.check_folders()
            return self.run_program(run, say)
        finally:
            if not (self._is_restored and self.link.events.is_complete) or self._has_news():
                self.undo_changes()

    def as_seen(self, _place: Path, /) -> Path:
        return self.seen_folder

    def changes(self, _scratch: Path, _as_sent: AsSent, /) -> ChangedFiles:
        return self

    def watch_writes(self, _scratch: Path, _is_expected: Callable[[str], bool], /) -> Callable[[], list[str]]:
        return self.undo_changes

    def return_undeclared(self, declared: list[str], /) -> bool:
        is_returned = self.file_return.returns_undeclared
        if is_returned:
            self._gather_for_client(declared)
        return is_returned

    def tracer(self) -> Watcher | None:
        return self.watcher if self.is_tracing() else None
