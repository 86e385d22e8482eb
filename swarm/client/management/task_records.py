"""What the finished tasks of a job were given, and what they have used."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.errors import Refused
from swarm.client.management.queries import ASK_TIMEOUT_S, task_rows
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, short
from swarm.exec.ipc.environment import described
from swarm.wire.facts import Output, completion_untrusted, outputs_untrusted
from swarm.wire.layer_views import Entries, index_untrusted
from swarm.wire.step_outputs import has_step_outputs
from swarm.workspace.steps.dependencies import UNKNOWN, Dependencies
from swarm.workspace.steps.indexes import index_of
from swarm.workspace.steps.layers import Change
from swarm.workspace.steps.old_records import graph_record_untrusted
from swarm.workspace.steps.records import StepRecord, record_untrusted, step_records_untrusted

if TYPE_CHECKING:
    from swarm.client.management.results import Listing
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
    record: StepRecord | None
    payload: bytes
    environment: bytes
    inputs: list[Output]
    key: bytes
    name: str
    outputs: list[Output]
    origin: bytes

    @property
    def dependencies(self) -> Dependencies:
        """Those of its record."""
        return UNKNOWN if self.record is None else self.record.dependencies

    def changes(self) -> list[Change]:
        """Return those in its record, without their content."""
        changes = self.record.changes if self.record else {}
        return [Change((0, 0), name, kind, digest=digest) for name, (kind, digest, _) in changes.items()]

    def written(self) -> Entries | None:
        """Return the index of its changes: empty if it has written nothing, None if too much for an index."""
        if not has_step_outputs(self.outputs):
            return index_of(self.changes())
        return index_untrusted(self.outputs[-2].record) if self.outputs[-2].record else None

    def patterns(self) -> dict[str, tuple[str, ...]]:
        """Return for each folder that it has listed what matches the names that can matter to it."""
        record = self.record
        if record is None or not record.dependencies.listed:
            return {}
        of_fan_out = {part.replace("[^", "[!") for pattern in record.for_files for part in pattern.split("/")}
        found = {}
        for folder in record.dependencies.listed:
            own = record.wildcards.get(folder, ("*",)) if folder in record.listed else ()
            found[folder] = tuple(sorted(of_fan_out.union(own))) or ("*",)
        return found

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
    # The calls of one executor often have the same.
    record_in = functools.cache(graph_record_untrusted) if of_graph else record_untrusted
    environment = b""
    while "next" in page:
        question = {"job": job, "first": page["next"], "records": True, "graph": of_graph, "brief": True}
        page = opened.call("again", question, ASK_TIMEOUT_S)
        for task, is_lost, number, data, payload, changed, inputs, *more in page.get("records", ()):
            environment = environment if changed is None else changed
            key, name, made = more[:3] or (b"", "", [])
            outputs = outputs_untrusted(made)
            packed = outputs[0].record if outputs else data
            origin = job + task.to_bytes(4)
            if outputs and packed.endswith(_MARK):
                origin = packed.removesuffix(_MARK)[-_ORIGIN_SIZE:]
                packed = without_origin(packed)
            if packed is None and number >= 0 and not is_lost:
                with contextlib.suppress(Refused):
                    packed = opened.fetch_output(job, task, number)[0]
            rows = outputs[-1].data if has_step_outputs(outputs) else b""
            record = record_in(packed or b"", rows or b"")
            given = outputs_untrusted(inputs)
            yield task, FinishedTask(is_lost, record, payload, environment, given, key, name, outputs, origin)


def map_records(opened: Session, results: Listing, has_failed: bool) -> dict[int, tuple[str, StepRecord]]:
    """Return the names and records of a map's tasks that have used a workspace, by their positions.

    If a task `has_failed`, which may be for want of another one's file, its record is among them.
    """
    places = {(own[0].job, own[0].task): (own[0].order, own[0].name) for own in results}
    has_workspace = functools.cache(lambda environment: environment and described(environment).workspace)
    found = {}
    for job in {job for job, _ in places}:
        for index, task in finished_tasks(opened, job):
            record = task.record if has_workspace(task.environment) else None
            if record and (record.seen or record.changes or record.listed) and (job, index) in places:
                order, name = places[job, index]
                found[order] = (name, record._replace(dependencies=UNKNOWN))
    if found and has_failed:
        job = results.jobs()[0][0]
        names = {
            row["task"]: row["name"] for row in task_rows(opened, short(job)) if row["state"] == "failed"
        }
        outcomes = opened.call("outcomes", {"job": job, "tasks": list(names)}, ASK_TIMEOUT_S)["outcomes"]
        for index, row in outcomes:
            failure = completion_untrusted(row).failure
            with contextlib.suppress(DecodeError):  # release 0.10 has written it
                for record in step_records_untrusted(failure.records if failure else b""):
                    found[index] = (names[index], record)
    return found
