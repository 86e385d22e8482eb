"""Where the client's paths lead on a node, in a workspace with added folders."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Iterable
from typing import final

from swarm.trees.layout import Layout, is_within, steps_to
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.folders.identity import is_on_network, shared_places, shares_home
from swarm.workspace.folders.node_home import NodeHome, only_tests, prefixes
from swarm.workspace.folders.view import python_folders
from swarm.workspace.opens import OPEN, Request
from swarm.workspace.paths import scratch_of


@final
class SeveralFolders:
    """The `PathRules` of a tree at `root` that has the project and further folders.

    A path in one of the workspace's folders always leads there. So does one beside such a folder, unless it
    is hidden or the node has something there. The client's home folder is in the tree too, apart from what
    `NodeHome` lists. Nothing in the home of the node's owner can be changed, unless that is the client's own.

    Args:
        root: without links.
        layout: of the tree.
        own: folders that the node needs for itself, which may lie in the project on the client's own node.
        inode: of the project on the client.
        node: its home folder.
    """

    def __init__(self, root: str, layout: Layout, own: Iterable[str], inode: str, node: NodeHome) -> None:
        self._root, self._layout, self._top, self._node = root, layout, layout.top, node
        places = [self._top + name for name in layout.places]
        self._homes = [one for one in (layout.home, layout.home_link) if one]
        self._is_at_home, shared = shares_home(layout, inode), shared_places(layout)
        temporary = os.environ.get("TMPDIR", "").rstrip("/")
        python = python_folders()
        needed = [*own, *python, "/proc", "/sys"]
        needed += [temporary] if node.name_of(temporary) else []
        needed = [one for one in needed if not any([is_within(place, one) for place in places])]
        self._own = tuple([f"{one}/" for one in (*needed, *shared, scratch_of(root))])
        self._writable = prefixes([one for one in self._own if one[:-1] not in (*python, *sys.path)])
        self._installed = (*self._own, *node.installation(sys.path, os.get_exec_path()))
        self._above_installed = {step for one in self._installed for step in steps_to(one)[:-2]}
        self._above = {"", *[step for name in layout.places for step in steps_to(name)[:-1]]}
        public = {"/", "/tmp", "/var/tmp", "/dev/shm", temporary, *map(os.path.dirname, shared)}  # noqa: S108
        self._parents = set(map(os.path.dirname, places)) - public
        # Work that uses a file by its base name, or a folder on a shared disk, may mean the node's home.
        self._reads_node_home = bool(shared or (layout.by_name and not layout.needs_tracing))
        if layout.home and not self._reads_node_home:
            self._parents.add(layout.home)
            self._above.update(steps_to(layout.home[len(self._top) :]))

    def translates_relative(self, reached: str, meant: str) -> bool:
        """Return whether a relative path that begins in the tree counts as the absolute one of the client."""
        if self._top[0] != "/":
            return False
        if not is_within(reached, self._root):
            return True
        is_served = self._is_at_home or self._layout.covers(reached[len(self._root) + 1 :])
        return not is_served and self._name_in_home(meant) is not None

    def place_of(self, path: str, request: Request) -> str:
        """Return where an absolute path leads; FileUnavailable if that is a file of the node's owner."""
        if f"{path}/".startswith(self._own):
            return path
        if not (self._is_at_home or self._covers(path)):
            if (name := self._name_in_home(path)) is not None:
                return self._place_in_home(path, name, f"{self._node.path}/{name}", request)
            if self._layout.home and (name := self._node.name_of(path)) is not None:
                return self._place_in_home(path, name, path, request)
            if self._top[0] != "/" and not self._reads_node_home and self._is_owners(path):
                meant = f"~/{self._node.name_of(path)}"  # the tree has no home in which to look
                raise FileUnavailable(
                    f"it uses {meant!r}, which is outside the workspace; add it with --with"
                )
        if is_within(path, self._top) and self._is_in_tree(path[len(self._top) :]):
            return self._in_tree(path)
        return path

    def guard(self, request: Request, path: str, other: str) -> int | None:
        """Keep a call from changing the files of the node's owner; raises FileUnavailable and OSError."""
        if (result := self._node.divert(request, path.rstrip("/"), other)) is not None:
            return result
        if self._layout.has_added and not self._is_at_home and not path.startswith("/dev/"):
            self._check_change(request.new_link() or request)
        return None

    def _check_change(self, request: Request) -> None:
        if not request.is_change or (request.makes_folder and os.path.lexists(request.path)):
            return
        for given in filter(None, (request.path, request.source)):
            follows = request.follows_links and not request.flags & os.O_EXCL
            folder, last = (given, "") if follows else os.path.split(given.rstrip("/"))
            path = os.path.join(os.path.realpath(folder), last).rstrip("/")
            if "/__pycache__" not in path and (meant := self._unsent_folder(path)):
                cure = f"to send it, add --with {shlex.quote(meant)}"
                raise FileUnavailable(f"it changes {meant!r}, which is outside the workspace; {cure}")

    def _unsent_folder(self, path: str) -> str:
        """Return what the client has to add before a task may change a real path of the node, else ""."""
        if is_within(path, self._root):
            name = self._name_in_home(self._on_client(path)) or ""
            # The client saves no hidden file in its home unasked.
            if not name.startswith(".") or self._layout.covers(path[len(self._root) + 1 :]):
                return ""
        elif f"{path}/".startswith(self._writable):
            return ""
        elif not (name := self._node.name_of(path) or self._name_in_home(path) or ""):
            beside = [one for one in steps_to(path) if os.path.dirname(one) in self._parents]
            is_namesake = beside and self._client_has(beside[-1]) and not is_on_network(beside[-1])
            return beside[-1] if is_namesake else ""
        tops = [one for one in steps_to(name) if not self._node.is_container(f"{self._node.path}/{one}")]
        return f"{self._layout.home or '~'}/{tops[0] if tops else name}"

    def _client_has(self, path: str) -> bool:
        return os.path.lexists(self._in_tree(path))

    def _in_tree(self, path: str) -> str:
        return f"{self._root}/{path[len(self._top) :]}".rstrip("/")

    def _name_in_home(self, path: str) -> str | None:
        return next((path[len(one) + 1 :] for one in self._homes if is_within(path, one)), None)

    def _on_client(self, path: str) -> str:
        return os.path.normpath(self._top + path[len(self._root) + 1 :])

    def _covers(self, path: str) -> bool:
        return path.startswith(self._top) and self._layout.covers(path[len(self._top) :])

    def _is_owners(self, path: str) -> bool:
        node = self._node
        if not node.name_of(path) or f"{path}/".startswith(self._installed) or path in self._above_installed:
            return False
        return os.path.lexists(path) and not (node.is_cache(path) or node.is_container(path))

    def _place_in_home(self, path: str, name: str, on_node: str, request: Request) -> str:
        """Return where a path leads, given its name in either home folder, and its namesake on the node."""
        node, meant = self._node, f"{self._layout.home}/{name}"
        if self._covers(meant) or not name:
            return self._in_tree(meant)
        if f"{path}/".startswith(self._installed):
            return path
        is_scratch = f"{node.path}/".startswith(self._own)  # the HOME of an isolated node
        if node.is_cache(on_node) or (f"{on_node}/".startswith(self._installed) and not is_scratch):
            return on_node
        if self._client_has(meant):
            return self._in_tree(meant)
        if only_tests(request) and node.is_container(on_node):
            return on_node
        # Programs test or enter each folder on the way to their own.
        if path in self._above_installed and request.action != OPEN and os.path.isdir(path):
            if name[0] == "." or not request.is_change:
                return path
        return on_node if self._means_node(path, name, on_node) and not is_scratch else self._in_tree(meant)

    def _means_node(self, path: str, name: str, on_node: str) -> bool:
        """Return whether a path spells out something that only the node's home has."""
        first = name.partition("/")[0]
        top = on_node.removesuffix(name) + first
        # The tasks of a Windows client keep the node's HOME.
        is_clients = self._top[0] != "/" or self._name_in_home(path) is not None
        if (is_clients and not self._reads_node_home) or self._node.is_container(top):
            return False
        return os.path.lexists(top) and not self._client_has(f"{self._layout.home}/{first}")

    def _is_in_tree(self, name: str) -> bool:
        if self._layout.covers(name):
            return True
        if name in self._above:
            path = os.path.normpath(self._top + name)
            return path in self._parents or not os.path.lexists(path)
        path = self._top + next(step for step in steps_to(name) if step not in self._above)
        parent, last = os.path.split(path)
        return not os.path.lexists(path if parent in self._parents and last[0] != "." else parent)
