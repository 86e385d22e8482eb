"""Sets of numbers that mostly lie next to each other, such as tasks whose results nobody wants any more."""

from __future__ import annotations

from bisect import bisect_right
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import INDEX_MAX

LIST_MAX: Final = 10_000
"""How many numbers go into one message."""


@final
class Spans:
    """A growing set of whole numbers; it takes memory for each gap between them, not for each number."""

    __slots__ = ("_bounds",)

    def __init__(self, bounds: list[int] | None = None) -> None:
        self._bounds: Final[list[int]] = [] if bounds is None else bounds  # first, end, first, end …, rising

    def __contains__(self, number: int) -> bool:
        bounds = self._bounds
        if not bounds or number < bounds[0] or number >= bounds[-1]:
            return False
        return len(bounds) == 2 or bisect_right(bounds, number) % 2 == 1

    def add(self, number: int) -> None:
        """Add a number, which may be there already."""
        bounds = self._bounds
        place = bisect_right(bounds, number)
        if place % 2:
            return
        ends_before = place > 0 and bounds[place - 1] == number
        begins_behind = place < len(bounds) and bounds[place] == number + 1
        if ends_before and begins_behind:
            del bounds[place - 1 : place + 1]
        elif ends_before:
            bounds[place - 1] = number + 1
        elif begins_behind:
            bounds[place] = number
        else:
            bounds[place:place] = [number, number + 1]

    def add_untrusted(self, numbers: list[object]) -> None:
        """Add what somebody else sent, but for what is no number of a task."""
        for number in numbers:
            if isinstance(number, int) and 0 <= number <= INDEX_MAX:
                self.add(number)

    def bounds(self) -> list[int]:
        """Return first, end, first, end ... of the runs of numbers, rising."""
        return self._bounds.copy()

    def lists(self, count_max: int = LIST_MAX) -> list[list[int]]:
        """Return all numbers, rising, in lists of at most `count_max` >= 1."""
        found: list[list[int]] = []
        for place in range(0, len(self._bounds), 2):
            for number in range(self._bounds[place], self._bounds[place + 1]):
                if not found or len(found[-1]) >= count_max:
                    found.append([])
                found[-1].append(number)
        return found


def spans_untrusted(bounds: list[object], end: int) -> Spans:
    """Return the set of numbers below `end` whose :meth:`Spans.bounds` somebody sent; raises DecodeError."""
    checked: list[int] = []
    for bound in bounds:
        if not isinstance(bound, int) or not (checked[-1] if checked else -1) < bound <= end:
            raise DecodeError(f"the bounds of a set of numbers rise from 0 to at most {end}")
        checked.append(bound)
    if len(checked) % 2:
        raise DecodeError("the bounds of a set of numbers come in pairs")
    return Spans(checked)
