"""The paths at which tasks see a workspace.

Traced tasks find it where the client has it. For others, the client's paths are replaced in what they are
given, and the node's in what they return (`swarm.exec.runtime.data.relocated`).
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from importlib.machinery import PathFinder
from pathlib import Path
from typing import final

from swarm.exec.ipc.submitter import submitter
from swarm.exec.runtime import listing_order
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.import_probes import sitecustomize
from swarm.exec.runtime.workspace import unsent_variables, windows_defaults
from swarm.trees.layout import FOLDERS_VARIABLE
from swarm.workspace.file_return import FileReturn
from swarm.workspace.folder_orders import ORDERS
from swarm.workspace.folders.identity import is_same
from swarm.workspace.manifest import Header
from swarm.workspace.paths import Relocation


def can_have_client_paths(header: Header) -> bool:
    """Return whether a tracer can show a workspace at the client's paths."""
    return bool(header.layout.top or (header.roots and not header.is_of_windows))


@final
class ClientPaths:
    """Those of the tree at `root`.

    Attributes:
        is_on: whether the watcher translates the client's paths.
        seen_folder: the path at which tasks see the project.
    """

    def __init__(self, root: Path) -> None:
        self.is_on = False
        self.seen_folder = root
        self._root = root
        self._header = Header()
        self._file_return = FileReturn()
        self._is_nested = False
        self._own_home: str | None = None  # while tasks have the client's

    def follow(self, header: Header, file_return: FileReturn, is_nested: bool) -> None:
        """Change to another version of the workspace; `is_nested` if a task has submitted it."""
        self._header = header
        self._file_return = file_return
        self._is_nested = is_nested
        self.relocate()

    def turn_on(self) -> None:
        """Give this process the client's paths in its variables, once the watcher translates them."""
        layout = self._header.layout
        roots = self._header.roots.splitlines()
        self.is_on = True
        self.relocate()
        if layout.top[:1] not in ("", "/"):  # no program takes the paths of Windows
            return
        _move_settings(Relocation([str(self._root)], layout.top[:-1] if layout.top else roots[0]))
        os.environ[FOLDERS_VARIABLE] = json.dumps([layout.top + name for name in layout.places])
        os.environ["PWD"] = roots[-1] if roots else str(self.seen_folder)
        if layout.top:
            self._own_home = str(Path.home())
            os.environ["HOME"] = layout.home or self._own_home
        # An untraced thread would find no such folder, and the importer would remember that.
        PathFinder.find_spec("__main__", [str(self.seen_folder)])

    def turn_off(self) -> None:
        """Undo that."""
        self.is_on = False
        self.relocate()
        for name in (FOLDERS_VARIABLE, "PWD"):
            os.environ.pop(name, None)
        if self._own_home is not None:
            os.environ["HOME"] = self._own_home
        if relocated.paths.inward:
            _move_settings(relocated.paths.inward)

    def relocate(self) -> None:
        """Decide which paths are replaced in what tasks are given, and in what they return."""
        header = self._header
        layout = header.layout
        roots = header.roots.splitlines()
        folder = self.seen_folder = self._root / layout.project
        paths = relocated.paths
        if self.is_on and layout.top[:1] not in ("", "/"):
            top = layout.top[:-1]
            paths.inward = Relocation([top, top.replace("/", "\\")], str(self._root))
            paths.outward = Relocation([str(self._root)], top)
        elif self.is_on:
            self.seen_folder = Path(layout.top + layout.project if layout.top else roots[0])
            # A script on a node that cannot trace gives its tasks the path of its own tree.
            paths.inward = Relocation([], str(folder), True) if self._is_nested else None
            paths.outward = Relocation([str(folder)], str(self.seen_folder)) if self._is_nested else None
        else:
            # A script that sees the very folder needs no other paths. A map's files must reach its results.
            may_share = not (self._file_return.is_merged or submitter().is_reviewed)
            if roots and may_share and is_same(roots[0], header.inode):
                roots = []
            forms = [str(folder), json.dumps(str(folder))[1:-1]]
            paths.inward = (
                Relocation(roots, str(folder), self._is_nested) if roots or self._is_nested else None
            )
            paths.outward = Relocation(forms, roots[0]) if roots else None


def order_listings(home: Path, header: Header) -> None:
    """Have this Python and those that it starts list folders and read paths as the client does."""
    orders = home / ORDERS
    orders.mkdir(parents=True, exist_ok=True)
    with contextlib.suppress(FileExistsError):
        (orders.parent / "sitecustomize.py").symlink_to(sitecustomize.__file__)
        (orders.parent / f"{sitecustomize.LISTING_MODULE}.py").symlink_to(listing_order.__file__)
        (orders.parent / f"{sitecustomize.VARIABLES_MODULE}.py").symlink_to(unsent_variables.__file__)
    places = [str(orders.parent), os.environ.get("PYTHONPATH")]
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, places))
    listing_order.install(str(orders))
    if header.is_of_windows:
        with contextlib.suppress(FileExistsError):
            (orders.parent / f"{listing_order.WINDOWS_MODULE}.py").symlink_to(windows_defaults.__file__)
        windows_defaults.install()


def _move_settings(relocation: Relocation) -> None:
    """Replace paths in the variables and the import path of this process."""
    os.environ.update({name: relocation.text(value) for name, value in os.environ.items()})
    sys.path[:] = map(relocation.text, sys.path)
