"""Folders that are made once per node and used by many executors: installed packages, unpacked modules.

A folder has the digest of what it is made of as its name. Executors are processes of their own, so they
agree by locks on two files beside it. ``.lock`` is shared by all who use it, for as long as they live, and
taken alone by who removes it. ``.make`` is taken alone by who makes it, and given up when it is there: long
use must not keep others waiting. A folder is called ``.new`` at its end until it is whole, and again while it
is removed: such a one that nobody has locked is what a killed process left. When all folders together are too
large, those that nobody uses go, the one unused for longest first.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import shutil
import stat
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Final

from swarm.core.errors import SwarmError
from swarm.exec.ipc.cached_files import marks_in
from swarm.exec.ipc.store_quota import made_folders
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.isolation.sandbox import ENVIRONMENTS

SIZE_MAX: Final = 4 * 1024**3
"""Bytes of all folders together, unless they are in use."""


PACKAGES: Final = "site-packages"
"""The folder of installed packages. By this name scripts know to send its functions by reference."""


class EnvironmentFailed(SwarmError):
    """An environment cannot be made on this node."""


@contextlib.contextmanager
def full_disk_explained() -> Iterator[None]:
    """Turn the OSError of a full disk into EnvironmentFailed."""
    try:
        yield
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        cure = "free some space there, or raise its setting `disk`"
        raise EnvironmentFailed(f"the disk of this node has no room for the packages; {cure}") from None


class MadeFolders:
    """The made folders of one node, as one of its processes sees them.

    Attributes:
        root: where they are.
    """

    def __init__(self, root: Path, size_max: int = SIZE_MAX) -> None:
        self.root: Final = root
        self._size_max = size_max
        self._locks: dict[str, int] = {}

    def folder(self, name: str, make: Callable[[Path], None]) -> Path:
        """Return a folder, after `make` has filled it if it was not there; it stays while this process lives.

        Args:
            name: says what is in it.
            make: fills an empty folder; whatever it raises comes out of here, and the next one tries again.
        """
        path = self.root / name
        if name in self._locks:
            return path
        self.root.mkdir(parents=True, exist_ok=True)
        lock = os.open(f"{path}.lock", os.O_RDWR | os.O_CREAT, 0o600)
        try:
            fcntl.flock(lock, fcntl.LOCK_SH)
            if not path.is_dir():
                with path.with_suffix(".make").open("wb") as making:
                    fcntl.flock(making, fcntl.LOCK_EX)
                    if not path.is_dir():  # nobody was quicker
                        self._make(path, lock, make)
        except BaseException:
            os.close(lock)
            raise
        os.utime(f"{path}.lock")
        self._locks[name] = lock
        return path

    def keep(self, name: str) -> None:
        """Count a folder as used now and while this process lives, if it is there."""
        with contextlib.suppress(FileNotFoundError):
            self.folder(name, _refuse)
            os.utime(self.root / f"{name}.lock")

    def _make(self, path: Path, lock: int, make: Callable[[Path], None]) -> None:
        for left in self.root.glob("*.new"):
            _remove(left.with_suffix(".lock"))
        unfinished = path.with_name(f"{path.name}.new")
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir()
        try:
            make(unfinished)
            size = _size_of(unfinished)
            remove_unused(
                self.root, sum([one for _, one, _ in made_folders(self.root)]) + size - self._size_max
            )
            os.ftruncate(lock, 0)
            os.pwrite(lock, str(size).encode(), 0)
            unfinished.rename(path)
        finally:
            shutil.rmtree(unfinished, ignore_errors=True)

    def release(self) -> None:
        """Stop using all folders."""
        while self._locks:
            os.close(self._locks.popitem()[1])


def remove_unused(root: Path, excess: int) -> int:
    """Remove folders that nobody uses, oldest first, to free so many bytes; return what is still too much."""
    for _, size, lock in sorted(made_folders(root)) if excess > 0 else []:
        with contextlib.suppress(OSError):
            if excess > 0 and size and _remove(lock):
                excess -= size
    return excess


def remove_unmarked(store: Path, names: Iterable[str]) -> None:
    """Remove those of some folders and cached objects that no job uses (`swarm.exec.ipc.cached_files`)."""
    root = store.parent / ENVIRONMENTS
    for name in set(names) - {mark.name.split(".")[1] for mark in marks_in(store)}:
        with contextlib.suppress(OSError, ValueError):
            (store / wheel_file(bytes.fromhex(name))).unlink()
        with contextlib.suppress(OSError):
            if _remove(root / f"{name}.lock") and name.startswith("files-"):  # of one job, which is gone
                (root / f"{name}.lock").unlink()


def _remove(lock: Path) -> bool:
    """Remove the folder of a lock file unless somebody uses it; the file stays, as others may wait for it."""
    unfinished = lock.with_suffix(".new")
    descriptor = os.open(lock, os.O_RDWR | os.O_NOFOLLOW)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        shutil.rmtree(unfinished, ignore_errors=True)
        with contextlib.suppress(FileNotFoundError):
            lock.with_suffix("").rename(unfinished)
        shutil.rmtree(unfinished, ignore_errors=True)
        os.ftruncate(descriptor, 0)
    except BlockingIOError:
        return False
    finally:
        os.close(descriptor)
    return True


def _size_of(folder: Path) -> int:
    """Return the bytes in a folder, without hard links to the files of others."""
    found = [path.lstat() for path in folder.rglob("*")]
    return sum([one.st_size for one in found if one.st_nlink == 1 or stat.S_ISDIR(one.st_mode)])


def _refuse(folder: Path) -> None:
    raise FileNotFoundError(folder)
