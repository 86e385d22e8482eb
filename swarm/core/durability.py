"""Who keeps the large inputs of a job, and to which nodes a client uploads them.

On a shared radio channel, two replicas triple the time that inputs take. A client that waits for its job can
*lend* them instead: it is one copy itself, and uploads another straight to a node that runs tasks. The client
and the simulator both decide by this module; `swarm.scheduler.replication.loans` is the leader's side.
"""

from __future__ import annotations

import enum
import math
from typing import Final, final

from swarm.core.ids import NodeId

AVOID_S: Final = 60.0
SLOW_SHARE: Final = 0.2
SLOW_S_MIN: Final = 2.0
"""A node is avoided that took so long for an upload, at less than this share of another's rate."""
FAILURES_MAX: Final = 2
"""After so many failures in a row, the other nodes are taken to be out of this client's reach."""


class Durability(enum.Enum):
    """Where the large inputs of a part are when it is acknowledged.

    Attributes:
        REPLICATED: on the disks of all nodes that keep the part. The client forgets them.
        LENT: on the client, and on the disk of a node of another host. The job can outlive its client, so
            inputs that are not used at once get replicas.
        DEFERRED: on the client, and on the disk of the node of its own host, where tasks can begin at once.
            The leader makes it `LENT` by a copy to another host, unless the job ends within seconds.
        SESSION: on the client, and on any one node, unsynced. Only for work that ends with its client.
    """

    REPLICATED = "replicated"
    LENT = "lent"
    SESSION = "session"
    DEFERRED = "deferred"


def borrowers(
    durability: Durability, cores: dict[NodeId, float], local: list[NodeId], attached: NodeId
) -> dict[NodeId, float]:
    """Return the nodes that may get a lent input, with their cores. With none, it has to be replicated.

    Args:
        durability: what the job needs.
        cores: on how many each member takes tasks at present.
        local: the members on the client's host. They are lost together with the client.
        attached: the one that the client is connected to.
    """
    able = {node: count for node, count in cores.items() if count > 0}
    if durability is Durability.REPLICATED:
        return {}
    if durability is Durability.DEFERRED and attached in local and attached in able:
        return {attached: 1.0}
    if durability is not Durability.SESSION:
        return {node: count for node, count in able.items() if node not in local}
    return able if able and attached not in local else {attached: 1.0}


@final
class Targets:
    """Spreads lent uploads over nodes in proportion to their cores; placement puts the tasks there."""

    def __init__(self) -> None:
        self._loads: dict[NodeId, float] = {}  # bytes for each core
        self._avoided: Final[dict[NodeId, float]] = {}  # until when
        self._best_bytes_s = 0.0
        self._failures, self._apart_until = 0, -math.inf

    def usable(self, cores: dict[NodeId, float], attached: NodeId, now: float) -> list[NodeId]:
        """Return those of some nodes that have not failed or been slow lately, and the attached one."""
        return [
            node
            for node in cores
            if node == attached or max(self._apart_until, self._avoided.get(node, now)) <= now
        ]

    def choose(self, cores: dict[NodeId, float], attached: NodeId, size: int, now: float) -> NodeId:
        """Return the one of some `borrowers` that is to get so many bytes, b"" if none is usable."""
        able = self.usable(cores, attached, now)
        if not able:
            return b""
        # One that is new or was avoided does not get everything from now on.
        least = min([self._loads[node] for node in able if node in self._loads], default=0.0)
        self._loads = {node: self._loads.get(node, least) for node in able}
        best = min([(self._loads[node] + size / cores[node], node != attached, node) for node in able])
        self._loads[best[2]] = best[0]
        return best[2]

    def note_sent(self, node: NodeId, attached: NodeId, size: int, seconds: float, now: float) -> None:
        """Note that a node has taken an upload."""
        bytes_s = size / max(seconds, 1e-6)
        self._best_bytes_s = max(self._best_bytes_s, bytes_s)
        if node != attached:
            self._failures = 0
            if seconds >= SLOW_S_MIN and bytes_s < SLOW_SHARE * self._best_bytes_s:
                self._avoided[node] = now + AVOID_S
                self._best_bytes_s /= 2  # the whole network may have become slower

    def note_failed(self, node: NodeId, now: float) -> None:
        """Note that a node other than the attached one has not taken an upload."""
        self._avoided[node] = now + AVOID_S
        self._failures += 1
        if self._failures >= FAILURES_MAX:
            self._apart_until = now + AVOID_S * self._failures
