"""What a share allows, and the operations that it performs on the disk of the program that made it."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import secrets
import shutil
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, TypeAlias, final

from swarm.core.errors import SwarmError
from swarm.formats.file_names import LocalNames
from swarm.trees.descriptors import appending, reading

Reply: TypeAlias = tuple[Any, bytes]
"""A value that JSON can hold, and the bytes that were read."""

PIECE_BYTES: Final = 512 * 1024
"""The most that one request reads or writes."""
PART_SUFFIX: Final = ".swarm-part"
"""Of the hidden file that takes a write until it is complete."""

_OPERATIONS: Final = frozenset(["stat", "ls", "read", "write", "discard", "mkdir", "remove", "rename"])


class FileChanged(OSError, SwarmError):
    """A shared file is not what it was when its share first saw it."""


def os_error(code: int, path: str, text: str = "") -> OSError:
    """Return the exception for an error number."""
    error = (FileChanged if code == errno.ESTALE else OSError)(code, text or os.strerror(code), path)
    vars(error)["is_shared"] = True  # the executor adds no advice on how files get to the nodes
    return error


@final
class Access:
    """The paths of one share, and its state. Only one thread at a time may use it.

    Paths are absolute. Each is checked after its links and `..` are resolved, at every operation.
    """

    def __init__(self) -> None:
        self._roots: dict[Path, bool] = {}
        self._given: set[Path] = set()
        self._versions: dict[Path, str] = {}
        self._parts: dict[str, Path] = {}
        self._committed: set[str] = set()

    def allow(self, path: str, is_writable: bool) -> None:
        """Add a file or a folder; FileNotFoundError if it is for reading and not there."""
        root = Path(os.path.realpath(path))
        if not is_writable:
            self._describe(root, "", Path(path).stat())
        self._given.add(Path(path))
        self._roots[root] = is_writable or self._roots.get(root, False)

    def close(self) -> None:
        """Delete the writes that were never completed."""
        while self._parts:
            with contextlib.suppress(OSError):
                self._parts.popitem()[1].unlink()

    def perform(self, operation: str, path: str, options: dict[str, Any], data: list[Any]) -> Reply:
        """Perform a request; an OSError names `path`."""
        if operation not in _OPERATIONS:
            raise os_error(errno.ENOSYS, path, f"upgrade swarm in the program, which cannot {operation}")
        try:
            if operation == "read":
                return self._read(path, **options)
            return getattr(self, f"_{operation}")(path, *data, **options), b""
        except OSError as error:
            raise os_error(error.errno or errno.EIO, path, error.strerror or str(error)) from None

    def _checked(self, path: str | Path, is_writing: bool = False, follows: bool = True) -> Path:
        """Return where a path leads; without `follows`, a link at its end stands for itself."""
        given = Path(path)
        if follows or given.name == "..":
            real = Path(os.path.realpath(given))
        else:
            real = Path(os.path.realpath(given.parent), given.name)
        rights = [self._roots[folder] for folder in (real, *real.parents) if folder in self._roots]
        if not rights:
            text = "outside what the program has shared; name it in swarm.localfiles.share()"
            raise os_error(errno.EACCES, "", text)
        if is_writing and not any(rights):
            raise os_error(errno.EACCES, "", "shared for reading only; use share(path, 'w')")
        return real

    def _check_names(self, path: str) -> None:
        """Refuse a name below a shared folder that this disk does not allow, or takes for another."""
        given = Path(os.path.normpath(path))
        root = next((one for one in given.parents if one in self._given), given.parent)
        LocalNames().place(root, given.relative_to(root).as_posix())

    def _describe(self, real: Path, name: str, status: os.stat_result) -> list[Any]:
        is_dir = stat.S_ISDIR(status.st_mode)
        if not is_dir:
            self._versions.setdefault(real, _version(status))
        return [name, 0 if is_dir else status.st_size, status.st_mtime, is_dir, stat.S_IMODE(status.st_mode)]

    def _stat(self, path: str) -> list[Any]:
        real = self._checked(path)
        return self._describe(real, "", real.stat())

    def _ls(self, path: str, recursive: bool) -> list[list[Any]]:
        real = self._checked(path)
        return sorted(self._entries(real, "", (real,) if recursive else ()))

    def _entries(self, folder: Path, prefix: str, above: tuple[Path, ...]) -> Iterator[list[Any]]:
        """Yield what is in a folder, and with `above`, the folders that lead to it, all that is below."""
        for entry in folder.iterdir():
            if entry.name.endswith(PART_SUFFIX):
                continue
            try:
                real = self._checked(entry) if entry.is_symlink() else entry
                row = self._describe(real, prefix + entry.name, real.stat())
            except OSError:  # a link that leads out or nowhere is listed, so that reading it is an error
                with contextlib.suppress(FileNotFoundError):
                    yield [prefix + entry.name, 0, entry.lstat().st_mtime, False, 0]
                continue
            yield row
            if above and row[3] and real not in above:
                yield from self._entries(real, f"{row[0]}/", (*above, real))

    def _read(self, path: str, start: int, size: int, version: str) -> Reply:
        real = self._checked(path)
        kind = real.stat().st_mode
        if not stat.S_ISREG(kind):  # opening a pipe would block
            raise os_error(errno.EISDIR if stat.S_ISDIR(kind) else errno.EINVAL, "", "not a regular file")
        with reading(real) as file:
            before = _version(os.fstat(file.fileno()))
            file.seek(start)
            data = file.read(max(min(size, PIECE_BYTES), 0))
            status = os.fstat(file.fileno())
        if {self._versions.setdefault(real, before), version or before, _version(status)} != {before}:
            text = "changed while it was shared; run the work again when the file is complete"
            raise os_error(errno.ESTALE, "", text)
        return [status.st_size, before], data

    def _write(self, path: str, *data: bytes, key: str, offset: int, commit: str = "", **finish: Any) -> None:
        """Add to the write `key`; with `commit`, one of "w", "x" and "a", complete it."""
        real = self._checked(path, is_writing=True)
        if key not in self._parts and offset == 0:
            if real.exists() and not real.is_file():
                raise os_error(errno.EISDIR if real.is_dir() else errno.EINVAL, "", "not a regular file")
            self._check_names(path)
            real.parent.mkdir(parents=True, exist_ok=True)
            part = real.with_name(f".{secrets.token_hex(8)}{PART_SUFFIX}")
            part.touch(exist_ok=False)
            self._parts[key] = part
        try:
            if key not in self._parts:
                raise os_error(errno.EIO, "", "an earlier piece was not written")
            with self._parts[key].open("r+b") as file:
                if file.seek(0, os.SEEK_END) != offset:
                    raise os_error(errno.EIO, "", "an earlier piece was not written")
                file.writelines(data)
            if commit:
                self._check_names(path)
                self._commit(self._parts[key], real, commit, **finish)
        except OSError:
            self._discard(path, key)
            raise
        if commit:
            self._discard(path, key)

    def _commit(self, part: Path, real: Path, how: str, once: str = "", mode: int = 0) -> None:
        if once in self._committed:
            return
        if not real.exists():
            if mode:
                part.chmod(part.stat().st_mode & 0o666 | mode & 0o111)
            part.replace(real)
        elif how == "x":
            raise os_error(errno.EEXIST, "")
        elif not os.access(real, os.W_OK):
            raise os_error(errno.EACCES, "")
        elif how == "a":
            _append(part, real)
        else:
            shutil.copymode(real, part)
            part.replace(real)
        self._versions.pop(real, None)
        if once:
            self._committed.add(once)

    def _discard(self, _path: str, key: str) -> None:
        if key in self._parts:
            self._parts.pop(key).unlink(missing_ok=True)

    def _mkdir(self, path: str) -> None:
        self._checked(path, is_writing=True).mkdir(parents=True, exist_ok=True)

    def _remove(self, path: str, recursive: bool) -> None:
        real = self._checked(path, is_writing=True, follows=False)
        if real.is_symlink() or not real.is_dir():
            real.unlink()
        elif recursive:
            shutil.rmtree(real)
        else:
            real.rmdir()
        self._forget(real)

    def _rename(self, path: str, target: str) -> None:
        source, goal = [self._checked(one, is_writing=True, follows=False) for one in (path, target)]
        status = source.lstat()  # before folders are made for it
        if not (os.path.lexists(goal) and os.path.samestat(status, goal.lstat())):  # it may change its case
            self._check_names(target)
        goal.parent.mkdir(parents=True, exist_ok=True)
        source.replace(goal)
        self._forget(source)
        self._forget(goal)

    def _forget(self, real: Path) -> None:
        if self._versions.pop(real, None) is None and not real.is_file():
            self._versions = {path: one for path, one in self._versions.items() if real not in path.parents}


def _version(status: os.stat_result) -> str:
    return f"{status.st_ino}.{status.st_size}.{status.st_mtime_ns}"


def _append(part: Path, real: Path) -> None:
    size = real.stat().st_size
    try:
        with part.open("rb") as source, appending(real) as raw, io.BufferedWriter(raw) as target:
            shutil.copyfileobj(source, target)
    except OSError:
        os.truncate(real, size)
        raise
