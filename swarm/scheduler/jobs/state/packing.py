"""How many tasks of a job stay unpacked, and the bytes from which the others are read again."""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.jobs.task_specs import ITEMS_PART
from swarm.scheduler.jobs.task_states import Task
from swarm.wire.job_part import JobPart

UNPACKED_BYTES_MAX: Final = 16 * 1024 * 1024
"""Fewer tasks stay unpacked where their payloads would take more: each is a copy of bytes in the record."""


@final
class Packing:
    """What the `TaskTable` of a job packs by.

    Attributes:
        unpacked_max: with more unfinished tasks than these, further ones are packed; see `task_table`.
        blobs: by the number of a part, its first task, the task behind its last, and its bytes.
    """

    def __init__(self, unpacked_max: int) -> None:
        self.unpacked_max = unpacked_max
        self.blobs: dict[int, tuple[int, int, bytes]] = {}
        self._heavy_bytes = 0

    def note_part(self, number: int, part: JobPart, table_size: int) -> None:
        """Keep the bytes of a part, or of a slice of it, whose tasks are among `table_size` now."""
        first = self.blobs[number][0] if number in self.blobs else part.first_task
        self.blobs[number] = (first, part.first_task + len(part.tasks), part.blob)
        if len(part.blob) * self.unpacked_max > UNPACKED_BYTES_MAX * len(part.tasks):
            self._heavy_bytes += sum([len(spec.payload) for spec in part.tasks])
            if self._heavy_bytes > UNPACKED_BYTES_MAX:
                fitting = UNPACKED_BYTES_MAX * table_size // self._heavy_bytes
                self.unpacked_max = min(self.unpacked_max, fitting)

    def note_items(self, first: int, stop: int) -> None:
        """Take that the items of fan-outs, which no part has, lie in this range of tasks."""
        self.blobs[ITEMS_PART] = (first, stop, b"")

    def keep_for(self, tasks: list[Task]) -> None:
        """Hold no part of which a checkpoint has left none of these tasks."""
        numbers = {task.part: True for task in tasks if not task.is_settled}
        self.blobs = {number: blob for number, blob in self.blobs.items() if number in numbers}
        self._heavy_bytes = 0
