"""From the files that a step has left to its layer and its records."""

from __future__ import annotations

import itertools
from pathlib import Path

from swarm.exec.ipc.step_orders import StepOrder
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.folders.files_beside import written_outside
from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.trees.layout import from_result_name, is_within
from swarm.wire.codec import pack
from swarm.wire.facts import Output
from swarm.wire.layer_views import INDEX_BYTES_MAX, encoded, packed_index
from swarm.wire.messages import ENCODING_LAYER, ENCODING_STEP, INLINE_SIZE_MAX
from swarm.workspace.steps import layers
from swarm.workspace.steps.indexes import index_of
from swarm.workspace.steps.layers import FOLDER, NOTE, Change
from swarm.workspace.steps.records import StepRecord, packed_records


def first_record(order: StepOrder, item: int, name: str) -> StepRecord:
    """Return the record of a run before it begins, given its position in its batch and its name."""
    return StepRecord(
        (order.number, item),
        order.parents,
        name if order.is_chained else order.step,
        name,
        order.is_shown,
        order.for_files if order.is_stacked or not item else (),
        is_checked=False,
        is_stacked=order.is_stacked,
        is_serial=order.is_serial and (order.is_stacked or not order.batches),
    )


def placed_changes(
    tree: TaskTree, made: list[Change], order: StepOrder, record: StepRecord, began: float
) -> list[tuple[Change, bool]]:
    """Return `Overlay.placed` of what a run has made, given the `time.time` at which it began.

    Raises:
        AttemptFailed: a file lies above the workspace, and would not arrive there.
    """
    for change in made:
        if change.kind != FOLDER and is_within(tree.header.layout.tree_name(change.name), ".."):
            raise written_outside(change.name)
    position = (tree.height, record.order[1]) if record.is_stacked else record.order
    made = _with_notes(tree, made, position, began, order.is_compared)
    return tree.watcher.files.overlay.placed([change._replace(order=record.order) for change in made], False)


def stored_outputs(
    attempt: Attempt, store: Path, changes: list[Change], records: list[StepRecord]
) -> list[Output]:
    """Return the layer and the records of a task, as the outputs behind its own; raises AttemptFailed."""
    writer = OutputWriter(store, attempt.stem)
    index = packed_index(index_of(changes))
    has_index = len(index) <= INDEX_BYTES_MAX
    is_large = sum([change.size for change in changes]) > INLINE_SIZE_MAX
    bulk = layers.bulk_among(changes) if is_large and has_index else set()
    packed = packed_records(records)
    rest = layers.packed_layer([one for one in changes if one.name not in bulk], len(packed)) if bulk else ()
    last = writer.keep_stream(attempt.output_count + 1, ENCODING_STEP, itertools.chain([packed], rest), False)
    first = max(changes, key=lambda change: change.size) if is_large else None
    if first is not None and isinstance(first.source, Path):  # it becomes the layer, and needs no second copy
        layer = writer.keep_behind(
            attempt.output_count,
            ENCODING_LAYER,
            first.source,
            layers.packed_layer(changes, first.size, first),
        )
    else:
        layer = writer.keep_stream(attempt.output_count, ENCODING_LAYER, layers.packed_layer(changes), False)
    names = pack(sorted(map(encoded, bulk))) if bulk else b""
    return [
        Output(layer.digest, layer.size, layer.encoding, layer.data, (), index if has_index else b""),
        Output(last.digest, last.size, last.encoding, last.data, (), names),
    ]


def _with_notes(
    tree: TaskTree, made: list[Change], order: tuple[int, int], began: float, is_compared: bool
) -> list[Change]:
    """Add notes to the changes of the run that has ended, in place of the times of this node's clock."""
    folder_times, links, _ = tree.notes
    overlay = tree.watcher.files.overlay
    files = [{from_result_name(name): one for name, one in names.items()} for names in links.values()]
    linked: list[Change] = overlay.link_notes(order, files) if files else []
    notes = {note.name: note for note in linked}
    times = {change.name: change.mtime_ns for change in made if change.mtime_ns}
    offsets = overlay.time_offsets(order[0], times, began) if times else {}
    times = {name: offset_ns for name, offset_ns in offsets.items() if offset_ns}
    for name, time_ns in sorted(folder_times.items()):
        if name != "." and not is_compared:
            times[from_result_name(name)] = 0 if layers.is_recent(time_ns, began) else time_ns
    for name, time_ns in times.items():
        note = notes.get(f"{name}/", Change(order, f"{name}/", NOTE))
        notes[note.name] = note._replace(mtime_ns=time_ns)
    undated = [change._replace(mtime_ns=0) if change.name in offsets else change for change in made]
    return [*undated, *notes.values()]
