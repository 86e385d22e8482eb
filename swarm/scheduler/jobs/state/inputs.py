"""The data and calls that a client has brought or lent to a job."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.records.borrowed_calls import BorrowedCalls


@final
class ClientInputs:
    """The inputs of a job that no task can compute again.

    Attributes:
        has_brought: whether some of its data was put into the stores of nodes, and may be out of reach.
        lost_with: the nodes that were lost with the last copy of some data.
        lent: the data that its client can send again -> whether it is due for replicas.
        has_lender: whether the client that lends is there.
        calls: the lent calls of its record.
        stubs: lent calls of which this leader has found only a stub, until they have their results again.
        untold: the successes that watchers are told only then.
    """

    def __init__(self) -> None:
        self.has_brought = False
        self.lost_with: Final[dict[NodeId, bool]] = {}
        self.lent: Final[dict[int, bool]] = {}
        self.has_lender = False
        self.calls = BorrowedCalls()
        self.stubs: dict[int, bool] = {}
        self.untold: dict[int, bool] = {}
