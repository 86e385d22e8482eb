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

    Tiny tasks pay for this, so it goes by a descriptor: that costs a third of what paths do.

    Args:
        folder: where; made when it is missing.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._descriptor = -1
        self._made_at = 0.0

    def enter(self) -> None:
        """Make it the current directory."""
        try:
            os.fchdir(self._descriptor)
        except (ValueError, OSError):  # there is none yet, or a task closed it
            remove_folder(self._folder)
            self._folder.mkdir(parents=True)
            self._descriptor = os.open(self._folder, os.O_RDONLY)
            self._made_at = _backdated(self._folder)
            os.fchdir(self._descriptor)

    def leave(self) -> str:
        """Delete what the task has left; return the path of one such file in the folder, "" for none."""
        try:
            status = os.fstat(self._descriptor)
            if status.st_mtime == self._made_at and status.st_nlink:
                return ""
            os.close(self._descriptor)
        except OSError:  # a task closed it
            pass
        self._descriptor = -1
        os.chdir(self._folder.parent)
        left = min(_tree(self._folder)[1], default="")
        remove_folder(self._folder)
        return left


@final
class WorkingCopy:
    """The executor's copy of `working_dir`: what tasks write stays for the next ones, but is never sent back.

    Args:
        folder: where it is.
    """

    def __init__(self, folder: Path) -> None:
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
