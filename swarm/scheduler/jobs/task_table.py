"""The tasks of a job by index. Those in a long backlog are packed into arrays until they are needed.

A `Task` with its `TaskSpec` takes over a kilobyte. A packed task takes a row of `_ROW` and the list of its
dependents as bytes; its spec is read again from its part, which the job's record holds anyway.

Asking for a task unpacks it, so packing never changes what the scheduler does. Only the caller that made or
unpacked a task may pack it (`TaskTable.mark`): nobody else refers to that object yet.
"""

from __future__ import annotations

import struct
from bisect import bisect_right
from collections.abc import Iterator
from typing import Final, cast, final

from swarm.scheduler.jobs.task_states import CANCELLED, READY, WAITING, Task
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.job_part import JobPart, PartRows

_ROW: Final = struct.Struct("<B?IIIId")
"""`state`, `is_kept`, `klass`, `number`, `waiting_count`, `consumers_left` and `rank` of a task."""
_ROW_BYTES: Final = 26
_CONSUMERS_AT: Final = 14
_NO_END: Final = 2**32
EDGES_MAX: Final = 256
"""A task with more inputs or dependents is not packed: each of them would unpack all the others."""


@final
class _Columns:
    """The packed tasks of one part."""

    def __init__(self, number: int, part: JobPart) -> None:
        self._number: Final = number
        self._first: Final = part.first_task
        self._specs: Final = PartRows(part.blob)
        self._rows: Final = bytearray(_ROW_BYTES * len(part.tasks))
        self._dependents: Final = [b""] * len(part.tasks)

    def write(self, task: Task) -> None:
        at = task.index - self._first
        _ROW.pack_into(
            self._rows,
            at * _ROW_BYTES,
            task.state,
            task.is_kept,
            task.klass,
            task.number,
            task.waiting_count,
            task.consumers_left,
            task.rank,
        )
        self._dependents[at] = pack(task.dependents) if task.dependents else b""

    def read(self, index: int) -> Task:
        at = index - self._first
        task = Task(index, self._specs.spec(at))
        row = self.row(index)
        task.state, task.is_kept, task.klass, task.number = row[0], row[1], row[2], row[3]
        task.waiting_count, task.consumers_left, task.rank, task.part = row[4], row[5], row[6], self._number
        if self._dependents[at]:
            task.dependents = cast("list[int]", unpack_untrusted(self._dependents[at]))
            self._dependents[at] = b""
        return task

    def cancel(self) -> None:
        count = len(self._dependents)
        self._rows[::_ROW_BYTES] = bytes([CANCELLED]) * count
        for at in range(_CONSUMERS_AT, _CONSUMERS_AT + 4):
            self._rows[at::_ROW_BYTES] = bytes(count)

    def row(self, index: int) -> tuple[int, bool, int, int, int, int, float]:
        return _ROW.unpack_from(self._rows, (index - self._first) * _ROW_BYTES)


@final
class TaskTable:
    """Is read like a `dict[int, Task]` whose keys are in order.

    Attributes:
        packed_count: how many of the tasks are packed.
    """

    def __init__(self, tasks: list[Task]) -> None:
        self._base = 0
        self._dense: list[Task | None] = []  # from `_base` on, without gaps; None for a packed task
        self._sparse: Final[dict[int, Task]] = {}  # what checkpoints have left before that
        self._columns: Final[list[_Columns]] = []
        self._firsts: Final[list[int]] = []
        self._packable: Final[list[Task]] = []  # in the order in which they were unpacked
        self.packed_count = 0
        for task in tasks:
            self.put(task)

    def put(self, task: Task) -> None:
        """Add a task, or replace the one of its index. Only checkpoints leave gaps; they unpack all."""
        at = task.index - self._base
        if at == len(self._dense):
            self._dense.append(task)
        elif at < 0:
            self._sparse[task.index] = task
        elif at < len(self._dense):
            assert self._dense[at] is not None, "a packed task is not replaced"
            self._dense[at] = task
        else:
            for earlier in self._dense:
                assert earlier is not None, "no gap follows a packed task"
                self._sparse[earlier.index] = earlier
            self._base, self._dense = task.index, [task]

    # One task

    def get(self, index: int) -> Task | None:
        """Return a task, None when there is none of that index."""
        at = index - self._base
        if at < 0:
            return self._sparse.get(index)
        if at >= len(self._dense):
            return None
        task = self._dense[at]
        return self._unpack(index) if task is None else task

    def __getitem__(self, index: int) -> Task:
        at = index - self._base
        if at < 0 or at >= len(self._dense):
            return self._sparse[index]
        task = self._dense[at]
        return self._unpack(index) if task is None else task

    def __contains__(self, index: int) -> bool:
        return 0 <= index - self._base < len(self._dense) or index in self._sparse

    def state_of(self, index: int) -> int:
        """Return the state of a task without unpacking it."""
        at = index - self._base
        task = self._sparse[index] if at < 0 else self._dense[at]
        return self._columns_of(index).row(index)[0] if task is None else task.state

    def rank_of(self, index: int) -> float:
        """Return the rank of a task without unpacking it."""
        at = index - self._base
        task = self._sparse[index] if at < 0 else self._dense[at]
        return self._columns_of(index).row(index)[6] if task is None else task.rank

    # All tasks

    def __len__(self) -> int:
        return len(self._sparse) + len(self._dense)

    def indexes(self) -> list[int]:
        """Return the indexes of all tasks."""
        return [*self._sparse, *range(self._base, self._base + len(self._dense))]

    def values(self) -> list[Task]:
        """Return all tasks, and so unpack them all; `unpacked` and `scan` do not."""
        for index in range(self._base, self._base + len(self._dense) if self.packed_count else 0):
            self.get(index)
        return self.unpacked()

    def unpacked(self) -> list[Task]:
        """Return the tasks that are not packed: among them all that were ever given out, done or failed."""
        tasks = list(self._sparse.values())
        for task in self._dense:
            if task is not None:
                tasks.append(task)
        return tasks

    def scan(self, first: int = 0, stop: int = _NO_END) -> Iterator[Task]:
        """Yield the tasks in a range of indexes. What a step unpacks is packed again: it must not be kept."""
        for task in list(self._sparse.values()):
            if first <= task.index < stop:
                yield task
        for index in range(max(first, self._base), min(stop, self._base + len(self._dense))):
            mark = self.mark()
            yield self[index]
            self.repack(mark)

    # Packing

    def pack_part(self, number: int, part: JobPart, tasks: list[Task]) -> None:
        """Pack the tasks of the last part, which were just made."""
        if tasks and part.blob:
            self._columns.append(_Columns(number, part))
            self._firsts.append(part.first_task)
            for task in tasks:
                self._pack(task)

    def cancel_packed(self) -> None:
        """Let all packed tasks be cancelled and have no consumers."""
        for columns in self._columns:
            columns.cancel()

    def mark(self) -> int:
        """Return what `repack` takes to pack the tasks that are unpacked from now on."""
        return len(self._packable)

    def repack(self, mark: int) -> None:
        """Pack again what was unpacked since `mark`; only its dependents and `_ROW` may have changed."""
        while len(self._packable) > mark:
            self._pack(self._packable.pop())

    def _pack(self, task: Task) -> None:
        is_small = len(task.dependents) <= EDGES_MAX and len(task.spec.inputs) <= 2 * EDGES_MAX
        if is_small and task.state in (WAITING, READY, CANCELLED):
            self._columns_of(task.index).write(task)
            self._dense[task.index - self._base] = None
            self.packed_count += 1

    def _unpack(self, index: int) -> Task:
        task = self._columns_of(index).read(index)
        self._dense[index - self._base] = task
        self._packable.append(task)
        self.packed_count -= 1
        return task

    def _columns_of(self, index: int) -> _Columns:
        return self._columns[bisect_right(self._firsts, index) - 1]
