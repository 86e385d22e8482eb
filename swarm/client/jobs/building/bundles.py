"""Bundles: the tasks of a large job in little memory, from when they are added until their part is taken.

A bundle stands in the list of pending tasks in the place of each task that it holds, so numbers and counts
stay right. Whoever reads tasks there calls `unbundle` first.
"""

from __future__ import annotations

from typing import Final, final

from swarm.client.shrinking import Shrunk
from swarm.client.specs.parts import Data, PendingTask
from swarm.wire.messages import KIND_DATA


@final
class Bundle(PendingTask):
    """Complete tasks of a job that is no session."""

    def __init__(self, tasks: list[PendingTask]) -> None:
        super().__init__(KIND_DATA, "", -1, b"", [], 0, tasks[0].options, False)
        self._options: Final = [task.options for task in tasks]  # many tasks share one object
        self._rows: Final = Shrunk(
            [
                (
                    (task.kind, task.name, task.function, task.payload, task.inputs, task.output_count),
                    (task.is_kept, task.signature, task.last_use, task.upload_size),
                    task.shelved and (task.shelved[0].file, task.shelved[0].encoding, task.shelved[1]),
                )
                for task in tasks
            ]
        )

    def tasks(self) -> list[PendingTask]:
        """Return its tasks."""
        tasks = []
        for (work, rest, shelved), options in zip(self._rows.restored(), self._options, strict=True):
            tasks.append(PendingTask(*work, options, *rest))
            if shelved and shelved[0]:
                tasks[-1].shelved = (Data(shelved[0], shelved[1]), shelved[2])
        return tasks


def unbundle(pending: list[PendingTask], count: int) -> None:
    """Put at least the first `count` tasks back in their places."""
    for at in range(min(count, len(pending))):
        if isinstance(bundle := pending[at], Bundle):
            tasks = bundle.tasks()
            pending[at : at + len(tasks)] = tasks
