"""What `swarm.scheduler.leader.answers.resubmit` keeps between the pages of one answer."""

from __future__ import annotations

from typing import final


@final
class RetryState:
    """The retry of a job that has ended.

    Attributes:
        plan: which tasks run again, None until somebody has asked.
        has_lost_segments: whether segments of its snapshots were out of reach when that was asked.
    """

    def __init__(self) -> None:
        self.plan: object = None
        self.has_lost_segments = False
