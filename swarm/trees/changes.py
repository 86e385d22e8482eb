"""Which files of a folder were created or changed since an earlier moment."""

from __future__ import annotations

import os
import stat
import time
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias, final

from swarm.trees.walk import Entry, walk

SELECTION_VARIABLE: Final = "SWARM_SELECTED_FILES"
"""Set in an environment whose `working_dir` is a selection: nodes undo what each task changes in it."""

STAGING_PREFIX: Final = ".swarm-staged-"
"""Begins the names of the folders of `swarm.results.staging`, which belong to no project."""

_SKEW_S: Final = 5.0

Version: TypeAlias = tuple[int, int, int]


class Written(NamedTuple):
    """A file, folder or link that a running task has created or changed.

    Attributes:
        goal: the relative target of a link.
        is_tail: `path` has only what was appended to a file whose content the node lacks.
    """

    path: Path
    status: os.stat_result
    goal: str = ""
    is_tail: bool = False


def written_at(root: Path, name: str, status: os.stat_result) -> Written | None:
    """Return what a task has made at a name; None if that cannot travel, or is a call's staged file."""
    path = root / name
    if STAGING_PREFIX in name:
        return None
    if stat.S_ISLNK(status.st_mode):
        goal = Path(os.path.realpath(path))
        is_inside = goal.is_relative_to(os.path.realpath(root))
        return (
            Written(path, status, os.path.relpath(goal, os.path.realpath(path.parent))) if is_inside else None
        )
    return Written(path, status) if stat.S_ISREG(status.st_mode) or stat.S_ISDIR(status.st_mode) else None


def version_of(status: os.stat_result) -> Version:
    """Return what differs after a file was written or replaced."""
    return status.st_ino, status.st_size, status.st_mtime_ns


def version_at(path: Path | str) -> Version | None:
    """Return the version of what a path leads to, None if that is nothing."""
    try:
        return version_of(os.stat(path))  # noqa: PTH116 - quicker
    except (OSError, ValueError):
        return None


def nanoseconds(time_s: float) -> int:
    """Return a `time.time` in nanoseconds; whole seconds stay whole."""
    seconds, fraction = divmod(time_s, 1)
    return int(seconds) * 10**9 + round(fraction * 10**9)


def has_changed_since(path: Path, moment: float) -> bool:
    """Return whether a file was written or replaced after a `time.time`, for when no version is known."""
    return is_newer(path.stat() if path.exists() else path.lstat(), moment)


def is_newer(status: os.stat_result, moment: float) -> bool:
    """Do as :func:`has_changed_since`, given the status of a file or link."""
    # An editor may rename an older file into its place. A camera's clock may be years ahead.
    return any([moment < one < time.time() + _SKEW_S for one in (status.st_mtime, status.st_ctime)])


@final
class Snapshot:
    """The state of a folder, without Python's caches. Links are not followed.

    Attributes:
        entries: by name, each folder before its content.
    """

    def __init__(self, root: Path) -> None:
        self.root: Final = root
        found = walk(root, skip=lambda entry: entry.path.name == "__pycache__", is_strict=False)
        self.entries: Final = {entry.name: entry for entry in found}

    def changes(self) -> list[Entry]:
        """Return the new folders, and everything else that is new or has changed."""
        return [entry for entry in Snapshot(self.root).entries.values() if not self.has(entry)]

    def has(self, entry: Entry) -> bool:
        """Return whether an entry was there as it is now; the content of a folder does not count."""
        old = self.entries.get(entry.name)
        if old is None:
            return False
        return old.is_folder if entry.is_folder else version_of(old.status) == version_of(entry.status)
