"""Notes Python's attempts to read a locked placeholder, since a program may catch the error and go on.

It also notes how Python opens files to write, which tells an append from a new version.

On a node without the filter, a copy of this file is the ``sitecustomize`` of every child Python. So it uses
only the standard library.
"""

# ruff: noqa: PTH116, PTH120, PTH123 - pathlib would slow the start of each Python
from __future__ import annotations

import contextlib
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FOLDER = "environment/locked"
"""Has the logs; it is in the executor's scratch folder."""
LOG = "opened"
"""Gets a line with the inode of each file."""
MISSES = "missed"
"""If it exists, it gets each path that was not found, and each listed folder with a slash at its end."""
TREE = "tree"
"""If it exists, it is a link to the folder in which opens to write are logged."""
STARTED = "started"
"""Exists once Python has started a process, which may keep files open."""
_STARTS = ("subprocess.Popen", "os.system", "os.posix_spawn", "os.fork", "os.forkpty")
_WRITES = "written"


def install(folder: str) -> None:
    """Keep the log in a folder from now on."""

    def on_event(event: str, args: tuple[object, ...]) -> None:
        if event == "open":
            path, _, flags = args
            if (
                isinstance(path, (str, bytes, os.PathLike))
                and isinstance(flags, int)
                and not flags & os.O_WRONLY
            ):
                with contextlib.suppress(OSError, ValueError):
                    if (status := os.stat(path)).st_mode & 0o777 == 0o200:
                        with open(f"{folder}/{LOG}", "ab") as log:
                            log.write(b"%d\n" % status.st_ino)

    sys.addaudithook(on_event)
    if os.access(f"{folder}/{MISSES}", os.F_OK):
        _log_misses(f"{folder}/{MISSES}")
    if os.access(f"{folder}/{TREE}", os.F_OK):
        _log_writes(f"{folder}/{_WRITES}", os.path.realpath(f"{folder}/{TREE}") + "/")


def take_appends(folder: str) -> dict[str, int]:
    """Return the names that Python has only appended to since the last call, with their sizes before."""
    sizes: dict[str, int] = {}
    with contextlib.suppress(FileNotFoundError), open(f"{folder}/{_WRITES}", "r+b") as log:
        for record in os.fsdecode(log.read()).split("\0")[:-1]:
            size, _, name = record.partition(" ")
            sizes[name] = min(int(size), sizes.get(name, sys.maxsize))
        log.truncate(0)
    return {name: size for name, size in sizes.items() if size >= 0}


def _log_writes(log: str, root: str) -> None:
    def note(given: Any, is_append: bool) -> None:
        with contextlib.suppress(OSError, ValueError, TypeError):  # the last for a descriptor
            if given != log and (path := os.path.realpath(os.fsdecode(given))).startswith(root):
                size = os.stat(path).st_size if os.access(path, os.F_OK) else 0
                with open(log, "ab") as file:
                    file.write(os.fsencode(f"{size if is_append else -1} {path.removeprefix(root)}\0"))

    def on_event(event: str, args: tuple[Any, ...]) -> None:
        if event == "open" and args[2] & os.O_ACCMODE:
            note(args[0], args[2] & (os.O_APPEND | os.O_TRUNC) == os.O_APPEND)
        elif event in _STARTS:
            with contextlib.suppress(OSError):
                os.mkdir(f"{os.path.dirname(log)}/{STARTED}")  # noqa: PTH102
        elif event == "os.truncate" or (event in ("os.remove", "os.rename") and args[-1] == -1):  # no dir_fd
            note(args[1] if event == "os.rename" else args[0], False)

    sys.addaudithook(on_event)


def _log_misses(log: str) -> None:
    def note(path: object, is_listed: bool = False) -> None:
        with contextlib.suppress(OSError, ValueError):
            if isinstance(path, (str, bytes, os.PathLike)) and path != log:
                if not (is_there := os.access(path, os.F_OK)) or is_listed:
                    with open(log, "ab") as file:
                        file.write(os.fsencode(os.path.abspath(path)) + b"/" * is_there + b"\0")  # noqa: PTH100

    class Noting:
        """Stands for a function that raises no audit event."""

        def __init__(self, function: Any) -> None:
            self.__wrapped__, self.__name__, self.__module__ = function, str(function.__name__), "os"
            for able in (os.supports_fd, os.supports_dir_fd, os.supports_follow_symlinks):
                able.update([self] * (function in able))

        def __reduce__(self) -> str:
            return self.__name__

        def __call__(self, path: object, **options: object) -> Any:
            try:
                return self.__wrapped__(path, **options)
            except FileNotFoundError:
                note(path if options.get("dir_fd") is None else None)
                raise

    os.stat, os.lstat = Noting(os.stat), Noting(os.lstat)
    events = ("open", "os.listdir", "os.scandir", "os.chdir", "os.mkdir", "os.remove", "os.rename")
    sys.addaudithook(lambda event, args: note(args[0], event in events[1:3]) if event in events else None)


if __name__ == "sitecustomize":
    _folder, _own = os.path.dirname(__file__), sys.modules.pop(__name__)
    install(_folder)
    sys.path[:] = [place for place in sys.path if place != _folder]
    with contextlib.suppress(ModuleNotFoundError):
        __import__(__name__)  # the one that this hides
    sys.modules.setdefault(__name__, _own)
