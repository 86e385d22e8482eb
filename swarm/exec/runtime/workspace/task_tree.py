"""The workspace of an executor, as its tasks use it. `watcher` does the work on the files.

The main thread is traced, since functions run in it. A command is looked after by a thread that is not, and
which has a third one start the command and use the paths that the task names.
"""

from __future__ import annotations

import contextlib
import errno
import importlib
import json
import os
import select
import socket
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any, Final, NoReturn, TypeVar, final

from swarm.core.errors import SwarmError
from swarm.core.ids import DIGEST_SIZE
from swarm.exec.ipc.cached_files import USED, mark_used
from swarm.exec.ipc.submitter import submitter
from swarm.exec.ipc.variables import AS_SUBMITTED_VARIABLE, NODE_VARIABLE, POOL_VARIABLE
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.runtime import listing_order, progress_reporting
from swarm.exec.runtime.checkpointing import frames
from swarm.exec.runtime.claims import ask_node
from swarm.exec.runtime.client_requests import call_watcher, is_traced, return_files, tell_waiting, ticket
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed, missing_object, node_failure, sendable
from swarm.exec.runtime.import_probes import sitecustomize
from swarm.exec.runtime.this_task import RunningTask, was_asked
from swarm.exec.runtime.workspace import locked_opens, windows_defaults
from swarm.exec.runtime.workspace.open_files import open_to_write
from swarm.exec.runtime.workspace.watcher import Watcher
from swarm.trees.changes import Written
from swarm.trees.layout import FOLDERS_VARIABLE, is_within
from swarm.trees.originals import Original
from swarm.trees.walk import listed, walk
from swarm.wire.facts import CANNOT_FETCH, Failure, digest_of
from swarm.wire.live import WARNING
from swarm.wire.messages import ENCODING_RAW, ERROR_TASK, KIND_PROGRAM, KIND_PYTHON
from swarm.workspace import opens
from swarm.workspace.errors import NeedsPrivileges
from swarm.workspace.folder_orders import ORDERS
from swarm.workspace.folders.identity import is_same, shared_places
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.manifest import Header, folder_name_untrusted
from swarm.workspace.packs import manifest_in
from swarm.workspace.paths import TREE_PREFIX, Relocation, scratch_of
from swarm.workspace.tracer_process import TracerProcess, receive, send
from swarm.workspace.writes import Notes

T = TypeVar("T")

_DENIED: Final = os.strerror(errno.EACCES).lower()
_NOT_AWAITED: Final = "the task has ended elsewhere"
"""How a client of 0.5.0 refuses the files of a task that runs again because its result was lost."""
_SETUID: Final = "setuid"
_SIGNALS_S: Final = 0.25


@final
class TaskTree:
    """Starts the watcher. It is also the current directory of functions, as a `WorkFolder` is.

    Its methods raise AttemptFailed when a file cannot arrive, and OSError when the node is at fault.

    Args:
        identity, ahead: of the workspace, and its first pack.
        home: the executor's scratch folder.
        store: of the node.
        fetch: has the node copy objects from its peers, given digests and sizes.

    Attributes:
        root: where the tree is.
        folder: the project in it.
        seen_folder: the path at which tasks see the project, which is the client's if they are traced.
        is_newer: whether the tree has another version than the last task was submitted with.
        is_managed: whether the function itself gathers what it wrote, and handles `NeedsPrivileges`.
        named: the outside paths that the running program names. Where nothing sees it, they count as used.
        unrelocated, notes: as in `Writes`, of the files that were gathered last.
        tracer, watcher: that process, and its id.
        only_job: how the stems of a job's tasks begin, if it cannot be traced or keeps a file open. Others
            need a new executor.
    """

    def __init__(
        self, identity: bytes, ahead: TaskInput, home: Path, store: Path, fetch: Callable[[list[object]], str]
    ) -> None:
        with ahead.open() as file:
            name = folder_name_untrusted(manifest_in(file))
        self.root = home.resolve() / f"{TREE_PREFIX}{identity[:4].hex()}" / name
        self.folder = self.seen_folder = self.root
        self.header, self.is_entered = Header(), False
        self._entrance: tuple[int, os.stat_result] | None = None  # a descriptor of the folder
        self._store, self._fetch, self._returned = store, fetch, home / "returned"
        self._originals: dict[str, Original] | None = None
        self.unrelocated: list[str] = []
        self.notes = Notes({}, {}, [])
        self._version: tuple[str, bytes] | None = None
        self._given: tuple[TaskInput, TaskInput, bool] | None = None
        self.is_newer, self._hooks = False, home / locked_opens.FOLDER
        self._returning, self._return_count = threading.RLock(), 0
        return_files[:] = [self._return_so_far]
        call_watcher[:] = [self._call]
        self._why_unwatched = self._denied = self.only_job = ""
        self._locked: list[str] = []
        self.named: list[str] = []
        self._checks_case = self._is_nested = self._has_ruled_out_tracing = False
        self._has_client_paths = False
        self._own_home: str | None = None  # while tasks have the client's
        self.is_managed = self._may_hold_files = False
        self._unfiltered: ThreadPoolExecutor | None = None
        self._filtered: ThreadPoolExecutor | None = None
        self._unfiltered_id = 0
        self._events = FolderEvents()
        (self._side, side), (self._alarm, alarm) = socket.socketpair(), socket.socketpair()
        self.tracer: Final = TracerProcess(self._become_watcher, side, alarm, keeps_all=True)
        self.watcher: Final = self.tracer.pid
        self._news = select.poll()
        self._news.register(self._alarm, select.POLLIN)
        if self._events.is_complete:
            self._news.register(self._events.descriptor, select.POLLIN)
        threading.Thread(target=self._assist, name="swarm-workspace", daemon=True).start()

    def update(self, ahead: TaskInput, manifest: TaskInput, is_nested: bool) -> None:
        """Bring the tree to the version of the task in progress; `is_nested` if a task has submitted it."""
        self._given, self.is_newer = (ahead, manifest, is_nested), False
        self._build(ahead, manifest, is_nested)

    def catch_up(self, has_inputs: bool) -> None:
        """Give a call what the calls before it have written, if it may depend on them."""
        assert self._given is not None, "`update` comes first"
        (ahead, manifest, is_nested), answer = self._given, b""
        has_inputs = has_inputs and AS_SUBMITTED_VARIABLE not in os.environ
        if has_inputs and self.header.is_live and ticket[0] and not is_nested:
            task = RunningTask(frames[0])
            answer = self._call("newer", task.job, task.number)
        if answer:
            digest = answer if len(answer) == DIGEST_SIZE else digest_of(answer)
            manifest, self.is_newer = TaskInput([digest, ENCODING_RAW, answer, None], self._store), True
        self._build(ahead, manifest, is_nested)
        self.is_newer = bool(answer)

    def _build(self, ahead: TaskInput, manifest: TaskInput, is_nested: bool) -> None:
        job = frames[0][8].partition(".")[0]
        if (job, ahead.digest + manifest.digest) == self._version:
            return
        for given in (ahead, manifest):
            if given.data is None and given.path is not None and not given.path.exists():
                raise AttemptFailed(missing_object(given.path))
        self._version = None
        self.header, lacking = self._call("load", job, ticket[0], ahead, manifest)
        self.folder, self._is_nested = self.root / self.header.layout.project, is_nested
        for one in lacking:
            self._fetch([one])  # what no peer has comes from the client
        self._events.is_complete = self._call("build", job, ahead)
        importlib.invalidate_caches()
        self._relocate()
        if self._why_unwatched:
            self._lock(self._why_unwatched)
        self._version = (job, ahead.digest + manifest.digest)

    def order_listings(self) -> None:
        """Have this Python and those that it starts list folders and read paths as the client does."""
        orders = scratch_of(self.root) / ORDERS
        orders.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileExistsError):
            (orders.parent / "sitecustomize.py").symlink_to(sitecustomize.__file__)
            (orders.parent / f"{sitecustomize.LISTING_MODULE}.py").symlink_to(listing_order.__file__)
        places = [str(orders.parent), os.environ.get("PYTHONPATH")]
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, places))
        listing_order.install(str(orders))
        if self.header.is_of_windows:
            with contextlib.suppress(FileExistsError):
                (orders.parent / f"{listing_order.WINDOWS_MODULE}.py").symlink_to(windows_defaults.__file__)
            windows_defaults.install()

    def watch(self) -> None:
        """Have the opens of all tasks from now on seen, if that is needed and possible."""
        if self.header.is_whole and not self.header.is_watched and frames[0][2] == KIND_PYTHON:
            return  # the functions of a `working_dir` that has arrived whole run at full speed
        if (self._store.parent / ENVIRONMENTS / f"{RunningTask(frames[0]).job}.{_SETUID}.{USED}").exists():
            self._stop_watching()
            return
        try:
            opens.check_support()
            self._unfiltered = ThreadPoolExecutor(1)
            # A thread inherits the filter only when it starts.
            self._unfiltered_id = self._unfiltered.submit(threading.get_ident).result()
            self.tracer.trace_this_thread()
            more = opens.VIEW_ACTIONS if self._can_have_client_paths() else ()
            opens.install_filter((*opens.TREE_ACTIONS, *more), self.header.is_watched or bool(more))
            is_traced[0] = True
            (scratch_of(self.root) / ORDERS).with_name(sitecustomize.TRACED).touch()
        except OSError as error:
            self._unfiltered = None
            self._relocate()  # now that the submitter is known
            self._lock(str(error.strerror))

    def use_client_paths(self) -> None:
        """Let traced tasks find the folders of the workspace where the client has them."""
        if not (self.is_tracing() and self._can_have_client_paths()):
            return
        layout, roots = self.header.layout, self.header.roots.splitlines()
        self._call("translate", True, [one for one in sys.path if "-packages" in one])
        self._has_client_paths = True
        self._relocate()
        if layout.top[:1] not in ("", "/"):  # no program takes the paths of Windows
            return
        _move_settings(Relocation([str(self.root)], layout.top[:-1] if layout.top else roots[0]))
        os.environ[FOLDERS_VARIABLE] = json.dumps([layout.top + name for name in layout.places])
        os.environ["PWD"] = roots[-1] if roots else str(self.seen_folder)
        if layout.top:
            self._own_home = str(Path.home())
            os.environ["HOME"] = layout.home or self._own_home
        # An untraced thread would find no such folder, and the importer would remember that.
        PathFinder.find_spec("__main__", [str(self.seen_folder)])

    def _can_have_client_paths(self) -> bool:
        return bool(self.header.layout.top or (self.header.roots and not self.header.is_of_windows))

    def check_folders(self) -> None:
        """Leave a task to another node if it would not find the added folders here."""
        if self._why_unwatched and self.header.layout.needs_tracing and not shared_places(self.header.layout):
            layout = self.header.layout
            name = layout.shown(next((one for one in layout.places if one != layout.project), layout.project))
            why = f"{CANNOT_FETCH} ({self._why_unwatched})"
            text = f"the task has {name!r} outside its project, but {why}; move it into the project"
            raise AttemptFailed(Failure(ERROR_TASK, "FileUnavailable", sendable(text), "", b""))

    # Functions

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
            self._call("reset", False)
            raise
        if self.is_managed or not self.header.is_in_place:
            return str(min(self._call("reset", self.header.is_whole, False), default=""))
        self.return_changes([])
        return ""

    def return_changes(self, without: list[str]) -> None:
        """Gather what the task has written for the client, except at some paths."""
        originals = self.gather(self._returned, _warn)
        if (self.unrelocated or self.doubts()) and POOL_VARIABLE in os.environ:  # it runs the call at home
            text = f"{[*self.unrelocated, *self.notes.edited][0]!r} would not return as it was written"
            remove_folder(self._returned)
            raise AttemptFailed(Failure(ERROR_TASK, "FileUnavailable", sendable(text), "", b""))
        for path in [self._returned / one for one in without]:
            remove_folder(path) if path.is_dir() and not path.is_symlink() else path.unlink(missing_ok=True)
        originals = {
            name: one for name, one in originals.items() if not any([is_within(name, at) for at in without])
        }
        if originals or self._returned.exists():
            self._originals, was_asked[0] = originals, True  # which ends a range behind this call

    def _has_news(self) -> bool:
        # What is written into a `working_dir` stays, and the warning about it is not worth a walk.
        if not (self._events.is_complete or self.header.is_whole) or self._news.poll(0):
            return True
        return self._checks_case or (bool(self._locked) and (self._hooks / locked_opens.LOG).exists())

    def _return_so_far(self) -> None:
        """End a call of an actor, which keeps what it wrote."""
        with self._returning:
            if self.header.is_in_place and self._has_news():
                self.check()
                originals = self.gather(self._returned, _warn, goes_on=True)
                if originals or self._returned.exists():
                    self._return_count += 1
                    self._upload(originals, True, self._return_count)

    def run_task(self, run: Callable[[], T]) -> T:
        """Run a task, and give the client what it wrote before its outcome is told."""
        is_done = False
        self._may_hold_files |= frames[0][2] != KIND_PROGRAM  # nothing of a command outlives it
        try:
            outputs, is_done = run(), True
        except AttemptFailed as error:
            if frames[0][2] == KIND_PYTHON:
                self.printed(error.failure.message.encode(errors="replace"))
                self.check()
            raise
        finally:
            if self._originals is not None:
                originals, self._originals = self._originals, None
                self._upload(originals, is_done)
        return outputs

    def _upload(self, originals: dict[str, Original], is_done: bool, call: int = 0) -> None:
        task = RunningTask(frames[0])
        try:
            self._returned.mkdir(exist_ok=True)
            about = [task.job, task.number, task.attempt, task.node, is_done, call]
            self._call("upload", self._returned, originals, about)
        except AttemptFailed as error:
            names = [one.name for one in walk(self._returned) if not one.is_folder] or [*originals]
            text = f"the changes to {listed(names) or 'folders'} are not saved: {error.failure.message}"
            if not is_done or error.failure.message.startswith(_NOT_AWAITED):
                _warn(text)
            else:
                raise AttemptFailed(Failure(ERROR_TASK, "StorageError", sendable(text), "", b"")) from None
        finally:
            remove_folder(self._returned)

    # Programs and scripts

    def run_program(self, run: Callable[[], T], say: Callable[[int, bytes], None]) -> T:
        """Run a program or script in the tree, which is restored afterwards."""
        is_command = frames[0][2] == KIND_PROGRAM
        try:
            if is_command and self._filtered is None and self.is_tracing():
                self._filtered = ThreadPoolExecutor(1)
                self._filtered.submit(int)  # it has to start from this thread
            if self._unfiltered and (is_command or self._why_unwatched):
                running = self._unfiltered.submit(run)
                while not wait([running], _SIGNALS_S).done:
                    pass  # a signal that another thread has taken is handled only when this one wakes
                return running.result()
            return run()
        except NeedsPrivileges as obstacle:
            say(2, os.fsencode(f"swarm: starting again with the files sent ahead, as {obstacle}\n"))
            self._call("reset", False)
            self._stop_watching()
            self.check_folders()
            return self.run_program(run, say)
        finally:
            self._call("reset", False)

    def is_locked(self) -> bool:
        """Return whether hooks in Python stand in for a tracer that this node cannot have."""
        return bool(self._why_unwatched)

    def is_tracing(self) -> bool:
        """Return whether the system calls of programs are seen."""
        return self._unfiltered is not None and not self._why_unwatched

    def traced(self, work: Callable[..., T], *arguments: object) -> T:
        """Call a function that starts a process, or uses paths as the task means them."""
        if self._filtered is None or self._why_unwatched or threading.get_ident() != self._unfiltered_id:
            return work(*arguments)
        return self._filtered.submit(work, *arguments).result()

    def untraced(self, work: Callable[..., T], *arguments: object) -> T:
        """Call a function that opens no file of the tree, without a stop for the tracer at each path."""
        if self._unfiltered is None or self._why_unwatched or threading.get_ident() == self._unfiltered_id:
            return work(*arguments)
        return self._unfiltered.submit(work, *arguments).result()

    def overlay(self, method: str, *arguments: object) -> Any:
        """Call a method of the `swarm.workspace.steps.overlay.Overlay` of a graph's job."""
        return self._call("overlay", method, *arguments)

    def undo_changes(self) -> list[str]:
        """Restore the tree, and return the visible files that the task had written."""
        return list(self._call("reset", False))

    def adopt(self, digests: dict[str, bytes] | None = None) -> None:
        """Let what was put into the tree count as given to the task, with the known digests by path."""
        self._call("adopt", digests or {})

    def gather(
        self, target: Path, warn: Callable[[str], object], goes_on: bool = False
    ) -> dict[str, Original]:
        """Move what the task wrote into a folder, and return the versions that it had."""
        open_files = open_to_write() if self.header.is_in_place and self._may_hold_files else None
        originals, warnings, self.unrelocated, self.notes, holds_files = self._call(
            "gather", target, goes_on, open_files, relocated.outward
        )
        if holds_files:  # they are never replaced, so another job would not see its own version
            self._reserve()
        for line in warnings:
            warn(line)
        return dict(originals)

    def doubts(self) -> dict[str, str]:
        """Return a doubt for `pack_originals` if this node cannot trace and has replaced a path in a file."""
        node, edited = os.environ.get(NODE_VARIABLE, "a node"), self.notes.edited
        return {"": f"{node} had to replace a path in {edited[0]!r}"} if edited and self.is_locked() else {}

    def printed(self, data: bytes) -> bytes:
        """Return a task's output as the client is to see it, and notice a complaint about a locked file."""
        for line in os.fsdecode(data).splitlines() if self._locked else ():
            if _DENIED in line.lower() and not self._denied:
                named = [name for name in self._locked if name.rpartition("/")[2] in line]
                self._denied = max(named, key=lambda name: (name in line, len(name)), default="")
        return relocated.outward[0].printed(data) if relocated.outward else data

    def check(self) -> None:
        """Fail the task if it has needed a file that could not arrive."""
        name, self._denied = self._denied, ""
        if self._locked and (log := self._hooks / locked_opens.LOG).exists():
            inodes = list(map(int, log.read_bytes().split()))
            log.unlink()
            name = self._call("placeholder_among", inodes) or name
        with contextlib.suppress(BlockingIOError):
            self._alarm.recv(4096, socket.MSG_DONTWAIT)
        if misses := self._call("check", self._take_untraced_uses()):
            progress_reporting.note(misses)
        if name:
            # A task that rules out tracing by itself fares no better elsewhere.
            why = "it cannot arrive on demand" if self._has_ruled_out_tracing else CANNOT_FETCH
            self._call("refuse", name, f"{why}: {self._why_unwatched}")

    def written(self, tails: Path) -> dict[str, Written | None]:
        """Return what `written_so_far` does; any thread may call it."""
        return dict(self._call("written", tails))

    # The watcher

    def _relocate(self) -> None:
        """Decide which paths are replaced in what tasks are given, and in what they return."""
        roots, is_nested, layout = self.header.roots.splitlines(), self._is_nested, self.header.layout
        self.seen_folder = self.folder
        if self._has_client_paths and layout.top[:1] not in ("", "/"):
            top = layout.top[:-1]
            relocated.inward[:] = [Relocation([top, top.replace("/", "\\")], str(self.root))]
            relocated.outward[:] = [Relocation([str(self.root)], top)]
            return
        if self._has_client_paths:
            self.seen_folder = Path(layout.top + layout.project if layout.top else roots[0])
            # A script on a node that cannot trace gives its tasks the path of its own tree.
            relocated.inward[:] = [Relocation([], str(self.folder), True)] if is_nested else []
            relocated.outward[:] = (
                [Relocation([str(self.folder)], str(self.seen_folder))] if is_nested else []
            )
            return
        # A script that sees the very folder needs no other paths. The files of a map must reach its results.
        may_share = not (self.header.is_in_place or submitter().is_reviewed)
        if roots and may_share and is_same(roots[0], self.header.inode):
            roots = []
        forms = [str(self.folder), json.dumps(str(self.folder))[1:-1]]
        relocated.inward[:] = [Relocation(roots, str(self.folder), is_nested)] if roots or is_nested else []
        relocated.outward[:] = [Relocation(forms, roots[0])] if roots else []

    def _reserve(self) -> None:
        self.only_job = f"{RunningTask(frames[0]).job}."

    def _stop_watching(self) -> None:
        self._reserve()
        self._has_ruled_out_tracing = True
        if self._has_client_paths:
            self._call("translate", False, [])
            self._has_client_paths = False
            self._relocate()
            for name in (FOLDERS_VARIABLE, "PWD"):
                os.environ.pop(name, None)
            if self._own_home is not None:
                os.environ["HOME"] = self._own_home
            for relocation in relocated.inward:
                _move_settings(relocation)
        self._lock("the task starts a setuid program or a debugger")

    def _lock(self, reason: str) -> None:
        self._why_unwatched, self._locked = reason, self._call("lock")
        if self._locked:
            node = os.environ.get(NODE_VARIABLE, "this node")
            text = (
                f"{node} cannot fetch files on demand ({reason}), so tasks cannot read {listed(self._locked)}"
            )
            if not opens.obey_modes():
                raise AttemptFailed(node_failure(f"{text}; run the node as an ordinary user"))
            _warn(text)
        above = self.root.parent
        self._checks_case = self.header.folds_case and not above.with_name(above.name.upper()).exists()
        if not self._hooks.exists():
            self._hooks.mkdir(parents=True)
            if self.header.is_in_place:
                (self._hooks / locked_opens.TREE).symlink_to(self.root)
            if self._checks_case:
                (self._hooks / locked_opens.MISSES).touch()
            (self._hooks / "sitecustomize.py").symlink_to(locked_opens.__file__)
            places = [str(self._hooks), os.environ.get("PYTHONPATH")]
            os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, places))
            if self._locked or self._checks_case or self.header.is_in_place:
                locked_opens.install(str(self._hooks))
            (self._hooks / locked_opens.MISSES).touch()  # for the Pythons that tasks start

    def _take_untraced_uses(self) -> list[str]:
        """Return the paths that Python has missed or listed, and those that a program's text names."""
        paths, self.named = self.named, []
        if not self._why_unwatched:
            return []
        log = self._hooks / locked_opens.MISSES
        logged = list(dict.fromkeys(os.fsdecode(log.read_bytes()).split("\0")[:-1]))
        log.write_bytes(b"")
        # Another node may find a name in the case in which the client's disk does.
        missed = [one for one in logged if one[-1] != "/"] if self._checks_case else []
        if missed and (reason := self._call("why_misspelled", missed)):
            raise AttemptFailed(node_failure(sendable(reason)))
        return paths + logged

    def _call(self, method: str, *arguments: object) -> Any:
        try:
            with self._returning:
                return self.tracer.call(method, *arguments)
        except NeedsPrivileges:
            if frames[0][2] == KIND_PYTHON and not self.is_managed:
                self._restart_unwatched()
            raise
        except SwarmError as error:
            failure = Failure(ERROR_TASK, type(error).__name__, sendable(str(error)), "", b"")
            raise AttemptFailed(failure) from None

    def _restart_unwatched(self) -> NoReturn:
        """End this executor, whose filter cannot be removed. The task's next one here does without."""
        mark_used(self._store, RunningTask(frames[0]).job, _SETUID)
        os.write(2, f"swarm: setuid and ptrace need {opens.WATCH_VARIABLE}=0; starting again\n".encode())
        os._exit(1)

    def _assist(self) -> None:
        with contextlib.suppress(EOFError, OSError):
            while True:
                match receive(self._side):
                    case (str(waiting), bool(is_away)):
                        tell_waiting(waiting, is_away)
                    case list(question):
                        send(self._side, ask_node[0](question))
                    case Warning() as warning:
                        _warn(str(warning))
                    case NeedsPrivileges() if frames[0][2] == KIND_PYTHON and not self.is_managed:
                        self._restart_unwatched()
                    case failure if frames[0][2] == KIND_PYTHON:  # an actor or a service may never end
                        os.write(2, os.fsencode(f"swarm: {failure}\n"))
                    case _:
                        pass
        os._exit(1)

    def _become_watcher(self, calls: socket.socket, side: socket.socket, alarm: socket.socket) -> None:
        self._side.close()
        Watcher(self.root, self._events, self._store, side, alarm).serve(calls)


def _move_settings(relocation: Relocation) -> None:
    """Replace paths in the variables and the import path of this process."""
    os.environ.update({name: relocation.text(value) for name, value in os.environ.items()})
    sys.path[:] = map(relocation.text, sys.path)


def _warn(text: str) -> None:
    progress_reporting.note(WARNING + text)
