"""Opens the user's files inside their program without releasing its locks.

Closing any descriptor of a file releases all POSIX locks that the process has on it. SQLite relies on those:
a second process would take itself for the last user of a database, and delete the write-ahead log. So a
descriptor stays open, and is used again, for as long as the program has the same file open.

The test and the close are two steps. A file that another thread opens and locks between them loses that lock.
"""

from __future__ import annotations

import contextlib
import errno
import io
import os
import stat
import struct
import sys
import threading
import time
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Final, TypeAlias, final

from swarm.trees.mappings import note_mappings, was_mapped

Inode: TypeAlias = tuple[int, int]
"""The device and the number of a file."""

_PIECE_BYTES: Final = 256 * 1024
_PROBED_MAX: Final = 65536
_SCAN_SHARE: Final = 0.02
"""Of the time, while files without locks are read one after the other."""


@final
class _Descriptors:
    """Those that this module has opened; safe in any thread."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._lock, self._own = threading.RLock(), set[int]()
        self._idle: dict[int, tuple[Inode, int]] = {}
        self._of_program, self._scan_at = set[Inode](), 0.0

    @contextlib.contextmanager
    def opened(self, path: Path | str, flags: int) -> Iterator[int]:
        if (descriptor := self._take_idle(path, flags)) is None:
            self._own.add(descriptor := os.open(path, flags | getattr(os, "O_BINARY", 0), 0o666))
        inode = None
        try:
            if stat.S_ISDIR((status := os.fstat(descriptor)).st_mode):
                raise IsADirectoryError(errno.EISDIR, os.strerror(errno.EISDIR), os.fspath(path))
            inode = inode_of(status) if stat.S_ISREG(status.st_mode) else None
            yield descriptor
        finally:
            with self._lock:
                if inode and self._is_shared(descriptor, inode):
                    self._idle[descriptor] = inode, flags
                else:
                    self._close(descriptor)

    def scan(self) -> set[Inode]:
        with self._lock:
            began, found = time.monotonic(), dict[int, os.stat_result]()
            for descriptor in open_descriptors():
                with contextlib.suppress(OSError):
                    found[descriptor] = os.fstat(descriptor)
            found = {one: status for one, status in found.items() if one not in self._own}
            self._of_program = set(map(inode_of, found.values()))
            note_mappings(found)
            for descriptor in [
                one for one, (inode, _) in self._idle.items() if inode not in self._of_program
            ]:
                del self._idle[descriptor]
                self._close(descriptor)
            self._scan_at = began + (time.monotonic() - began) / _SCAN_SHARE
            return self._of_program

    def _is_shared(self, descriptor: int, inode: Inode) -> bool:
        is_due = inode in self._of_program or time.monotonic() >= self._scan_at
        return (is_due and inode in self.scan()) or (_may_be_locked(descriptor) and inode in self.scan())

    def _take_idle(self, path: Path | str, flags: int) -> int | None:
        with contextlib.suppress(OSError), self._lock:
            wanted = (inode_of(Path(path).stat()), flags) if self._idle else None
            for descriptor, known in self._idle.items():
                if known == wanted:
                    del self._idle[descriptor]
                    os.lseek(descriptor, 0, os.SEEK_SET)
                    return descriptor
        return None

    def _close(self, descriptor: int) -> None:
        self._own.discard(descriptor)
        os.close(descriptor)


_descriptors: Final = _Descriptors()
if hasattr(os, "register_at_fork"):  # a child shares the offsets with its parent
    os.register_at_fork(after_in_child=_descriptors.reset)


@contextlib.contextmanager
def reading(path: Path | str, flags: int = 0) -> Iterator[io.BufferedReader]:
    """Give a file to read, with further flags of `os.open`, and leave its locks alone; raises OSError."""
    with (
        _descriptors.opened(path, os.O_RDONLY | flags) as descriptor,
        open(descriptor, "rb", closefd=False) as file,
    ):
        yield file


@contextlib.contextmanager
def appending(path: Path | str) -> Iterator[io.FileIO]:
    """Do as :func:`reading` for unbuffered appends."""
    with (
        _descriptors.opened(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT) as descriptor,
        io.FileIO(descriptor, "a", closefd=False) as file,
    ):
        yield file


def contains(path: Path, mark: bytes, start: int = 0) -> bool:
    """Return whether a file of any size has some bytes from an offset on; raises OSError."""
    window = b""
    with path.open("rb") as file:
        file.seek(start)
        while piece := file.read(_PIECE_BYTES):
            window = window[-len(mark) :] + piece
            if mark in window:
                return True
    return False


def read_bytes(path: Path | str) -> bytes:
    """Return the content of a file by :func:`reading`; raises OSError."""
    with reading(path) as file:
        return file.read()


def open_inodes() -> set[Inode]:
    """Return the files that this process has open, other than through this module; none on Windows."""
    return _descriptors.scan()


def mapped_among(root: Path, names: Collection[str]) -> list[str]:
    """Return the files below a folder that this process may have changed through a memory map."""
    if names:
        _descriptors.scan()
    return [name for name in names if was_mapped(root / name)]


def inode_of(status: os.stat_result) -> Inode:
    """Return what is equal for all names and descriptors of a file."""
    return status.st_dev, status.st_ino


def open_descriptors() -> Iterable[int]:
    """Return numbers among which are all descriptors of this process; none on Windows."""
    if not hasattr(os, "sysconf"):
        return ()
    for folder in ("/proc/self/fd", "/dev/fd"):
        with contextlib.suppress(OSError):
            return list(map(int, os.listdir(folder)))  # noqa: PTH208 - quicker
    return range(min(os.sysconf("SC_OPEN_MAX"), _PROBED_MAX))


def _may_be_locked(descriptor: int) -> bool:
    """Linux can rule that out in one call. Unlike F_GETLK, it also sees the locks of this process."""
    if sys.platform in ("linux", "android"):
        with contextlib.suppress(OSError, ImportError, AttributeError):
            import fcntl  # Windows lacks it

            answer = fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, struct.pack("h62x", fcntl.F_WRLCK))
            return bool(struct.unpack_from("h", answer)[0] != fcntl.F_UNLCK)
    return True
