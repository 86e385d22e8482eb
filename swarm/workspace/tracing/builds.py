"""Which programs this computer has, and what tells their builds apart."""

from __future__ import annotations

import functools
import hashlib
import os
import re
import shutil
import stat
from collections.abc import Iterable
from typing import Final

_END_BYTES: Final = 1024 * 1024
"""Of each end of a large program. A linker's build id and the tables of sections are there."""


def build_of(path: str) -> str:
    """Return a digest of a program's file, "" if there is none. Its shared libraries are not part of it."""
    try:
        status = os.stat(path)
    except OSError:
        return ""
    version = (status.st_ino, status.st_mtime_ns, status.st_ctime_ns)
    return _digest(path, status.st_size, version) if stat.S_ISREG(status.st_mode) else ""


@functools.lru_cache(1024)
def _digest(path: str, size: int, version: tuple[int, ...]) -> str:
    try:
        with open(path, "rb") as file:
            data = file.read(_END_BYTES)
            file.seek(max(_END_BYTES, size - _END_BYTES))
            data += file.read(_END_BYTES)
    except OSError:  # it may only be run
        return f"{size}-{version[1]}"
    unread = size - len(data)
    if data.startswith(b"#!"):  # installers write the folder of the interpreter there
        data = data[data.partition(b"\n")[0].rfind(b"/") + 1 :]
    return hashlib.blake2b(b"%d %b" % (unread, data), digest_size=8).hexdigest()


def absent_here(names: Iterable[str], folder: str | os.PathLike[str] = ".") -> frozenset[str]:
    """Return the names from `Trace.missing` that this computer lacks too, for work in a folder."""
    places = {name: os.path.join(folder, os.path.expanduser(name)) if "/" in name else name for name in names}
    return frozenset([name for name, place in places.items() if not shutil.which(place)])


def head_of(path: str) -> bytes:
    """Return as much of a program as Linux reads to tell its kind, b"" if it cannot be read."""
    try:
        with open(path, "rb") as file:
            return file.read(256)
    except (OSError, ValueError):
        return b""


def interpreter_of(path: str) -> str:
    """Return the program that the first line of a script names, else ""."""
    found = re.match(rb"#! *([\w/.+-]+)[ \t\n]", head_of(path))
    return found[1].decode() if found else ""
