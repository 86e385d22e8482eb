"""Which nodes keep the record of a job; `swarm.scheduler.replication` sees to that."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.records.job_facts import Holding


@final
class Replicas:
    """Where the copies of a job are.

    Attributes:
        holdings: nodes that keep the job's record -> what they keep.
        offered: nodes that said that they have parts of the job, on disk or not.
        passed_by: that of its record.
        is_short_of_room: whether a store may have been full while it ran; see `replication.spare_results`.
    """

    def __init__(self) -> None:
        self.holdings: Final[dict[NodeId, Holding]] = {}
        self.offered: Final[dict[NodeId, bool]] = {}
        self.passed_by: dict[int, list[NodeId]] = {}
        self.is_short_of_room = False
