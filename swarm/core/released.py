"""Results of a job that its client wants no more, on their way to whoever leads."""

from __future__ import annotations

from collections.abc import Callable
from typing import final

from swarm.core.ids import JobId
from swarm.core.spans import Spans


@final
class Released:
    """The unwanted results of one job.

    Attributes:
        tasks: whose.
        parts: how many parts of the job may need them. A new leader gets the parts one by one, and is not to
            give up before the last of these what it would have to have computed again.
    """

    def __init__(self) -> None:
        self.tasks = Spans()
        self.parts = 0

    def add_untrusted(self, tasks: list[object], parts: int) -> None:
        """Add results; what is no number of a task is left out."""
        self.tasks.add_untrusted(tasks)
        self.parts = max(self.parts, parts)

    def keep_only(self, is_needed: Callable[[int], bool]) -> None:
        """Leave out the tasks that a checkpoint has forgotten."""
        before, self.tasks = self.tasks, Spans()
        for tasks in before.lists():
            for task in tasks:
                if is_needed(task):
                    self.tasks.add(task)

    def bodies(self, job: JobId) -> list[list[object]]:
        """Return the bodies of the frames that tell all of it."""
        return [[job, tasks, self.parts] for tasks in self.tasks.lists()]
