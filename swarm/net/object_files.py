"""Files of the object store: reading ranges, and taking in new ones under a quota.

An object is a file named by `swarm.core.ids.object_path`. Whatever is not complete has a name that starts
with a dot and is moved into place by one rename, so a file under an object's name is always whole.

Tasks write into the store, too, also those that are isolated from everything else. So the node never follows
a link there: it would read and write for them what they cannot.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
import threading
from pathlib import Path
from typing import BinaryIO, Final, cast

from swarm.core.errors import StorageError
from swarm.core.ids import OBJECT_MODE
from swarm.exec.ipc.spare_files import take_spare
from swarm.formats.keyed_digests import ObjectHash
from swarm.net.fsync import full_fsync, sync_folder
from swarm.trees.hard_links import name_new_file

READ_SIZE: Final = 1024 * 1024
PLAIN_FILES_ONLY: Final[int] = sum(
    [getattr(os, name, 0) for name in ("O_NOFOLLOW", "O_NONBLOCK", "O_BINARY")]
)
"""Opening a pipe may wait for ever. Windows has only the last flag, and no store that tasks write into."""
_SEEKING: Final = threading.Lock()


class ObjectConflict(StorageError):
    """An object of this name exists with other bytes; nothing changed."""


class IncomingObject:
    """A file that is being received: written in order, digested on the way, then moved into place."""

    def __init__(self, path: Path, number: int, may_replace: bool = False, like: bytes = b"") -> None:
        """Begin a file that will become `path`; `number` tells it from other beginnings.

        `like` is as for `ObjectHash`.
        """
        self._path: Final = path
        self._may_replace: Final = may_replace
        self._draft = path.with_name(f".put-{os.getpid()}-{number}-{path.name}")
        self._file: BinaryIO | None = None
        self._hash: Final = ObjectHash(like)
        self._told_digest = b""

    def adopt(self, pid: int, size: int, digest: bytes) -> None:
        """Take the whole file that a process of this host has put at `placed_path`; raises OSError."""
        self._draft, self._told_digest = placed_path(self._path, pid), digest
        self._file = open_in_store(self._draft)
        if os.fstat(self._file.fileno()).st_size != size:
            raise OSError(errno.EINVAL, f"the file does not have {size} bytes")

    def expect(self, size: int) -> None:
        """Before the first write: take that exactly so many bytes will come; raises OSError."""
        take_spare(self._draft, size)
        if self._draft.exists():
            self._file = cast(BinaryIO, open(self._draft, "r+b", buffering=0, opener=open_no_link))  # noqa: SIM115

    def write(self, data: bytes | memoryview) -> BinaryIO:
        """Append to the file and return it; OSError when the disk is full."""
        file = self._file = self._file or self._draft.open("xb", buffering=0)
        self._hash.update(data)
        left = memoryview(data)
        while left:
            left = left[file.write(left) :]
        return file

    def digest(self) -> bytes:
        """Return the digest of what was written so far."""
        return self._told_digest or self._hash.digest()

    def sync(self) -> None:
        """Bring the bytes onto the disk: its client will be told that the job is safe."""
        full_fsync(self.write(b"").fileno())

    def place(self) -> None:
        """Give the file its name, unless the same object has it; the caller syncs the folder.

        Raises:
            ObjectConflict: another object has this name, and may not be replaced.
        """
        try:
            seal_file(self.write(b"").fileno())
            (os.replace if self._may_replace else name_new_file)(self._draft, self._path)
        except FileExistsError:
            if digest_file(self._path, self.digest()) != self.digest():
                raise ObjectConflict(f"the object {self._path.name} exists with other content") from None
        finally:
            self.abandon()

    def abandon(self) -> None:
        """Remove what was written, unless it is in place already."""
        if self._file is not None and not self._file.closed:
            try:
                self._file.close()
            finally:
                self._draft.unlink(missing_ok=True)


def placed_path(path: Path, pid: int) -> Path:
    """Return where a process writes an object; the node deletes what one leaves there when it dies."""
    return path.with_name(f".{path.name}.{pid}")


def open_in_store(path: Path, mode: str = "rb") -> BinaryIO:
    """Open a file of the store; raises FileNotFoundError for a link or a pipe in its place, and OSError."""
    return cast(BinaryIO, open(path, mode, opener=open_no_link))


def open_no_link(path: str | Path, flags: int) -> int:
    """Return a descriptor as `os.open` does, of a plain file only; raises as :func:`open_in_store`."""
    try:
        descriptor = os.open(path, flags | PLAIN_FILES_ONLY, 0o644)
    except OSError as error:
        if error.errno in (errno.ELOOP, errno.ENXIO):
            raise FileNotFoundError(errno.ENOENT, "this is no file", str(path)) from None
        raise
    if not stat.S_ISREG(os.fstat(descriptor).st_mode):
        os.close(descriptor)
        raise FileNotFoundError(errno.ENOENT, "this is no file", str(path))
    return descriptor


def seal_file(file: int | Path) -> None:
    """Take away the right to write into a finished object, where the file system knows rights."""
    with contextlib.suppress(OSError):
        os.chmod(file, OBJECT_MODE)


def read_at(descriptor: int, space: memoryview, start: int) -> int:
    """Fill the beginning of `space` with bytes of a file from `start` on; return how many, 0 at its end."""
    if hasattr(os, "preadv"):  # not on every phone and Mac
        return os.preadv(descriptor, [space], start)
    if hasattr(os, "pread"):
        data = os.pread(descriptor, len(space), start)
    else:  # Windows
        with _SEEKING:
            os.lseek(descriptor, start, os.SEEK_SET)
            data = os.read(descriptor, len(space))
    space[: len(data)] = data
    return len(data)


def sync_file(path: Path) -> None:
    """Bring a file of the store, and its name, onto the disk; raises as :func:`open_in_store`."""
    with open_in_store(path) as file:
        full_fsync(file.fileno())
    sync_folder(path.parent)


def digest_file(path: Path, like: bytes) -> bytes:
    """Return the digest of a file; `like` is as for `ObjectHash`."""
    digest = ObjectHash(like)
    with open_in_store(path) as file:
        while data := file.read(READ_SIZE):
            digest.update(data)
    return digest.digest()


def is_disk_full(error: OSError) -> bool:
    """Return whether an error means that there is no room."""
    return error.errno in (errno.ENOSPC, errno.EDQUOT)


def parse_range(value: bytes, size: int) -> tuple[int, int] | None:
    """Return (first, end) of the one range asked for (RFC 9110 §14.1.2), None when it is to be ignored.

    Args:
        value: of the ``Range`` header.
        size: of the object, in bytes.

    Raises:
        ValueError: the range lies outside of the object.
    """
    unit, _, text = value.decode("ascii", "replace").partition("=")
    first, dash, last = text.strip().partition("-")
    if unit.strip() != "bytes" or not dash or "," in text:
        return None
    if not all(part == "" or (part.isdecimal() and len(part) < 20) for part in (first, last)):
        return None
    if not first:
        if not last:
            return None
        start, end = max(size - int(last), 0), size
    else:
        start, end = int(first), min(int(last) + 1, size) if last else size
    if start >= end:
        raise ValueError("the range lies outside of the object")
    return start, end
