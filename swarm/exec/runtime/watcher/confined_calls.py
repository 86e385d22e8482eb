"""The watcher's side of `swarm.adapter.confinement`, whose functions have the names of these methods."""

from __future__ import annotations

import errno
import os
import signal
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.core.errors import SwarmError
from swarm.exec.isolation.killing import kill_descendants
from swarm.exec.isolation.usage import process_tree
from swarm.exec.runtime.watcher.task_changes import TaskChanges
from swarm.exec.runtime.watcher.task_view import TaskView
from swarm.exec.runtime.watcher.transfers import Transfers
from swarm.exec.runtime.watcher.workspace_files import WorkspaceFiles
from swarm.exec.runtime.workspace.open_files import OpenFiles, held_among, open_in
from swarm.trees.descriptors import inode_of
from swarm.wire.codec import pack
from swarm.workspace.errors import (
    CHANGED,
    FileUnavailable,
    NeedsPrivileges,
    Outdated,
    Refused,
)
from swarm.workspace.findings import Finding
from swarm.workspace.manifest import WITHHELD
from swarm.workspace.observations import Footprint, Observations
from swarm.workspace.opens import UNKNOWN, VIEW_ACTIONS, Request
from swarm.workspace.paths import scratch_of
from swarm.workspace.source import EXISTING
from swarm.workspace.tracer import Tracer
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    from swarm.workspace.confinement import Confinement

_STOP_INTERVAL_S: Final = 0.05
_STOP_COUNT: Final = 100


@final
class ConfinedCalls:
    """Judges the calls of a pool.

    Args:
        on_end: is called when a confinement ends.

    Attributes:
        confinement: the present one, None between them.
        is_pool: whether the executor is a pool's worker.
        refusal: why the last one has stopped its task, if it has.
    """

    def __init__(
        self,
        tracer: Tracer,
        files: WorkspaceFiles,
        view: TaskView,
        changes: TaskChanges,
        transfers: Transfers,
        on_end: Callable[[], None],
    ) -> None:
        self.confinement: Confinement | None = None
        self.refusal: Exception | None = None
        self._tracer = tracer
        self._files = files
        self._tree = files.tree
        self._view = view
        self._changes = changes
        self._transfers = transfers
        self._on_end = on_end
        self._of_imports: set[Finding] = set()
        self.is_pool = False
        self._stop_signal = 0

    def divert_caches(self) -> None:
        """Keep libraries' caches out of the node's home."""
        self._view.spared_home()
        self.is_pool = self._changes.are_calls_reported = True

    def path_to_top(self) -> str:
        """Return the path from the project to where the names of a footprint begin."""
        return self._files.header.layout.own_name(".")

    def begin(
        self,
        allows_network: bool,
        stop_signal: int,
        libraries: list[str],
        search_path: list[str],
        temporary: str,
    ) -> str:
        """Confine the executor, and return the folder that is its home from now on, "" if that stays."""
        from swarm.workspace.confinement import Confinement  # only pools need it

        header = self._files.header
        node = self._view.spared_home()
        home = ""
        if self._view.is_translating() and not (node.alias or header.layout.top or header.is_of_windows):
            node.alias = home = header.home
        around = self._view.surroundings()
        self._of_imports.update(around.findings())  # all later calls may depend on these
        search_path = self._view.on_node(search_path)
        around.begin(self._view.on_node(libraries), search_path, temporary)
        processes = partial(process_tree, os.getppid())
        self.confinement = Confinement(self._tree, around, allows_network, processes, self._exist_on_client)
        self.refusal = None
        self._stop_signal = stop_signal
        root = Path(self._tree.root)
        self._tracer.recorder.begin(
            str(scratch_of(root)), str(root / header.layout.project), search_path, False
        )
        return home

    def end_setup(self) -> Observations:
        """Return what was observed so far, and let the present children stay."""
        assert self.confinement is not None, "`begin` comes first"
        self._tracer.recorder.keep_children()
        return self.confinement.observations()

    def inodes_of(self, names: list[str]) -> list[tuple[int, int]]:
        """Return the device and inode of those of some files that exist."""
        paths = [Path(self._tree.root, name) for name in names]
        return [inode_of(path.stat()) for path in paths if path.exists()]

    def end(self, open_files: OpenFiles) -> Footprint | Exception:
        """Return what the executor has done since :meth:`begin`, or what has stopped it."""
        confinement, self.confinement = self.confinement, None
        assert confinement is not None, "`begin` comes first"
        self._on_end()
        if written := confinement.written():
            open_files = self._changes.with_those_of_children(open_files)
        trace = self._tracer.recorder.end(
            lambda pid: bool(written and held_among(self._tree.root, written, open_in([pid], {})))
        )
        trace = trace if self._stop_signal else Trace()
        try:
            if self.refusal is not None:
                return self.refusal
            footprint = confinement.footprint(held_among(self._tree.root, written, open_files), trace)
        except Refused as error:
            return error
        self._of_imports.update([finding for finding in footprint.outside if finding.is_fonts])
        return footprint._replace(outside=(*footprint.outside, *self._of_imports))

    def judge_reported(self, request: Request) -> Exception | None:
        """Return why a call that an untraced executor is about to make must not go on."""
        if self.confinement is not None:
            self.judge(self.confinement, request, is_traced=False)
        return self.refusal

    def judge(self, confinement: Confinement, request: Request | None, is_traced: bool = True) -> int | None:
        """Answer a system call of the confined task; stop the task if it must not make it."""
        try:
            if request is not None and request.action == UNKNOWN:
                if self._tracer.recorder.is_probing(request.pid):
                    return None
                raise Refused(f"it uses the system call {request.name}")  # whose effect may be lasting
            result = self._view.answer(request) if is_traced and request else None
            if request is None or request.action not in VIEW_ACTIONS:
                confinement.judge(request)
            if request is not None:
                self._changes.moved.note(request)
        except (SwarmError, OSError) as error:
            if self.refusal is None:
                self.refusal = self._as_refusal(error)
                threading.Thread(target=self._interrupt, args=(confinement,), daemon=True).start()
            kill_descendants(os.getppid(), [os.getpid()])
            return -errno.EIO
        return result

    def _as_refusal(self, error: Exception) -> Exception:
        if isinstance(error, FileUnavailable) and error.reason == CHANGED:
            return Outdated(f"it uses {error.name!r}, which changes while it runs")
        if isinstance(error, FileUnavailable) and error.reason in WITHHELD.values():
            name, cure = self._tree.content.cure(error.name)
            return Refused(f"it uses {name!r}, which is {error.reason}; {cure}")
        is_of_task = isinstance(error, NeedsPrivileges) or (
            isinstance(error, FileUnavailable) and not error.name
        )
        return Refused(str(error)) if is_of_task else error

    def _interrupt(self, confinement: Confinement) -> None:
        """End a refused task, which may catch every error and try again."""
        executor = os.getppid()
        for number in [*[self._stop_signal] * _STOP_COUNT, signal.SIGKILL]:
            if self.confinement is not confinement:
                return
            os.kill(executor, number)
            time.sleep(_STOP_INTERVAL_S)

    def _exist_on_client(self, names: list[str]) -> list[bool]:
        request = pack([self._files.header.inode, list(map(os.fsencode, names))])
        return list(map(bool, self._transfers.ask_client(EXISTING, request, "a look at its files")))
