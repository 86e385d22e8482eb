"""The current directory of Python tasks, and the files that they leave in it."""

from __future__ import annotations

import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol, final

from swarm.exec.ipc.environment import entered_folder
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.trees.changes import SELECTION_VARIABLE, Snapshot, version_at
from swarm.trees.walk import Entry

_WATCHED_MAX: Final = 16
"""Folders of a `working_dir`, and files of a selection, that are looked at after each task."""


class CallFolder(Protocol):
    """The current directory of Python tasks; see `WorkFolder`."""

    is_entered: bool

    def enter(self) -> None: ...
    def leave(self) -> str: ...


@final
class WorkFolder:
    """The current directory of Python tasks: each finds it empty, and leaves nothing behind.

    Tiny tasks pay for this, so one system call tells that the last one has neither left it nor changed it.

    Args:
        folder: where; made when it is missing.

    Attributes:
        is_entered: it is the current directory, and empty; whoever changes the directory clears this.
    """

    def __init__(self, folder: Path) -> None:
        self.is_entered = False
        self._folder = folder
        self._as_made: tuple[tuple[int, ...], float] | None = None  # mode, inode, device, links; time

    def enter(self) -> None:
        """Make it the current directory."""
        if not self._is_as_made(self._folder):
            remove_folder(self._folder)
            self._folder.mkdir(parents=True)
            self._as_made = (self._folder.stat()[:4], _backdated(self._folder))
        os.chdir(self._folder)
        self.is_entered = True

    def leave(self) -> str:
        """Delete what the task has left; return the path of one such file in the folder, "" for none."""
        if self._is_as_made("."):
            return ""
        self.is_entered = False
        if self._is_as_made(self._folder):
            return ""
        self._as_made = None
        os.chdir(self._folder.parent)
        left = _first_file(Snapshot(self._folder).entries.values())
        remove_folder(self._folder)
        return left

    def _is_as_made(self, path: str | Path) -> bool:
        try:
            status = os.stat(path)  # noqa: PTH116 - quicker
        except OSError:
            return False
        return (status[:4], status.st_mtime) == self._as_made


@final
class WorkingCopy:
    """The executor's copy of `working_dir`: what tasks write stays for the next ones, but is never sent back.

    Files that the client has selected by itself are restored instead, since such tasks expect a fresh folder.

    Args:
        folder: where it is.
    """

    def __init__(self, folder: Path) -> None:
        self.is_entered = False  # it is entered for each task
        self._folder = folder
        self._is_restored = SELECTION_VARIABLE in os.environ
        self._look()

    def enter(self) -> None:
        """Make it the current directory."""
        os.chdir(self._folder)

    def leave(self) -> str:
        """Return the path of a file that the task has written, "" for none."""
        if all([version_at(path) == version for path, version in self._watched]):
            return ""
        changes = self._before.changes()
        if self._is_restored:
            for entry in changes:
                with suppress(OSError):
                    remove_folder(entry.path) if entry.is_folder else entry.path.unlink()
            unpack_selection(self._folder)
        self._look()
        return _first_file(changes)

    def _look(self) -> None:
        self._before = Snapshot(self._folder)
        entries = sorted(
            filter(_is_visible, self._before.entries.values()), key=lambda one: one.name.count("/")
        )
        folders = [self._folder, *[entry.path for entry in entries if entry.is_folder]][:_WATCHED_MAX]
        files = [entry.path for entry in entries if entry.is_file and self._is_restored][:_WATCHED_MAX]
        for folder in folders:
            _backdated(folder)
        self._watched = [(str(path), version_at(path)) for path in folders + files]


def unpack_selection(folder: Path) -> None:
    """Give a folder those files of the executor's `working_dir` that it lacks, as they were sent."""
    from swarm.serialization.folders.archives import unpack_files  # most executors have no environment

    with Path(entered_folder(), "0").open("rb") as archive:
        unpack_files(archive, folder)


def _is_visible(entry: Entry) -> bool:
    return "/." not in f"/{entry.name}".rpartition("/")[0] and not (
        entry.is_folder and entry.path.name[0] == "."
    )


def _first_file(entries: Iterable[Entry]) -> str:
    return min([entry.name for entry in entries if not entry.is_folder and _is_visible(entry)], default="")


def _backdated(folder: str | Path) -> float:
    """Date a folder long ago, so that whatever is made in it changes that; return its time."""
    try:
        os.utime(folder, (0, 0))
        return Path(folder).stat().st_mtime
    except OSError:  # a task is removing it
        return -1.0
