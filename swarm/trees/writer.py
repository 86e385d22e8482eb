"""Putting files from other computers into a folder, without losing what is there."""

from __future__ import annotations

import contextlib
import errno
import filecmp
import os
import shutil
import stat
from collections.abc import Callable, Hashable, Iterable, Mapping
from pathlib import Path
from typing import Final, TypeAlias, final

from swarm.formats.file_names import LocalNames, allowed_name
from swarm.trees.changes import Version, version_at

CONFLICTS_SHOWN_MAX: Final = 10
EDITED: Final = "has changed since the job was submitted"
NOT_SENT: Final = "was not sent to the nodes"

Guard: TypeAlias = Callable[[Path], str]
"""Returns why an existing file must stay, "" if it may be replaced."""


def unless_sent(versions: Mapping[Path, Version | None]) -> Guard:
    """Return the guard that lets only files be replaced which are still as they were sent."""

    def guard(path: Path) -> str:
        if path.absolute() not in versions:
            return NOT_SENT
        return "is a link" if path.is_symlink() else EDITED * (versions[path.absolute()] != version_at(path))

    return guard


@final
class TreeWriter:
    """Gives each file its place in one step, or a name beside it if that place must not be replaced.

    Args:
        root: the folder.
        guard: is asked about files that this writer has not written.
        say: takes a line about a conflict.
        sources: what the files come from, in the plural.
    """

    def __init__(
        self, root: Path, guard: Guard, say: Callable[[str], object], sources: str = "tasks"
    ) -> None:
        self._root, self._guard, self._say, self._sources = root, guard, say, sources
        self._names = LocalNames(say)
        self._written: dict[Path, Hashable] = {}
        self._conflict_count = 0

    def write(self, name: str, mode: int, pieces: Iterable[bytes | memoryview], label: str) -> Path:
        """Make a file, link or folder from its ``st_mode`` and its content or target; see :meth:`put`."""
        path = self.folder(name.rpartition("/")[0]) / f".swarm-{os.urandom(8).hex()}"
        try:
            with path.open("xb") as file:
                file.writelines(pieces)
            if stat.S_ISDIR(mode):
                return self.folder(name)
            if stat.S_ISLNK(mode):
                goal = os.fsdecode(path.read_bytes())
                if self._root.resolve() not in Path(os.path.realpath(path.parent / goal)).parents:
                    raise PermissionError(errno.EPERM, f"it is a link to {goal!r}, outside the folder", name)
                path.unlink()
                path.symlink_to(goal)
            else:
                with contextlib.suppress(OSError):  # FAT has no modes
                    path.chmod(mode & 0o777)
            return self.put(path, name, label)
        finally:
            with contextlib.suppress(OSError):
                path.unlink()

    def folder(self, name: str) -> Path:
        """Make a folder and return it; raises OSError."""
        path = self._place(name)
        path.mkdir(parents=True, exist_ok=True)
        return path

    def put(self, path: Path, name: str, label: str, source: Hashable = None) -> Path:
        """Move a file or link to a relative path, and return where its content is; raises OSError.

        Args:
            path: where it is now.
            name: where it belongs.
            label: names its source, and is added to its name after a conflict.
            source: if given, it replaces a file that the same source has put there.
        """
        target = wanted = self._place(name)
        reason, count = self._why_kept(target, source), 1
        while self._why_kept(target, source):
            if _is_equal(path, target):
                return target
            mark = label.replace("/", "_")[:100] + f"-{count}" * (count > 1)
            target, count = wanted.with_name(allowed_name(f"{wanted.stem}.{mark}{wanted.suffix}")), count + 1
        target.parent.mkdir(parents=True, exist_ok=True)
        if target.is_file() and not path.is_symlink():
            with contextlib.suppress(OSError):  # FAT has no modes
                shutil.copymode(target, path)  # a private input stays private
        try:
            path.replace(target)
        except OSError:  # a folder of another disk
            shutil.move(path, target)
        self._written[target] = source
        self._conflict_count += bool(reason)
        if reason and self._conflict_count <= CONFLICTS_SHOWN_MAX:
            more = "; later conflicts are not listed" * (self._conflict_count == CONFLICTS_SHOWN_MAX)
            self._say(f"{reason}; the version of {label} is in {target}{more}")
        return target

    def _place(self, name: str) -> Path:
        if name.startswith("/") or ".." in name.split("/"):
            raise PermissionError(errno.EPERM, "the name leads out of the folder", name)
        return self._names.place(self._root, name)

    def _why_kept(self, target: Path, source: Hashable) -> str:
        if not os.path.lexists(target):
            return ""
        if target in self._written:
            is_own = source is not None and self._written[target] == source
            return "" if is_own else f"several {self._sources} wrote {target}"
        reason = "is a folder" if target.is_dir() and not target.is_symlink() else self._guard(target)
        return reason and f"{target} {reason}"


def _is_equal(one: Path, other: Path) -> bool:
    if one.is_symlink():
        return other.is_symlink() and one.readlink() == other.readlink()
    return other.is_file() and os.access(other, os.R_OK) and filecmp.cmp(one, other, shallow=False)
