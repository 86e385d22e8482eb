"""What the finished tasks of a job were given, and what they have used."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.errors import Refused
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE
from swarm.wire.facts import Output, outputs_untrusted
from swarm.wire.layer_views import Entries, index_untrusted
from swarm.wire.step_outputs import has_step_outputs
from swarm.workspace.steps.records import from_behind_task_record, step_records_untrusted
from swarm.workspace.steps.task_record import TaskRecord, task_record_untrusted

if TYPE_CHECKING:
    from swarm.client.management.session import Session

_MARK: Final = b"\xffreused\xff"
_ORIGIN_SIZE: Final = JOB_ID_SIZE + 4


class FinishedTask(NamedTuple):
    """A task with results.

    Attributes:
        is_lost: whether no node has those any more.
        record: None if it has left none.
        payload, environment: as in its `TaskSpec`; the payload is empty unless it is a program.
        inputs: the objects that it has got, by position.
        key, name, outputs: only of a script's graph.
        origin: then the job and number of the task that has really run, which may be an earlier one.
    """

    is_lost: bool
    record: TaskRecord | None
    payload: bytes
    environment: bytes
    inputs: list[Output]
    key: bytes
    name: str
    outputs: list[Output]
    origin: bytes

    def written(self) -> Entries | None:
        """Return the index of its layer: empty if it has written nothing, None if too much for an index."""
        if not has_step_outputs(self.outputs):
            return {}
        return index_untrusted(self.outputs[-2].record) if self.outputs[-2].record else None

    def patterns(self) -> dict[str, tuple[str, ...]]:
        """Return for each folder that it has listed what matches the names that can matter to it."""
        if self.record is None or not self.record.listed:
            return {}
        behind = from_behind_task_record(without_origin(self.outputs[0].record))
        runs = step_records_untrusted(
            (self.outputs[-1].data or b"") if has_step_outputs(self.outputs) else behind
        )
        of_fan_out = [
            part.replace("[^", "[!") for run in runs[:1] for one in run.for_files for part in one.split("/")
        ]
        found = {folder: set(of_fan_out) for folder in self.record.listed}
        for run in runs:
            for folder in run.listed.keys() & found.keys():
                found[folder].update(run.wildcards.get(folder, ("*",)))
        return {folder: tuple(sorted(patterns)) or ("*",) for folder, patterns in found.items()}

    def reused_outputs(self) -> list[Output]:
        """Return its outputs for a job that reuses it. Readers of a record ignore what follows it."""
        first, *others = self.outputs
        record = first.record if first.record.endswith(_MARK) else first.record + self.origin + _MARK
        return [
            Output(first.digest, first.size, first.encoding, first.data, first.unstarted, record),
            *others,
        ]


def without_origin(record: bytes) -> bytes:
    """Return an `Output.record` as the task that has really run has left it."""
    return record[: -_ORIGIN_SIZE - len(_MARK)] if record.endswith(_MARK) else record


def finished_tasks(opened: Session, job: bytes, of_graph: bool = False) -> Iterator[tuple[int, FinishedTask]]:
    """Yield those of one job with their indexes; with `of_graph`, also those whose results were not kept."""
    page: dict[str, Any] = {"next": 0}
    record_in = functools.cache(task_record_untrusted)  # the calls of one executor often have the same
    environment = b""
    while "next" in page:
        question = {"job": job, "first": page["next"], "records": True, "graph": of_graph, "brief": True}
        page = opened.call("again", question, ASK_TIMEOUT_S)
        for task, is_lost, number, data, payload, changed, inputs, *more in page.get("records", ()):
            environment = environment if changed is None else changed
            key, name, made = more[:3] or (b"", "", [])
            record, given, outputs = None, outputs_untrusted(inputs), outputs_untrusted(made)
            packed = outputs[0].record if outputs else b""
            origin = job + task.to_bytes(4)
            if packed.endswith(_MARK):
                origin = packed.removesuffix(_MARK)[-_ORIGIN_SIZE:]
                packed = without_origin(packed)
            with contextlib.suppress(Refused, DecodeError):
                if outputs:
                    record = record_in(packed)
                elif data or (number >= 0 and not is_lost):
                    record = task_record_untrusted(data or opened.fetch_output(job, task, number)[0])
            yield task, FinishedTask(is_lost, record, payload, environment, given, key, name, outputs, origin)
