"""Files that have arrived from a task and wait, on the disk of their targets, to be saved or discarded.

Staging takes the space that the files need and changes none of the user's. Saving only renames and appends.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import itertools
import os
import posixpath
import shutil
import socket
import stat
import time
import weakref
import zlib
from collections import Counter
from collections.abc import Iterable
from pathlib import Path, PurePosixPath
from typing import Final, Self, final

from swarm.results.changes import Change, Kind
from swarm.trees.changes import STAGING_PREFIX, nanoseconds
from swarm.trees.originals import APPENDED, CLAIMED, DELETED, UNOBSERVED, UPDATED, Original, as_overwritten
from swarm.trees.walk import Entry

COMMITTED: Final = "committed"
"""A file of this name shows that a staging folder belongs to a transaction which has yet to be completed."""
_LINK_HOPS_MAX: Final = 40
_LOCKING_S: Final = 60.0


@final
class StagingArea:
    """A hidden folder on each disk that gets files. They go with this object, or at the end of a `with`.

    Files have numbers for names there, so that a program's recursive `glob` matches none.

    Args:
        root: the existing folder to which the names of the files are relative.
        apart: folders outside it. If one is on the same mount, the hidden folder is there.
        is_copy: whether the root is a `Place.COPY`. That is not listed, and names may lead to its neighbours.
    """

    def __init__(self, root: Path, apart: Iterable[Path] = (), is_copy: bool = False) -> None:
        self.root: Final = root
        self.is_copy: Final = is_copy
        self._apart = list(apart)
        self._numbers = itertools.count(1)
        self._by_parent: dict[str, Path] = {}
        self._by_device: dict[int, Path] = {}
        self._locks: dict[Path, int] = {}
        self._remove = weakref.finalize(self, _remove, self._locks, os.getpid())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.discard()

    def new_path(self, name: str) -> Path:
        """Return a free path from which a file can be renamed to a name; raises OSError."""
        return self._folder_for(posixpath.dirname(name)) / str(next(self._numbers))

    def folders(self) -> list[str]:
        """Return the hidden folders so far."""
        return list(map(str, self._locks))

    def discard(self) -> None:
        """Remove what is not saved, unless it is `COMMITTED`; harmless the second time."""
        self._remove()

    def _folder_for(self, parent: str) -> Path:
        """Return the staging folder for the files of a folder, which may be a mount or a link to one."""
        if parent not in self._by_parent:
            above = [self.root / folder for folder in PurePosixPath(parent, "_").parents]
            devices = {folder: folder.stat().st_dev for folder in above if os.path.isdir(folder)}
            if not devices:
                raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))
            nearest, device = next(iter(devices.items()))
            if device not in self._by_device:
                # The topmost, since the task may have deleted the others, and programs list them.
                usable = [
                    folder for folder in devices if devices[folder] == device and os.access(folder, os.W_OK)
                ]
                usable += [folder for folder in reversed(self._apart) if _can_move(folder, nearest)]
                place = [nearest, *usable][-1]
                self._by_device[device] = self._new_folder(place if self.is_copy else place.resolve())
            self._by_parent[parent] = self._by_device[device]
        return self._by_parent[parent]

    def _new_folder(self, place: Path) -> Path:
        prefix = f"{STAGING_PREFIX}{zlib.crc32(os.fsencode(socket.gethostname())):08x}-"
        if not self.is_copy:
            _remove_abandoned(place, prefix)
        (folder := place / f"{prefix}{os.urandom(6).hex()}").mkdir(0o700 if os.name == "posix" else 0o777)
        self._locks[folder] = _lock(folder)
        return folder


@final
class Staged:
    """The changes of one task.

    Args:
        area: takes its files. Several tasks may share one.
        mtime: the `time.time` of files that bring none; by default the present.

    Attributes:
        originals: the versions that the task had, by name; also of what it deleted.
        doubts, unrelocated: as for `pack_originals`.
    """

    def __init__(self, area: StagingArea, mtime: float = 0) -> None:
        self.area: Final = area
        self.originals: dict[str, Original] = {}
        self.doubts: dict[str, str] = {}
        self.unrelocated: list[str] = []
        self._mtime_ns = nanoseconds(mtime)
        self._entries: dict[str, Entry] = {}
        self._times_ns: dict[str, int] = {}
        self._links: dict[str, str] = {}

    def add(self, name: str, mode: int, pieces: Iterable[bytes | memoryview] = (), mtime_ns: int = 0) -> None:
        """Stage a file, link or folder, given its ``st_mode``, its content or target, and any time.

        Raises:
            OSError: it cannot be written; the error names its target.
            ValueError: it leads out of the root.
        """
        name = posixpath.normpath(name)
        self._check_inside(name, name)
        self._times_ns[name] = mtime_ns
        if stat.S_ISDIR(mode):
            self._entries[name] = Entry(
                name, self.area.root / name, os.stat_result((mode, *[0] * 7, mtime_ns / 1e9, 0))
            )
            return
        try:
            path = self.area.new_path(name)
            if stat.S_ISLNK(mode):
                goal = os.fsdecode(b"".join(pieces))
                self._check_inside(name, posixpath.join(posixpath.dirname(name), goal))
                path.symlink_to(goal)
                self._links[name] = goal
            else:
                self._times_ns[name] = mtime_ns or self._mtime_ns
                _write(path, mode, pieces, self._times_ns[name])
            self._entries[name] = Entry(name, path, path.lstat())
        except OSError as error:
            raise naming(error, self.area.root / name) from None

    def leave_out(self, name: str) -> None:
        """Forget the change at a name."""
        self._entries.pop(name, None)
        self.originals.pop(name, None)

    def entries(self) -> list[Entry]:
        """Return what is staged: folders before their content, and links last, so none is written through.

        Raises:
            ValueError: a link leads out of the root by way of another.
        """
        for name in self._links:
            self._check_inside(name, name)
        return sorted(self._entries.values(), key=lambda one: (one.is_link, one.name.split("/")))

    def changes(self) -> list[Change]:
        """Return the removals from the deepest on, then the :meth:`entries`; raises as those do."""
        given = as_overwritten(self.originals)
        changes, successors = [], self._successors(given)
        for name in sorted(given.keys() - self._entries.keys(), reverse=True):
            if given[name].change == DELETED:
                self._check_inside(name, posixpath.dirname(name))
                changes.append(Change(name, Kind.REMOVAL, found=given[name]))
        for entry in self.entries():
            how = self.originals[entry.name].change if entry.name in self.originals else None
            kind = Kind.APPEND if how == APPENDED and entry.is_file else Kind.FILE
            changes.append(
                Change(
                    entry.name,
                    Kind.FOLDER if entry.is_folder else kind,
                    "" if entry.is_folder else str(entry.path),
                    entry.status.st_mode,
                    self._times_ns[entry.name],
                    None if how == CLAIMED else given.get(entry.name),
                    is_update=how == UPDATED,
                    is_claim=how == CLAIMED,
                    may_be_append=how == UNOBSERVED,
                    is_successor=entry.name in successors,
                )
            )
        return changes

    def _successors(self, given: dict[str, Original]) -> set[str]:
        """Return the files that may have been moved or converted from those that the task has displaced."""
        displaced = {name: one for name, one in given.items() if one.size and one.change != APPENDED}
        whole = {
            name: entry.status.st_size
            for name, entry in self._entries.items()
            if entry.is_file and not (name in given and given[name].change == APPENDED)
        }
        if len(whole) <= len(displaced.keys() - whole.keys()):
            return set(whole)
        sizes = Counter([one.size for one in displaced.values()])
        own_sizes = {name: one.size for name, one in displaced.items()}
        return {name for name, size in whole.items() if sizes[size] > (own_sizes.get(name) == size)}

    def _check_inside(self, name: str, path: str) -> None:
        steps, reached, hops = path.split("/")[::-1], list[str](), 0
        while steps and hops < _LINK_HOPS_MAX and not self.area.is_copy:
            step = steps.pop()
            if path.startswith("/") or (step == ".." and not reached):
                raise ValueError(f"{name!r} leads out of the directory")
            if step == "..":
                reached.pop()
            elif goal := self._links.get("/".join([*reached, step])):
                steps, hops = steps + goal.split("/")[::-1], hops + 1
            elif step not in ("", "."):
                reached.append(step)


def naming(error: OSError, target: Path) -> OSError:
    """Return an error that names the user's file, and not a temporary one or none."""
    return OSError(error.errno, error.strerror, str(target)) if error.errno else error


def why_not_saved(error: Exception) -> str:
    """Return a line with the file and the cause of an error of staging or committing."""
    if isinstance(error, OSError) and error.filename:
        return f"cannot save {error.filename!r}: {error.strerror}"
    return f"cannot save the files: {error}"


def _can_move(source: Path, target: Path) -> bool:
    """Return whether files can be made in one folder, and be the same in another after a rename."""
    try:
        one, other = source.stat(), target.stat()
        # On Windows a file keeps the access rights of the folder in which it was made.
        if os.name == "posix" and one.st_dev == other.st_dev and not other.st_mode & stat.S_ISGID:
            with contextlib.suppress(FileNotFoundError):  # between two mounts of one disk, the error is EXDEV
                (source / (name := os.urandom(16).hex())).rename(target / name)
            return os.access(source, os.W_OK)
    except OSError:
        pass
    return False


def _write(path: Path, mode: int, pieces: Iterable[bytes | memoryview], mtime_ns: int) -> None:
    try:
        with path.open("xb") as file:
            file.writelines(pieces)
    except OSError:
        path.unlink(missing_ok=True)  # smaller files may still fit
        raise
    with contextlib.suppress(OSError):  # FAT and Android's shared storage have no modes
        if mode & 0o777:
            path.chmod(mode & 0o777)
    with contextlib.suppress(OSError, OverflowError):  # a time that this disk cannot store
        if mtime_ns:
            os.utime(path, ns=(mtime_ns, mtime_ns))


def _lock(folder: Path) -> int:
    """Return a descriptor that locks a folder while this process lives; -1 if it cannot be locked."""
    with contextlib.suppress(OSError, ImportError), contextlib.ExitStack() as stack:
        import fcntl  # Windows has none

        stack.callback(os.close, descriptor := os.open(folder, os.O_RDONLY | os.O_DIRECTORY))
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        stack.pop_all()
        return descriptor
    return -1


@functools.lru_cache(maxsize=64)
def _remove_abandoned(place: Path, prefix: str) -> None:
    """Remove, once, what killed programs of this computer have staged."""
    with contextlib.suppress(OSError):
        for folder in place.glob(f"{prefix}*"):
            # The owner of an empty one may be about to lock it.
            is_used = any(folder.iterdir()) or time.time() - folder.stat().st_mtime > _LOCKING_S
            if is_used and (descriptor := _lock(folder)) >= 0:
                _remove({folder: descriptor}, os.getpid())


def _remove(locks: dict[Path, int], owner: int) -> None:
    if os.getpid() == owner:
        for folder, descriptor in list(locks.items()):
            try:
                folder.rmdir()
            except OSError:
                if not (folder / COMMITTED).exists():
                    shutil.rmtree(folder, ignore_errors=True)
            if descriptor >= 0:
                os.close(descriptor)
