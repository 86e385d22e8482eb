"""What an executor keeps open from one task to the next, such as a log or a connection."""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import socket
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import TypeAlias

from swarm.exec.isolation.open_in_children import open_in_group
from swarm.trees.descriptors import Inode, inode_of, open_descriptors

OpenFiles: TypeAlias = dict[Inode, bool]
"""Whether each is open only to append, by device and inode."""


def open_to_write() -> OpenFiles:
    """Return those of this process."""
    found: OpenFiles = {}
    for descriptor in open_descriptors():
        with contextlib.suppress(OSError):
            flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
            if flags & os.O_ACCMODE and stat.S_ISREG((status := os.fstat(descriptor)).st_mode):
                _add(found, inode_of(status), flags)
    return found


def open_in(processes: Iterable[int], known: OpenFiles) -> OpenFiles:
    """Return the `known` files and those that some other processes have open to write, as /proc tells."""
    found = dict(known)
    for pid in processes:
        with contextlib.suppress(OSError):  # it has ended
            for link in Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(OSError):
                    if link.lstat().st_mode & stat.S_IWUSR and stat.S_ISREG((status := link.stat()).st_mode):
                        words = Path(f"/proc/{pid}/fdinfo/{link.name}").read_bytes().split()
                        _add(found, inode_of(status), int(words[words.index(b"flags:") + 1], 8))
    return found


def written_in_group(known: OpenFiles) -> OpenFiles:
    """Do the same for this process's group, without /proc."""
    found = dict(known)
    with contextlib.suppress(OSError):
        for inode, fields in open_in_group():
            if fields.get("a") in ("w", "u"):
                _add(found, inode, int(fields.get("G", "0").partition(";")[0], 16))
    return found


def has_proc() -> bool:
    """Return whether /proc lists the descriptors of processes."""
    try:
        return any(Path("/proc/self/fd").iterdir())
    except OSError:
        return False


def _add(files: OpenFiles, inode: Inode, flags: int) -> None:
    files[inode] = bool(flags & os.O_APPEND) and files.get(inode, True)


def held_among(root: str, names: Iterable[str], files: OpenFiles) -> dict[str, bool]:
    """Return which of some names below a folder are open, and whether only to append."""
    held: dict[str, bool] = {}
    for name in names if files else ():
        with contextlib.suppress(OSError, KeyError):
            held[name] = files[inode_of(Path(root, name).lstat())]
    return held


def has_ip_socket() -> bool:
    """Return whether this process has one open, which a task can use without any watched call."""
    ask = ctypes.CDLL(None).getsockname  # a socket object might make the descriptor non-blocking
    head = ctypes.create_string_buffer(2)  # macOS has the family in its second byte
    return any(
        not ask(descriptor, head, ctypes.byref(ctypes.c_uint(2)))
        and (socket.AF_INET in head.raw or socket.AF_INET6 in head.raw)
        for descriptor in open_descriptors()
    )
