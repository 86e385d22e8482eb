"""How far the checks of the results of a job have come; see `swarm.scheduler.validation`."""

from __future__ import annotations

from typing import final

from swarm.scheduler.jobs.review import Review
from swarm.wire.job_part import TaskOptions


@final
class Quorums:
    """What the validator and the reviewer keep for one job.

    Attributes:
        disagreement: why a task with a quorum cannot go on at present, "" when all can.
        wanted_runs: kinds of begun tasks with a quorum that lack a run -> whether a node could take it.
        review: None until a run has come with evidence. Its open tasks may be READY and in no heap.
    """

    def __init__(self) -> None:
        self.disagreement = ""
        self.wanted_runs: dict[TaskOptions, bool] = {}
        self.review: Review | None = None

    def clear_needs(self) -> None:
        """Forget what the tasks with a quorum have lacked."""
        self.disagreement = ""
        self.wanted_runs = {}
