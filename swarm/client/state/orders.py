"""Questions about the order of a graph's nodes, which are given by their positions in its plan."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Hashable, Sequence
from typing import TYPE_CHECKING, Final

from swarm.client.specs.tasks import Call

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask

_STEPS_PER_NODE: Final = 10
_STEPS_MIN: Final = 100_000


def are_in_line(tasks: Sequence[GraphTask], positions: Sequence[int]) -> bool:
    """Return whether each of some nodes is an ancestor of the next, and none fans out."""
    if any([tasks[at].fans_out() for at in positions]):
        return False
    return all(first in _ancestors(tasks, [then], first) for first, then in itertools.pairwise(positions))


def shared_with_descendants(tasks: Sequence[GraphTask]) -> dict[Hashable, set[Hashable]]:
    """Return for each node the sources of those of its inputs that a descendant may take too."""
    readers = defaultdict[int, list[int]](list)
    depths: list[int] = []
    uneven = set[int]()  # their readers differ in depth, as an ancestor and its descendant do
    for position, task in enumerate(tasks):
        depth = 0
        for need in task.needs:
            depth = depth if depth > depths[need] else depths[need] + 1
        depths += [depth]
        for need in task.needs:
            if (known := readers[need]) and depths[known[0]] != depth:
                uneven.add(need)
            known += [position]
    found = defaultdict[Hashable, set[Hashable]](set)
    room = _STEPS_MIN + _STEPS_PER_NODE * len(tasks)
    for source in sorted(uneven):
        key = tasks[source].key
        takers = [at for at in readers[source] if _may_take(tasks[at], key)]
        if len(takers) > 1:
            before = _ancestors(tasks, takers, takers[0]) if room > 0 else set(takers[:-1])
            room -= len(before)
            for at in before.intersection(takers):
                found[tasks[at].key].add(key)
    return found


def _may_take(task: GraphTask, source: Hashable) -> bool:
    work = task.attributes.get("task")
    if work is None or not callable(work) or task.is_command():  # its arguments may name the source
        return not isinstance(work, Call) or bool(work.args or work.kwargs) or _has_edge(task, source)
    return _has_edge(task, source)


def _has_edge(task: GraphTask, source: Hashable) -> bool:
    return len(task.edges) > 100 or any(
        [one.source == source and not one.is_order_only for one in task.edges]
    )


def _ancestors(tasks: Sequence[GraphTask], positions: list[int], lowest: int) -> set[int]:
    """Return those of some nodes, as far as their positions are at least `lowest`."""
    found = set[int]()
    waiting = positions.copy()
    while waiting:
        new = [need for need in tasks[waiting.pop()].needs if need >= lowest and need not in found]
        found.update(new)
        waiting += new
    return found
