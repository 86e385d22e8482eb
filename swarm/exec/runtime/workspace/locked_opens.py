"""Notes Python's attempts to read a locked placeholder, since a program may catch the error and go on.

It also notes how Python opens files to write, which tells an append from a new version.

On a node without the filter, a copy of this file is the ``sitecustomize`` of every child Python. So it uses
only the standard library.
"""

# ruff: noqa: PTH116, PTH118, PTH120, PTH123 - pathlib would slow the start of each Python
from __future__ import annotations

import _thread
import contextlib
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Container
    from typing import Any, TypeVar

    T = TypeVar("T")

FOLDER = "environment/locked"
"""Has the logs; it is in the executor's scratch folder."""
LOG = "opened"
"""Gets a line with the inode of each file."""
MISSES = "missed"
"""If it exists, it gets each path that was not found, each listed folder with a slash at its end, and each
file of the node that was opened."""
TREE = "tree"
"""If it exists, it is a link to the folder in which opens to write are logged."""
STARTED = "started"
"""Exists once Python has started a process, which may keep files open."""
TEST_EVENT = "swarm.stat"
LISTS = ("os.listdir", "os.scandir")
STARTS = ("subprocess.Popen", "os.system", "os.posix_spawn", "os.fork", "os.forkpty")
EVENTS = frozenset(
    [
        *("open", TEST_EVENT, "sqlite3.connect", "tempfile.mkstemp", "tempfile.mkdtemp"),
        *(*LISTS, "os.chdir", "os.mkdir", "os.remove", "os.rmdir", "os.rename"),
        *("os.link", "os.symlink", "os.truncate", "os.chmod", "os.chown", "os.utime"),
        *("fcntl.flock", "fcntl.lockf", "socket.connect", "socket.sendto"),
    ]
)
"""The audit events that stand for a system call with a path or a peer."""
_WRITES = "written"
_unheard_threads: set[int] = set()


def unheard(work: Callable[..., T], *arguments: object) -> T:
    """Call a function whose audit events no hook of :func:`listen` gets."""
    if (thread := _thread.get_ident()) in _unheard_threads:
        return work(*arguments)
    _unheard_threads.add(thread)
    try:
        return work(*arguments)
    finally:
        _unheard_threads.remove(thread)


def listen(events: Container[str], hook: Callable[[str, tuple[Any, ...]], None]) -> None:
    """Add an audit hook for some events. It may fail on a bad path, which the call itself then reports."""

    def on_event(event: str, args: tuple[Any, ...]) -> None:
        if event in events and _thread.get_ident() not in _unheard_threads:
            with contextlib.suppress(OSError, ValueError, TypeError):  # the last for a descriptor
                unheard(hook, event, args)

    sys.addaudithook(on_event)


class Audited:
    """Stands for a function of `os` whose audit event is missing, or lacks the `dir_fd`."""

    def __init__(self, function: Any) -> None:
        self.__wrapped__ = function
        self.__name__ = str(function.__name__)
        self.__module__ = "os"
        for able in (
            os.supports_fd,
            os.supports_dir_fd,
            os.supports_follow_symlinks,
            os.supports_effective_ids,
        ):
            able.update([self] * (function in able))

    def __reduce__(self) -> str:
        return self.__name__

    def __call__(self, path: Any, *more: object, **options: Any) -> Any:
        whole = path
        if options.get("dir_fd") is not None:
            whole = os.path.join(unheard(path_of, options["dir_fd"]), os.fsdecode(path))
        if self.__name__ == "open":
            return self.__wrapped__(whole, *more, **options)
        sys.audit(TEST_EVENT, whole)
        return self.__wrapped__(path, *more, **options)


def audit_tests() -> None:
    """Let `os.stat` and the like, for which Python has no audit event, raise ``swarm.stat``."""
    for name in () if isinstance(os.stat, Audited) else ("stat", "lstat", "access", "readlink", "open"):
        setattr(os, name, Audited(getattr(os, name)))


def path_of(descriptor: int) -> str:
    """Return that of an open file or folder; raises OSError."""
    import fcntl  # few Pythons need it

    if command := getattr(fcntl, "F_GETPATH", 0):  # macOS
        return os.fsdecode(fcntl.fcntl(descriptor, command, bytes(1024)).partition(b"\0")[0])
    return os.path.realpath(f"/dev/fd/{descriptor}")


def install(folder: str) -> None:
    """Keep the log in a folder from now on."""

    def on_open(_event: str, args: tuple[Any, ...]) -> None:
        path, _, flags = args
        if not flags & os.O_WRONLY and (status := os.stat(os.fspath(path))).st_mode & 0o777 == 0o200:
            _append(f"{folder}/{LOG}", f"{status.st_ino}\n")

    listen(["open"], on_open)
    if os.access(f"{folder}/{MISSES}", os.F_OK):
        _log_misses(f"{folder}/{MISSES}")
    if os.access(f"{folder}/{TREE}", os.F_OK):
        _log_writes(f"{folder}/{_WRITES}", os.path.realpath(f"{folder}/{TREE}") + "/")


def take_appends(folder: str) -> dict[str, int]:
    """Return the names that Python has written since the last call: the size before an append, else -1."""
    sizes: dict[str, int] = {}
    with contextlib.suppress(FileNotFoundError), open(f"{folder}/{_WRITES}", "r+b") as log:
        for record in os.fsdecode(log.read()).split("\0")[:-1]:
            size, _, name = record.partition(" ")
            sizes[name] = min(int(size), sizes.get(name, sys.maxsize))
        log.truncate(0)
    return sizes


def _append(log: str, text: str) -> None:
    with open(log, "ab") as file:
        file.write(os.fsencode(text))


def _log_writes(log: str, root: str) -> None:
    def note(given: Any, is_append: bool) -> None:
        if (path := os.path.realpath(os.fsdecode(given))).startswith(root):
            size = os.stat(path).st_size if os.access(path, os.F_OK) else 0
            _append(log, f"{size if is_append else -1} {path.removeprefix(root)}\0")

    def on_event(event: str, args: tuple[Any, ...]) -> None:
        if event == "open":
            if args[2] & os.O_ACCMODE:
                note(args[0], args[2] & (os.O_APPEND | os.O_TRUNC) == os.O_APPEND)
        elif event in STARTS:
            os.mkdir(f"{os.path.dirname(log)}/{STARTED}")  # noqa: PTH102
        elif event == "os.truncate" or args[-1] == -1:  # no dir_fd
            note(args[1] if event == "os.rename" else args[0], False)

    listen(("open", "os.truncate", "os.remove", "os.rename", *STARTS), on_event)


def _log_misses(log: str) -> None:
    node_home = os.path.normpath(log.replace(f"{FOLDER}/{MISSES}", "../.."))
    prefixes = (sys.prefix, sys.base_prefix)
    folders = (node_home, *prefixes, *map(os.path.realpath, prefixes), "/proc", "/dev")
    own = tuple([f"{folder}/" for folder in folders])

    def on_event(event: str, args: tuple[Any, ...]) -> None:
        path = os.path.abspath(os.fsdecode(args[0]))  # noqa: PTH100
        if not os.access(path, os.F_OK) or (event == "open" and not path.startswith(own)):
            _append(log, f"{path}\0")
        elif event in LISTS:
            _append(log, f"{path}/\0")

    audit_tests()
    listen(("open", TEST_EVENT, *LISTS, "os.chdir", "os.mkdir", "os.remove", "os.rename"), on_event)


if __name__ == "sitecustomize":
    _folder, _own = os.path.dirname(__file__), sys.modules.pop(__name__)
    install(_folder)
    sys.path[:] = [place for place in sys.path if place != _folder]
    with contextlib.suppress(ModuleNotFoundError):
        __import__(__name__)  # the one that this hides
    sys.modules.setdefault(__name__, _own)
