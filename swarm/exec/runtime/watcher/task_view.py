"""What a task finds at a path: the tree where the client has its folders, and the node's files elsewhere."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable
from pathlib import Path
from typing import Final, final

from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.watcher.late_version import CallMark
from swarm.exec.runtime.watcher.workspace_files import WorkspaceFiles
from swarm.workspace.folders.node_home import NodeHome
from swarm.workspace.folders.several import SeveralFolders
from swarm.workspace.folders.single import SingleFolder
from swarm.workspace.folders.view import ClientView
from swarm.workspace.opens import VIEW_ACTIONS, Request
from swarm.workspace.paths import real_path, scratch_of
from swarm.workspace.surroundings import Surroundings

_OF_SYSTEM: Final = ("/dev/", "/proc/", "/sys/")


@final
class TaskView:
    """Translates the paths of system calls, and fills the files at which they arrive.

    Args:
        node_home: holds the folders of all work.
        own: those that swarm keeps for the executor, each with a slash at its end.

    Attributes:
        home: stands in where ``~`` is not meant for the node; None until that is needed.
    """

    def __init__(self, files: WorkspaceFiles, node_home: Path, own: tuple[str, ...]) -> None:
        self.home: NodeHome | None = None
        self._files = files
        self._node_home = node_home
        self._own = own
        self._client: ClientView | None = None
        self._around: Surroundings | None = None
        self._outside_path: tuple[ClientView, list[str]] | None = None
        self._catch_up: Callable[[], None] | None = None

    def translate(self, libraries: list[str]) -> None:
        """Let tasks use the client's paths, given the folders of the node's packages."""
        own = [str(self._node_home.resolve()), str(self._node_home), *libraries]
        header = self._files.header
        tree = self._files.tree
        if header.layout.top:
            rules = SeveralFolders(tree.root, header.layout, own, header.inode, self.spared_home())
            self._client = ClientView(tree.root, [header.layout.top], rules)
        else:
            is_outdated = None if self._files.submitted is None else self._files.is_outdated
            folder = SingleFolder(tree, header, self._files.file_return, own, self._divert, is_outdated)
            self._client = ClientView(tree.root, folder.tops, folder)

    def follow_marks(self, path: Path, first: TaskInput, ticket: bytes, store: Path) -> None:
        """Do `CallMark.update` before a call's first use of a path, for the job of the present version."""
        self._catch_up = functools.partial(CallMark(path).update, self._files, first, ticket, store)

    def stop_translating(self) -> None:
        """Undo that."""
        self._client = self.home = None

    def is_translating(self) -> bool:
        """Return whether tasks use the client's paths."""
        return self._client is not None

    def spared_home(self) -> NodeHome:
        """Return :attr:`home`, which is used from now on."""
        self.home = self._owners_home
        return self.home

    def surroundings(self) -> Surroundings:
        """Return the record of what tasks use outside the tree."""
        header = self._files.header
        roots = [*header.roots.splitlines(), *[header.layout.top + name for name in header.layout.places]]
        root = self._files.tree.root
        self._around = self._around or Surroundings(
            root, scratch_of(root), self._own, self._owners_home, roots, str(self._node_home)
        )
        return self._around

    @functools.cached_property
    def _owners_home(self) -> NodeHome:
        overlay = self._node_home.resolve() / ENVIRONMENTS / "caches"
        return NodeHome(overlay, [str(self._node_home), str(scratch_of(self._files.tree.root))])

    def on_node(self, search_path: list[str]) -> list[str]:
        """Return the folders to which those of a task's search path lead."""
        if self._client is None or self._outside_path == (self._client, search_path):
            return search_path
        places = list(map(self._client.on_node, search_path))
        if places == search_path and not self._files.header.layout.top:  # as for each command of a map
            self._outside_path = (self._client, search_path)
        return places

    def answer(self, request: Request | None) -> int | None:
        """Make the file of a call ready; return the call's result, or None to let it go on."""
        if self._catch_up and (request is None or not request.given.startswith((*self._own, *_OF_SYSTEM))):
            self._catch_up()
        gate = self._files.gate
        if request is None:
            return gate.answer(None)
        if self._files.tree.deferred:
            other = request.other_path()
            gate.build_named(request.given, other[0] if other else "")
        gate.turn_backslashes(request)
        result = self._client.answer(request) if self._client else self._divert(request)
        if self._files.tree.deferred and request.given:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the caller has died
                gate.build_named(real_path(request.path))  # through a link that the task has made
        return result if result is not None or request.action in VIEW_ACTIONS else gate.answer(request)

    def _divert(self, request: Request) -> int | None:
        return self.home.answer(request) if self.home else None
