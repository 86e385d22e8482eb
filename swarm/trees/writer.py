"""Putting files from other computers into a folder, without losing what is there."""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import posixpath
import shutil
import stat
from collections.abc import Callable, Hashable, Iterable, Iterator
from pathlib import Path
from typing import Final, TypeAlias, final

from swarm.formats.file_names import LocalNames, allowed_name
from swarm.trees.attributes import inherit_attributes
from swarm.trees.descriptors import reading

CONFLICTS_SHOWN_MAX: Final = 10

Pieces: TypeAlias = Iterable[bytes | memoryview]
Guard: TypeAlias = Callable[[Path], str]
"""Returns why an existing file must stay, "" if it may be replaced."""


@final
class TreeWriter:
    """Gives each file its place in one step, or a name beside it if that place must not be replaced.

    Its methods take relative paths with slashes, and raise OSError.

    Args:
        root: the folder.
        guard: is asked about files that this writer has not written. Without one, all files are replaced.
        say: takes a line about a conflict or a changed name. Without it, names must suit the disk.
        sources: what the files come from, in the plural.
    """

    def __init__(
        self,
        root: Path,
        guard: Guard | None = None,
        say: Callable[[str], object] | None = None,
        sources: str = "tasks",
    ) -> None:
        self._root, self._guard, self._say, self._sources = root, guard, say, sources
        self._names = LocalNames(say)
        self._written: dict[Path, Hashable] = {}
        self._conflict_count = 0

    def place(self, name: str) -> Path:
        """Return where a name belongs; nothing is created."""
        if name.startswith("/") or ".." in name.split("/"):
            raise PermissionError(errno.EPERM, "the name leads out of the folder", name)
        return self._names.place(self._root, name)

    def folder(self, name: str, mode: int = 0o777, sets_mode: bool = False) -> Path:
        """Make a folder and return it. With `sets_mode`, one that exists gets its rights for others."""
        path = self.place(name)
        path.mkdir(mode | stat.S_IRWXU, parents=True, exist_ok=True)
        if sets_mode and not path.is_symlink():
            with contextlib.suppress(OSError):  # FAT has no modes
                path.chmod(path.stat().st_mode & 0o7700 | mode & 0o077)
        return path

    def write(self, name: str, mode: int, pieces: Pieces, label: str) -> Path:
        """Make a file, link or folder from its ``st_mode`` and its content or target; see :meth:`put`."""
        with drafted(self.place(name), mode, pieces) as path:
            if stat.S_ISDIR(mode):
                return self.folder(name)
            if stat.S_ISLNK(mode) and self._root.resolve() not in Path(os.path.realpath(path)).parents:
                goal = str(path.readlink())
                raise PermissionError(errno.EPERM, f"it is a link to {goal!r}, outside the folder", name)
            return self.put(path, name, label)

    def overwrite(self, name: str, pieces: Pieces) -> None:
        """Write a file as a shell's ``>`` does, also through a link or into a device, but in one step."""
        target = self.place(name)
        if target.exists() and not target.is_file():
            with target.open("wb") as file:
                file.writelines(pieces)
            return
        target = target.resolve() if target.is_symlink() else target
        with drafted(target, target.stat().st_mode if target.exists() else None, pieces) as path:
            inherit_attributes(path, target)
            path.replace(target)

    def put(
        self, path: Path, name: str, label: str = "", source: Hashable = None, guard: Guard | None = None
    ) -> Path:
        """Move a file or link to its place, and return where its content is.

        Args:
            path: where it is now.
            name: where it belongs.
            label: names its source, and is added to its name after a conflict.
            source: if given, it replaces a file that the same source has put there.
            guard: is asked instead of the writer's own.
        """
        target = wanted = self.place(name)
        guard = guard or self._guard
        if self._say and path.is_symlink():
            self._follow_renaming(path, name)
        reason, count = self._why_kept(target, source, guard), 1
        while reason and self._why_kept(target, source, guard):
            if is_equal(path, target):
                return target
            mark = label.replace("/", "_")[:100] + f"-{count}" * (count > 1)
            target, count = wanted.with_name(allowed_name(f"{wanted.stem}.{mark}{wanted.suffix}")), count + 1
        target.parent.mkdir(parents=True, exist_ok=True)
        if self._guard and target.is_file() and not path.is_symlink():
            with contextlib.suppress(OSError):  # FAT has no modes
                shutil.copymode(target, path)  # a private input stays private
        inherit_attributes(path, target)
        try:
            path.replace(target)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            _copy_whole(path, target)
        self._written[target] = source
        self._conflict_count += bool(reason)
        if reason and self._say and self._conflict_count <= CONFLICTS_SHOWN_MAX:
            more = "; later conflicts are not listed" * (self._conflict_count == CONFLICTS_SHOWN_MAX)
            self._say(f"{reason}; the version of {label} is in {target}{more}")
        return target

    def _follow_renaming(self, link: Path, name: str) -> None:
        """Point a link at the name that its target has on this disk."""
        goal = posixpath.normpath(posixpath.join(posixpath.dirname(name), link.readlink().as_posix()))
        if goal.partition("/")[0] not in ("", "..") and (saved := self.place(goal)) != self._root / goal:
            link.unlink()
            link.symlink_to(os.path.relpath(saved, self.place(name).parent))

    def _why_kept(self, target: Path, source: Hashable, guard: Guard | None) -> str:
        if guard is None or not os.path.lexists(target):
            return ""
        if target in self._written:
            is_own = source is not None and self._written[target] == source
            return "" if is_own else f"several {self._sources} wrote {target}"
        reason = "is a folder" if target.is_dir() and not target.is_symlink() else guard(target)
        return reason and f"{target} {reason}"


@contextlib.contextmanager
def drafted(target: Path, mode: int | None, pieces: Pieces) -> Iterator[Path]:
    """Give a hidden file or link beside a place, which is removed after the block unless it was moved.

    Args:
        target: the place; errors name it.
        mode: the ``st_mode``; None for that of any new file.
        pieces: the content, or the target of a link.
    """
    path = target.with_name(f".swarm-{os.urandom(8).hex()}")
    try:
        if not path.parent.exists():
            path.parent.mkdir(parents=True, exist_ok=True)
        if mode is not None and stat.S_ISLNK(mode):
            path.symlink_to(os.fsdecode(b"".join(pieces)))
        else:
            opener = functools.partial(os.open, mode=0o666 if mode is None else 0o600)
            with open(path, "xb", opener=opener) as file:
                file.writelines(pieces)
            if mode is not None:
                with contextlib.suppress(OSError):  # FAT and Android's shared storage have no modes
                    path.chmod(mode & 0o777)
        yield path
    except OSError as error:
        if error.errno and error.filename in (None, path, str(path)):
            error.filename, error.filename2 = str(target), None
        raise
    finally:
        with contextlib.suppress(OSError):
            path.unlink()


def _copy_whole(path: Path, target: Path) -> None:
    """Replace a file by a copy of one on another mount, or leave it as it is."""
    status, is_link = path.lstat(), path.is_symlink()
    with drafted(
        target, status.st_mode if is_link else 0o600, [bytes(path.readlink())] if is_link else []
    ) as copy:
        if not is_link:
            shutil.copyfile(path, copy)
            with contextlib.suppress(OSError):  # FAT has no modes
                shutil.copystat(path, copy)
        inherit_attributes(copy, target)
        copy.replace(target)
    path.unlink()


def is_equal(one: Path, other: Path) -> bool:
    """Return whether two files have the same content, or two links the same target."""
    if one.is_symlink() or other.is_symlink():  # what a link leads to may be about to change
        return one.is_symlink() and other.is_symlink() and one.readlink() == other.readlink()
    are_files = one.is_file() and other.is_file() and os.access(other, os.R_OK)
    if not are_files or one.stat().st_size != other.stat().st_size:
        return False
    with reading(one) as first, reading(other) as second:
        return all(piece == second.read(len(piece)) for piece in iter(first.read1, b""))
