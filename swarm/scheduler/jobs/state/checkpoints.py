"""Which checkpoints of a session the leader has, and what they have taken out of it."""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.jobs.task_states import Task
from swarm.wire.checkpoint import Checkpoint, Scope


@final
class SessionCheckpoints:
    """The checkpoint that was applied last, and the next; `swarm.scheduler.jobs.compaction` applies them.

    Attributes:
        scope, part: of the checkpoint that was applied last, and the number of its part.
        next, next_part: a newer one that waits for parts.
        forgotten: tasks done, tasks failed and attempts that checkpoints took out of the job's table.
        stored: settled tasks with large outputs.
        pinned: tasks whose outputs the client fetches for a checkpoint.
    """

    def __init__(self) -> None:
        self.scope: Scope | None = None
        self.part = -1
        self.next: Checkpoint | None = None
        self.next_part = -1
        self.forgotten = (0, 0, 0)
        self.stored: Final[list[Task]] = []
        self.pinned: dict[int, bool] = {}

    def offer(self, number: int, checkpoint: Checkpoint) -> None:
        """Let the checkpoint in a part be the next, unless a newer one has come."""
        if number > self.next_part:
            self.next = checkpoint
            self.next_part = number

    def advance(self) -> None:
        """Let the next checkpoint be the one that counts."""
        checkpoint = self.next
        assert checkpoint is not None, "a checkpoint is offered before it is applied"
        self.scope = checkpoint.scope
        self.part = self.next_part
        self.forgotten = checkpoint.forgotten
        self.next = None

    def pin(self, tasks: list[int]) -> list[int]:
        """Pin these tasks in place of those that were pinned, and return the latter."""
        before = list(self.pinned)
        self.pinned = dict.fromkeys(tasks, True)
        return before

    def may_run(self, index: int) -> bool:
        """Return whether a task, known or not, is neither settled nor forgotten."""
        return self.scope is None or self.scope.may_run(index)
