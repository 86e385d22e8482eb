"""Which paths this program changes, as Python's audit events tell it, for systems without inotify."""

from __future__ import annotations

import contextlib
import functools
import os
import sys
import weakref
from collections import deque
from typing import Any, Final, final

_PATH_POSITIONS: Final = {
    **dict.fromkeys(["open", "sqlite3.connect", "os.mkdir", "os.remove", "os.rmdir"], (0,)),
    **dict.fromkeys(["os.chmod", "os.truncate", "os.utime"], (0,)),
    **dict.fromkeys(["os.link", "os.symlink", "shutil.copyfile", "_winapi.CopyFile2"], (1,)),
    "os.rename": (0, 1),
}
_STARTS: Final = frozenset(["subprocess.Popen", "os.system", "os.posix_spawn", "os.spawn", "os.fork"])
_PATHS_MAX: Final = 1000
"""Between two calls. Beyond them, the whole folder is looked at."""


@final
class OwnWrites:
    """Those from its first :meth:`take` on.

    Attributes:
        has_children: whether the program has started a process, whose writes are not heard.
    """

    def __init__(self) -> None:
        self.has_children = False
        self._paths: deque[str] = deque(maxlen=_PATHS_MAX)
        self._is_complete = False

    def take(self) -> set[str] | None:
        """Return the real paths that may have changed since the last call; None if any may have."""
        _listeners().add(self)
        is_complete = self._is_complete and len(self._paths) < _PATHS_MAX
        self._is_complete = True
        paths = {self._paths.popleft() for _ in range(len(self._paths))}
        return _real(paths) if is_complete else None

    def pending(self) -> set[str]:
        """Return the real paths that were heard since the last :meth:`take`."""
        return _real(set(self._paths.copy()))

    def note(self, event: str, args: tuple[Any, ...]) -> None:
        """Take an audit event that changes a path or starts a process."""
        if event in _STARTS:
            self.has_children = True
            self._is_complete = False
        for position in _PATH_POSITIONS.get(event, ()):
            with contextlib.suppress(TypeError, OSError):  # a descriptor, or the current folder is gone
                self._paths.append(os.path.abspath(os.fsdecode(args[position])))


def _real(paths: set[str]) -> set[str]:
    """Return where some paths lead, and also the last link of each."""
    links = {os.path.join(os.path.realpath(folder), name) for folder, name in map(os.path.split, paths)}
    return links | set(map(os.path.realpath, paths))


@functools.cache
def _listeners() -> weakref.WeakSet[OwnWrites]:
    """Install one hook for all, since none can be removed."""
    listeners = weakref.WeakSet[OwnWrites]()

    def on_audit(event: str, args: tuple[Any, ...]) -> None:
        if event in _PATH_POSITIONS or event in _STARTS:
            if event != "open" or args[2] & (os.O_WRONLY | os.O_RDWR):
                with contextlib.suppress(RuntimeError):  # another thread has added one
                    for listener in listeners:
                        listener.note(event, args)

    sys.addaudithook(on_audit)
    return listeners
