"""Stops a call on a node before it uses something that only the user's computer has.

The client refuses the paths that a call names. This audit hook sees those that Python code opens, and
files by which calls would work together.
"""

from __future__ import annotations

import contextlib
import os
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path
from traceback import walk_stack
from types import FrameType
from typing import Any, Final, final

from swarm.adapter.workers import audited_caller
from swarm.pools.calls import NeedsClient, NeedsRerun

_PATH_COUNTS: Final = {
    **dict.fromkeys(["open", "os.listdir", "os.scandir", "os.chdir", "os.mkdir", "os.remove", "os.rmdir"], 1),
    **dict.fromkeys(["os.rename", "os.link"], 2),
    "sqlite3.connect": 1,
}
_TEMPORARY: Final = ("tempfile.mkstemp", "tempfile.mkdtemp")
_LOCKS: Final = ("fcntl.flock", "fcntl.lockf")
_EVENTS: Final = frozenset([*_PATH_COUNTS, *_TEMPORARY, *_LOCKS, "socket.connect"])
_EFFECTS: Final = ("os.", "shutil.", "socket.", "sqlite3.", "subprocess.", "syslog.", "webbrowser.")
_SEARCHED_BYTES: Final = 1024 * 1024
OF_EVERY_SYSTEM: Final = ("/dev/", "/proc/", "/sys/", "/bin/", "/usr/bin/")
"""A program that names these means those of the computer that it runs on."""
INSTALLED: Final = ("/usr/", "/etc/", "/lib/", "/lib64/", "/System/", "/Library/", "/var/cache/")


@final
class Guard:
    """Watches the calls of this process, whose workspace is at `root`.

    Attributes:
        temporary: the files and folders that they have made with `tempfile`.
        folders: those that the last block has made, and that must not have existed.
    """

    def __init__(self, root: str) -> None:
        self.root: Final = root
        self._root, self._temporary = f"{root}/", f"{tempfile.gettempdir()}/"
        self._node = f"{os.path.dirname(root)}/"
        self._libraries = (f"{sys.prefix}/", f"{sys.base_prefix}/", os.path.expanduser("~/."), *INSTALLED)
        self._is_on, self._reason = False, ""
        self._others = {thread.ident for thread in threading.enumerate()} - {threading.get_ident()}
        self.temporary: set[str] = set()
        self.folders: set[str] = set()
        self._created: set[str] = set()
        self._forbids_effects = False
        self._compiled: set[str] = set()
        self._databases: dict[str, object] = {}
        self._unchecked, self._ours = frozenset[str](), set(sys.modules)
        self._lacked: set[str] = set()
        sys.addaudithook(self._on_event)

    @contextlib.contextmanager
    def watching(self, unchecked: frozenset[str]) -> Iterator[None]:
        """Raise NeedsClient if the block has needed the client, even if it has caught that.

        Raises:
            NeedsRerun: it has used an `unchecked` package.
        """
        self._is_on, self._reason, self._created, self.folders = True, "", set(), set()
        self._unchecked, self._lacked = unchecked - self._ours, set()
        self.temporary &= {path for path in self.temporary if os.path.lexists(path)}
        self._databases = {path: _version(path) for path in self._databases}
        try:
            yield
        finally:
            self._is_on = False
        self.check_packages()
        for path, version in self._databases.items():
            if _version(path) != version:
                raise NeedsClient(f"it writes to the database {path.removeprefix(self._root)!r}")
        if self._reason:
            raise NeedsClient(self._reason)
        for path in filter(os.path.isfile, self._created):
            with open(path, "rb") as file:
                if os.fsencode(self._root[:-1]) in file.read(_SEARCHED_BYTES):
                    raise NeedsClient(f"it writes an absolute path into {path.removeprefix(self._root)!r}")

    @contextlib.contextmanager
    def without_effects(self) -> Iterator[None]:
        """End the block quietly before it changes a file, starts a program or uses the network."""
        self._forbids_effects = True
        try:
            with contextlib.suppress(NeedsClient):
                yield
        finally:
            self._forbids_effects = False

    def check_packages(self) -> None:
        """Raise NeedsRerun if a package is loaded without the settings that the program may have made."""
        if lacked := self._lacked.union(filter(sys.modules.__contains__, self._unchecked)):
            raise NeedsRerun(sorted(lacked))

    def check_result(self, pickled: bytes) -> None:
        """Raise NeedsClient if a result names a temporary file that would stay on this node."""
        outside = [path for path in self.temporary if not path.startswith(self._root)]
        if any([os.path.lexists(path) and os.fsencode(path) in pickled for path in outside]):
            raise NeedsClient("it returns a temporary file")

    def take_bytecode(self) -> dict[str, bytes]:
        """Remove and return what `py_compile` has written into ``__pycache__``, which no workspace has."""
        found = {}
        for path in map(Path, filter(os.path.isfile, self._compiled)):
            found[path.relative_to(self._root).as_posix()] = path.read_bytes()
            path.unlink()
        self._compiled.clear()
        return found

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if self._forbids_effects and event not in ("os.listdir", "os.scandir", "os.putenv"):
            is_effect = event.startswith(_EFFECTS) or (event == "open" and args[2] & os.O_ACCMODE)
            if is_effect and not _is_machinery(sys._getframe(1)):
                raise NeedsClient(event)
        elif event == "import" and self._is_on and args[0] in self._unchecked:
            if threading.get_ident() not in self._others:  # at once, since the call may be long
                self._lacked.add(args[0])
                self.check_packages()
        elif event in _EVENTS and self._is_on and threading.get_ident() not in self._others:
            if (reason := self._judge(event, args)) and not _is_machinery(
                audited_caller(event, sys._getframe(1))
            ):
                self._reason = self._reason or reason
                raise NeedsClient(reason)

    def _judge(self, event: str, args: tuple[Any, ...]) -> str:
        if event in _TEMPORARY:
            self.temporary.add(os.fsdecode(args[0]))
            return ""
        if event in _LOCKS:
            return "it locks a file" if os.path.realpath(f"/dev/fd/{args[0]}").startswith(self._root) else ""
        if event == "socket.connect":
            host = str(args[1][0]) if isinstance(args[1], tuple) else ""
            is_local = host in ("localhost", "::1") or host.startswith("127.")
            return f"it connects to {host}" if is_local else ""
        paths = [os.fsdecode(one) for one in args[: _PATH_COUNTS[event]] if not isinstance(one, int | None)]
        flags = args[2] if event == "open" else 0
        return max([self._judge_path(event, path, flags) for path in paths], default="")

    def _judge_path(self, event: str, given: str, flags: int) -> str:
        path = os.path.abspath(given.removeprefix("file:").partition("?")[0] if event[0] == "s" else given)
        if not f"{path}/".startswith(self._root):
            return (
                "" if self._is_of_node(f"{path}/") else f"it uses {given!r}, which is outside the workspace"
            )
        if event == "os.rename" and os.path.dirname(path).endswith("/__pycache__"):
            if any(
                [frame.f_globals.get("__name__") == "py_compile" for frame, _ in walk_stack(sys._getframe())]
            ):
                self._compiled.add(path)
        elif event == "os.mkdir":
            caller = next(one for one, _ in walk_stack(sys._getframe()) if one.f_globals is not globals())
            is_new = os.path.isdir(os.path.dirname(path)) and not os.path.lexists(path)
            if is_new and not caller.f_locals.get("exist_ok") and not _is_machinery(caller):
                self.folders.update([path] * (not path.startswith(tuple(self.temporary))))
        elif event == "sqlite3.connect":
            self._databases.setdefault(path, _version(path))
        elif flags & os.O_EXCL and not path.startswith(tuple(self.temporary)) and ".pyc." not in path:
            return f"it creates {path.removeprefix(self._root)!r} exclusively, as a lock"
        elif flags & os.O_TRUNC or (flags & os.O_CREAT and not os.path.lexists(path)):
            self._created.add(path)
        elif flags & os.O_ACCMODE and not flags & os.O_APPEND and path not in self._created:
            return f"it updates {path.removeprefix(self._root)!r} in place" if not os.path.isdir(path) else ""
        return ""

    def _is_of_node(self, path: str) -> bool:
        if path.startswith(self._temporary):
            top = path.removeprefix(self._temporary).partition("/")[0]
            return not top or self._temporary + top in self.temporary
        if path.startswith(tuple([f"{one}/" for one in sys.path if one])) or "-packages/" in path:
            return True
        return not path.startswith(self._node) and path.startswith((*OF_EVERY_SYSTEM, *self._libraries))


def _version(database: str) -> object:
    found = [os.stat(path) for path in (database, f"{database}-wal") if os.path.exists(path)]
    return [(status.st_size, status.st_mtime_ns) for status in found if status.st_size]


def _is_machinery(frame: FrameType | None) -> bool:
    """Return whether an import, a traceback or swarm itself is at work, and not the call."""
    while frame is not None:
        name = str(frame.f_globals.get("__name__"))
        if name.startswith("swarm."):
            return not name.startswith("swarm.pools.")
        if frame.f_code.co_name == "_find_and_load" or name.startswith(
            ("importlib.metadata", "linecache", "trio.")
        ):
            return True
        frame = frame.f_back
    return False
