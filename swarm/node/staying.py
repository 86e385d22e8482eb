"""Who stays: a node that has slept tells a lower fitness, and a leader does not rely on the far less fit.

It is all in the fitness, so that every release ranks the council alike and prefers those who have stayed.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.gossip.core import Gossip
from swarm.node.capacity import FITNESS, METERED
from swarm.node.facts import merged

SLEEPER_SHARE: Final = 4
"""A node that sleeps has a fourth of its fitness: the fittest laptop less than half that of any board."""
REMEMBERED_FACTOR: Final = 100
REMEMBERED_MAX_S: Final = 2 * 86_400.0
"""A sleep counts for a hundred times its length, up to this: a stall for minutes, a night until the next."""


def with_fitness(facts: dict[str, object], has_slept: bool) -> dict[str, object]:
    """Return a node's facts with the fitness that it tells. On mobile data it has none."""
    fitness = facts.get(FITNESS)
    if not isinstance(fitness, int) or not (has_slept or METERED in facts):
        return facts
    return merged(facts, {FITNESS: 0 if METERED in facts else fitness // SLEEPER_SHARE})


def is_sleeper(gossip: Gossip, me: NodeId, member: NodeId) -> bool:
    """Return whether a member is less than half as fit to stay as node `me`."""
    return 2 * _staying_power(gossip, member) < _staying_power(gossip, me)


def _staying_power(gossip: Gossip, node: NodeId) -> int:
    """Return a member's fitness; a phone's as if it had slept, since it is bound to."""
    entry = gossip.entry(node)
    if entry is None or not isinstance(fitness := entry.description.facts.get(FITNESS), int):
        return 0
    return fitness // SLEEPER_SHARE if entry.description.facts.get("platform") == "android" else fitness
