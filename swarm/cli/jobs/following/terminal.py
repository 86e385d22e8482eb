"""What a command writes while a job runs: the output of tasks, and a progress bar below it."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable, Container
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias, final

from swarm.cli.text import printable

if TYPE_CHECKING:
    from swarm.wire.progress import ProgressReport

OutputTaker: TypeAlias = Callable[[int, int, int, bytes], None]
"""Takes task, attempt, stream and bytes; the task is `swarm.wire.live.NO_TASK` for a notice of the mesh."""

LINE_PAUSE_MIN_S: Final = 5.0
LINE_PAUSE_MAX_S: Final = 600.0
"""Between the lines that replace the bar. The pause grows with the time so far, so a log stays short."""
PIPE_PAUSE_S: Final = 0.1
"""The bar stays away for so long after output into a pipe, whose reader may print on the same terminal."""


def write_stream(stream: int, data: bytes) -> None:
    """Write bytes to standard output (1) or standard error (2)."""
    target = sys.stderr if stream == 2 else sys.stdout
    target.flush()
    target.buffer.write(data)
    target.buffer.flush()


def _is_discarded() -> bool:
    return os.name == "posix" and os.path.samestat(os.fstat(1), Path(os.devnull).stat())


def _is_shared() -> bool:
    """Return whether standard output and standard error go to the same place, as after ``2>&1``."""
    try:
        return sys.stdout.isatty() or os.path.sameopenfile(sys.stdout.fileno(), sys.stderr.fileno())
    except OSError:
        return False


@final
class Terminal:
    """Prints the output of tasks; used by one thread.

    Args:
        label: returns what stands before each line of a task.
        labelled: the streams whose lines get that label; the others pass unchanged.
        to_stderr: keep standard output free for JSON.

    Attributes:
        heading: a line that is still to be said, before anything else is printed.
    """

    def __init__(
        self, label: Callable[[int], str], labelled: Container[int], to_stderr: bool = False
    ) -> None:
        from swarm.client.console.task_output import LineCutter
        from swarm.client.progress import ProgressBar, is_hidden

        self._label = label
        self._labelled = labelled
        self._to_stderr = to_stderr
        self._cutter = LineCutter(self._write_line)
        self._bar = ProgressBar()
        self._is_in_line = False
        self._has_lines = not (is_hidden() or sys.stderr.isatty())
        self._began_at = self._bar_at = time.monotonic()
        self._line_at = self._began_at + LINE_PAUSE_MIN_S
        self._shares_file = _is_shared()
        self.heading = ""

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Print new output of a task; that of a negative task is a notice of the mesh."""
        if stream in self._labelled and task >= 0:
            self._cutter.take(task, attempt, stream, data)
        else:
            self.write(stream, data)

    def write(self, stream: int, data: bytes) -> None:
        """Print bytes as they are."""
        if data:
            self.say_heading()
            self._bar.erase()
            write_stream(2 if self._to_stderr else stream, data)
            if stream == 2 or self._to_stderr or self._shares_file:
                self._is_in_line = not data.endswith(b"\n")
            elif not sys.stdout.seekable():
                self._bar_at = time.monotonic() + PIPE_PAUSE_S

    def say(self, line: str) -> None:
        """Print a message of swarm on standard error, in a line of its own."""
        start = "\n" if self._is_in_line else ""
        self.write(2, f"{start}swarm: {printable(line)}\n".encode(errors="replace"))

    def say_heading(self) -> None:
        """Print `heading`, unless that has been done."""
        heading, self.heading = self.heading, ""
        if heading:
            self.say(heading)

    def is_piped(self) -> bool:
        """Return whether the standard output of tasks goes to a program or a file."""
        return not (self._to_stderr or sys.stdout.isatty() or _is_discarded())

    def show_progress(self, report: ProgressReport, note: str, with_lines: bool) -> None:
        """Draw the bars of several tasks; `with_lines`, a line now and then replaces them off a terminal."""
        from swarm.client.progress import draw_report, report_text, shown_stages, stage_text

        now = time.monotonic()
        overall = report.overall()
        if overall.total <= 1 or self._is_in_line:
            return
        if not (with_lines and self._has_lines):
            if now >= self._bar_at:
                draw_report(self._bar, report, printable(note))
        elif now >= self._line_at and not overall.is_finished():
            stages = ", ".join([stage_text(stage) for stage in shown_stages(report) if stage.running])
            self.say(report_text(report, f"({stages})  {note}" if stages else note))
            self._line_at = now + min(max(LINE_PAUSE_MIN_S, (now - self._began_at) / 4), LINE_PAUSE_MAX_S)

    def finish(self) -> None:
        """Print lines that did not end with a newline, and remove the progress bar."""
        self._cutter.finish()
        self._bar.erase()
        if self._is_in_line and sys.stderr.isatty():
            self.write(2, b"\n")

    def _write_line(self, task: int, stream: int, line: bytes) -> None:
        self.write(stream, f"{self._label(task)} | ".encode(errors="replace") + line + b"\n")
