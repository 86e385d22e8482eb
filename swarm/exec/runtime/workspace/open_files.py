"""What an executor keeps open from one task to the next, such as a log or a connection."""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import socket
import stat
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import TypeAlias

from swarm.trees.descriptors import open_descriptors

OpenFiles: TypeAlias = dict[tuple[int, int], bool]
"""Whether each is open only to append, by device and inode."""


def open_to_write() -> OpenFiles:
    """Return those of this process."""
    found: OpenFiles = {}
    for descriptor in open_descriptors():
        with contextlib.suppress(OSError):
            flags = fcntl.fcntl(descriptor, fcntl.F_GETFL)
            if flags & os.O_ACCMODE and stat.S_ISREG((status := os.fstat(descriptor)).st_mode):
                _add(found, status, flags)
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
                        _add(found, status, int(words[words.index(b"flags:") + 1], 8))
    return found


def open_in_group(known: OpenFiles) -> OpenFiles:
    """Do the same for this process's group, by `lsof`: macOS has that, and no /proc. It takes a while."""
    found, fields, text = dict(known), dict[str, str](), ""
    with contextlib.suppress(OSError):
        command = ["lsof", "-nPw", "-g", str(os.getpgrp()), "-F", "faGDi"]
        variables = {"PATH": os.pathsep.join([*os.get_exec_path(), "/usr/sbin"])}
        text = subprocess.run(command, capture_output=True, text=True, check=False, env=variables).stdout
    for line in [*text.split(), "f"]:
        if line[0] == "f":  # it begins the next file
            if fields.get("a") in ("w", "u") and fields.keys() >= {"D", "i"}:
                key, flags = (int(fields["D"], 16), int(fields["i"])), fields.get("G", "0").partition(";")[0]
                found[key] = bool(int(flags, 16) & os.O_APPEND) and found.get(key, True)
            fields = {}
        fields[line[0]] = line[1:]
    return found


def has_proc() -> bool:
    """Return whether /proc lists the descriptors of processes."""
    try:
        return any(Path("/proc/self/fd").iterdir())
    except OSError:
        return False


def _add(files: OpenFiles, status: os.stat_result, flags: int) -> None:
    key = (status.st_dev, status.st_ino)
    files[key] = bool(flags & os.O_APPEND) and files.get(key, True)


def held_among(root: str, names: Iterable[str], files: OpenFiles) -> dict[str, bool]:
    """Return which of some names below a folder are open, and whether only to append."""
    held: dict[str, bool] = {}
    for name in names if files else ():
        with contextlib.suppress(OSError, KeyError):
            status = Path(root, name).lstat()
            held[name] = files[status.st_dev, status.st_ino]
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
