"""The calls that `imap` has in flight."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final, final

from swarm.client.jobs.futures import Future, dismiss_errors

IN_FLIGHT_MIN: Final = 32
IN_FLIGHT_PER_SLOT: Final = 4


def in_flight_for(slots: int) -> int:
    """Return how many calls `imap` keeps in flight by default on a mesh with so many slots."""
    return max(IN_FLIGHT_MIN, IN_FLIGHT_PER_SLOT * slots)


@final
class Window:
    """Futures between their submission and the delivery of their results.

    Args:
        size: how many there may be.
        ordered: deliver them in the order of submission, else as they end.
        wake: called, in the session's thread, whenever one has ended.

    Attributes:
        end: why no more are submitted, such as `StopIteration`; None while there is input.
    """

    def __init__(self, size: int, ordered: bool, wake: Callable[[], object]) -> None:
        self.end: Exception | None = None
        self._size = size
        self._ordered = ordered
        self._wake = wake
        self._futures: set[Future[Any]] = set()
        self._line: deque[Future[Any]] = deque()

    def add(self, future: Future[Any]) -> None:
        """Take a future that was submitted."""
        self._futures.add(future)
        if self._ordered:
            self._line.append(future)
        future.add_waker(self._on_done)

    def has_room(self) -> bool:
        """Return whether another call may be submitted."""
        return self.end is None and len(self._futures) < self._size

    def take(self) -> Future[Any] | None:
        """Return the next future to deliver, None while it is not done."""
        if not self._line or not self._line[0].done():
            return None
        self._futures.remove(self._line[0])
        return self._line.popleft()

    def is_over(self) -> bool:
        """Return whether everything was delivered; raise what the input or a submission raised, if so."""
        if self.end is None or self._futures:
            return False
        if not isinstance(self.end, (StopIteration, StopAsyncIteration)):
            raise self.end
        return True

    def cancel(self) -> None:
        """Cancel what was not delivered."""
        dismiss_errors(self._futures)
        for future in self._futures:
            future.cancel()

    def _on_done(self, future: Future[Any]) -> None:
        if not self._ordered:
            self._line.append(future)
        self._wake()
