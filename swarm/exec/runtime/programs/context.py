"""What the runner gives to a task that is more than a plain call: a command, a script or a step."""

from __future__ import annotations

import resource
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.data.files import AsSent
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.folders.program_files import TreeFiles
from swarm.exec.runtime.folders.task_folder import TaskFolder
from swarm.exec.runtime.unfinished.task_files import TaskFiles
from swarm.exec.runtime.workspace.remaining_doubts import doubts_for_archive

Stream = Callable[[int, bytes], None]
"""Takes what a program printed: 1 (stdout) or 2 (stderr), and the bytes."""
Settle = Callable[[resource.struct_rusage | None], None]
"""Takes what a program used that ended well, and may fail it; see `swarm.exec.runtime.checks.usage_check`."""


class TaskContext(NamedTuple):
    """An attempt, and where it works.

    Attributes:
        scratch: an empty folder of its own in the executor's. The files that it returns gather there.
        settle: None if the attempt has no limits.
    """

    attempt: Attempt
    folder: TaskFolder
    scratch: Path
    writer: OutputWriter
    settle: Settle | None = None

    def track_files(self, words: list[str], as_sent: AsSent, is_compared: bool = False) -> TaskFiles:
        """Begin to note what a task writes, once the folder has adopted its inputs.

        Args:
            words: its arguments and the text of its scripts, which may name outside paths.
            as_sent: opens its inputs.
            is_compared: whether its files are compared with another run's, so that they have no times.
        """
        changes = self.folder.changes(self.scratch, as_sent)
        created = TreeFiles(
            changes, self.scratch, words, keeps_times=self.folder.is_workspace and not is_compared
        )
        created.has_stayed_inside = lambda: self.attempt.trace.is_repeatable
        if not is_compared:
            created.doubts = lambda: doubts_for_archive(self.attempt.trace) | self.folder.doubts()
        return TaskFiles(created, self.scratch.parent, self.writer.store)
