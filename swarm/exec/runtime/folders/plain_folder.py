"""The folder of tasks that have no workspace. It is empty, or has the files of an archive."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import IO, TYPE_CHECKING, TypeVar, final

from swarm.exec.runtime.calls.work_folder import WorkFolder
from swarm.exec.runtime.data.files import AsSent
from swarm.exec.runtime.folders.task_folder import ChangedFiles, TaskFolder
from swarm.trees.walk import walk

if TYPE_CHECKING:
    from swarm.exec.runtime.folders.archive_tree import ArchiveTree

T = TypeVar("T")


@final
class PlainFolder(TaskFolder):
    """The untraced form. Its `home` is the executor's scratch folder."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.calls = WorkFolder(home / "work")
        self._archive: ArchiveTree | None = None

    def load_archive(self, root: Path, open_archive: Callable[[], IO[bytes]]) -> None:
        """Let all tasks from now on run in a tree with the files of a zip archive."""
        from swarm.exec.runtime.folders.archive_tree import ArchiveTree  # most executors have none

        self.calls = self._archive = ArchiveTree(root, open_archive)
        self.folder = root
        self.has_files = True

    def run_program(self, run: Callable[[], T], _say: Callable[[int, bytes], None], /) -> T:
        try:
            return run()
        finally:
            if self._archive is not None:
                self._archive.undo_changes()

    def adopt(self, _digests: Mapping[str, bytes] = {}, /) -> None:
        if self._archive is not None:
            self._archive.adopt()

    def changes(self, scratch: Path, as_sent: AsSent) -> ChangedFiles:
        from swarm.exec.runtime.folders.scratch_tree import ScratchTree  # executors of functions need none

        return ScratchTree(scratch, as_sent, self._archive)

    def watch_writes(self, scratch: Path, is_expected: Callable[[str], bool]) -> Callable[[], list[str]]:
        if self._archive is not None:
            return self._archive.undo_changes
        given = _files_in(scratch, is_expected)
        return lambda: list(_files_in(scratch, is_expected) - given)

    def helper_pids(self) -> list[int]:
        return []


def _files_in(folder: Path, is_skipped: Callable[[str], bool]) -> set[str]:
    with contextlib.suppress(OSError):  # the program may have removed it
        entries = walk(folder, skip=lambda entry: is_skipped(entry.name), is_strict=False)
        return {entry.name for entry in entries if entry.is_file}
    return set()
