"""The current directory of Python tasks, and the files that they leave in it."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final, final

from swarm.exec.isolation.scratch_removal import remove_folder

_WATCHED_MAX: Final = 16
"""Folders of a `working_dir` that are looked at after each task."""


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
        left = min(_tree(self._folder)[1], default="")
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

    Args:
        folder: where it is.
    """

    def __init__(self, folder: Path) -> None:
        self.is_entered = False  # it is entered for each task
        self._folder = folder
        self._look()

    def enter(self) -> None:
        """Make it the current directory."""
        os.chdir(self._folder)

    def leave(self) -> str:
        """Return the path of a file that the task has added, "" for none."""
        with suppress(OSError):
            if all([os.stat(folder).st_mtime == at for folder, at in self._folders]):  # noqa: PTH116 - quicker
                return ""
        before = self._files
        self._look()
        return min(self._files - before, default="")

    def _look(self) -> None:
        folders, self._files = _tree(self._folder)
        self._folders = [(folder, _backdated(folder)) for folder in folders[:_WATCHED_MAX]]


def _tree(root: Path) -> tuple[list[str], set[str]]:
    """Return the folders of a tree, the shallowest first, and its files by their relative paths."""
    folders: list[str] = []
    files: set[str] = set()
    for folder, inner, names in os.walk(root):
        inner[:] = [name for name in inner if name != "__pycache__" and not name.startswith(".")]
        folders.append(folder)
        files.update([f"{folder}/{name}".removeprefix(f"{root}/") for name in names])
    return sorted(folders, key=lambda folder: folder.count("/")), files


def _backdated(folder: str | Path) -> float:
    """Date a folder long ago, so that whatever is made in it changes that; return its time."""
    try:
        os.utime(folder, (0, 0))
        return Path(folder).stat().st_mtime
    except OSError:  # a task is removing it
        return -1.0
