"""What the calls of a function have cost, here and on the nodes. All pools of a program share it."""

from __future__ import annotations

import math
from collections import defaultdict
from typing import Final, final

_RUN_SAMPLES: Final = 5
"""Fewer follow single long calls, and more lag behind calls that grow or shrink in the course of a map."""
_COST_SAMPLES: Final = 2.5
"""Overheads change faster, as workers start and nodes join the link."""
_FIRST_WEIGHT: Final = 0.1
"""Of a first call, which may have imported packages."""


@final
class Mean:
    """An amount for each call, 0 before the first. It is a moving average of about so many `samples`."""

    def __init__(self, samples: float = math.inf) -> None:
        self.count, self.value = 0, 0.0
        self._decay, self._weight, self._sum = 1 - 1 / samples, 0.0, 0.0

    def add(self, count: int, amount: float) -> None:
        """Add the total of some calls."""
        decay = self._decay if self.count > 1 else _FIRST_WEIGHT
        self.count += count
        self._weight, self._sum = decay * self._weight + count, decay * self._sum + max(amount, 1e-9)
        self.value = self._sum / self._weight


@final
class Overhead:
    """Seconds for each batch, which is the least that one has cost, and further seconds for each call."""

    def __init__(self) -> None:
        self._least_s, self.per_call = math.inf, Mean(_COST_SAMPLES)

    def add(self, count: int, seconds: float, is_overlapped: bool = False) -> None:
        """Add a batch. If it `is_overlapped`, another one has hidden its fixed cost."""
        if not is_overlapped:
            self._least_s = min(self._least_s, max(seconds, 0.0))
        self.per_call.add(count, seconds - (0.0 if is_overlapped else self._least_s))

    def of(self, count: int) -> float:
        """Return the seconds for a batch of so many calls."""
        return (self._least_s if self._least_s < math.inf else 0.0) + count * self.per_call.value


@final
class NodeCosts:
    """One function on one node.

    Attributes:
        run: seconds of its calls.
        reference: what a local call took meanwhile, since later calls may be longer or shorter.
        overhead: all other time until a reply has arrived, transfers on a shared link included.
        punctuality: how well its recent batches kept to their estimates, from 0 to 1.
        retry_at: when a node that seems not to pay is measured again.
    """

    def __init__(self) -> None:
        self.run, self.reference, self.overhead = Mean(_RUN_SAMPLES), Mean(_RUN_SAMPLES), Overhead()
        self.retry_at = 0.0
        self.punctuality = 1.0


@final
class Costs:
    """One function.

    Attributes:
        local: seconds of a call on this computer.
        client: CPU seconds that this computer spends on a remote batch.
        size_bytes: what a remote call transfers.
        longest_s, shortest_s: the longest local call, and the shortest on either side.
    """

    def __init__(self) -> None:
        self.local, self.client, self.size_bytes = Mean(_RUN_SAMPLES), Overhead(), Mean(_COST_SAMPLES)
        self.nodes: defaultdict[str, NodeCosts] = defaultdict(NodeCosts)
        self.longest_s, self.shortest_s = 0.0, math.inf

    def call_s(self, node: str) -> float:
        """Return the seconds that one more call adds to a batch on a node, 0 if that is unknown."""
        costs = self.nodes[node]
        trend = self.local.value / costs.reference.value if costs.reference.count else 1.0
        return costs.run.value * trend + costs.overhead.per_call.value

    def batch_s(self, node: str, count: int) -> float:
        """Return the seconds from sending a batch to an idle node until its reply."""
        return self.nodes[node].overhead.of(0) + count * self.call_s(node)
