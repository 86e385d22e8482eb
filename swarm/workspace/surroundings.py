"""Records what traced work uses outside its workspace, for the client to confirm.

Only installed software, temporary files, swarm's own folders and disposable caches are left out. A confined
task may not even try most other things, since its effects have to be discardable.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.workspace.findings import ABSENT, CHANGING, FOLDER, MOVED, SMALL_BYTES_MAX, Finding, state_at
from swarm.workspace.folders.identity import identity_of
from swarm.workspace.folders.library_caches import (
    FOLLOWED,
    FONT_CACHES,
    FONT_FOLDERS,
    FONTS,
    is_disposable,
    is_of_library,
)
from swarm.workspace.folders.logins import GIT_SETTINGS, NETRC, git_command
from swarm.workspace.folders.node_home import NodeHome, only_tests, prefixes
from swarm.workspace.observer import absolute, installation
from swarm.workspace.opens import LIST, LOCK, NETWORK, OPEN, REMOVE, RUN, SIGNAL, UNKNOWN, Request
from swarm.workspace.paths import quick_real_path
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
_DNS_PORT: Final = 53
_PLAIN_MAX: Final = 4096


class _Use(NamedTuple):
    """Where a path leads on the node, and what was there before the work used it."""

    path: str
    state: bytes
    is_change: bool = False
    was_read: bool = False


def with_digest(finding: Finding, path: str, is_large_too: bool) -> Finding:
    """Return a finding with the digest of its file in place of the size, unless that is too costly."""
    with contextlib.suppress(OSError):
        if finding.has_only_size and (is_large_too or os.path.getsize(path) <= SMALL_BYTES_MAX):
            return finding._replace(state=state_at(path, is_hashed=True))
    return finding


def _paths_of(request: Request) -> Iterator[str]:
    """Yield the absolute paths that a call uses, the one that it renames first; raises OSError."""
    if request.source and request.action == REMOVE:
        yield absolute(request.given_source, request.source)
    if request.given:
        yield absolute(request.used, request.path)
    elif request.action == LIST:
        yield os.readlink(request.path[:-1])


@final
class Surroundings:
    """The node around the tree at `root`, for all tasks of an executor.

    Args:
        root: without links. A command that has no workspace has one of its own, so it may change.
        scratch: the executor's folder, which holds it.
        own: the folders that swarm keeps for the executor, each with a final slash.
        node: its home folder.
        seen_roots: the paths at which tasks see the tree.
        node_home: holds the folders of all work.

    Attributes:
        temporary: the temporary files and folders that the tasks have made.
        has_news: whether :meth:`take_findings` has any.
        has_connected: whether the tasks have connected to a computer.
        guard: is called before the first change of a path, also with where that is on the node, and whether
            the change destroys what is there.
    """

    def __init__(
        self,
        root: str,
        scratch: Path,
        own: tuple[str, ...],
        node: NodeHome,
        seen_roots: list[str],
        node_home: str,
    ) -> None:
        self.has_news = False
        self.has_connected = False
        self.guard: Callable[[Finding, str, bool], None] | None = None
        self._has_links = False
        self.temporary: set[str] = set()
        self.root, self._node, self._home = root, node, node.path
        self._writable = (*own, *_HARMLESS_DEVICES)
        # A shell tests these folders, and those above them.
        self._of_shell = prefixes([*seen_roots, *[os.environ.get(name, "") for name in ("PWD", "OLDPWD")]])
        self._executors = scratch.parent
        self._is_isolated = self._home.startswith(prefixes([node_home]))  # its home is its scratch folder
        swarms = os.path.dirname(root) if self._is_isolated else node_home
        self._unrecorded = (
            prefixes([swarms, f"{scratch}/.tmp", f"{scratch}/{FOLLOWED}", *seen_roots]) + self._writable
        )
        self._near = prefixes([self._home, *map(os.path.dirname, seen_roots)])
        self._found: dict[str, _Use] = {}  # by the path that was meant; any purpose follows behind a NUL
        self._taken: set[tuple[str, bool]] = set()
        self._lacked: set[str] = set()
        self._moved: list[str] = []
        self._given: object = None
        self.begin([], [], "/tmp")  # noqa: S108 - until a task tells

    def begin(self, libraries: list[str], programs: list[str], temporary: str) -> None:
        """Begin a task, given its `sys.path`, its search path and its temporary folder."""
        self._found.clear()
        self._taken.clear()
        self._lacked.clear()
        self._node.forget_fonts()
        self._netrc = ""  # its path, once it was missed
        self.temporary = set(filter(os.path.lexists, self.temporary))
        if self._given != (libraries, programs, temporary):
            self._given, self._programs, self._scratch = (libraries, programs, temporary), programs, temporary
            self._scratches = prefixes([temporary, "/tmp", "/var/tmp", *termux.TEMPORARY])  # noqa: S108
            places = self._node.installation(libraries, programs)
            apart = [one for one in places if not self.root.startswith(one)]
            self._installed_apart = tuple(apart)
            self._plain: set[str] = set()  # paths that are known to be left out, as those of most calls are
            self._installed = (*installation(), *_SYSTEM, *apart)

    def is_own(self, path: str) -> bool:
        """Return whether a path is temporary or swarm's, so that nobody waits for its changes."""
        return f"{path}/".startswith(self._writable) or path.startswith(tuple(self.temporary))

    def allows_change(self, path: str, request: Request) -> bool:
        """Return whether a call may create, change or remove something."""
        folder, is_there = os.path.dirname(path), os.path.lexists(path)
        if self._is_of_library(path):
            self._note_library(path, request)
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
        if self._is_of_library(path):
            self._note_library(path, request)
            return True
        if self.is_own(path):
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
            if self._is_above_own(path):
                return True
        elif request.action in (OPEN, RUN) and os.path.exists(path) and not self._is_setting(path):
            return False
        self._record(path, path, request)
        return True

    def note(self, request: Request, is_of_executor: bool, only_libraries: bool) -> bool:
        """Record a call of work that is not confined; return whether it changes only what is disposable.

        Raises:
            FileUnavailable: from :attr:`guard`.
        """
        used = request.used
        is_inside = used.startswith(self.root) and not (self._has_links or ".." in used)
        is_plain = (is_inside or used in self._plain) and not request.is_change and request.name != "link"
        if is_plain or request.action in (LOCK, SIGNAL, UNKNOWN):
            return False
        self._has_links |= request.name == "symlink" and not (
            is_of_executor and used.startswith(self._writable)
        )
        are_harmless = []
        with contextlib.suppress(OSError):  # the caller has died, or has passed a bad descriptor
            if request.action == NETWORK:
                self._note_peer(*request.peer())
            request = request.new_link() or request
            for given in _paths_of(request):
                path = quick_real_path(given) if self._has_links and given.startswith(self.root) else given
                are_harmless.append(self._note_path(path, request, is_of_executor, only_libraries))
        return request.is_change and bool(are_harmless) and all(are_harmless)

    def note_moved(self, paths: list[str]) -> None:
        """Record one of some paths with moved files, if it is temporary or hidden in the home folder.

        The client has such places too. Other paths in the home folder are recorded when they are changed.
        """
        meant = (*self._scratches, *_SHARED_MEMORY, f"{self._home}/.")
        self._moved = [path for path in paths if path.startswith(meant)][:1]

    def _note_path(self, path: str, request: Request, is_of_executor: bool, only_libraries: bool) -> bool:
        if path.startswith(self.root) or (path in self._plain and not request.is_change):
            return False  # the links of a workspace stay inside it
        if self._is_of_library(path):
            return self._note_library(path, request)
        is_hidden = path.startswith(f"{self._home}/.")
        if only_libraries or self._is_left_out(path, request, is_of_executor):
            return is_hidden and request.makes_folder
        if request.makes_folder and (is_hidden or self._is_above_own(path)):
            self._found.pop(path, None)  # libraries make their folders when they miss them
            return is_hidden
        self._note_other(path, request)
        return False

    def _note_peer(self, address: str, port: int | None) -> None:
        if port and port != _DNS_PORT:
            self.has_connected = True
            if self._netrc:
                self._add(f"{self._netrc}\0{address}", _Use(self._netrc, ABSENT))

    def _is_left_out(self, path: str, request: Request, is_of_executor: bool) -> bool:
        """Return whether a path is installed, temporary, in the workspace, or swarm's own."""
        start = f"{path}/"
        if start.startswith(self._unrecorded) or start.startswith(self._installed):  # noqa: PIE810 - tuples
            if len(self._plain) < _PLAIN_MAX:
                self._plain.add(path)
            return True
        is_in_scratch = self._is_isolated and start.startswith(f"{self._home}/")
        if is_in_scratch and (is_of_executor or request.given.startswith("../")):
            return request.is_change or os.path.lexists(path)  # the executor keeps or returns such files
        is_temporary = start.startswith(self._scratches) and not start.startswith(self._near)
        return is_temporary or self._node.is_container(path) or "/__pycache__" in path

    def _note_other(self, path: str, request: Request) -> None:
        name = self._node.name_of(path)
        if name == NETRC and not (request.is_change or os.path.lexists(path)):
            self._netrc = path
        elif name in GIT_SETTINGS and not request.is_change:
            self._record(f"{path}\0{git_command(request.pid)}", path, request)
        else:
            # `TaskObserver.lacking` has the other misses. A traceback's source is sought in many places.
            counts_miss = name and not path.endswith(".py")
            is_found = not os.path.isdir(path) if counts_miss else os.path.isfile(path)
            if request.is_change or request.action == LIST or is_found:
                self._record(path, path, request)

    def _is_of_library(self, path: str) -> bool:
        name = self._node.name_of(path) or ""
        return bool(self._node.name_in_cache(path)) or name.startswith(FONT_FOLDERS)

    def _note_library(self, path: str, request: Request) -> bool:
        """Record such a path by the name that it has in any home; return whether it is disposable."""
        name = self._node.name_in_cache(path) or self._node.name_of(path) or ""
        meant = f"{self._home}/{name}"
        if name.startswith((*FONT_CACHES, *FONT_FOLDERS)):
            self._add(f"{self._home}/{FONTS}", _Use("", self._node.fonts))
        elif request.makes_folder:
            self._found.pop(meant, None)
        elif is_of_library(name) and not (is_disposable(name) or path.startswith(self._installed_apart)):
            if request.action == LIST or not os.path.isdir(path):
                self._record(meant, path, request)
        return request.makes_folder or is_disposable(name)

    def _record(self, meant: str, path: str, request: Request) -> None:
        """Note the first state of what is read, and the place of what is changed."""
        known = self._found.get(meant)
        if request.is_change:
            if (known is None or not known.is_change) and (meant, True) not in self._taken:
                self._guard_change(meant, path, request)
                was_read = known is not None or (request.action == REMOVE and not request.source)
                self._add(meant, _Use(path, state_at(path), is_change=True, was_read=was_read))
        elif known is None or (request.action == LIST and known.state == FOLDER):
            self._add(meant, _Use(path, state_at(path, is_listed=request.action == LIST)))

    def _guard_change(self, meant: str, path: str, request: Request) -> None:
        is_there = os.path.lexists(path)
        if self.guard and not (is_there and request.makes_folder):
            (base, name), *_ = self._meanings(meant, is_change=True)
            finding = Finding(base, name, CHANGING, True, identity_of(os.path.dirname(path)))
            is_destructive = request.action == REMOVE or bool(request.flags & (os.O_TRUNC | os.O_APPEND))
            self.guard(finding, path, is_there and is_destructive and not finding.is_download)

    def _add(self, meant: str, use: _Use) -> None:
        if (meant, use.is_change) not in self._taken:
            self._found[meant] = use
            self.has_news = True

    def _is_above_own(self, path: str) -> bool:
        above = (self.root, *self._of_shell, *self._scratches, *self._installed, *self._writable)
        return any([own.startswith(f"{path.rstrip('/')}/") for own in above])

    def shown(self, path: str) -> str:
        """Return a path as the user knows it."""
        if f"{path}/".startswith(f"{self._executors}/"):
            return os.path.relpath(path, self.root)
        return f"~{path[len(self._home) :]}" if self._home and path.startswith(f"{self._home}/") else path

    def findings(self) -> Iterator[Finding]:
        """Yield what a confined task has found, for each path of the client that it may have meant."""
        for name in sorted(self._lacked):
            if not shutil.which(name, path=os.pathsep.join(self._programs)):
                yield Finding("program", name, ABSENT)
        self._lacked.clear()
        for path in [path for path, use in self._found.items() if use.state == ABSENT and not use.is_change]:
            anchor = os.path.dirname(path)
            while not os.path.lexists(anchor):
                anchor = os.path.dirname(anchor)
            if self.root.startswith(f"{anchor}/"):
                yield Finding("root", os.path.relpath(path, self.root), ABSENT)
            if path.startswith(f"{self._scratch}/"):
                yield Finding("temporary", os.path.relpath(path, self._scratch), ABSENT)
        for finding, path in self._findings():
            yield with_digest(finding, path, is_large_too=finding.is_download)
        self._found.clear()

    def take_findings(self) -> dict[Finding, str]:
        """Return those of other work, each once after :meth:`begin`, and where they are on this node."""
        found = {
            finding._replace(disk=identity_of(os.path.dirname(path))): path
            for finding, path in self._findings()
        }
        for path in self._moved:
            found[Finding("root", path, CHANGING, True, identity_of(os.path.dirname(path)), MOVED)] = path
        self._moved = []
        self._taken.update([(meant, use.is_change) for meant, use in self._found.items()])
        self._found.clear()
        self.has_news = False
        return found

    def _findings(self) -> Iterator[tuple[Finding, str]]:
        for key, use in self._found.items():
            meant, _, purpose = key.partition("\0")
            state = state_at(use.path) if use.is_change else use.state
            for base, name in self._meanings(meant, use.is_change):
                if use.is_change and not state == use.state == ABSENT:  # else it was a draft, or never made
                    yield Finding(base, name, state, is_change=True), use.path
                if use.was_read or not use.is_change:  # a program may miss settings, and save the defaults
                    yield Finding(base, name, state, purpose=purpose), use.path

    def _meanings(self, path: str, is_change: bool) -> Iterator[tuple[str, str]]:
        is_in_home = f"{path}/".startswith(f"{self._home}/")
        if is_in_home:
            yield "home", os.path.relpath(path, self._home)
        if not (path.startswith(f"{self._home}/.") or (is_in_home and is_change)):
            yield "root", path

    def _is_setting(self, path: str) -> bool:
        """Return whether a path is hidden in the home folder, and is not merely near the tree."""
        return path.startswith(f"{self._home}/.") and not f"{path}/".startswith(f"{self._executors.parent}/")
