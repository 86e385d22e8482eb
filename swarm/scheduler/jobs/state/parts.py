"""The order in which the parts of a job join its graph."""

from __future__ import annotations

from typing import Final, final

from swarm.wire.job_part import JobPart


@final
class Parts:
    """Hands out the parts of a job in their order, and large ones in slices.

    Attributes:
        added: how many have joined the graph, or begun to, or are covered by a checkpoint.
        total: how many the job has, 0 until it is closed.
        waiting: by number, those that have come and have not joined.
    """

    def __init__(self) -> None:
        self.added = 0
        self.total = 0
        self.waiting: Final[dict[int, JobPart]] = {}
        self._rest: JobPart | None = None  # of the part that was added last

    def put(self, number: int, part: JobPart) -> bool:
        """Let a part wait for its turn; return whether it is new."""
        if number < self.added or number in self.waiting:
            return False
        self.waiting[number] = part
        return True

    def close(self, total: int) -> None:
        """Take how many parts the job has, 0 for not known."""
        self.total = max(self.total, total)

    def skip_to(self, count: int) -> None:
        """Go on behind the first `count` parts, for which a checkpoint stands."""
        self.added = max(self.added, count)

    def has_waiting(self) -> bool:
        """Return whether :meth:`take_next` has something."""
        return self._rest is not None or self.added in self.waiting

    def has_all(self) -> bool:
        """Return whether the job is closed and all its parts have joined."""
        return 0 < self.total <= self.added and self._rest is None

    def take_next(self, most: int, is_session: bool) -> JobPart:
        """Return the next tasks as a part: `most` of them at most, unless the job is a session."""
        part = self._rest
        if part is None:
            part = self.waiting.pop(self.added)
            self.added += 1
        self._rest = None
        if len(part.tasks) <= most or is_session or part.meta.get("session") is True:
            return part
        self._rest = JobPart(part.first_task + most, part.meta, part.tasks[most:], part.blob)
        return JobPart(part.first_task, part.meta, part.tasks[:most], part.blob)
