"""How often each node is lost, judged from the losses that leaders have seen.

A rate is losses per second of presence. Few nodes have been lost often enough for their own record to say
much, so each estimate starts from that of a larger group, which weighs as much as one loss: the whole mesh,
then the nodes that are at least as fit, then the node itself (the posterior mean of a Poisson rate with a
gamma prior). While no node has been lost, all rates are 0.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.workers import Worker

MEMORY_S: Final = 6 * 3600.0
"""Losses and presence fade with this time constant."""
FORGOTTEN_LOSSES: Final = 0.05
"""A mesh whose losses have faded to this is steady again."""
PRESUMED_UP_S: Final = 600.0
"""Is added to the presence of a mesh, so that a loss in its first seconds does not count for too much."""
NOTICE_S: Final = 10.0
"""About how long it takes to notice that a node has lost its power."""
UPDATE_S: Final = 5.0
NODES_MAX: Final = 2_000
STEADY_FACTOR: Final = 1.5
"""A node counts among the steadiest if its rate is at most so many times the second lowest."""


def loss_cost_s(loss_rate: float, run_s: float) -> float:
    """Return the time that a run is expected to lose with its node.

    A loss costs half of the run and the time to notice it. The result stays below `run_s`, so that a free
    node is better than a wait for a whole run elsewhere.
    """
    share = loss_rate * (run_s / 2 + NOTICE_S)
    return run_s * share / (1.0 + share)


@final
class Presence:
    """The record of one node as of the time `at`: its losses, and the seconds that it was there."""

    def __init__(self, losses: float, up_s: float, is_up: bool, fitness: int, at: float) -> None:
        self.losses = losses
        self.up_s = up_s
        self.is_up = is_up
        self.fitness = fitness
        self.at = at

    def advance(self, now: float) -> None:
        """Bring the record up to `now`."""
        kept = math.exp((self.at - now) / MEMORY_S)
        self.losses *= kept
        self.up_s = self.up_s * kept + (MEMORY_S * (1.0 - kept) if self.is_up else 0.0)
        self.at = now


@final
class Losses:
    """See the module's text.

    Attributes:
        records: by node, absent ones included.
        steadiest: the members that are the least likely to be lost, [] in a steady mesh.
        has_changed: since somebody last cleared it.
    """

    def __init__(self) -> None:
        self.records: Final[dict[NodeId, Presence]] = {}
        self.steadiest: list[NodeId] = []
        self.has_changed = False
        self._update_at = math.inf

    def put(self, node: NodeId, record: Presence) -> None:
        """Add or replace the record of a node."""
        if node not in self.records and len(self.records) >= NODES_MAX:
            del self.records[next(iter(self.records))]
        self.records[node] = record
        if record.losses > 0 or self._update_at < math.inf:
            self._update_at = record.at

    def note_up(self, worker: Worker, now: float) -> None:
        """Record that a node is a member."""
        record = self.records.get(worker.node) or Presence(0.0, 0.0, True, 0, now)
        record.advance(now)
        record.is_up, record.fitness = True, worker.fitness
        self.put(worker.node, record)
        self.has_changed = True

    def note_down(self, node: NodeId, now: float) -> bool:
        """Record that a node is gone; return whether that is a new loss."""
        record = self.records.get(node)
        if record is None or not record.is_up:
            return False
        record.advance(now)
        record.losses += 1.0
        record.is_up, self.has_changed, self._update_at = False, True, now
        return True

    def update_rates(self, workers: dict[NodeId, Worker], now: float) -> None:
        """Set `Worker.loss_rate` of the members, unless that was just done or the mesh is steady."""
        if now < self._update_at:
            return
        for record in self.records.values():
            record.advance(now)
        losses = math.fsum([record.losses for record in self.records.values()])
        is_steady = losses < FORGOTTEN_LOSSES
        self._update_at = math.inf if is_steady else now + UPDATE_S
        rates = {} if is_steady else self._rates(losses)
        for worker in workers.values():
            worker.loss_rate = rates.get(worker.node, 0.0)
        lowest = sorted([worker.loss_rate for worker in workers.values()])[:2]
        limit = STEADY_FACTOR * max(lowest, default=0.0)
        self.steadiest = [worker.node for worker in workers.values() if 0 < worker.loss_rate <= limit]

    def _rates(self, mesh_losses: float) -> dict[NodeId, float]:
        mesh_up_s = math.fsum([record.up_s for record in self.records.values()])
        mesh_between_s = (mesh_up_s + PRESUMED_UP_S) / mesh_losses
        between_s: dict[int, float] = {}  # by fitness: the mean time to a loss of the nodes at least as fit
        losses, up_s = 0.0, 0.0
        for record in sorted(self.records.values(), key=_unfitness):
            losses += record.losses
            up_s += record.up_s
            between_s[record.fitness] = (up_s + mesh_between_s) / (losses + 1.0)
        return {
            node: (record.losses + 1.0) / (record.up_s + between_s[record.fitness])
            for node, record in self.records.items()
        }


def _unfitness(record: Presence) -> int:
    return -record.fitness
