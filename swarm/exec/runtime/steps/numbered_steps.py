"""Finishes the stored workflows of release 0.9 and earlier, whose steps are *numbered*.

The client has chosen the layers of such a step, and their changes carry the numbers of their steps. Further
tasks merge layers or standard outputs, and check the edges.
"""

from __future__ import annotations

import itertools
from pathlib import Path

from swarm.exec.ipc.step_orders import CONCATENATE, MERGE, StepOrder
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed, sendable
from swarm.wire.facts import MISSING_EDGE, Failure, Output
from swarm.wire.messages import ENCODING_LAYER, ENCODING_RAW, ERROR_TASK
from swarm.workspace.steps.edges import missing_edges
from swarm.workspace.steps.layers import TAIL, combined, layer_untrusted, packed_layer
from swarm.workspace.steps.records import StepRecord, step_records_untrusted


def take_layers(order: StepOrder, inputs: list[TaskInput]) -> list[tuple[bytes, Path | bytes, int]]:
    """Remove the last inputs of a step, and return its layers as `Overlay.show` takes them."""
    start = len(inputs) - order.has_earlier_runs - order.layer_count
    # All batches of a fan-out have to match the same items.
    layers = inputs[start : start + order.layer_count - (order.sibling_count if order.batches else 0)]
    del inputs[start:]
    return [(layer.digest, layer.source(), layer.encoding) for layer in layers]


def refuse_second_change(record: StepRecord) -> None:
    """Fail a step of an update, which is not reused, if its change may be in the user's file already."""
    for name, (kind, _, _) in record.changes.items():
        seen = record.seen.get(name)
        if kind == TAIL or (seen and seen.is_read and not seen.is_inherited):
            raise wrong(f"the step might change {name!r} twice; restore that file, and submit the job again")


def run_bookkeeping(action: int, inputs: list[TaskInput], writer: OutputWriter) -> Output:
    """Return the output of a task that runs no work of the user; raises AttemptFailed."""
    if action == MERGE:
        layers = [given for given in inputs if given.encoding == ENCODING_LAYER]  # others tell of failures
        files = combined([change for one in layers for change in layer_untrusted(one.source())])
        # Stored, since it grows with the graph, and the leader would keep an inline one in memory.
        return writer.keep_stream(
            0, ENCODING_LAYER, packed_layer(itertools.chain(*files.values())), bool(files)
        )
    if action == CONCATENATE:
        return writer.keep_stream(0, ENCODING_RAW, (one.read() for one in inputs), False)
    if edges := missing_edges([run for one in inputs for run in step_records_untrusted(one.read())]):
        raise AttemptFailed(Failure(ERROR_TASK, MISSING_EDGE, sendable(str(edges[0])), "", b""))
    return writer.keep(0, ENCODING_RAW, b"")
