"""Which results of a job the mesh keeps, and when they are released."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, final

from swarm.client.jobs.building.recording import Recording
from swarm.client.specs.parts import PendingTask

if TYPE_CHECKING:
    from swarm.client.jobs.future_table import FutureTable


@final
class Retention:
    """Releases a task only behind the last part that refers to it.

    Attributes:
        is_checkpointed: whether the mesh may forget its tasks; a script that runs again needs them all.
        released_count: how many tasks were released.
    """

    def __init__(self, table: FutureTable, recording: Recording, is_session: bool) -> None:
        self.is_checkpointed = is_session
        self.released_count = 0
        self._table: Final = table
        self._recording: Final = recording
        self._evicted: list[int] = []
        self._releases: Final[deque[tuple[int, list[int]]]] = deque()  # each due when so many tasks are taken

    def stop_checkpoints(self) -> None:
        """Let the mesh forget no task of the job."""
        self.is_checkpointed = False

    def is_kept(self, task: PendingTask, index: int, end: int) -> bool:
        """Return whether the mesh is to keep the outputs of a task in a part that ends before task `end`."""
        if task.is_kept or (task.is_kept is None and self._recording.is_on):
            return True
        is_held = task.is_kept is None and self._table.is_wanted(index)
        if not is_held and not (self.is_checkpointed and task.last_use >= end):
            return False
        self._table.mark_kept(index)
        if not is_held:
            self._table.dropped.append(index)  # released behind the later part that needs it
        return True

    def note_evicted(self, tasks: list[int]) -> None:
        """Take that no later task will use these, which no future stands for."""
        self._evicted += tasks

    def release_behind(self, task_count: int, dropped: list[int]) -> None:
        """Have the evicted tasks, and those of dropped futures, released once so many tasks are taken."""
        if dropped or self._evicted:
            self._releases.append((task_count, dropped + self._evicted))
            self._evicted = []

    def take_due(self, taken_count: int) -> list[int]:
        """Return the tasks to release now that so many are taken."""
        released: list[int] = []
        while self._releases and self._releases[0][0] <= taken_count:
            released += self._releases.popleft()[1]
        self.released_count += len(released)
        return released
