"""Deadlines of a core: named timers behind one `next_deadline`.

A timer is named by (kind, subject): kind is one of the core's small ints, subject the bytes it is
about (a node id, a job id, or b""). Setting a timer again replaces it. Due timers fire in order of
(time, order of setting), so two builds and two runs fire them alike.

A heap holds the deadlines. What is cancelled stays in it until it comes to the top, and what is put off
(a lease that every beat renews) stays where it was and is moved when it gets there, so that renewing costs
no memory and almost no time. The top itself always lives: asking for the next deadline is one look.
"""

from __future__ import annotations

import heapq
import math
from typing import Final, TypeAlias, final

TimerKey: TypeAlias = tuple[int, bytes]

_COMPACT_FROM: Final = 16


@final
class _Timer:
    """A timer: when it fires, which setting that was, and under which number it lies in the heap, or -1."""

    __slots__ = ("in_heap", "kind", "order", "subject", "when")

    def __init__(self, kind: int, subject: bytes, when: float, order: int) -> None:
        self.kind: Final = kind
        self.subject: Final = subject
        self.when = when
        self.order = order
        self.in_heap = order


@final
class Timers:
    """A heap of deadlines with replacement and cancellation."""

    __slots__ = ("_count", "_heap", "_live", "_next", "_order", "_top")

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, _Timer]] = []
        self._live: dict[int, dict[bytes, _Timer]] = {}  # by kind and subject: a pair is slow to look up
        self._count = 0
        self._order = 0
        self._top: _Timer | None = None
        self._next = math.inf

    def set(self, kind: int, subject: bytes, when: float) -> None:
        """Let the timer fire at `when` (monotonic seconds), instead of any earlier setting."""
        self._order += 1
        order = self._order
        of_kind = self._live.get(kind)
        if of_kind is None:
            of_kind = self._live[kind] = {}
        timer = of_kind.get(subject)
        if timer is None:
            timer = of_kind[subject] = _Timer(kind, subject, when, order)
            self._count += 1
        else:
            is_later = when >= timer.when
            timer.when = when
            timer.order = order
            if is_later:
                if timer is self._top:
                    self._clean_top()
                return
            timer.in_heap = order
        heapq.heappush(self._heap, (when, order, timer))
        if when < self._next or self._top is None:
            self._top, self._next = timer, when
        if len(self._heap) > _COMPACT_FROM and len(self._heap) > 4 * self._count:
            self._heap = [entry for entry in self._heap if entry[2].in_heap == entry[1]]
            heapq.heapify(self._heap)

    def cancel(self, kind: int, subject: bytes) -> None:
        """Forget the timer; nothing happens when it is not set."""
        of_kind = self._live.get(kind)
        if of_kind is not None and subject in of_kind:
            self._remove(of_kind[subject])

    def is_set(self, kind: int, subject: bytes) -> bool:
        """Return whether the timer is waiting."""
        of_kind = self._live.get(kind)
        return of_kind is not None and subject in of_kind

    def next_deadline(self) -> float:
        """Return when the earliest timer fires, `math.inf` when none is set."""
        return self._next

    def pop_due(self, now: float) -> TimerKey | None:
        """Remove and return the earliest timer with a deadline <= `now`, None when there is none."""
        timer = self._top
        if self._next > now or timer is None:
            return None
        self._remove(timer)
        return (timer.kind, timer.subject)

    def __len__(self) -> int:
        return self._count

    def _remove(self, timer: _Timer) -> None:
        del self._live[timer.kind][timer.subject]
        self._count -= 1
        timer.in_heap = -1
        if timer is self._top:
            heapq.heappop(self._heap)
            self._clean_top()

    def _clean_top(self) -> None:
        """Drop what is cancelled and move what is put off until a timer that lives is at the top."""
        heap = self._heap
        while heap:
            when, order, timer = heap[0]
            if timer.in_heap != order:
                heapq.heappop(heap)
            elif timer.order != order:
                timer.in_heap = timer.order
                heapq.heapreplace(heap, (timer.when, timer.order, timer))
            else:
                self._top, self._next = timer, when
                return
        self._top, self._next = None, math.inf
