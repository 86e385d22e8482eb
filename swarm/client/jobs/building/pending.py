"""The tasks of a job that have been added and not taken, with the bytes that go with them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple, final

from swarm.client.jobs.building.bundles import Bundle, unbundle
from swarm.client.specs.parts import UNBOUNDED, PendingTask, Upload

PENDING_BYTES_MAX: Final = 32 * 1024 * 1024
PENDING_COUNT_MAX: Final = 100_000
"""Who adds to a session while more than this waits to be sent, waits too."""


class Taken(NamedTuple):
    """The tasks of one part: the number of the first, and the bytes of all payloads and uploads."""

    first: int
    tasks: list[PendingTask]
    uploads: list[Upload]
    size: int


@final
class PendingTasks:
    """A queue of tasks. Whoever changes it holds the lock of the job's builder.

    Attributes:
        tasks: the next to be taken come first. Some may be bundled: read them from :meth:`unbundled`.
        first: the number of the first of them.
        size: the bytes of their payloads and uploads.
        uploads: their large data.
    """

    def __init__(self) -> None:
        self.tasks: list[PendingTask] = []
        self.first = 0
        self.size = 0
        self.uploads: list[Upload] = []
        self._bundled_count = 0

    def append(self, index: int, task: PendingTask) -> None:
        """Add the task with the next number."""
        for source in task.inputs[::2]:
            if self.first <= source < index:
                self.tasks[source - self.first].last_use = index
        self.size += len(task.payload) + task.upload_size
        self.tasks.append(task)  # now it is a task; an interrupt before this leaves none behind

    def complete_pack(self, task: PendingTask, upload: Upload) -> None:
        """Count a pack that was appended while it was empty."""
        self.size += len(task.payload) + upload.size
        self.uploads.append(upload)

    def is_full(self) -> bool:
        """Return whether more waits to be taken than should."""
        return self.size > PENDING_BYTES_MAX or len(self.tasks) > PENDING_COUNT_MAX

    def unbundled(self, count: int = UNBOUNDED) -> list[PendingTask]:
        """Return the tasks, of which the first `count` may be read."""
        if self._bundled_count:
            unbundle(self.tasks, count)
        return self.tasks

    def bundle(self) -> list[PendingTask]:
        """Keep the tasks that were added since the last time in little memory, and return them."""
        added = self.tasks[self._bundled_count :]
        if added:
            self.tasks[self._bundled_count :] = [Bundle(added)] * len(added)
            self._bundled_count = len(self.tasks)
        return added

    def upload_of(self, task: int) -> bytes:
        """Return the bytes that are to be uploaded for a task, b"" for none."""
        return next((upload.data for upload in self.uploads if upload.task == task), b"")

    def replace(self, others: Mapping[int, PendingTask]) -> None:
        """Put other tasks in the places of some, before any is taken; their uploads are dropped."""
        for index, other in others.items():
            old = self.tasks[index]
            self.tasks[index] = other
            self.size += len(other.payload) - old.payload_size() - old.upload_size
        self.uploads = [upload for upload in self.uploads if upload.task not in others]

    def drop(self) -> None:
        """Forget all tasks: none of them is to be sent."""
        self.tasks = []
        self.uploads = []

    def take(self, count: int) -> Taken:
        """Remove the first `count` tasks, which are unbundled, and their uploads."""
        tasks = self.tasks[:count]
        del self.tasks[:count]
        first = self.first
        self.first = end = first + count
        uploads = [upload for upload in self.uploads if upload.task < end]
        self.uploads = [upload for upload in self.uploads if upload.task >= end]
        size = sum([task.payload_size() + task.upload_size for task in tasks])
        self.size -= size
        return Taken(first, tasks, uploads, size)
