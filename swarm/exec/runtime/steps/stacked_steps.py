"""Runs the tasks of a graph, whose layers the leader passes on (`swarm.scheduler.jobs.layers`).

A function runs as any call does. Unless it has a `StepOrder`, only one that has used the workspace gets a
`StepRecord`, and only one that has written to it gets a layer (`swarm.wire.step_outputs`).
"""

from __future__ import annotations

import contextlib
import io
import os
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.ipc.step_orders import RUN, StepOrder, split_order
from swarm.exec.ipc.submitter import submitter
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.data.gathered_changes import changes_in, claimed_in
from swarm.exec.runtime.data.packed_inputs import unpack_members
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.exec.runtime.reuse.call_records import CallRecords
from swarm.exec.runtime.steps.gathered import (
    first_record,
    placed_changes,
    stored_outputs,
)
from swarm.exec.runtime.steps.numbered_steps import take_layers
from swarm.wire.facts import outputs_untrusted
from swarm.wire.messages import KIND_PROGRAM
from swarm.workspace.observations import Seen
from swarm.workspace.steps.layers import NOTE, Change
from swarm.workspace.steps.records import BLANK, StepRecord, packed_records

_NO_ORDER: Final = StepOrder(is_stacked=True)
_BESIDE_BYTES_MAX: Final = 8 * 1024
"""Of a record that rides in `Output.record`, which the leader keeps in memory."""


def begin_step(tree: TaskTree, attempt: Attempt, inputs: list[TaskInput]) -> list[TaskInput]:
    """Take the order out of an attempt's payload, give the tree its files, and return the work's inputs."""
    attempt.payload, order = split_order(attempt.payload, attempt.kind == KIND_PROGRAM)
    attempt.step = order
    inputs = unpack_members(inputs)
    if order.action != RUN:
        return inputs
    attempt.output_count -= 2
    if not order.is_stacked:
        tree.watcher.files.overlay.show(take_layers(order, inputs))
    if order.file and len(inputs) > order.input_count:
        item = inputs.pop()
        tree.watcher.files.overlay.fill(order.file, item.digest, item.source())
    return inputs


@final
class StackedSteps:
    """Runs those of one executor.

    Args:
        store: of the node.
        tell: sends the evidence of an attempt.
    """

    def __init__(
        self, tree: TaskTree, records: CallRecords, store: Path, tell: Callable[[bytes], None]
    ) -> None:
        self._tell = tell
        self._tree = tree
        self._records = records
        self._store = store

    def run(self, attempt: Attempt, work: Callable[[], list[Any]]) -> list[object]:
        """Run a task in the tree, and return its outputs as they travel; raises AttemptFailed."""
        tree = self._tree
        order = attempt.step
        began = time.time()
        held = tree.held
        try:
            if order is None:
                outputs = self._records.observe(attempt, work)
                if tree.left is None and not self._records.has_uses():
                    return self._records.with_record(attempt, outputs, {})
                record = self._record_of_uses(BLANK)
            elif attempt.kind == KIND_PROGRAM:  # a `CommandStep` makes its own layer and records
                outputs = work() if order.is_compared else self._records.observe(attempt, work)
                own = self._records.take_uses()
                return self._with_dependencies(
                    attempt, outputs, own.uses.seen if own and attempt.uses else {}
                )
            else:
                outputs, record = self._call_in_workflow(attempt, order, work)
            for name in [name for name in held if name in record.seen and record.seen[name].is_read]:
                raise wrong(f"the task reads {name!r}, which an earlier task still has open; close it there")
            return self._with_files(attempt, outputs, record, began)
        except AttemptFailed as error:
            error.records = error.records or self._records_of_failure(error)
            raise
        finally:
            if tree.left is not None:
                tree.untraced(remove_folder, tree.left.folder)
                tree.left = None
                # A log may stay open. Any other file would hide the next task's version.
                current.is_retiring |= not all(tree.held.values())

    def _call_in_workflow(
        self, attempt: Attempt, order: StepOrder, work: Callable[[], list[Any]]
    ) -> tuple[list[object], StepRecord]:
        """Call a function, and keep its standard output in its record, to be printed in the steps' order."""
        from swarm.exec.runtime.evidence import evidence_of, excerpt  # a program's graph needs none of it
        from swarm.exec.runtime.workspace.remaining_doubts import with_unstarted

        tree = self._tree
        printed = bytearray()
        try:
            with contextlib.nullcontext() if tree.file_return.has_program else _capturing(tree, printed):
                outputs = work() if order.is_compared else self._records.observe(attempt, work)
        finally:
            if submitter().is_reviewed and (attempt.trace.programs or attempt.trace.missing):
                self._tell(evidence_of(attempt, True, lambda: {"": excerpt(io.BytesIO(printed))}))
        record = first_record(order, 0, attempt.name)._replace(printed=tree.printed(bytes(printed)))
        (first,) = with_unstarted(outputs_untrusted(outputs[:1]), attempt.trace)
        return [first.to_wire(), *outputs[1:]], self._record_of_uses(record)

    def _record_of_uses(self, record: StepRecord) -> StepRecord:
        own = self._records.take_uses()
        if own is None:
            return record
        if not (own.is_complete or self._tree.is_tracing()):
            record = record._replace(is_checked=True)
        left = self._tree.left
        return own.uses.added_to(record, left.declared if left else [])

    def _records_of_failure(self, error: AttemptFailed) -> bytes:
        """Return what may show a missing edge. For a missing file, the leader then lets the job go on."""
        record = self._record_of_uses(BLANK)
        missed = [name for name, seen in record.seen.items() if seen.is_missed and not name.endswith(".py")]
        if record == BLANK or (error.failure.type_name == "FileNotFoundError" and not missed):
            return b""
        return packed_records([record])

    def _with_files(
        self, attempt: Attempt, outputs: list[Any], record: StepRecord, began: float
    ) -> list[Any]:
        tree = self._tree
        order = attempt.step or _NO_ORDER
        placed: list[tuple[Change, bool]] = []
        if left := tree.left:
            made: list[Change] = tree.untraced(
                list, changes_in(left.folder, left.originals, order.is_compared)
            )
            placed = placed_changes(tree, made, order, record, began)
            record = record._replace(claimed=claimed_in(left.originals), doubts=tree.doubts())
        changes = {
            change.name: (change.kind, change.digest, is_renamed)
            for change, is_renamed in placed
            if change.kind != NOTE
        }
        if record == BLANK and not changes:
            return self._records.with_record(attempt, outputs, {})
        record = record._replace(changes=changes)
        packed = packed_records([record])
        if attempt.step is None and not changes and len(packed) <= _BESIDE_BYTES_MAX:
            return self._records.with_record(attempt, outputs, record.seen, packed)
        layer = [change for change, _ in placed] if changes else []
        further = tree.untraced(stored_outputs, attempt, self._store, layer, [record])
        outputs = [*outputs, *[output.to_wire() for output in further]]
        return self._with_dependencies(attempt, outputs, record.seen)

    def _with_dependencies(self, attempt: Attempt, outputs: list[Any], seen: dict[str, Seen]) -> list[Any]:
        """Complete the outputs of a task whose last one has the row of its record."""
        if attempt.step is not None and attempt.step.is_compared:
            return outputs
        (last,) = outputs_untrusted(outputs[-1:])
        # A planner gets only inline outputs.
        return self._records.with_record(attempt, outputs, {} if last.data is None else seen)


@contextlib.contextmanager
def _capturing(tree: TaskTree, printed: bytearray) -> Iterator[None]:
    """Add the standard output of a block to a buffer; if the block fails, pass it on as an error."""
    path = tree.home / "printed"
    mark = os.urandom(16)  # opening /dev/stdout overwrites it, and what was printed
    path.write_bytes(mark)
    before = os.dup(1)
    try:
        with path.open("a", 1, "utf-8", "surrogateescape") as file, contextlib.redirect_stdout(file):
            os.dup2(file.fileno(), 1)
            yield
    except AttemptFailed:
        sys.stderr.write(path.read_bytes().removeprefix(mark).decode(errors="replace"))
        raise
    finally:
        os.dup2(before, 1)
        os.close(before)
        content = path.read_bytes()
        path.unlink()
    if not content.startswith(mark):
        raise wrong("the step has overwritten its output through /dev/stdout; append to that, as with >>")
    printed += content.removeprefix(mark)
