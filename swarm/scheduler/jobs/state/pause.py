"""Why a job, or some of its tasks, cannot go on at present."""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.jobs.state.outbox import Outbox


@final
class Pause:
    """What holds a job back.

    Attributes:
        reason: why some of it cannot be placed at present, "" when all can.
        is_loading: whether the leader has yet to read all of its record; nothing is decided meanwhile.
        is_suspended: whether nothing of it is given out because somebody said so; `reason` says it.
        tasks: the same for single tasks; those that are READY may be in no heap meanwhile.
    """

    def __init__(self, outbox: Outbox) -> None:
        self.reason = ""
        self.is_loading = False
        self.is_suspended = False
        self.tasks: dict[int, bool] = {}
        self._outbox: Final = outbox

    def begin_load(self, reason: str) -> None:
        """Hold the job back until its record is read."""
        self.is_loading = True
        self.reason = reason

    def end_load(self) -> None:
        """Take that the record is read."""
        self.is_loading = False

    def explain(self, reason: str) -> None:
        """Give a reason that watchers are told with the next change."""
        self.reason = reason

    def report(self, reason: str) -> bool:
        """Give a reason, and have watchers told if it is another; return whether it is."""
        if reason == self.reason:
            return False
        self.reason = reason
        self._outbox.note_change()
        return True

    def set_suspended(self, is_suspended: bool) -> None:
        """Suspend the job or let it go on, and have watchers told if that is a change."""
        if is_suspended != self.is_suspended:
            self.is_suspended = is_suspended
            self.reason = ""
            self._outbox.note_change()

    def set_task_suspended(self, index: int, is_suspended: bool) -> None:
        """Suspend a task, or let one that is suspended go on."""
        self._outbox.note_change()
        if is_suspended:
            self.tasks[index] = True
        else:
            del self.tasks[index]
            self.reason = ""
