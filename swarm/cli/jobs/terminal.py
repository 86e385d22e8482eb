"""What a command writes while a job runs: the output of tasks, and a progress bar below it."""

from __future__ import annotations

import shutil
import sys
import time
from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Final, final

from swarm.cli.text import printable

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob

BAR_WIDTH: Final = 20


def write_stream(stream: int, data: bytes) -> None:
    """Write bytes to standard output (1) or standard error (2)."""
    target = sys.stderr if stream == 2 else sys.stdout
    target.flush()
    target.buffer.write(data)
    target.buffer.flush()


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
        from swarm.client.progress import APPEAR_S, is_wanted
        from swarm.client.task_output import LineCutter

        self._label = label
        self._labelled = labelled
        self._to_stderr = to_stderr
        self._cutter = LineCutter(self._write_line)
        self._draw_at = time.monotonic() + APPEAR_S if is_wanted() else float("inf")
        self._first: tuple[float, int] | None = None
        self._is_drawn = self._is_in_line = False

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Print new output of a task; that of a negative task is a notice of the mesh."""
        if stream in self._labelled and task >= 0:
            self._cutter.take(task, attempt, stream, data)
        else:
            self.write(stream, data)

    def write(self, stream: int, data: bytes) -> None:
        """Print bytes as they are."""
        if data:
            self._erase()
            write_stream(2 if self._to_stderr else stream, data)
            if stream == 2 or self._to_stderr or sys.stdout.isatty():
                self._is_in_line = not data.endswith(b"\n")

    def show_progress(self, job: ClientJob) -> None:
        """Draw how far a job of several tasks is, if standard error is a terminal; cheap to call often."""
        from swarm.client.progress import REFRESH_S

        now = time.monotonic()
        total, done, failed, _ = job.counts
        if total < 2:
            return
        self._first = self._first or (now, done + failed)
        if now < self._draw_at or self._is_in_line:
            return
        self._draw_at = now + REFRESH_S
        text = progress_text(total, done, failed, done + failed - self._first[1], now - self._first[0])
        line = f"{text}  {printable(job.doing())}"[: shutil.get_terminal_size().columns - 1]
        write_stream(2, f"\r{line}\x1b[K\r".encode(errors="replace"))
        self._is_drawn = True

    def finish(self) -> None:
        """Print lines that did not end with a newline, and remove the progress bar."""
        self._cutter.finish()
        self._erase()
        if self._is_in_line and sys.stderr.isatty():
            self.write(2, b"\n")

    def _write_line(self, task: int, stream: int, line: bytes) -> None:
        self.write(stream, f"{self._label(task)} | ".encode(errors="replace") + line + b"\n")

    def _erase(self) -> None:
        if self._is_drawn:
            self._is_drawn = False
            write_stream(2, b"\r\x1b[K")


def progress_text(total: int, done: int, failed: int, seen: int, elapsed_s: float) -> str:
    """Return a progress bar; the time left follows from the `seen` tasks that ended in `elapsed_s`."""
    ended = done + failed
    text = f"[{'#' * (BAR_WIDTH * ended // total):-<{BAR_WIDTH}}] {ended}/{total}"
    if failed:
        text += f", {failed} failed"
    if seen > 0 and ended < total:
        minutes, seconds = divmod(round(elapsed_s * (total - ended) / seen), 60)
        text += f", {minutes // 60}:{minutes % 60:02}:{seconds:02} left"
    return text
