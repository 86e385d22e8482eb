"""Orders in which tasks are planned; each has parents before their children."""

from __future__ import annotations

from swarm.scheduler.jobs.ranking import LINKS_MAX, SPARE_PER_SLOT
from swarm.scheduler.placement.planning.model import Model, Work


def by_rank(model: Model, speed: float, byte_s: float) -> list[Work]:
    """Return the works by falling upward rank: the longest path from their start to the end of the job.

    Source: Topcuoglu, Hariri, Wu (2002), equation 5.

    Args:
        model: whose works get their `rank_s`.
        speed: of the node that tasks are taken to run on.
        byte_s: seconds that a byte takes along an edge.
    """
    for work in reversed(model.works):
        longest_s = work.tail_s
        for child in work.children:
            longest_s = max(longest_s, child.rank_s)
        for item in work.outputs:
            for user in item.users:
                longest_s = max(longest_s, user.rank_s + item.size_bytes * byte_s)
        work.rank_s = longest_s + work.duration_s / speed
    return sorted(model.works, key=_falling_rank)


def chains_first(ranked: list[Work], slots: float) -> list[Work]:
    """Reorder works by falling rank so that chains stay unbroken; see `swarm.scheduler.jobs.ranking`."""
    order: list[Work] = []
    is_seen = [False] * len(ranked)
    roots = len([work for work in ranked if not work.parents])
    begun = [work for work in ranked if work.is_urged and not work.parents]
    for root in begun + ranked if roots > SPARE_PER_SLOT * slots else ranked:
        stack = [] if is_seen[root.number] else [root]
        while stack:
            work, before = stack.pop(), len(order)
            _add_with_ancestors(work, is_seen, order)
            roots -= len([one for one in order[before:] if not one.parents])
            if roots > SPARE_PER_SLOT * slots and len(work.children) <= LINKS_MAX:
                stack += [one for one in _unseen(work.children, is_seen) if len(one.parents) <= LINKS_MAX]
    return order


def _add_with_ancestors(last: Work, is_seen: list[bool], order: list[Work]) -> None:
    stack = [(last, False)]
    while stack:
        work, has_parents = stack.pop()
        if has_parents:
            order.append(work)
        elif not is_seen[work.number]:
            is_seen[work.number] = True
            stack.append((work, True))
            for parent in _unseen(work.parents, is_seen):
                stack.append((parent, False))


def _unseen(works: list[Work], is_seen: list[bool]) -> list[Work]:
    """Return those that are not in the order yet, for a stack: the highest rank is last."""
    found = [work for work in works if not is_seen[work.number]]
    return sorted(found, key=_falling_rank)[::-1] if len(found) > 1 else found


def _falling_rank(work: Work) -> float:
    return -work.rank_s
