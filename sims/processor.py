"""Processor sharing: the jobs of a machine get equal parts of its cores, and at most one core each."""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Callable
from typing import final


@final
class Processor:
    """So many `cores`, each of which does `speed` seconds of work a second.

    Args:
        clock: returns the time in seconds.
        after: calls a function with an argument after so many seconds.
    """

    def __init__(
        self, cores: float, speed: float, clock: Callable[[], float], after: Callable[..., None]
    ) -> None:
        self._cores, self._speed, self._clock, self._after = cores, speed, clock, after
        # All jobs advance alike, so each is kept with the value of `_served_s` at which it ends.
        self._jobs: list[tuple[float, int, object, Callable[[], object]]] = []
        self._served_s = self._busy_s = self._at = 0.0
        self._numbers, self._timer = itertools.count(), 0

    def run(self, work_s: float, then: Callable[[], object] = tuple, owner: object = None) -> None:
        """Start a job, and call a function at its end."""
        self._advance()
        heapq.heappush(self._jobs, (self._served_s + work_s, next(self._numbers), owner, then))
        self._set_timer()

    def cancel(self, owner: object) -> None:
        """Drop the jobs of an owner."""
        self._advance()
        self._jobs = sorted([one for one in self._jobs if one[2] is not owner])
        self._set_timer()

    def resize(self, cores: float, speed: float) -> None:
        """Change the cores, also for the present jobs."""
        self._advance()
        self._cores, self._speed = cores, speed
        self._set_timer()

    def take_busy_s(self) -> float:
        """Return the load since the last call, as seconds in which all cores were busy."""
        self._advance()
        busy_s, self._busy_s = self._busy_s, 0.0
        return busy_s

    def _rate(self) -> float:
        return self._speed * min(self._cores / len(self._jobs), 1.0)

    def _advance(self) -> None:
        now = self._clock()
        if self._jobs and now > self._at:
            self._served_s += (now - self._at) * self._rate()
            self._busy_s += (now - self._at) * min(len(self._jobs) / self._cores, 1.0)
        self._at = now

    def _set_timer(self) -> None:
        self._timer += 1
        if self._jobs:
            self._after(max(self._jobs[0][0] - self._served_s, 0.0) / self._rate(), self._end, self._timer)

    def _end(self, timer: int) -> None:
        if timer == self._timer:
            self._advance()
            then = heapq.heappop(self._jobs)[3]
            self._set_timer()
            then()
