"""A mesh that has formed before the run: joining takes n nodes n² steps, and most studies begin after it."""

from __future__ import annotations

from math import isqrt
from typing import Final, final

from sims.mesh.host import Host
from swarm.core.ids import NodeId
from swarm.core.rng import Rng
from swarm.gossip.table.members import SharedTable
from swarm.node import Node
from swarm.node.members import choose_council_anew


@final
class Formation:
    """What the nodes of some hosts know of each other.

    Args:
        hosts: whose nodes have been made and not started.
        rng: for the orders of probing.
    """

    def __init__(self, hosts: list[Host], rng: Rng) -> None:
        self._table: Final = SharedTable({host.node_id: host.public_entry() for host in hosts})
        self._places: Final = {host.address: host.node_id for host in hosts}
        self._rng: Final = rng
        self._order: Final[list[NodeId]] = list(self._table.listed)
        self._count = 0

    def admit(self, node_id: NodeId, node: Node, now: float) -> None:
        """Make a node that has just started a member."""
        # A shuffle for each node would be quadratic again. With a random rotation, the time until a node
        # probes a given member is still uniform, and independent of that of other nodes.
        if self._count % isqrt(len(self._order)) == 0:
            self._rng.shuffle(self._order)
        self._count += 1
        first = self._rng.below(len(self._order))
        order = self._order[first:] + self._order[:first]
        order.remove(node_id)
        node.gossip.skip_joining(self._table, order, self._places, now)
        choose_council_anew(node.roster, node.gossip, {}, node.election, now)
