"""What a Gossip tells about itself in numbers."""

from __future__ import annotations

from swarm.gossip.context import Context
from swarm.gossip.probe import FailureDetector
from swarm.gossip.table.membership import Membership


def sizes(context: Context, membership: Membership, detector: FailureDetector) -> dict[str, int]:
    """Return the counters since the start, and how much there is of everything at present."""
    result = dict(context.counts)
    result["packets_sent"], result["packets_received"] = context.packets_sent, context.packets_received
    result["members"] = len(membership.table)
    result["alive"] = membership.alive_count()
    result["rumours"] = len(membership.queue)
    result["probes"] = len(detector.probes)
    result["relays"] = len(detector.relays)
    result["awareness"] = membership.awareness.score
    result["incarnation"] = membership.own.incarnation
    return result
