"""What a command writes while a job runs: the output of tasks, and a progress bar below it."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Container
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias, final

from swarm.cli.text import printable

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob

OutputTaker: TypeAlias = Callable[[int, int, int, bytes], None]
"""Takes task, attempt, stream and bytes; the task is `swarm.wire.live.NO_TASK` for a notice of the mesh."""


def write_stream(stream: int, data: bytes) -> None:
    """Write bytes to standard output (1) or standard error (2)."""
    target = sys.stderr if stream == 2 else sys.stdout
    target.flush()
    target.buffer.write(data)
    target.buffer.flush()


def _is_discarded() -> bool:
    return os.name == "posix" and os.path.samestat(os.fstat(1), Path(os.devnull).stat())


@final
class Terminal:
    """Prints the output of tasks; used by one thread.

    Args:
        label: returns what stands before each line of a task.
        labelled: the streams whose lines get that label; the others pass unchanged.
        to_stderr: keep standard output free for JSON.
    """

    def __init__(
        self, label: Callable[[int], str], labelled: Container[int], to_stderr: bool = False
    ) -> None:
        from swarm.client.console.task_output import LineCutter
        from swarm.client.progress import ProgressBar

        self._label = label
        self._labelled = labelled
        self._to_stderr = to_stderr
        self._cutter = LineCutter(self._write_line)
        self._bar = ProgressBar()
        self._is_in_line = False

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Print new output of a task; that of a negative task is a notice of the mesh."""
        if stream in self._labelled and task >= 0:
            self._cutter.take(task, attempt, stream, data)
        else:
            self.write(stream, data)

    def write(self, stream: int, data: bytes) -> None:
        """Print bytes as they are."""
        if data:
            self._bar.erase()
            write_stream(2 if self._to_stderr else stream, data)
            if stream == 2 or self._to_stderr or sys.stdout.isatty():
                self._is_in_line = not data.endswith(b"\n")

    def is_piped(self) -> bool:
        """Return whether the standard output of tasks goes to a program or a file."""
        return not (self._to_stderr or sys.stdout.isatty() or _is_discarded())

    def show_progress(self, job: ClientJob) -> None:
        """Draw how far a job of several tasks is, if standard error is a terminal; cheap to call often."""
        total, done, failed, _ = job.counts
        if total > 1 and not self._is_in_line:
            self._bar.draw("tasks", total, done, failed, printable(job.doing()))

    def finish(self) -> None:
        """Print lines that did not end with a newline, and remove the progress bar."""
        self._cutter.finish()
        self._bar.erase()
        if self._is_in_line and sys.stderr.isatty():
            self.write(2, b"\n")

    def _write_line(self, task: int, stream: int, line: bytes) -> None:
        self.write(stream, f"{self._label(task)} | ".encode(errors="replace") + line + b"\n")
