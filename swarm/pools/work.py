"""The calls of one `map` or `submit` that have not started, and how many of them make a chunk."""

from __future__ import annotations

import math
import threading
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import CancelledError, Future
from dataclasses import dataclass, field
from typing import Any, Final, TypeAlias, final

CHUNK_S: Final = 0.5
"""How long a chunk should take on the average node."""
CHUNK_MIN_S: Final = 0.05
"""Towards the end chunks get shorter, down to about what a task costs."""
BUDGET_S: Final = 1.5
"""After so long a worker hands back the rest of its chunk."""
CHUNK_BYTES: Final = 1024 * 1024
_GROWTH: Final = 100
_STREAM_SHARE: Final = 100
"""A chunk of `imap` has one item for so many that have ended: a slow call holds back its chunk's results."""

Deliver: TypeAlias = Callable[[int, list[Any], dict[int, BaseException]], None]
"""Takes the position of a chunk's first item, its values, and its errors by their positions among those."""
Done: TypeAlias = Callable[[Any], None]
RunLocally: TypeAlias = Callable[[tuple[Any, ...], Done], None]
"""Has the real pool call `run_calls` with some arguments, and pass on the result or the exception."""


@final
@dataclass
class Pace:
    """What the calls of one function have cost. Recent chunks weigh more."""

    count: int = 0
    weight: float = 0.0
    seconds: float = 0.0
    size_bytes: float = 0.0

    def add(self, count: int, seconds: float, size_bytes: int) -> None:
        """Take a chunk that has ended."""
        self.count += count
        self.weight = 0.8 * self.weight + count
        self.seconds = 0.8 * self.seconds + max(seconds, 1e-7)
        self.size_bytes = 0.8 * self.size_bytes + max(size_bytes, 1)

    def call_s(self) -> float:
        """Return the time of one call, 0 before the first."""
        return self.seconds / self.weight if self.count else 0.0


@final
@dataclass(eq=False)
class Work:
    """Calls of one function.

    Attributes:
        claim: is called before the first chunk starts, and returns False if the work was cancelled.
        fixed_size: of every chunk, where it must not be split; else 0.
        stream_size: the `chunksize` of `imap`; else 0.
        version: of the workspace, None for the latest.
        waiting: runs of items: the position of a sequence's first, the sequence, and how many are taken.
        has_room: is set when items are taken.
    """

    name: str
    function: Callable[..., Any]
    is_star: bool
    deliver: Deliver
    run_locally: RunLocally
    claim: Callable[[], bool] | None = None
    fixed_size: int = 0
    stream_size: int = 0
    version: Any = None
    pickled: Any = None
    pace: Pace = field(default_factory=Pace)
    waiting: deque[tuple[int, Sequence[Any], int]] = field(default_factory=deque)
    waiting_count: int = 0
    taken_count: int = 0
    has_room: threading.Event | None = None

    def add(self, start: int, items: Sequence[Any], is_back: bool = False) -> None:
        """Take items; those that a worker has handed back go first."""
        (self.waiting.appendleft if is_back else self.waiting.append)((start, items, 0))
        self.waiting_count += len(items)
        self.taken_count -= len(items) * is_back

    def size_max(self) -> int:
        """Return how many items a chunk may have."""
        pace = self.pace
        if self.fixed_size or not pace.count:
            return self.fixed_size or 1
        size = min(CHUNK_S / pace.call_s(), CHUNK_BYTES * pace.weight / pace.size_bytes, _GROWTH * pace.count)
        if self.stream_size:
            size = min(size, max(self.stream_size, pace.count // _STREAM_SHARE))
        return max(int(size), 1)

    def take(self, slots: int) -> tuple[int, Sequence[Any]]:
        """Return the position and the items of the next chunk, by guided self-scheduling."""
        size = self.size_max()
        if size > 1 and not self.fixed_size:
            size = min(
                size, math.ceil(max(self.waiting_count / (2 * slots), CHUNK_MIN_S / self.pace.call_s()))
            )
        first = position = self.waiting[0][0] + self.waiting[0][2]
        runs = []
        while (
            self.waiting and position < first + size and self.waiting[0][0] + self.waiting[0][2] == position
        ):
            start, items, taken = self.waiting.popleft()
            runs.append(items[taken : first + size - start])
            position += len(runs[-1])
            if position - start < len(items):
                self.waiting.appendleft((start, items, position - start))
        self.waiting_count -= position - first
        self.taken_count += position - first
        if self.has_room is not None:
            self.has_room.set()
        return first, runs[0] if len(runs) == 1 else [item for run in runs for item in run]


def name_of(function: object) -> str:
    """Return what the tasks of a function are called."""
    from swarm.adapter import function_name  # a program that only imports a pool does not load it

    return function_name(function)


class _Future(Future[Any]):
    wait_for_start: Callable[[float | None], None]

    def result(self, timeout: float | None = None) -> Any:
        if not self.done():
            self.wait_for_start(timeout)
        return super().result(timeout)


@final
class Promise:
    """Fills a future with the list of `count` results, or for None with a single one."""

    def __init__(self, count: int | None, wait_for_start: Callable[[float | None], None]) -> None:
        self.future: Final = _Future()
        self.future.wait_for_start = wait_for_start
        self._is_list, self._left = count is not None, count or 1
        self._values: list[Any] = [None] * self._left
        self._errors: dict[int, BaseException] = {}

    def deliver(self, start: int, values: list[Any], errors: dict[int, BaseException]) -> None:
        """See `Deliver`."""
        self._values[start : start + len(values)] = values
        self._errors |= {start + at: error for at, error in errors.items()}
        self._left -= len(values)
        if not self._left and self._errors:
            self.future.set_exception(self._errors[min(self._errors)])
        elif not self._left:
            self.future.set_result(self._values if self._is_list else self._values[0])


def pass_on(done: Done, future: Future[Any]) -> None:
    """Give a function the result or the exception of a future that has ended."""
    error = CancelledError() if future.cancelled() else future.exception()
    done(future.result() if error is None else error)
