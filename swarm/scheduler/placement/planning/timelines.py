"""What is booked on a node over time: its cores, and each direction of its link. Times count from now."""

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


@final
class Port:
    """When one direction of a link is busy. Transfers share a link, so one may fill several gaps."""

    def __init__(self, busy_s: float) -> None:
        self._begins: Final[list[float]] = [0.0] if busy_s > 0 else []
        self._ends: Final[list[float]] = [busy_s] if busy_s > 0 else []
        self._last_s = busy_s

    def free_s(self, from_s: float) -> float:
        """Return the first time from `from_s` on at which the port is free."""
        if from_s >= self._last_s:
            return from_s
        place = bisect_right(self._ends, from_s)
        if place < len(self._ends) and self._begins[place] <= from_s:
            return self._ends[place]
        return from_s

    def finish_s(self, from_s: float, needed_s: float) -> float:
        """Return when the port has been free for `needed_s` since `from_s`."""
        if from_s >= self._last_s:
            return from_s + needed_s
        begins, ends = self._begins, self._ends
        place = bisect_right(ends, from_s)
        while place < len(ends):
            gap_s = begins[place] - from_s
            if gap_s >= needed_s:
                break
            if gap_s > 0:
                needed_s -= gap_s
            from_s = ends[place]
            place += 1
        return from_s + needed_s

    def book(self, from_s: float, needed_s: float) -> float:
        """Take the first `needed_s` that are free since `from_s`; return when they end."""
        finish_s = self.finish_s(from_s, needed_s)
        begins, ends = self._begins, self._ends
        first = bisect_right(ends, from_s - SLACK)
        begin_s, end_s = from_s, finish_s
        while first < len(ends) and begins[first] <= finish_s + SLACK:
            begin_s = min(begin_s, begins.pop(first))
            end_s = max(end_s, ends.pop(first))
        begins.insert(first, begin_s)
        ends.insert(first, end_s)
        self._last_s = max(self._last_s, end_s)
        return finish_s
