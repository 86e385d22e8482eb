"""What is booked on the cores of a node over time. Times count from now."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final, final

SLACK: Final = 1e-9
"""Sums of times and of shares of cores may be off by so much."""


@final
class Cores:
    """How many cores are busy when. A task needs its cores without interruption.

    Attributes:
        full_s: until when no core is free.
    """

    def __init__(self, count: float) -> None:
        self._count: Final = count + SLACK
        # From times[i] to times[i + 1] used[i] cores are busy; after the last time none is.
        self._times: Final = [0.0]
        self._used: Final = [0.0]
        self.full_s = 0.0

    def earliest_s(self, from_s: float, duration_s: float, width: float) -> float:
        """Return the first time from `from_s` on at which `width` cores are free for so long."""
        times, used = self._times, self._used
        last = len(times) - 1
        if from_s >= times[last]:
            return from_s
        place = 0 if from_s < times[1] else bisect_right(times, from_s) - 1
        most = self._count - width
        begin_s = from_s
        while place < last:
            if used[place] > most:
                begin_s = times[place + 1]
            elif times[place + 1] - begin_s >= duration_s - SLACK:
                break
            place += 1
        return begin_s

    def book(self, begin_s: float, end_s: float, width: float) -> None:
        """Take `width` cores from `begin_s` to `end_s`."""
        if end_s <= begin_s:
            return
        first = self._cut(begin_s)
        last = self._cut(end_s)
        for place in range(first, last):
            self._used[place] += width
        self._join(last)
        self._join(first)
        if self._used[0] > self._count - 1.0:
            self.full_s = self._times[1]

    def _cut(self, time_s: float) -> int:
        place = bisect_right(self._times, time_s) - 1
        if self._times[place] == time_s:
            return place
        self._times.insert(place + 1, time_s)
        self._used.insert(place + 1, self._used[place])
        return place + 1

    def _join(self, place: int) -> None:
        """Keep a stretch of equal use one piece, so that a search crosses it in one step."""
        if place > 0 and self._used[place] == self._used[place - 1]:
            del self._times[place]
            del self._used[place]
