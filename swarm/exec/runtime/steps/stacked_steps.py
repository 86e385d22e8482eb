"""Makes steps of the tasks of a graph whose layers the leader passes on (`swarm.scheduler.jobs.layers`).

They run as any call or program does. Only one that has used the workspace gets a `StepRecord`, and only one
that has written to it gets a layer (`swarm.wire.step_outputs`).
"""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.folders.task_tree import Left, TaskTree
from swarm.exec.runtime.reuse.call_records import CallRecords
from swarm.exec.runtime.steps.gathered import changes_in, with_notes
from swarm.wire.facts import Output, outputs_untrusted
from swarm.wire.layer_views import INDEX_BYTES_MAX, packed_index
from swarm.wire.messages import ENCODING_LAYER, ENCODING_STEP
from swarm.workspace.steps.indexes import index_of
from swarm.workspace.steps.layers import NOTE, Change, packed_layer
from swarm.workspace.steps.records import StepRecord, behind_task_record, packed_records

_BLANK: Final = StepRecord((0, 0), (), "", "", is_checked=False, is_stacked=True)
_BESIDE_BYTES_MAX: Final = 8 * 1024
"""Of a record that rides in `Output.record`, which the leader keeps in memory."""


@final
class StackedSteps:
    """Runs those of one executor.

    Args:
        store: of the node.
    """

    def __init__(self, tree: TaskTree, records: CallRecords, store: Path) -> None:
        self._tree = tree
        self._records = records
        self._store = store

    def run(self, attempt: Attempt, work: Callable[[], list[Any]]) -> list[object]:
        """Run a task in the tree, and return its outputs as they travel; raises AttemptFailed."""
        tree = self._tree
        began = time.time()
        held = tree.held
        try:
            outputs = self._records.run(attempt, work)
            if tree.left is None and self._records.seen is None:
                return outputs
            record = self._record_of_uses(tree.left)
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

    def _record_of_uses(self, left: Left | None) -> StepRecord:
        seen = self._records.take_seen()
        if seen is None:
            return _BLANK
        record = _BLANK if seen.is_complete or self._tree.is_tracing() else _BLANK._replace(is_checked=True)
        if not (seen.versions or seen.created):
            return record
        return self._tree.watcher.files.overlay.with_uses(record, seen, left.declared if left else [])

    def _records_of_failure(self, error: AttemptFailed) -> bytes:
        """Return what may show a missing edge. For a missing file, the leader then lets the job go on."""
        record = self._record_of_uses(self._tree.left)
        missed = [name for name, seen in record.seen.items() if seen.is_missed and not name.endswith(".py")]
        if record == _BLANK or (error.failure.type_name == "FileNotFoundError" and not missed):
            return b""
        return packed_records([record])

    def _with_files(
        self, attempt: Attempt, outputs: list[Any], record: StepRecord, began: float
    ) -> list[Any]:
        placed = self._placed(self._tree.left, began) if self._tree.left else []
        changes = {
            change.name: (change.kind, change.digest, is_renamed)
            for change, is_renamed in placed
            if change.kind != NOTE
        }
        if record == _BLANK and not changes:
            return outputs
        packed = packed_records([record._replace(changes=changes)])
        if not changes and len(packed) <= _BESIDE_BYTES_MAX:
            (first,) = outputs_untrusted(outputs[:1])
            both = behind_task_record(first.record, packed)
            first = Output(first.digest, first.size, first.encoding, first.data, first.unstarted, both)
            return [first.to_wire(), *outputs[1:]]
        layer = [change for change, _ in placed] if changes else []
        return [*outputs, *self._tree.untraced(self._store_outputs, attempt, layer, packed)]

    def _placed(self, left: Left, began: float) -> list[tuple[Change, bool]]:
        tree = self._tree
        made: list[Change] = tree.untraced(list, changes_in(left.folder, left.originals))
        made = with_notes(tree, made, (len(tree.layers), 0), began)
        return tree.watcher.files.overlay.placed([change._replace(order=(0, 0)) for change in made], False)

    def _store_outputs(self, attempt: Attempt, changes: list[Change], records: bytes) -> list[object]:
        writer = OutputWriter(self._store, attempt.stem)
        last = writer.keep(attempt.output_count + 1, ENCODING_STEP, records)
        layer = writer.keep_stream(attempt.output_count, ENCODING_LAYER, packed_layer(changes), False)
        index = packed_index(index_of(changes))
        if len(index) <= INDEX_BYTES_MAX:
            layer = Output(layer.digest, layer.size, layer.encoding, layer.data, (), index)
        return [layer.to_wire(), last.to_wire()]
