"""Pages of packed tasks, and the flags by which tasks are found without unpacking them.

A packed task is a byte of flags, its count of unfinished inputs, a row of `_ROW`, and a *tail* with its
dependents and what became of it. Rows and tails are compressed once no packed task of the page waits.
"""

from __future__ import annotations

import struct
import zlib
from array import array
from typing import Any, Final, final

from swarm.scheduler.jobs.task_states import ASSIGNED, CANCELLED, DONE, FAILED, READY, WAITING, Task
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import Failure, Output
from swarm.wire.job_part import TaskSpec, data_output_untrusted
from swarm.wire.messages import KIND_DATA, KIND_GROUP, KIND_PROGRAM, KIND_SCRIPT

PAGE_BITS: Final = 8
PAGE_MASK: Final = 255
EDGES_MAX: Final = 256
"""A task with more inputs or dependents is not packed: each of them would unpack all the others."""
INLINE_BYTES_MAX: Final = 2048
"""Nor is one with larger inline outputs: they outweigh the rest, and would be copied with their page."""

STATE_MASK: Final = 7
KEPT: Final = 8
RELEASED: Final = 16
DATA: Final = 32
PROGRAM: Final = 64
NOT_PACKED: Final = 255
"""In place of the flags of a task that is unpacked or does not exist."""

_ROW: Final = struct.Struct("<dIIiId")
"""`rank`, `consumers_left`, `klass`, `number`, `part` and `urgency` of a task."""
_ROW_BYTES: Final = 32
_NO_TASKS: Final[list[Task | None]] = [None] * (PAGE_MASK + 1)


def flags_of(task: Task) -> int:
    """Return the state of a task, plus KEPT, RELEASED, DATA and PROGRAM where they apply."""
    flags = task.state | (KEPT if task.is_kept else 0)
    flags |= PROGRAM if task.spec.kind in (KIND_PROGRAM, KIND_SCRIPT) else 0
    return flags | (RELEASED if task.is_released else 0) | (DATA if task.is_data else 0)


def selector(states: list[int], required: int = 0, excluded: int = 0) -> bytes:
    """Return the table for `TaskTable.find` that selects tasks by their states and flags."""
    mask = required | excluded
    return bytes([flags & STATE_MASK in states and flags & mask == required for flags in range(256)])


AWAITED: Final = selector([WAITING, READY, ASSIGNED], KEPT)
"""Selects the tasks whose results a client still waits for."""
_UNFINISHED: Final = selector([WAITING, READY])
_CANCELLING: Final = bytes([(f & ~STATE_MASK) | CANCELLED if _UNFINISHED[f] else f for f in range(256)])


def inline_bytes(task: Task) -> int:
    """Return the size of the outputs of a task that travel inside messages."""
    total = 0
    for output in task.outputs or []:
        total += 0 if output.data is None else output.size
    return total


def is_packable(task: Task) -> bool:
    """Return whether a page can hold all that is known of a task but the copies of its inline outputs."""
    if len(task.dependents) > EDGES_MAX or len(task.spec.inputs) > 2 * EDGES_MAX or task.is_settled:
        return False
    if task.spec.kind == KIND_GROUP or task.layer_count:
        return False
    if task.outputs is not None:
        is_stored = not task.has_data() and bool(task.holders or task.copies or not task.is_released)
        if is_stored or task.is_unsure or (inline_bytes(task) > INLINE_BYTES_MAX and not _is_in_part(task)):
            return False
    is_troubled = task.avoided or task.failed_builds or task.refusals or task.lost
    return not (task.running or is_troubled or task.tally is not None)


@final
class Page:
    """The tasks whose indexes differ only in the last `PAGE_BITS`; `at` is the value of these bits.

    Attributes:
        tasks: None for one that is packed or does not exist.
        unpacked_count: how many of them are not None.
        flags, waiting: of the packed tasks.
    """

    def __init__(self) -> None:
        self.tasks: list[Task | None] = []
        self.unpacked_count = 0
        self.flags = bytearray()
        self.waiting: Final = array("I")
        self._rows = bytearray()
        self._tails: list[bytes] = []
        self._compressed = b""
        self._is_cancelled = False

    def is_packed(self, at: int) -> bool:
        """Return whether there is a packed task."""
        return at < len(self.flags) and self.flags[at] != NOT_PACKED

    def place(self, at: int, task: Task) -> None:
        """Add an unpacked task, or replace one."""
        if self.tasks is _NO_TASKS:
            self.tasks = list(_NO_TASKS)
        while len(self.tasks) <= at:
            self.tasks.append(None)
        if self.is_packed(at):
            self.flags[at], self._tails[at] = NOT_PACKED, b""
        self.unpacked_count += 1 if self.tasks[at] is None else 0
        self.tasks[at] = task

    def write(self, at: int, task: Task) -> None:
        """Pack a task."""
        self._open()
        if len(self.flags) <= at:
            more = len(self.tasks) - len(self.flags)
            self.flags.extend(bytes([NOT_PACKED]) * more)
            self.waiting.extend([0] * more)
            self._rows.extend(bytes(_ROW_BYTES * more))
            self._tails.extend([b""] * more)
        self.flags[at], self.waiting[at] = flags_of(task), task.waiting_count
        row = (task.rank, task.consumers_left, task.klass, task.number, task.part, task.urgency)
        _ROW.pack_into(self._rows, at * _ROW_BYTES, *row)
        if task.attempts or (task.state in (DONE, FAILED) and not _is_in_part(task)):
            self._tails[at] = pack([task.dependents.tobytes(), _outcome_of(task)])
        elif task.dependents:
            self._tails[at] = pack([task.dependents.tobytes()])
        self.tasks[at] = None
        self.unpacked_count -= 1
        if not self.unpacked_count and len(self.tasks) > PAGE_MASK:
            self.tasks = _NO_TASKS

    def row(self, at: int) -> tuple[float, int, int, int, int, float]:
        """Return the fields of `_ROW` of a packed task."""
        self._open()
        return _ROW.unpack_from(self._rows, at * _ROW_BYTES)

    def read(self, index: int, spec: TaskSpec) -> Task:
        """Return a copy of a packed task; `place` unpacks it."""
        at = index & PAGE_MASK
        flags = self.flags[at]
        task = Task(index, spec, flags & STATE_MASK)
        task.waiting_count = self.waiting[at]
        task.is_kept, task.is_released = flags & KEPT != 0, flags & RELEASED != 0
        task.rank, task.consumers_left, task.klass, task.number, task.part, task.urgency = self.row(at)
        if self._tails[at]:
            tail: Any = unpack_untrusted(self._tails[at])
            task.dependents.frombytes(tail[0])
            if len(tail) > 1:
                _restore_outcome(task, tail[1])
        if _is_in_part(task):
            task.outputs = [data_output_untrusted(spec.payload)]
        return task

    def cancel(self) -> None:
        """Let the packed tasks that wait be cancelled, and none have consumers."""
        self.flags, self._is_cancelled = self.flags.translate(_CANCELLING), True

    def compress(self) -> None:
        """Compress the page until it is used again, unless tasks wait in it."""
        if not self._compressed and 1 not in self.flags.translate(_UNFINISHED):
            self._compressed = zlib.compress(pack([self._rows, self._tails]), 1)
            self._rows, self._tails = bytearray(), []

    def _open(self) -> None:
        if self._compressed:
            both: Any = unpack_untrusted(zlib.decompress(self._compressed))
            self._rows, self._tails, self._compressed = bytearray(both[0]), both[1], b""
        if self._is_cancelled:
            self._is_cancelled = False
            for byte in range(8, 12):  # of `consumers_left`
                self._rows[byte::_ROW_BYTES] = bytes(len(self._tails))


def _is_in_part(task: Task) -> bool:
    """Return whether the output of a task is read again from its spec."""
    return task.spec.kind == KIND_DATA and task.state == DONE


def _outcome_of(task: Task) -> list[object]:
    outputs = (
        None if task.outputs is None or _is_in_part(task) else [output.to_wire() for output in task.outputs]
    )
    return [
        outputs,
        None if task.failure is None else task.failure.fields(),
        task.failed_on,
        (task.attempts, task.ran_on, task.duration_s, task.inputs_digest, task.spare_attempt),
        (task.deaths, task.node_faults, task.node_deaths, task.failures, task.retractions, task.not_before),
        (task.why, task.why_node, task.why_s, task.why_bytes, task.is_outdated, task.is_unplanned),
    ]


def _output_of(row: Any) -> Output:
    unstarted = tuple(row[4]) if len(row) > 4 else ()
    return Output(row[0], row[1], row[2], row[3], unstarted, row[5] if len(row) > 5 else b"")


def _restore_outcome(task: Task, fields: Any) -> None:
    outputs, failure, task.failed_on, run, tries, why = fields
    task.outputs = None if outputs is None else [_output_of(row) for row in outputs]
    task.failure = None if failure is None else Failure(*failure)
    task.attempts, task.ran_on, task.duration_s, task.inputs_digest, task.spare_attempt = run
    task.deaths, task.node_faults, task.node_deaths, task.failures, task.retractions, task.not_before = tries
    task.why, task.why_node, task.why_s, task.why_bytes, task.is_outdated, task.is_unplanned = why
