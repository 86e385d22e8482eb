"""The READY tasks of a job, in the order in which they are to start."""

from __future__ import annotations

import heapq
import struct
from typing import Final, final

from swarm.scheduler.jobs.task_states import READY, Task
from swarm.scheduler.jobs.task_table import TaskTable

_INDEX_BITS: Final = 32
_INDEX_MASK: Final = (1 << _INDEX_BITS) - 1


@final
class ReadyTasks:
    """A heap of READY tasks for each class (J2).

    An entry is a number that sorts as (-priority, index) does. It takes less than half the memory of such a
    tuple, and is compared much faster.

    Attributes:
        heaps: by class; stale entries are skipped when popped.
        planned: classes of the READY tasks that a plan holds; those are in no heap meanwhile.
        held: a WAITING task -> the READY ones that are in no heap until it stops waiting.
        slots: of the mesh, as of the last pass in which the job had ready tasks to spare.
    """

    def __init__(self) -> None:
        self.heaps: list[list[int]] = []
        self.planned: Final[dict[int, bool]] = {}
        self.held: Final[dict[int, list[int]]] = {}
        self.slots = 1.0
        self._priority = 0.0
        self._base = 0

    def push(self, task: Task) -> None:
        """Put a task into its heap if it is READY; so too one that was popped but not placed."""
        if task.state != READY:
            return
        priority = task.priority()
        if priority != self._priority:  # the bits of floats >= 0 sort as they do
            bits = int.from_bytes(struct.pack(">d", priority), "big")
            self._priority = priority
            self._base = -bits << _INDEX_BITS
        heapq.heappush(self.heaps[task.klass], self._base + task.index)

    def let_go(self, tasks: TaskTable, awaited: int) -> None:
        """Put the tasks that were held for another one back into their heaps."""
        for index in self.held.pop(awaited, []):
            self.push(tasks[index])

    def pop(self, tasks: TaskTable, klass: int) -> Task | None:
        """Remove and return the most urgent READY task of a class."""
        heap = self.heaps[klass]
        while heap:
            index = heapq.heappop(heap) & _INDEX_MASK
            if index in tasks and tasks.state_of(index) == READY:
                return tasks[index]
        return None

    def drop_stale(self, tasks: TaskTable, klass: int) -> None:
        """Remove the stale entries at the top of a heap, lest one pop skip a million."""
        heap = self.heaps[klass]
        while heap and tasks.state_of(heap[0] & _INDEX_MASK) != READY:
            heapq.heappop(heap)

    def clear(self) -> None:
        """Empty all heaps: nothing of the job will run."""
        self.heaps = [[] for _ in self.heaps]
        self.held.clear()

    def drop_classes(self) -> None:
        """Remove the heaps themselves, before the classes are numbered anew."""
        self.heaps = []
