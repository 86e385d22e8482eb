"""The watcher itself: it joins its parts, and records what the system calls of each task have used."""

from __future__ import annotations

import contextlib
import errno
import glob
import os
import socket
import stat
from collections import ChainMap
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.missed_files import PLACEHOLDER, MissNotes, missed_note
from swarm.exec.ipc.node_requests import is_stop_announced
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.watcher.call_observer import CallObserver, shared_byte
from swarm.exec.runtime.watcher.confined_calls import ConfinedCalls
from swarm.exec.runtime.watcher.followed_files import FollowedFiles
from swarm.exec.runtime.watcher.repository import answer_git
from swarm.exec.runtime.watcher.task_changes import TaskChanges
from swarm.exec.runtime.watcher.task_view import TaskView
from swarm.exec.runtime.watcher.transfers import ClientAccess, Transfers
from swarm.exec.runtime.watcher.variable_uses import VariableUses
from swarm.exec.runtime.watcher.verdicts import Verdicts
from swarm.exec.runtime.watcher.workspace_files import WorkspaceFiles
from swarm.exec.runtime.workspace.outside_files import OutsideFiles
from swarm.exec.runtime.workspace.trace_server import TraceServer
from swarm.wire.codec import pack
from swarm.workspace.errors import ClientGone, FileUnavailable
from swarm.workspace.file_return import FileReturn
from swarm.workspace.findings import DIFFERENT, REPOSITORY
from swarm.workspace.folders.identity import is_same
from swarm.workspace.folders.view import ANCESTORS
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.manifest import Entry, Header
from swarm.workspace.observations import Observations
from swarm.workspace.observer import Begun, TaskObserver, installation
from swarm.workspace.opens import LIST, LOOK, OPEN, RUN, Request
from swarm.workspace.paths import scratch_of
from swarm.workspace.source import MISSED
from swarm.workspace.steps.listings import Listings
from swarm.workspace.steps.uses import TreeUses, Uses
from swarm.workspace.tracing.trace import Trace


@final
class Watcher(TraceServer):
    """The executor calls the public methods, also those of the parts.

    Args:
        root, events: of the tree.
        store: of the node.
        variables: of the tasks' environment.
        side: the socket to the executor's thread.
        alarm: gets a byte when :meth:`check` has something to tell.

    Attributes:
        transfers, files, view, changes, confined: the parts.
    """

    _observer: TaskObserver

    def __init__(
        self,
        root: Path,
        events: FolderEvents,
        store: Path,
        variables: Mapping[str, str],
        side: socket.socket,
        alarm: socket.socket,
        access: ClientAccess,
    ) -> None:
        super().__init__(store.parent)
        self._shared = store.parent / ENVIRONMENTS
        beside = map(scratch_of(root).joinpath, ("environment", "returned", ANCESTORS))
        own = tuple(
            [f"{form}/" for path in (*beside, store, self._shared) for form in {path, path.resolve()}]
        )
        self.transfers: Final = Transfers(access, self._tracer, self._shared, side, self._is_stopped)
        self.files: Final = WorkspaceFiles(root, events, store, variables, self.transfers)
        self.view: Final = TaskView(self.files, store.parent, own)
        self.changes: Final = TaskChanges(self.files, own)
        self.confined: Final = ConfinedCalls(
            self._tracer, self.files, self.view, self.changes, self.transfers, self.forget_observations
        )
        self._store = store
        self._followed: FollowedFiles | None = None
        self._refusal: FileUnavailable | None = None  # of all later functions, which may keep what was read
        self._harmless: set[str] = set()  # patterns at which the client has nothing
        self._tree = self.files.tree
        self._alarm = alarm
        self._notes = MissNotes()
        self._listings: Listings | None = None  # of a command that is no step
        self._of_command: TaskObserver | None = None
        self._skipped = (*installation(), *own)
        self._call: CallObserver | None = None
        self._stops_early = False
        self._variables: VariableUses | None = None
        self._observer = TaskObserver(self._tree.root, self._skipped)

    def load(
        self, job: str, ticket: bytes, first: TaskInput, manifest: TaskInput
    ) -> tuple[Header, FileReturn, list[object]]:
        """Do `WorkspaceFiles.load`, and also return the manifest's header, and how files return."""
        is_new = job != self.files.job
        lacking = self.files.load(job, ticket, first, manifest)
        self.forget_observations()
        header = self.files.header
        if is_new:
            self._harmless.clear()
        has_paths = header.roots or header.why_partial or not header.is_live
        if (is_new or self._outside is None) and header.home and has_paths:
            ask = Verdicts(self.transfers, self._store, job, header.inode).of
            self._outside = OutsideFiles(self.view.surroundings(), ask, header.cure, _beside(header))
            self._refusal = None
        if is_new:
            self._follow_libraries(header)
        self._tracer.pass_libraries(
            self._tree.root,
            *header.roots.splitlines(),
            *[header.layout.top + name for name in header.layout.places],
            packages=str(self._shared),
        )
        return header, self.files.file_return, lacking

    def _follow_libraries(self, header: Header) -> None:
        if self._followed is not None:
            self._followed.close()
        scratch = scratch_of(self._tree.root)
        self._followed = FollowedFiles(self.transfers, self._store, scratch, header) if header.home else None

    def _is_followed(self, request: Request | None) -> bool:
        """Lead a call for a library's file to the client's version. A pool has it confirmed instead."""
        if request is None or self._followed is None or self.confined.is_pool:
            return False
        return self.view.is_translating() and self._followed.redirect(request)

    def adopt(self, digests: Mapping[str, bytes]) -> None:
        """Let what the executor has put into the tree, and has looked for, not count as a program's doing."""
        self._scratch = scratch_of(self._tree.root)
        self._listings = Listings(self._tree.root, is_literal=True)
        self.changes.reset(keeps_changes=True, known=digests)
        self.forget_observations()

    def end_command(self) -> tuple[Trace, Observations]:
        self._of_command = self._observer
        self._stops_early = False
        self._note_moves()
        return super().end_command()

    def _note_moves(self) -> None:
        """Have the client judge the files that the work, which has ended, has moved out of its folder."""
        if self._outside is not None:
            self._outside.around.note_moved(self.changes.moved.take_moved())

    def uses_of(self, observed: Observations) -> Uses:
        """Return what the run that has ended has found in the tree."""
        steps = self.files.steps
        listings = self._listings
        if steps is not None:
            listings = steps.listings
            steps.listings = Listings(self._tree.root)
        return TreeUses(self._tree, self.files.header.layout, steps).of_run(observed, listings)

    def uses_of_command(self, observed: Observations) -> tuple[Uses, Begun, list[str]]:
        """Do :meth:`uses_of` for a command; also return what it has created, and has read again."""
        assert self._of_command is not None, "a command has ended"
        return self.uses_of(observed), self._of_command.begun(), self._of_command.read_back()

    def take_observations(self, skipped: tuple[str, ...] | None) -> tuple[Observations, str, str]:
        """Return the record so far, the tree's root and the node's home, and begin a full record."""
        last = self._observer
        self._observer = TaskObserver(self._tree.root, self._skipped if skipped is None else skipped, True)
        seen = last.observations(self._tree.entries)
        is_complete = seen.is_complete and last.is_full and not self._tree.is_locked
        is_complete &= self.files.header.is_watched  # else io_uring is allowed
        return seen._replace(is_complete=is_complete), self._tree.root, self._node_home

    def take_call(self, activity: Path, search_path: list[str]) -> tuple[Trace, Observations, Begun] | None:
        """Return what the executor has done since it last asked, None at first; see `CallObserver`."""
        last, root, trace = self._call, Path(self._tree.root), self._tracer.recorder.end()
        byte = shared_byte(activity) if last is None else last.activity
        self._call = CallObserver(self._observer_for(str(root)), byte, Path(self._node_home))
        folder = root / self.files.header.layout.project
        self._tracer.recorder.begin(str(scratch_of(root)), str(folder), self._on_node(search_path), False)
        if last is None:
            return None
        trace = last.paths.with_paths(trace._replace(effect=last.effect()))
        return trace, last.paths.observations(self._tree.entries), last.paths.begun()

    def watch_variables(self, names: Collection[str], secrets: Collection[str]) -> None:
        """Stop work that needs one of some variables; see `VariableUses`."""
        self._variables = VariableUses(self._tree.root, names, secrets)

    def stop_early(self, is_wanted: bool) -> None:
        """Stop the next program at its first lack, before it prints what a run at home would not."""
        self._stops_early = is_wanted

    def absent_programs(self, names: list[str]) -> list[str]:
        """Do `OutsideFiles.absent_programs`. Work that is aimed at nodes has only theirs."""
        return names if self._outside is None else self._outside.absent_programs(names)

    def observations_of(self, paths: TaskObserver, listings: Listings) -> Observations:
        """Return those of a call that an untraced executor has recorded by itself."""
        if self.files.steps is not None:
            self.files.steps.listings = listings
        return paths.observations(self._tree.entries)

    def forget_observations(self) -> None:
        """Begin a record of misses."""
        if self.view.home is not None:
            self.view.home.record_size()
        self._observer = self._observer_for(self._tree.root)

    def _observer_for(self, _folder: str, /) -> TaskObserver:
        header = self.files.header
        is_partial = header.is_live and bool(header.why_partial)
        return TaskObserver(self._tree.root, self._skipped, layout=header.layout, is_partial=is_partial)

    def _entries(self) -> Mapping[str, Entry]:
        return self._tree.entries

    def check(self, untraced: list[str]) -> str:
        """Raise why the task in progress must fail, once; else return the note about its misses, or ""."""
        self.raise_failure()
        if self._observer.is_full:  # whoever has asked for that judges the misses
            return ""
        for path in untraced:  # as in `locked_opens.MISSES`
            self._observer.note(Request.of_python(LIST if path[-1] == "/" else LOOK, os.path.normpath(path)))
            # The note below leaves out hidden names that were missed.
            if self._outside is not None and (os.path.isfile(path) or "/." in path):  # noqa: PTH113
                self._outside.around.note(Request.of_python(OPEN, path), False, self._is_pool())
        header = self.files.header
        # With what earlier steps have removed, and what has appeared on the client's own node.
        known = ChainMap(self._tree.entries, self.files.manifest.entries, self.files.outdated)
        patterns = list(self._observer.lacking(self._node_home, known))
        self.forget_observations()
        for root in [header.layout.top[:-1]] if header.layout.top else header.roots.splitlines()[:1]:
            patterns = [
                one if one.startswith(("/", "~/")) else f"{glob.escape(root)}/{one}" for one in patterns
            ]
        if self._outside is not None and not self.confined.is_pool:
            self._note_moves()
            self._refuse_functions(self._outside)
        cure = f"to send {PLACEHOLDER}, {header.cure}" if header.is_whole else header.cure
        cure = cure.replace("{!r}", "'{}'").replace("{}", PLACEHOLDER)
        if header.is_live and header.home and self.transfers.ticket and not self.confined.is_pool:
            self._refuse_misses(patterns, cure)
        if self._outside is not None:
            patterns += self._outside.patterns
            self._outside.patterns.clear()
        return self._notes.note(self.files.job, patterns, cure)

    def _refuse_misses(self, patterns: list[str], cure: str) -> None:
        """Fail a task that has done without a file which the client has, and the workspace does not list."""
        header = self.files.header
        inside = tuple([f"{glob.escape(root)}/" for root in header.roots.splitlines()])
        outside = [one for one in patterns if "/../" in one or not one.startswith(inside)]
        asked = [one for one in outside if one not in self._harmless]
        if not asked:
            return
        request = pack([header.inode, missed_note(asked, "a node", cure)])
        with contextlib.suppress(ClientGone):  # the job's log has the note
            if why := self.transfers.ask_client(MISSED, request, "the files that it has looked for"):
                error = FileUnavailable(os.fsdecode(why))
                # The client's own node finds what lies at an absolute path.
                error.is_of_node = all([one.startswith(("/", "~/")) for one in asked])
                raise error
            self._harmless.update(asked)

    def _refuse_functions(self, outside: OutsideFiles) -> None:
        """Fail a function that has used the wrong files, since no leader reviews it."""
        for finding, verdict in outside.confirm().items():
            if verdict == DIFFERENT:
                self._refusal = outside.error_for(finding)
                self._refusal.is_of_node = not outside.around.has_connected
                if finding.is_moved:
                    self.changes.moved.undo()
        if self._refusal is not None:
            outside.patterns.clear()
            self._raise_alarm()  # for the next function too
            raise self._refusal

    def _is_pool(self) -> bool:
        return self.confined.is_pool

    def _on_node(self, search_path: list[str]) -> list[str]:
        return self.view.on_node(search_path)

    def _answer(self, request: Request | None) -> int | None:
        result = None if self._is_followed(request) else self.view.answer(request)
        if result is None and request is not None and REPOSITORY in request.given:
            result = self._answer_git(request)
        if self._variables is not None and request is not None:
            self._variables.check(request, self._tracer.recorder.is_of_executor(request.pid))
        return result

    def _answer_git(self, request: Request) -> int | None:
        if self._outside is None or self.confined.is_pool or self._tracer.recorder.is_probing(request.pid):
            return None
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the caller has died
            return answer_git(request, self.files, self._outside.differs)
        return None

    def _judge(self, request: Request | None) -> int | None:
        if self.confined.confinement is not None:
            return self.confined.judge(self.confined.confinement, request)
        if self.confined.refusal is not None and (request is None or request.pid != os.getppid()):
            return -errno.EIO  # a thread of the refused task
        had_news = self._has_news()
        result = super()._judge(request)
        listings = self._listings if self.files.steps is None else self.files.steps.listings
        if listings is not None and request is not None and request.action == LIST:
            listings.note_listing(request.pid, request.path)
        elif listings is not None and request is not None:
            listings.note_path(request.pid, request.given, request.action == OPEN)
        if not had_news and self._has_news():
            self._raise_alarm()
        return result

    def _note(self, request: Request | None) -> bool:
        try:
            is_harmless = super()._note(request)
            if self._stops_early and request is not None:
                self._stop_if_doubtful(request)
        except FileUnavailable as error:
            if self._stops_early:
                error.lack = f"the work runs on this computer, since {error}"
            raise
        if request is not None and not is_harmless:
            self.changes.moved.note(request)
        if self._call is not None:
            self._call.note(request, is_harmless)
        return is_harmless

    def _stop_if_doubtful(self, request: Request) -> None:
        outside, recorder = self._outside, self._tracer.recorder
        if outside is None or not outside.may_go_home or recorder.is_of_executor(request.pid):
            return
        if request.action in (LOOK, RUN) and not recorder.is_probing(request.pid):
            if (name := recorder.absent_program(request)) and not outside.absent_programs([name]):
                raise FileUnavailable(f"it needs the program {name!r}; install that on the other nodes")
        for finding, verdict in outside.confirm().items() if outside.around.has_news else ():
            if verdict == DIFFERENT:
                raise outside.error_for(finding)

    def _has_news(self) -> bool:
        """Return whether :meth:`check` has something to look at."""
        is_outside = self._outside is not None and self._outside.around.has_news and not self.confined.is_pool
        return is_outside or (self._observer.has_news and not self._observer.is_full)

    def _fail(self, error: Exception) -> None:
        if self._failure is None:
            self._failure = error
            self._raise_alarm()
        self.transfers.tell(error)

    def _raise_alarm(self) -> None:
        with contextlib.suppress(BlockingIOError):
            self._alarm.send(b".", socket.MSG_DONTWAIT)

    def _is_stopped(self) -> bool:
        return self._scratch is not None and is_stop_announced(self._scratch)


def _beside(header: Header) -> tuple[str, ...]:
    """Return that argument of `OutsideFiles`. The node's home and its public folders keep their meaning."""
    with contextlib.suppress(OSError, IndexError):
        parent = Path(root := header.roots.splitlines()[0]).parent
        is_public = parent.stat().st_mode & stat.S_IWOTH
        if not (is_public or Path.home().is_relative_to(parent) or is_same(root, header.inode)):
            return (f"{parent}/",)
    return ()
