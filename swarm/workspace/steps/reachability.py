"""Tells which steps of a graph are ordered, without a bit for each pair.

The steps are numbered by a depth-first search, so the ancestors or descendants of one are a few ranges of
numbers in chains, trees and layers (Agrawal, Borgida and Jagadish, "Efficient management of transitive
relationships in large data and knowledge bases", 1989). Only the steps that are asked about get a number.
"""

from __future__ import annotations

import bisect
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import TypeAlias, final

_Bounds: TypeAlias = tuple[int, ...]
"""The starts and stops of some ranges, in turn and ascending."""


@final
class Reachability:
    """See the module's text.

    Args:
        parents: of each step. One that is only named as a parent has none.
        targets: the steps that are asked about.

    Attributes:
        numbers: of those.
    """

    def __init__(self, parents: Mapping[int, Sequence[int]], targets: Container[int]) -> None:
        order = list(_depth_first(parents))
        self.numbers = {step: number for number, step in enumerate(filter(targets.__contains__, order))}
        children = defaultdict[int, list[int]](list)
        for step in order:
            for parent in parents.get(step, ()):
                children[parent].append(step)
        self._reached = [self._closure(order, parents), self._closure(reversed(order), children)]

    def next_unordered(self, step: int, number: int) -> int:
        """Return the first number from a given one on that is of no ancestor or descendant of a step."""
        for reached in self._reached:  # all ancestors come before the descendants
            bounds = reached[step]
            if (position := bisect.bisect_right(bounds, number)) % 2:
                number = bounds[position]
        return number

    def _closure(self, order: Iterable[int], neighbours: Mapping[int, Sequence[int]]) -> dict[int, _Bounds]:
        reached: dict[int, _Bounds] = {}
        shared: dict[tuple[int, ...], _Bounds] = {}  # the steps of a layer have the same neighbours
        for step in order:
            some = tuple(neighbours.get(step, ()))
            if some not in shared:
                own = [(self.numbers[one], self.numbers[one] + 1) for one in some if one in self.numbers]
                shared[some] = _union({*own, *[reached[one] for one in some]})
            reached[step] = shared[some]
        return reached


def _depth_first(parents: Mapping[int, Sequence[int]]) -> Iterator[int]:
    """Yield each step behind its ancestors, beginning with those of the first step that nothing needs."""
    needed = {parent for some in parents.values() for parent in some}
    seen = set[int]()
    path = [(-1, iter([step for step in parents if step not in needed]))]
    while path:
        step, waiting = path[-1]
        parent = next((one for one in waiting if one not in seen), None)
        if parent is not None:
            seen.add(parent)
            path.append((parent, iter(parents.get(parent, ()))))
        elif path.pop()[0] >= 0:
            yield step


def _union(sets: set[_Bounds]) -> _Bounds:
    if len(sets) == 1:
        return sets.pop()
    found: list[int] = []
    for start, stop in sorted({pair for one in sets for pair in zip(one[::2], one[1::2], strict=True)}):
        if found and start <= found[-1]:
            found[-1] = max(found[-1], stop)
        else:
            found += (start, stop)
    return tuple(found)
