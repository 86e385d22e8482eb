"""A bar on the terminal or in a notebook while a program waits for futures; nothing anywhere else.

The bar appears after a moment, so that quick waits stay silent, and rich is imported only then.
``SWARM_PROGRESS=0`` turns it off.
"""

from __future__ import annotations

import contextvars
import datetime
import math
import os
import sys
import threading
import time
import types
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, Self, cast, final

from swarm.client.console.notebook import is_notebook

if TYPE_CHECKING:
    from rich.live import Live

    from swarm.wire.progress import ProgressReport, Stage

BAR_WIDTH: Final = 20
APPEAR_S: Final = 0.7
REFRESH_S: Final = 0.2
STAGES_SHOWN_MAX: Final = 8
PACE_SHARE_MIN: Final = 0.02
"""The share of the tasks that must have ended before their pace says more than the time to start them."""


_in_notebook: Final = threading.Lock()
"""Held while a notebook shows a bar: a wait inside another one shows none."""


class Counted(Protocol):
    """What a bar needs of a job; `swarm.client.jobs.job.ClientJob` documents it."""

    counts: tuple[int, int, int, int]

    @property
    def builder(self) -> Any:
        """Knows how many tasks were added."""

    @property
    def news(self) -> Any:
        """Has the leader's ``report``."""

    def doing(self) -> str:
        """Return how far the task is that told so last."""


class Awaited(Protocol):
    """What a bar needs of a future."""

    @property
    def job(self) -> Any:
        """Its job, with the ``counts`` of its tasks."""

    @property
    def progress(self) -> tuple[float, str] | None:
        """How far its task said that it is."""

    def done(self) -> bool:
        """Return whether its task has ended."""

    def failure(self) -> Exception | None:
        """Return the error of its task, if any."""


def is_hidden() -> bool:
    """Return whether the user has turned progress off."""
    return os.environ.get("SWARM_PROGRESS") == "0"


def is_wanted() -> bool:
    """Return whether there is a terminal or a notebook to draw on."""
    is_terminal = sys.stderr is not None and sys.stderr.isatty()
    return not is_hidden() and (is_terminal or is_notebook())


class BarLine(NamedTuple):
    """A bar and the words beside it."""

    total: int
    ended: int
    text: str


@final
class ProgressBar:
    """Lines on standard error that show how many tasks have ended, in all and by stage; for one thread.

    Args:
        is_shown: None shows it if standard error is a terminal, unless ``SWARM_PROGRESS=0``.
    """

    def __init__(self, is_shown: bool | None = None) -> None:
        is_shown = is_wanted() and not is_notebook() if is_shown is None else is_shown
        self._draw_at = time.monotonic() + APPEAR_S if is_shown else math.inf
        self._began = ("", 0.0, -1)  # the label, and when it was first given with how many ended tasks
        self._live: Live | None = None

    def text(self, label: str, total: int, done: int, failed: int = 0, note: str = "") -> str:
        """Return the words beside the bar; the time left follows from the pace since the first call."""
        now, ended = time.monotonic(), done + failed
        if self._began[0] != label or self._began[2] < 0:
            self._began = (label, now, ended)
        counts = counts_text(total, done, failed, ended - self._began[2], now - self._began[1])
        return f"{label} {counts}  {note}".strip()

    def draw(self, label: str, total: int, done: int, failed: int = 0, note: str = "") -> None:
        """Show these counts, unless the bar is new or was just drawn; cheap to call often."""
        self._draw_lines([BarLine(total, done + failed, self.text(label, total, done, failed, note))])

    def _draw_lines(self, lines: Sequence[BarLine]) -> None:
        now = time.monotonic()
        if now < self._draw_at:
            return
        from rich.console import Console
        from rich.live import Live
        from rich.progress_bar import ProgressBar as Bar
        from rich.table import Column, Table
        from rich.text import Text

        self._draw_at = now + REFRESH_S
        table = Table.grid(
            Column(width=BAR_WIDTH), Column(no_wrap=True, ratio=1), padding=(0, 1), expand=True
        )
        for line in lines:
            words = "".join([letter if letter.isprintable() else " " for letter in line.text])
            table.add_row(Bar(line.total, line.ended), Text(words))
        if self._live is None:
            console = Console(stderr=True, force_terminal=True, force_jupyter=False)
            # What is printed meanwhile goes above the bar, and so to standard error: not if it is for a file.
            is_above = sys.stdout is not None and sys.stdout.isatty()
            self._live = Live(console=console, auto_refresh=False, transient=True, redirect_stdout=is_above)
            self._live.start()
            console.show_cursor()  # else Ctrl-Z or a kill leaves the terminal without one
        self._live.update(table, refresh=True)

    def erase(self) -> None:
        """Remove the line until it is drawn again."""
        if self._live is not None:
            self._live.stop()
            self._live = None


def counts_text(total: int, done: int, failed: int, seen: int, elapsed_s: float) -> str:
    """Return the counts of a bar; the time left follows from the `seen` tasks that ended in `elapsed_s`."""
    ended = done + failed
    text = _counts(total, done, failed)
    if seen >= max(1.0, PACE_SHARE_MIN * total) and ended < total:
        return f"{text}, {_clock_text(elapsed_s * (total - ended) / seen)} left"
    return f"{text} after {_clock_text(elapsed_s)}"


def draw_report(bar: ProgressBar, report: ProgressReport, note: str = "") -> None:
    """Show the stages of a job above its total, unless the bar is new or was just drawn."""
    stages = shown_stages(report)
    width = max([len(stage.name) for stage in stages], default=0)
    lines = [BarLine(stage.total, stage.done + stage.failed, stage_text(stage, width)) for stage in stages]
    overall = report.overall()
    lines.append(BarLine(overall.total, overall.done + overall.failed, report_text(report, note)))
    bar._draw_lines(lines)


def shown_stages(report: ProgressReport) -> list[Stage]:
    """Return the stages that get a line: none if there is only one, and of many those that are at work."""
    if len(report.stages) <= 1:
        return []
    by_interest = sorted(report.stages, key=lambda stage: (not stage.running, stage.is_finished()))
    return [stage for stage in report.stages if stage in by_interest[:STAGES_SHOWN_MAX]]


def stage_text(stage: Stage, name_width: int = 0) -> str:
    """Return words such as ``train 12/30``."""
    return f"{stage.name:{name_width}} {_counts(stage.total, stage.done, stage.failed)}"


def report_text(report: ProgressReport, note: str = "") -> str:
    """Return words such as ``tasks 39/85, 0:00:13 left  4 running, 2 nodes``."""
    overall = report.overall()
    text = stage_text(overall)
    if report.left_s > 0:
        text += f", {'at least ' if report.is_lower_bound else ''}{_clock_text(report.left_s)} left"
    text += f"  {overall.running} running"
    if report.nodes:
        text += f", {report.working_count} {'node' if report.working_count == 1 else 'nodes'}"
    return f"{text}  {note}".strip()


def _counts(total: int, done: int, failed: int) -> str:
    return f"{done + failed}/{total}, {failed} failed" if failed else f"{done}/{total}"


def _clock_text(seconds: float) -> str:
    return str(datetime.timedelta(seconds=round(min(seconds, 1e9))))


@final
class Progress:
    """Draws how many futures (or tasks of a job) are done, while the block runs.

    Args:
        futures: what is waited for.
        job: count its tasks instead.
    """

    def __init__(self, futures: Sequence[Awaited], job: Counted | None = None) -> None:
        self._futures = futures
        self._positions: dict[int, int] = {}
        self._job = job
        self._ended = threading.Event()
        self._thread: threading.Thread | None = None
        self._is_in_notebook = False

    def __enter__(self) -> Self:
        if is_wanted() and not all([future.done() for future in self._futures]):
            self._is_in_notebook = is_notebook()
            draw = self._display if self._is_in_notebook else self._draw
            context = contextvars.copy_context()  # by which a kernel knows the cell
            self._thread = threading.Thread(
                target=context.run, args=(draw,), name="swarm progress", daemon=True
            )
            self._thread.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stop()

    def pause(self, delivered: Awaited) -> None:
        """Let go of a future that the program has got. Stop drawing on a terminal: it may print now."""
        if not self._is_in_notebook:
            self._stop()
            self._futures = ()
            return
        if not self._positions:
            self._futures = list(self._futures)
            self._positions = {id(future): position for position, future in enumerate(self._futures)}
        failure = delivered.failure()
        ended = types.SimpleNamespace(
            job=getattr(delivered, "job", None), done=lambda: True, failure=lambda: failure
        )
        cast(list[Any], self._futures)[self._positions[id(delivered)]] = ended

    def _stop(self) -> None:
        self._ended.set()
        if self._thread is not None:
            self._thread.join()
            self._thread = None

    def _counts(self) -> tuple[int, int, int]:
        if self._job is not None:
            total, done, failed, _ = self._job.counts
            return total or self._job.builder.task_count(), done, failed
        jobs = dict.fromkeys([getattr(future, "job", None) for future in self._futures])
        if len(jobs) == 1 and (job := next(iter(jobs))) is not None:  # futures of an executor have none
            total, done, failed = job.call_counts() if hasattr(job, "call_counts") else job.counts[:3]
            if total:
                return total, done, failed
        return len(self._futures), sum([future.done() for future in self._futures]), 0

    def _display(self) -> None:
        """Show the bar below the cell, where it stays."""
        began = time.monotonic()
        # A session lives on from cell to cell: what had ended before does not count.
        before = self._futures[0].job.counts[1:3] if self._job is None else (0, 0)
        if self._ended.wait(APPEAR_S) or not _in_notebook.acquire(blocking=False):
            return
        from swarm.client.views.notebook import progress_html

        def bundle() -> dict[str, str]:
            total, done, failed = counts = self._counts_since(*before)
            html = progress_html(counts, time.monotonic() - began, self._doing())
            return {"text/html": html, "text/plain": f"{done} of {total} tasks done, {failed} failed"}

        try:
            shown = sys.modules["IPython.display"].display(bundle(), raw=True, display_id=True)
            while not self._ended.wait(2 * REFRESH_S):
                shown.update(bundle(), raw=True)
            shown.update(bundle(), raw=True)
        finally:
            _in_notebook.release()

    def _counts_since(self, done_before: int, failed_before: int) -> tuple[int, int, int]:
        if self._job is not None:
            return self._counts()
        ended = [future for future in self._futures if future.done()]
        failed = sum([future.failure() is not None for future in ended])
        if len(self._futures) > 1:
            return len(self._futures), len(ended) - failed, failed
        total, done, all_failed, _ = self._futures[0].job.counts  # one future may stand for a whole graph
        total = max(1, total - done_before - failed_before)
        return total, max(done - done_before, len(ended) - failed), max(all_failed - failed_before, failed)

    def _doing(self) -> str:
        if self._job is not None:
            return self._job.doing()
        told = self._futures[0].progress if len(self._futures) == 1 and not self._futures[0].done() else None
        return "" if told is None else f"{told[0]:.0%} {told[1]}".rstrip()

    def _draw(self) -> None:
        bar = ProgressBar()
        try:
            while not self._ended.wait(REFRESH_S):
                if self._job is not None and (report := self._job.news.report) is not None:
                    draw_report(bar, report, self._job.doing())
                else:
                    bar.draw("tasks", *self._counts(), "" if self._job is None else self._job.doing())
        finally:
            bar.erase()
