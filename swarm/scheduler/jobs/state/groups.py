"""The groups among the tasks of a job; `swarm.scheduler.jobs.groups` has their rules."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.task_states import Task


@final
class GroupTable:
    """Which tasks are groups, and which of those are due to change.

    Attributes:
        by_task: the tasks that are groups -> bytes that a reader lacks, by node, once asked.
        data_members: of each group, those that are data.
        ready: those that have become READY, and are yet to be made DONE.
        idle: large ones that nobody needs any more; `Job.release_groups` releases them.
    """

    def __init__(self) -> None:
        self.by_task: dict[int, dict[NodeId, int]] = {}
        self.data_members: dict[int, list[int]] = {}
        self.ready: Final[list[Task]] = []
        self.idle: dict[int, bool] = {}

    def add(self, index: int) -> None:
        """Take that a task is a group."""
        self.by_task[index] = {}
        self.data_members[index] = []

    def clear(self) -> None:
        """Forget which tasks are groups, before they are linked anew."""
        self.by_task = {}
        self.data_members = {}
        self.idle = {}
