"""Gives a call the files of the calls before it only when it first uses a path.

That takes a question to the client, which most calls can do without. So the executor only marks the call, in
a page that it shares with its watcher.
"""

from __future__ import annotations

import mmap
from pathlib import Path
from typing import Final, final

from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.watcher.workspace_files import WorkspaceFiles
from swarm.wire.facts import digest_of
from swarm.wire.messages import ENCODING_RAW

_UNMARKED: Final = -1
_UPDATED: Final = -2


@final
class CallMark:
    """The number of the task that may need a newer version, in a file that both processes map."""

    def __init__(self, path: Path) -> None:
        with path.open("a+b") as file:
            file.truncate(8)
            self._cell = memoryview(mmap.mmap(file.fileno(), 8)).cast("q")
        self._cell[0] = _UNMARKED

    def set(self, task: int) -> None:
        """In the executor: mark the call that begins."""
        self._cell[0] = task

    def clear(self) -> bool:
        """In the executor: end the call; return whether the tree has got another version for it."""
        state = self._cell[0]
        self._cell[0] = _UNMARKED
        return state == _UPDATED

    def update(self, files: WorkspaceFiles, first: TaskInput, ticket: bytes, store: Path) -> None:
        """In the watcher: bring the tree up to date if the call is marked, given what its job has."""
        task = self._cell[0]
        if task < 0:
            return
        self._cell[0] = _UNMARKED
        if answer := files.newer(files.job, task):
            self._cell[0] = _UPDATED
            manifest = TaskInput([digest_of(answer), ENCODING_RAW, answer, None], store)
            if len(answer) > len(manifest.digest):  # else the tree has that version
                files.load(files.job, ticket, first, manifest)
                files.build(first)
