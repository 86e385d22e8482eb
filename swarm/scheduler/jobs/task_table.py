"""The tasks of a job by index. Those in a long backlog, and those that ended a while ago, are packed.

A `Task` with its `TaskSpec` takes up to two kilobytes, a packed one (`task_pages`) 50 to 120 bytes: its spec
is read again from its part, which the job's record holds anyway.

Asking for a task unpacks it. The caller that made or unpacked a task may pack it again (`TaskTable.mark`), as
nobody else refers to it yet. Final and WAITING tasks are also packed between steps, so a reference to one
that outlives a step must not be written to. Tasks that run, or whose outputs are on nodes, are never packed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

from swarm.core.ids import INDEX_MAX
from swarm.core.work import WORK
from swarm.scheduler.jobs.task_pages import (
    KEPT,
    PAGE_BITS,
    PAGE_MASK,
    RELEASED,
    STATE_MASK,
    NodeNumbers,
    Page,
    flags_of,
    inline_bytes,
    is_packable,
    selector,
)
from swarm.scheduler.jobs.task_specs import Specs
from swarm.scheduler.jobs.task_states import CANCELLED, DONE, READY, WAITING, Task
from swarm.wire.codec import pack
from swarm.wire.fan_outs import FanOuts

ANY: Final = selector(list(range(CANCELLED + 1)))
_STATES: Final = bytes([flags & STATE_MASK for flags in range(256)])


@final
class TaskTable:
    """Is read like a `dict[int, Task]` whose keys are in order.

    Attributes:
        job: whose tasks they are.
        fan_outs: have the specs of the tasks of `ITEMS_PART`.
        parts: number -> (first index, last index + 1, bytes) of the parts from which specs are read again.
        packed_count, packed_unfinished: how many tasks are packed, and how many of those are not final.
        packed_bytes: inline outputs of packed tasks that were not released.
        packed_payload_bytes: the payloads and inline outputs of all packed tasks, which the record holds.
        finished: tasks that ended or were unpacked, and that `take_finished` has not seen, oldest first.
    """

    def __init__(
        self, tasks: list[Task], parts: dict[int, tuple[int, int, bytes]] | None = None, job: bytes = b""
    ) -> None:
        self.job: Final = job
        self.parts: Final = {} if parts is None else parts
        self.fan_outs: Final = FanOuts()
        self._specs: Final = Specs(self.parts, self.fan_outs)
        self._node_numbers: Final = NodeNumbers()
        self._pages: Final[dict[int, Page]] = {}
        self._packable: Final[list[Task]] = []  # in the order in which they were unpacked
        self._count = 0
        self.packed_count, self.packed_unfinished, self.packed_bytes = 0, 0, 0
        self.packed_payload_bytes = 0
        self.finished: list[int] = []
        for task in tasks:
            self.put(task)
            if task.is_final():
                self.finished.append(task.index)

    def put(self, task: Task) -> None:
        """Add a task, or replace the one of its index."""
        task.job, number = self.job, task.index >> PAGE_BITS
        if number not in self._pages:
            self._pages[number] = Page(self._node_numbers)
        self._count += 1 if self.get(task.index) is None else 0
        self._pages[number].place(task.index & PAGE_MASK, task)

    # One task

    def get(self, index: int) -> Task | None:
        """Return a task, None when there is none of that index."""
        page, at = self._pages.get(index >> PAGE_BITS), index & PAGE_MASK
        if page is None or at >= len(page.tasks):
            return None
        task = page.tasks[at]
        return self._unpack(page, index) if task is None and page.is_packed(at) else task

    def __getitem__(self, index: int) -> Task:
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        task = page.tasks[at] if at < len(page.tasks) else None
        if task is not None:
            return task
        if not page.is_packed(at):
            raise KeyError(index)
        return self._unpack(page, index)

    def __contains__(self, index: int) -> bool:
        page, at = self._pages.get(index >> PAGE_BITS), index & PAGE_MASK
        return (
            page is not None and at < len(page.tasks) and (page.tasks[at] is not None or page.is_packed(at))
        )

    def state_of(self, index: int) -> int:
        """Return the state of a task without unpacking it."""
        page = self._pages[index >> PAGE_BITS]
        task = page.tasks[index & PAGE_MASK]
        return page.flags[index & PAGE_MASK] & STATE_MASK if task is None else task.state

    def rank_of(self, index: int) -> float:
        """Return the rank of a task without unpacking it; 0 for one that is final."""
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        task = page.tasks[at]
        if task is not None:
            return task.rank if task.state < DONE else 0.0
        return page.ranks[at] if page.flags[at] & STATE_MASK < DONE else 0.0

    def waiting_count_of(self, index: int) -> int:
        """Return for how many producers a task waits, without unpacking it."""
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        task = page.tasks[at]
        return page.waiting[at] if task is None else task.waiting_count

    def is_packed(self, index: int) -> bool:
        """Return whether a task of the table is packed."""
        return self._pages[index >> PAGE_BITS].tasks[index & PAGE_MASK] is None

    def is_kept(self, index: int) -> bool:
        """Return whether the outputs of a task are results of the job, without unpacking it."""
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        return page.flags[at] & KEPT != 0 if page.is_packed(at) else self[index].is_kept

    def may_lack_outputs(self, index: int) -> bool:
        """Return whether a task is released or unsure, without unpacking it; no packed one is unsure."""
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        task = page.tasks[at]
        return page.flags[at] & RELEASED != 0 if task is None else task.is_released or task.is_unsure

    def link_packed(self, index: int, dependent: int, consumes: int) -> bool:
        """Give a task a dependent, and so many more consumers, if it can stay packed; return whether so."""
        page, at = self._pages.get(index >> PAGE_BITS), index & PAGE_MASK
        if page is None or not page.is_packed(at):
            return False
        WORK.units += 1
        return page.add_dependent(at, dependent, consumes)

    def unblock_packed(self, index: int) -> bool:
        """Let a task wait for one input less if it is packed and goes on waiting; return whether so."""
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        if page.tasks[at] is not None or page.waiting[at] < 2:
            return False
        page.waiting[at] -= 1
        return True

    def block_packed(self, index: int) -> bool:
        """Let a packed task wait for one more input, without unpacking it; return whether it was READY."""
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        is_ready = self.state_of(index) == READY
        page.waiting[at] += 1
        page.flags[at] += WAITING - READY if is_ready else 0
        return is_ready

    def unkeep_waiting(self, index: int) -> bool:
        """Mark a packed task that has not run as unwanted, without unpacking it; return whether it is one."""
        page, at = self._pages[index >> PAGE_BITS], index & PAGE_MASK
        is_waiting = page.is_packed(at) and page.flags[at] & STATE_MASK < DONE
        if is_waiting:
            page.flags[at] &= ~KEPT
        return is_waiting

    # Many tasks

    def __len__(self) -> int:
        return self._count

    def find(self, wanted: bytes, first: int = 0, count: int = INDEX_MAX) -> list[int]:
        """Return the first `count` indexes from `first` on that a `selector` selects; nothing is unpacked."""
        found: list[int] = []
        for number in sorted(self._pages):
            page, base = self._pages[number], number << PAGE_BITS
            if len(found) >= count:
                break
            if base + PAGE_MASK < first or not (page.unpacked_count or 1 in page.flags.translate(wanted)):
                continue
            for at in range(max(first - base, 0), len(page.tasks)):
                task = page.tasks[at]
                if (
                    at < len(page.flags) and wanted[page.flags[at]]
                    if task is None
                    else wanted[flags_of(task)]
                ):
                    found.append(base + at)
        return found[:count]

    def count(self, wanted: bytes) -> int:
        """Return how many of the packed tasks a `selector` selects."""
        return sum([page.flags.translate(wanted).count(1) for page in self._pages.values()])

    def states(self) -> bytes:
        """Return the states of all tasks, a byte for each."""
        pieces: list[bytes] = []
        for number in sorted(self._pages):
            page = self._pages[number]
            states = page.flags.translate(_STATES).ljust(len(page.tasks), bytes([STATE_MASK]))
            for at, task in enumerate(page.tasks if page.unpacked_count else []):
                if task is not None:
                    states[at] = task.state
            pieces.append(bytes(states))
        return b"".join(pieces).replace(bytes([STATE_MASK]), b"")

    def indexes(self) -> list[int]:
        """Return the indexes of all tasks."""
        return self.find(ANY)

    def values(self) -> list[Task]:
        """Return all tasks, and so unpack them all; `unpacked` and `read` do not."""
        return [self[index] for index in self.indexes()] if self.packed_count else self.unpacked()

    def unpacked(self) -> list[Task]:
        """Return the tasks that are not packed: among them all that run or have outputs in stores."""
        tasks: list[Task] = []
        for number in sorted(self._pages):
            page = self._pages[number]
            for task in page.tasks if page.unpacked_count else []:
                if task is not None:
                    tasks.append(task)
        return tasks

    def read(self, indexes: list[int]) -> Iterator[Task]:
        """Yield some tasks, the packed ones as copies. What is unpacked meanwhile is packed again."""
        for index in indexes:
            mark = self.mark()
            yield self._copy_of(index) if index in self and self.is_packed(index) else self[index]
            self.repack(mark)

    def skip_unnamed(self, name: str, first: int) -> int:
        """Return the first index from `first` on whose part may have a task of this name."""
        encoded = pack(name)
        for start, stop, blob in self.parts.values():
            if start <= first < stop and blob and encoded not in blob:
                first = stop
        return first

    def cancel_packed(self) -> None:
        """Let all packed tasks that wait be cancelled, and none have consumers."""
        self.packed_unfinished = 0
        for page in self._pages.values():
            page.cancel()

    # Packing

    def mark(self) -> int:
        """Return what `repack` takes to pack the tasks that are unpacked from now on."""
        return len(self._packable)

    def repack(self, mark: int) -> None:
        """Pack again what was unpacked since `mark`."""
        while len(self._packable) > mark:
            self.pack(self._packable.pop())

    def take_finished(self, spared: int, most: int = INDEX_MAX) -> list[Task]:
        """Return the tasks to `write` between steps: the final and WAITING ones but the last `spared`."""
        if self._packable:
            self.finished.extend([task.index for task in self._packable])
            self._packable.clear()
        tasks: list[Task] = []
        if len(self.finished) > spared:
            count = min(len(self.finished) - spared + spared // 8, most)
            oldest, self.finished = self.finished[:count], self.finished[count:]
            for index in dict.fromkeys(oldest):
                task = self._pages[index >> PAGE_BITS].tasks[index & PAGE_MASK]
                if task is not None and (task.state >= DONE or task.state == WAITING):
                    tasks.append(task)
        return [task for task in tasks if task.part in self.parts and is_packable(task)]

    def pack(self, task: Task) -> None:
        """Pack a task to which nobody else refers, if that is possible."""
        if task.part in self.parts and is_packable(task) and not (task.holders or task.copies):
            self.write(task)

    def write(self, task: Task) -> None:
        """Pack a task that is known to allow it. Its holders and copies are forgotten."""
        self._pages[task.index >> PAGE_BITS].write(task.index & PAGE_MASK, task)
        self._count_packed(task, 1)
        WORK.units += 1

    def _copy_of(self, index: int) -> Task:
        task = self._pages[index >> PAGE_BITS].read(index, self._specs)
        task.job = self.job
        WORK.units += 1
        return task

    def _unpack(self, page: Page, index: int) -> Task:
        task = self._copy_of(index)
        page.place(index & PAGE_MASK, task)
        self._packable.append(task)
        self._count_packed(task, -1)
        return task

    def _count_packed(self, task: Task, sign: int) -> None:
        size_bytes = inline_bytes(task)
        self.packed_count += sign
        self.packed_payload_bytes += sign * (len(task.spec.payload) + size_bytes)
        if task.state < DONE:
            self.packed_unfinished += sign
        elif not task.is_released:
            self.packed_bytes += sign * size_bytes
