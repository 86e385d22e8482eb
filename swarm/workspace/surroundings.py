"""What a confined task may do outside its workspace, and what the client has to confirm of that."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from typing import Final, final

from swarm.workspace.findings import ABSENT, Finding, state_at
from swarm.workspace.folders.node_home import NodeHome, only_tests, prefixes
from swarm.workspace.observer import installation
from swarm.workspace.opens import LIST, OPEN, REMOVE, RUN, Request
from swarm.workspace.paths import scratch_of
from swarm.workspace.tracing import termux

_SYSTEM: Final = (
    *("/dev/", "/proc/", "/sys/", "/var/lib/", "/var/cache/", "/nix/", "/snap/"),
    *("/System/", "/Library/", "/private/etc/"),
    *("/system/", "/system_ext/", "/apex/", "/linkerconfig/", "/vendor/", "/product/", "/odm/"),  # Android
)
_HARMLESS_DEVICES: Final = (
    *(
        "/dev/null/",
        "/dev/zero/",
        "/dev/full/",
        "/dev/urandom/",
        "/dev/tty/",
        "/dev/pt",
        "/dev/std",
        "/dev/fd/",
    ),
    *("/dev/nvidia", "/dev/dri/", "/dev/kfd/"),
)
_SHARED_MEMORY: Final = ("/dev/shm/", termux.SEMAPHORES, termux.SHARED_MEMORY)  # noqa: S108 - only compared
_NOT_INSTALLED: Final = (*_SHARED_MEMORY, *[f"{one}/" for one in termux.TEMPORARY])
"""Temporary files in the system's own folders."""


@final
class Surroundings:
    """The node around the tree at `root`, for all tasks of an executor.

    Args:
        root: without links.
        own: the folders that swarm keeps for the executor, each with a final slash.
        node: its home folder.
        seen_roots: the paths at which tasks see the tree.

    Attributes:
        temporary: the temporary files and folders that the tasks have made.
    """

    def __init__(self, root: str, own: tuple[str, ...], node: NodeHome, seen_roots: list[str]) -> None:
        self.temporary: set[str] = set()
        self._root, self._node, self._home = root, node, node.path
        self._writable = (*own, *_HARMLESS_DEVICES)
        # A shell tests these folders, and those above them.
        self._of_shell = prefixes([*seen_roots, *[os.environ.get(name, "") for name in ("PWD", "OLDPWD")]])
        self._found: dict[str, bytes] = {}
        self._lacked: set[str] = set()
        self._given: object = None
        self.begin([], [], "/tmp")  # noqa: S108 - until a task tells

    def begin(self, libraries: list[str], programs: list[str], temporary: str) -> None:
        """Begin a task, given its `sys.path`, its search path and its temporary folder."""
        self._found, self._lacked = {}, set()
        self.temporary = set(filter(os.path.lexists, self.temporary))
        if self._given != (libraries, programs, temporary):
            self._given, self._programs, self._scratch = (libraries, programs, temporary), programs, temporary
            self._scratches = prefixes([temporary, "/tmp", "/var/tmp", *termux.TEMPORARY])  # noqa: S108
            places = self._node.installation(libraries, programs)
            apart = [one for one in places if not self._root.startswith(one)]
            self._installed = (*installation(), *_SYSTEM, *apart)

    def is_own(self, path: str) -> bool:
        """Return whether a path is temporary or swarm's, so that nobody waits for its changes."""
        return f"{path}/".startswith(self._writable) or path.startswith(tuple(self.temporary))

    def allows_change(self, path: str, request: Request) -> bool:
        """Return whether a call may create, change or remove something."""
        folder, is_there = os.path.dirname(path), os.path.lexists(path)
        if self.is_own(path) or (path.startswith("/proc/") and path[6].isdigit()):
            return True
        if request.action == OPEN and os.path.isdir(path):  # so Python reports a file without a name
            return True
        if request.flags & os.O_EXCL and not is_there:
            if path.startswith(_SHARED_MEMORY) or (request.is_private and f"{folder}/" in self._scratches):
                self.temporary.add(path)
                self._found.pop(path, None)
                return True
        if request.makes_folder and (self._node.is_cache(path) or self._node.is_container(path)):
            return True  # a node that cannot trace has no overlay
        fails = (
            is_there
            if request.makes_folder
            else request.action == REMOVE and not (is_there or request.source)
        )
        return fails and self.allows_look(path, request)

    def allows_look(self, path: str, request: Request) -> bool:
        """Return whether a call may read, list or test something, and record what it finds."""
        if self.is_own(path) or self._node.is_cache(path):
            return True
        if only_tests(request) and self._node.is_container(path):
            return True
        if termux.IS_TERMUX and termux.LOADER_FOLDERS.fullmatch(path) and request.action != LIST:
            return True
        folder, name = os.path.split(path)
        if folder in self._programs and not os.path.exists(path):
            self._lacked.add(name)
        if f"{path}/".startswith(self._installed) and not path.startswith(_NOT_INSTALLED):
            return True
        if self.is_own(os.path.realpath(path)):  # the temporary folder of a Mac is behind a link
            return True
        if request.action == LIST:
            return False
        if os.path.isdir(path):
            above = (self._root, *self._of_shell, *self._scratches, *self._installed, *self._writable)
            if any([one.startswith(f"{path.rstrip('/')}/") for one in above]):
                return True
        elif request.action in (OPEN, RUN) and os.path.exists(path) and not self._is_setting(path):
            return False
        if path not in self._found:
            self._found[path] = state_at(path)
        return True

    def shown(self, path: str) -> str:
        """Return a path as the user knows it."""
        if f"{path}/".startswith(f"{scratch_of(self._root).parent}/"):
            return os.path.relpath(path, self._root)
        return f"~{path[len(self._home) :]}" if self._home and path.startswith(f"{self._home}/") else path

    def findings(self) -> Iterator[Finding]:
        """Yield what the task has found, for each path of the client that it may have meant."""
        for name in sorted(self._lacked):
            if not shutil.which(name, path=os.pathsep.join(self._programs)):
                yield Finding("program", name, ABSENT)
        for path, state in self._found.items():
            anchor = os.path.dirname(path)
            while not os.path.lexists(anchor):
                anchor = os.path.dirname(anchor)
            if state == ABSENT and self._root.startswith(f"{anchor}/"):
                yield Finding("root", os.path.relpath(path, self._root), state)
            if path.startswith(f"{self._home}/"):
                yield Finding("home", os.path.relpath(path, self._home), state)
            if state == ABSENT and path.startswith(f"{self._scratch}/"):
                yield Finding("temporary", os.path.relpath(path, self._scratch), state)
            if not path.startswith(f"{self._home}/."):
                yield Finding("root", path, state)

    def _is_setting(self, path: str) -> bool:
        """Return whether a path is hidden in the home folder, and is not merely near the tree."""
        near = scratch_of(self._root).parent.parent
        return path.startswith(f"{self._home}/.") and not f"{path}/".startswith(f"{near}/")
