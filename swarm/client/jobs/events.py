"""What running tasks tell their submitter besides text: progress, and the items of generators.

Everything here belongs to the thread of the session but `progress`, which anybody may read. Items that come
before somebody asks for them are kept for a while, so that ``submit(…).stream()`` misses none.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from typing import Final

from swarm.client.console.stderr import say
from swarm.exec.ipc.missed_files import misses_in, warnings_if_here
from swarm.wire.live import (
    MISSED,
    STREAM_ITEMS,
    STREAM_JOB_PROGRESS,
    STREAM_NOTES,
    STREAM_PROGRESS,
    WARNING,
    ItemReader,
    progress_untrusted,
)
from swarm.wire.progress import ProgressReport, report_untrusted

EARLY_BYTES_MAX: Final = 4 * 1024 * 1024
MISSED_SHOWN_MAX: Final = 10
"""Paths of this computer about which a job warns that its tasks lack them."""
MISSED_KEPT_MAX: Final = 200

OnItem = Callable[[tuple[bytes, int]], object]
"""Takes (bytes, encoding) of the next item of a generator."""


class ItemFeed:
    """Somebody who wants the items of one task.

    Args:
        task: its number.
        on_item: called in the thread of the session, for each item once and in order.
    """

    def __init__(self, task: int, on_item: OnItem) -> None:
        self.task: Final = task
        self._on_item = on_item
        self._reader = ItemReader()

    def take(self, attempt: int, data: bytes) -> None:
        """Take a row with pieces of items."""
        for item in self._reader.take(attempt, data):
            self._on_item(item)


class TaskNews:
    """What the tasks of one job told.

    Attributes:
        progress: the fraction done and what it does, by task.
        newest: the task that told its progress last, with what it told; task -1 before.
        report: the leader's latest on the whole job; None before the first.
        origins: the folders of this computer that the job's files come from.
        missed_data: the notes about the user's data that tasks have missed.
        warns_of_data: False if those are reported at the job's end instead.
    """

    def __init__(self) -> None:
        self.progress: Final[dict[int, tuple[float, str]]] = {}
        self.newest: tuple[int, float, str] = (-1, 0.0, "")
        self.report: ProgressReport | None = None
        self._feeds: dict[int, list[ItemFeed]] = {}
        self._early: deque[tuple[int, int, bytes]] = deque()
        self._early_bytes = 0
        self._warned: set[bytes] = set()
        self._missed: set[str] = set()
        self.origins: tuple[str, ...] = ()
        self.missed_data: Final[list[str]] = []
        self.warns_of_data = True
        self._began = time.time()

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Take a row that is no text.

        Raises:
            DecodeError: it is no progress.
        """
        if stream == STREAM_PROGRESS:
            self.progress[task] = fraction, text = progress_untrusted(data)
            self.newest = (task, fraction, text)
        elif stream == STREAM_JOB_PROGRESS:
            self.report = report_untrusted(data)
        elif stream == STREAM_ITEMS:
            self._keep_early(task, attempt, data)
            for feed in self._feeds.get(task, ()):
                feed.take(attempt, data)
        elif stream == STREAM_NOTES and data.startswith(MISSED.encode()):
            self._warn_of_misses(data.decode("utf-8", "replace"))
        elif stream == STREAM_NOTES and data.startswith(WARNING.encode()):
            subject = data.partition(b";")[0]
            # Each executor warns once.
            if subject not in self._warned:
                self._warned.add(subject)
                say(data.decode("utf-8", "replace"))

    def _warn_of_misses(self, note: str) -> None:
        if len(self.missed_data) < MISSED_KEPT_MAX:
            if any([one.is_data for one in misses_in(note, self.origins, self._began)]):
                self.missed_data.append(note)
        for subject, text in warnings_if_here(note, self.origins, self._began, self.warns_of_data):
            if len(self._missed) >= MISSED_SHOWN_MAX:
                return
            if subject not in self._missed:
                self._missed.add(subject)
                say(text)

    def open(self, feed: ItemFeed) -> None:
        """Give a feed what is known of its task, and everything that comes from now on."""
        for task, attempt, data in self._early:
            if task == feed.task:
                feed.take(attempt, data)
        self._feeds.setdefault(feed.task, []).append(feed)

    def close(self, feed: ItemFeed) -> None:
        """Forget a feed."""
        feeds = self._feeds.get(feed.task, [])
        if feed in feeds:
            feeds.remove(feed)
        if not feeds:
            self._feeds.pop(feed.task, None)

    def _keep_early(self, task: int, attempt: int, data: bytes) -> None:
        self._early.append((task, attempt, data))
        self._early_bytes += len(data)
        while self._early_bytes > EARLY_BYTES_MAX:
            self._early_bytes -= len(self._early.popleft()[2])
