"""Python's audit events as the system calls that follow them, for nodes that cannot trace."""

from __future__ import annotations

import fcntl
import os
from typing import Any, Final

from swarm.exec.runtime.workspace.locked_opens import LISTS, TEST_EVENT, path_of
from swarm.workspace.opens import CHANGE, LIST, LOCK, LOOK, NETWORK, OPEN, REMOVE, USE, Request

_NEW: Final = os.O_CREAT | os.O_EXCL
_CALLS: Final = {  # the action, its flags, and which argument is a `dir_fd`
    "sqlite3.connect": (OPEN, os.O_RDWR | os.O_CREAT, 0),
    "tempfile.mkstemp": (OPEN, _NEW, 0),
    "tempfile.mkdtemp": (USE, _NEW, 0),
    "os.mkdir": (USE, _NEW, -1),
    "os.truncate": (OPEN, os.O_RDWR, 0),
    **dict.fromkeys([TEST_EVENT, "os.chdir"], (LOOK, 0, 0)),
    **dict.fromkeys(LISTS, (LIST, 0, 0)),
    **dict.fromkeys(["os.remove", "os.rmdir", "os.rename"], (REMOVE, 0, -1)),
    **dict.fromkeys(["os.link", "os.symlink"], (CHANGE, _NEW, -1)),
    **dict.fromkeys(["os.chmod", "os.chown", "os.utime"], (CHANGE, 0, -1)),
}


def request_for(event: str, args: tuple[Any, ...]) -> Request | None:
    """Return the call of an event, None if it uses only what is open already."""
    if event.startswith("socket."):
        peer = args[1][:2] if isinstance(args[1], tuple) else (os.fsdecode(args[1]), None)
        return Request.of_python(NETWORK, "", peer=peer)
    if event.startswith("fcntl."):
        return Request.of_python(LOCK, path_of(args[0])) if args[1] & fcntl.LOCK_EX else None
    action, flags, folder_at = (OPEN, args[2], 0) if event == "open" else _CALLS[event]
    given = args[event in ("os.rename", "os.link", "os.symlink")]
    if action == LIST and isinstance(given, int):
        given = path_of(given)
    if not isinstance(given, str | bytes | os.PathLike | None) or (folder_at and args[folder_at] != -1):
        return None
    path = "." if given is None else os.fsdecode(given)
    if event == "sqlite3.connect":
        path = path.removeprefix("file:").partition("?")[0].removeprefix(":memory:")
    if not path or "\0" in path:
        return None
    source = _absolute(args[0]) if event in ("os.rename", "os.link") else ""
    return Request.of_python(action, _absolute(path), flags, source, event.startswith("tempfile."))


def _absolute(path: Any) -> str:
    return os.path.abspath(os.fsdecode(path))  # noqa: PTH100 - links stay
