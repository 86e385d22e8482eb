"""Pages of packed tasks, and the flags by which tasks are found without unpacking them.

A packed task is an entry in each column of its page, and a *row* with the rest (`_row_of`). Rows are not
compressed together, since a graph's edges may lead anywhere: reading or writing a task touches no other.
"""

from __future__ import annotations

from array import array
from typing import Any, Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.task_specs import Specs
from swarm.scheduler.jobs.task_states import ASSIGNED, CANCELLED, DONE, FAILED, READY, WAITING, Task
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import Failure, Output, digest_of_inputs
from swarm.wire.job_part import data_output_untrusted
from swarm.wire.messages import KIND_DATA, KIND_GROUP, KIND_PROGRAM, KIND_SCRIPT

PAGE_BITS: Final = 8
PAGE_MASK: Final = 255
EDGES_MAX: Final = 256
"""A task with more inputs or dependents is not packed: each of them would unpack all the others."""
INLINE_BYTES_MAX: Final = 2048
"""Nor is one with larger inline outputs: they outweigh the rest, and would be copied each time."""

STATE_MASK: Final = 7
KEPT: Final = 8
RELEASED: Final = 16
DATA: Final = 32
PROGRAM: Final = 64
NOT_PACKED: Final = 255
"""In place of the flags of a task that is unpacked or does not exist."""

_UNUSED_SHARE: Final = 8
"""A page's rows are moved together when one in so many of their bytes is no longer used."""
_OUTCOME: Final = 5
"""Where a row goes on if its task has run."""
_OF_NO_INPUTS: Final = digest_of_inputs([])
_UNTROUBLED: Final[list[object]] = [None, None, 0, 0, 0, 0, 0, 0, 0.0, False, False]
"""The `_troubles_of` of most tasks."""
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
class NodeNumbers:
    """Numbers for the nodes that the rows of one table name; an id would be a fifth of a row."""

    def __init__(self) -> None:
        self.nodes: Final[list[NodeId]] = []
        self._numbers: Final[dict[NodeId, int]] = {}

    def number_of(self, node: NodeId) -> int:
        """Return the position of a node in `nodes`, which gets it if it is new."""
        number = self._numbers.setdefault(node, len(self.nodes))
        if number == len(self.nodes):
            self.nodes.append(node)
        return number


@final
class Page:
    """The tasks whose indexes differ only in the last `PAGE_BITS`; `at` is the value of these bits.

    Attributes:
        tasks: None for one that is packed or does not exist.
        unpacked_count: how many of them are not None.
        flags, waiting, ranks: columns of the packed tasks.
    """

    def __init__(self, numbers: NodeNumbers) -> None:
        self.tasks: list[Task | None] = []
        self.unpacked_count = 0
        self.flags = bytearray()
        self.waiting: Final = array("I")
        self.ranks: Final = array("d")
        self._consumers = array("H")
        self._numbers: Final = numbers
        self._rows = bytearray()
        self._starts: Final = array("I")
        self._sizes: Final = array("I")
        self._unused_bytes = 0

    def is_packed(self, at: int) -> bool:
        """Return whether there is a packed task."""
        return at < len(self.flags) and self.flags[at] != NOT_PACKED

    def place(self, at: int, task: Task) -> None:
        """Add an unpacked task, or replace one. Its row stays, since it will mostly fit there again."""
        if self.tasks is _NO_TASKS:
            self.tasks = list(_NO_TASKS)
        while len(self.tasks) <= at:
            self.tasks.append(None)
        if at < len(self.flags):
            self.flags[at] = NOT_PACKED
        self.unpacked_count += 1 if self.tasks[at] is None else 0
        self.tasks[at] = task

    def write(self, at: int, task: Task) -> None:
        """Pack a task."""
        if len(self.flags) <= at:
            self._extend_columns(len(self.tasks) - len(self.flags))
        self.flags[at] = flags_of(task)
        self.waiting[at] = task.waiting_count
        self.ranks[at] = task.rank
        self._consumers[at] = task.consumers_left
        self._put_row(at, _row_of(task, self._numbers))
        self.tasks[at] = None
        self.unpacked_count -= 1
        if not self.unpacked_count and len(self.tasks) > PAGE_MASK:
            self.tasks = _NO_TASKS

    def read(self, index: int, specs: Specs) -> Task:
        """Return a copy of a packed task; `place` unpacks it."""
        at = index & PAGE_MASK
        flags = self.flags[at]
        row = self._row(at)
        dependents, part, klass, number_lag, urgency = row[:_OUTCOME]
        spec = specs.spec_of(index, part)
        task = Task(index, spec, flags & STATE_MASK)
        task.is_kept = flags & KEPT != 0
        task.is_released = flags & RELEASED != 0
        task.waiting_count = self.waiting[at]
        task.rank = self.ranks[at]
        task.consumers_left = self._consumers[at]
        task.dependents.frombytes(dependents)
        task.part = part
        task.klass = klass
        task.number = index - number_lag
        task.urgency = urgency or 0.0
        if len(row) > _OUTCOME:
            _restore_outcome(task, row[_OUTCOME:], self._numbers)
        if _is_in_part(task):
            task.outputs = [data_output_untrusted(spec.payload)]
        return task

    def add_dependent(self, at: int, dependent: int, consumes: int) -> bool:
        """Give a packed task one more dependent, unless it has `EDGES_MAX`; return whether that was done."""
        row = self._row(at)
        dependents = array("I", row[0])
        if len(dependents) >= EDGES_MAX:
            return False
        dependents.append(dependent)
        row[0] = dependents.tobytes()
        self._put_row(at, row)
        self._consumers[at] += consumes
        return True

    def cancel(self) -> None:
        """Let the packed tasks that wait be cancelled, and none have consumers."""
        self.flags = self.flags.translate(_CANCELLING)
        self._consumers = array("H", bytes(2 * len(self.flags)))

    def _extend_columns(self, count: int) -> None:
        self.flags.extend(bytes([NOT_PACKED]) * count)
        zeros = [0] * count
        self.waiting.extend(zeros)
        self.ranks.extend([0.0] * count)
        self._consumers.extend(zeros)
        self._starts.extend(zeros)
        self._sizes.extend(zeros)

    def _row(self, at: int) -> Any:
        start = self._starts[at]
        return unpack_untrusted(bytes(self._rows[start : start + self._sizes[at]]))

    def _put_row(self, at: int, fields: list[object]) -> None:
        """Write a row over the old one if it fits, else at the end."""
        row = pack(fields)
        room = self._sizes[at]
        self._sizes[at] = len(row)
        if len(row) <= room:
            start = self._starts[at]
            self._rows[start : start + len(row)] = row
            self._unused_bytes += room - len(row)
        else:
            self._starts[at] = len(self._rows)
            self._rows.extend(row)
            self._unused_bytes += room
        if self._unused_bytes * _UNUSED_SHARE > len(self._rows):
            self._compact()

    def _compact(self) -> None:
        rows = bytearray()
        for at in range(len(self.flags)):
            start = self._starts[at]
            self._starts[at] = len(rows)
            rows.extend(self._rows[start : start + self._sizes[at]])
        self._rows = rows
        self._unused_bytes = 0


def _is_in_part(task: Task) -> bool:
    """Return whether the output of a task is read again from its spec."""
    return task.spec.kind == KIND_DATA and task.state == DONE


def _row_of(task: Task, numbers: NodeNumbers) -> list[object]:
    """Return what no column holds. Usual values are written so that they take one byte, or none."""
    row: list[object] = [
        task.dependents.tobytes(),
        task.part,
        task.klass,
        task.index - task.number,
        task.urgency or None,
    ]
    if task.attempts or (task.state in (DONE, FAILED) and not _is_in_part(task)):
        row.extend(_outcome_of(task, numbers))
    return row


def _outcome_of(task: Task, numbers: NodeNumbers) -> list[object]:
    outputs: list[object] | None = None
    if task.outputs is not None and not _is_in_part(task):
        outputs = [output.to_wire() for output in task.outputs]
    plan: list[object] | None = None
    if task.why_node or task.why_s or task.why_bytes:
        plan = [numbers.number_of(task.why_node), task.why_s, task.why_bytes]
    troubles = _troubles_of(task)
    return [
        outputs,
        task.attempts,
        numbers.number_of(task.ran_on),
        task.duration_s,
        None if task.inputs_digest == _OF_NO_INPUTS else task.inputs_digest,
        task.why,
        plan,
        None if troubles == _UNTROUBLED else troubles,
    ]


def _restore_outcome(task: Task, fields: Any, numbers: NodeNumbers) -> None:
    outputs, task.attempts, node, task.duration_s, inputs_digest, task.why, plan, troubles = fields
    task.outputs = None if outputs is None else [_output_of(row) for row in outputs]
    task.ran_on = numbers.nodes[node]
    task.inputs_digest = _OF_NO_INPUTS if inputs_digest is None else inputs_digest
    if plan is not None:
        node, task.why_s, task.why_bytes = plan
        task.why_node = numbers.nodes[node]
    if troubles is not None:
        _restore_troubles(task, troubles)


def _output_of(row: Any) -> Output:
    unstarted = tuple(row[4]) if len(row) > 4 else ()
    return Output(row[0], row[1], row[2], row[3], unstarted, row[5] if len(row) > 5 else b"")


def _troubles_of(task: Task) -> list[object]:
    return [
        None if task.failure is None else task.failure.fields(),
        task.failed_on,
        task.spare_attempt,
        task.deaths,
        task.node_faults,
        task.node_deaths,
        task.failures,
        task.retractions,
        task.not_before,
        task.is_outdated,
        task.is_unplanned,
    ]


def _restore_troubles(task: Task, fields: Any) -> None:
    (
        failure,
        task.failed_on,
        task.spare_attempt,
        task.deaths,
        task.node_faults,
        task.node_deaths,
        task.failures,
        task.retractions,
        task.not_before,
        task.is_outdated,
        task.is_unplanned,
    ) = fields
    task.failure = None if failure is None else Failure(*failure)
