"""Placeholders in a lasting folder for the files of a workspace that a snapshot does not hold.

Each is sparse, with the size and time of its file. Other work shares the folder, so it is write-only, and it
stays only while a service or schedule that lists it lives. Callers that change the folder hold its lock.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import resource
import shutil
import stat
from pathlib import Path
from typing import IO, Final, final

from swarm.core.errors import DecodeError
from swarm.trees.walk import walk
from swarm.workspace.manifest import AHEAD, WITHHELD, Entry, manifest_untrusted
from swarm.workspace.tree import LOCKED

SEALED: Final = 0o300
"""The mode of a folder whose inside is unknown."""
_MANIFESTS: Final = ".swarm-manifests"
"""Has the manifest of each process, which locks it while it lives."""
_PIECE_BYTES: Final = 1 << 20


@final
class UnsentFiles:
    """The placeholders that some manifests describe; by default all in a lasting folder. Raises OSError.

    Attributes:
        entries: of those manifests, without the files that were sent.
        sealed: the folders among them whose inside is unknown.
    """

    def __init__(self, folder: Path, manifests: list[Path] | None = None) -> None:
        self.folder: Final = folder.resolve()
        self.entries: Final[dict[str, Entry]] = {}
        self._times: dict[int, set[int]] = {}
        size_max = resource.getrlimit(resource.RLIMIT_FSIZE)[0]
        for path in folder.glob(f"{_MANIFESTS}/*") if manifests is None else manifests:
            with contextlib.suppress(FileNotFoundError, DecodeError):  # its process is starting or stopping
                for name, one in manifest_untrusted(path.read_bytes()).entries.items():
                    if one.state != AHEAD:
                        self.entries[name] = one._replace(size=size_max) if 0 < size_max < one.size else one
                        if one.size:
                            self._times.setdefault(self.entries[name].size, set()).add(one.mtime_ns // 10**9)
        self.sealed: Final = [name for name, one in self.entries.items() if _is_sealed(one)]

    def __bool__(self) -> bool:
        return bool(self._times or self.sealed)

    def is_placeholder(self, status: os.stat_result) -> bool:
        """Return whether a file is one of them. Two signs of three suffice, as after `chmod` or `touch`."""
        times = self._times.get(status.st_size, ()) if stat.S_ISREG(status.st_mode) else ()
        signs = [
            stat.S_IMODE(status.st_mode) == LOCKED,
            not status.st_blocks,
            status.st_mtime_ns // 10**9 in times,
        ]
        return bool(times) and sum(signs) >= 2

    def origin(self, name: str, size: int) -> str:
        """Return the entry of the placeholder at a name, to which it may have been moved."""
        if name in self.entries:
            return name
        names = [key for key, one in self.entries.items() if one.size == size] or self.entries
        return min(names, key=lambda one: (self.folder / one).exists())

    def create(self) -> None:
        """Create the entries whose names are free."""
        for name, entry in self.entries.items():
            path = self.folder / name
            with contextlib.suppress(FileExistsError, NotADirectoryError, FileNotFoundError, PermissionError):
                if entry.is_folder:
                    path.mkdir(SEALED if _is_sealed(entry) else 0o777)
                elif entry.is_file:
                    path.touch(LOCKED if entry.size else entry.mode & 0o777, exist_ok=False)
                    os.truncate(path, entry.size)
                    os.utime(path, ns=(entry.mtime_ns, entry.mtime_ns))
                else:
                    path.symlink_to(os.fsdecode(entry.data))

    def clear(self, name: str) -> None:
        """Make way for a file that was sent."""
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            if self.is_placeholder((self.folder / name).lstat()):
                (self.folder / name).unlink()

    def keep_writes(self) -> None:
        """Turn the placeholders that were written without a watcher into files with only the new bytes."""
        for name, entry in self.entries.items():
            with contextlib.suppress(OSError):
                status = (path := self.folder / name).lstat()
                if status.st_mode == stat.S_IFREG | LOCKED and not self.is_placeholder(status):
                    path.chmod(entry.mode & 0o777 | 0o600)
                    _cut_zeros(path, entry.size)

    def remove(self, needed: UnsentFiles) -> None:
        """Remove what :meth:`create` has made and nobody has changed, unless other manifests list it."""
        for found in walk(self.folder, is_strict=False) if self else ():
            if self.is_placeholder(found.status) and not (
                found.name in needed.entries and needed.is_placeholder(found.status)
            ):
                found.path.unlink(missing_ok=True)
        for name in sorted(self.entries.keys() - needed.entries.keys(), reverse=True):
            path, entry = self.folder / name, self.entries[name]
            with contextlib.suppress(OSError):  # a folder with other files stays
                status = path.lstat()
                if status.st_mode == stat.S_IFDIR | SEALED:
                    path.chmod(0o700)
                if entry.is_folder:
                    path.rmdir()
                elif entry.is_file:
                    if (status.st_size, status.st_mtime_ns) == (0, entry.mtime_ns):
                        path.unlink()
                elif os.fsencode(path.readlink()) == entry.data:
                    path.unlink()


def register(manifest: Path, folder: Path) -> IO[bytes]:
    """Add a manifest to those of a lasting folder, until the returned file is closed; raises OSError."""
    (folder / _MANIFESTS).mkdir(exist_ok=True)
    file = shutil.copyfile(manifest, folder / _MANIFESTS / os.urandom(8).hex()).open("rb")
    fcntl.flock(file, fcntl.LOCK_SH)
    return file


def sweep(folder: Path) -> UnsentFiles:
    """Remove the placeholders of processes that have ended, and return the others; raises OSError."""
    ended, living = list[Path](), list[Path]()
    for path in folder.glob(f"{_MANIFESTS}/*"):
        with path.open("rb") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                ended.append(path)
            except BlockingIOError:
                living.append(path)
    UnsentFiles(folder).keep_writes()
    needed = UnsentFiles(folder, living)
    UnsentFiles(folder, ended).remove(needed)
    for path in ended:
        path.unlink()
    return needed


def _is_sealed(entry: Entry) -> bool:
    return entry.is_folder and entry.state in WITHHELD


def _cut_zeros(path: Path, size: int) -> None:
    """Remove the first bytes of a file if all are zero. It keeps its inode, since it may still be open."""
    with path.open("rb") as source, path.open("r+b") as target:
        for offset in range(0, size, _PIECE_BYTES):
            count = min(size - offset, _PIECE_BYTES)
            if source.read(count) != bytes(count):
                return
        shutil.copyfileobj(source, target)
        target.truncate()
