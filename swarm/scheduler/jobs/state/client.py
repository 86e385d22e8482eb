"""What the leader knows of the client that has submitted a job."""

from __future__ import annotations

from typing import final

from swarm.core.ids import NodeId


@final
class JobClient:
    """Where the client of a job is, whether it still wants the job, and what progress it has reported.

    Attributes:
        home, is_attached: the nodes on its machine, and whether it still waits there.
        left_at_part: how many parts the job had when its last client hung up; -1 before, and in sessions.
        is_abandoned: whether its script has no use for the job; see `swarm.scheduler.jobs.reruns`.
        items, pool_calls: done and in all, as it has reported them; -1 where unknown.
    """

    def __init__(self) -> None:
        self.home: dict[NodeId, bool] = {}
        self.is_attached = False
        self.left_at_part = -1
        self.is_abandoned = False
        self.items = (-1, -1)
        self.pool_calls = (-1, -1)

    def recall_items(self, items: object) -> None:
        """Take the counts that the client has told an earlier leader, unless it has told this one."""
        if self.items[0] < 0 and isinstance(items, list) and [type(count) for count in items] == [int, int]:
            self.items = (items[0], items[1])
