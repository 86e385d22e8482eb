"""Fetches the layers and the records of a graph's finished steps."""

from __future__ import annotations

import functools
import itertools
from collections import Counter
from collections.abc import Collection
from pathlib import Path
from typing import TYPE_CHECKING, final

from swarm.client.jobs.downloads import Downloads
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.client.management.results import Listing, Result
from swarm.client.management.task_records import without_origin
from swarm.core.errors import StorageError
from swarm.wire.messages import INLINE_SIZE_MAX
from swarm.wire.stacks import freed_size
from swarm.workspace.steps import layers
from swarm.workspace.steps.ended_tasks import EndedTask, with_edges
from swarm.workspace.steps.layers import FILE, LINK, REMOVED, Change
from swarm.workspace.steps.records import StepRecord, rows_behind, step_records_untrusted

if TYPE_CHECKING:
    from swarm.client.management.session import Session


class LayerFreed(StorageError):
    """A layer has been freed since the results of its job were listed."""


@final
class StepResults:
    """Fetches the outputs of steps, each once. Its methods take results that have `Result.step`.

    They raise Refused if the mesh has lost one, and StorageError if this disk is full.
    """

    def __init__(self, opened: Session) -> None:
        self._opened = opened
        self._downloads = Downloads(opened)
        self._fetched: dict[tuple[bytes, int, int], tuple[str, Path]] = {}  # with their digests
        self._reused: set[tuple[bytes, int]] = set()
        self._parse = functools.cache(step_records_untrusted)

    def source_of(self, output: Result) -> Path | bytes:
        """Return where the bytes of any output are."""
        if output.data is not None:
            return output.data
        key = (output.job, output.task, output.output)
        if key not in self._fetched or self._fetched[key][0] != output.path:
            path = self._downloads.fetch(*key)
            if path.stat().st_size <= INLINE_SIZE_MAX and freed_size(data := path.read_bytes()):
                return data
            self._fetched[key] = (output.path, path)
        return self._fetched[key][1]

    def records(self, files: Result) -> list[StepRecord]:
        """Return those of a task's runs. Only :meth:`graph_records` learns which are reused."""
        source = self.source_of(files.step[1])
        records = self._parse(source if isinstance(source, bytes) else source.read_bytes())
        is_reused = (files.job, files.task) in self._reused
        return [_placed(record, files.place, files.name, is_reused) for record in records]

    def changes(self, steps: list[Result]) -> list[list[Change]]:
        """Return those of each of some tasks, which are in order.

        What a later one replaces may lack its content, so a layer that has nothing else is not fetched.

        Raises:
            LayerFreed: a task that was not listed has replaced a layer.
        """
        found: list[list[Change]] = []
        replaced = set[str]()
        for step in reversed(steps):
            runs = self.records(step)
            told = [
                Change(run.order, name, one[0], digest=one[1])
                for run in runs
                for name, one in run.changes.items()
            ]
            is_needed = (
                step.step[0].data is not None or not told or any([one.name not in replaced for one in told])
            )
            changes = self._changes_in(step, any([run.is_stacked for run in runs])) if is_needed else []
            if not is_needed or step.step[0].output == step.step[1].output:  # then it is only the rest
                self._discard((step.job, step.task, step.step[1].output - 1))
            lacking = replaced.intersection([one.name for one in told]) - {one.name for one in changes}
            found.append(changes + [one for one in told if one.name in lacking])
            replaced.update([one.name for one in changes if one.kind in (FILE, LINK, REMOVED)])
        return found[::-1]

    def fetch_ahead(self, steps: list[Result]) -> None:
        """Fetch the layers of a running job, but none with a file that is being replaced."""
        names = [
            {name for run in self.records(step) for name, one in run.changes.items() if one[0] == FILE}
            for step in steps
        ]
        counts = Counter(itertools.chain(*names))
        for step, written in zip(steps, names, strict=True):
            if all([counts[name] == 1 for name in written]):
                self.source_of(step.step[0])

    def _discard(self, output: tuple[bytes, int, int]) -> None:
        if output in self._fetched:
            self._fetched.pop(output)[1].unlink()

    def _changes_in(self, files: Result, is_stacked: bool) -> list[Change]:
        source = self.source_of(files.step[0])
        if isinstance(source, bytes) and freed_size(source):
            raise LayerFreed(f"the files of task {files.name!r} are no longer stored; run it again")
        changes = layers.layer_untrusted(source)
        return [one._replace(order=(files.place, one.order[1])) for one in changes] if is_stacked else changes

    def graph_records(self, listing: Listing, skipped: Collection[int] = ()) -> list[StepRecord]:
        """Return the records of a graph's ended tasks but some, with their edges, for `missing_edges`."""
        steps = {outputs[-1].place: outputs[-1] for outputs in listing if outputs[-1].step}
        found: dict[int, EndedTask] = {}
        for job, order_of in listing.orders():  # a retry comes before the job that it goes on from
            rows = self._opened.call("outcomes", {"job": job, "steps": True}, ASK_TIMEOUT_S)
            for task, name, producers, of_success, of_failure in rows:
                if task < 0:  # those that targets have left out
                    for record in self._parse(of_failure):
                        parents = tuple(map(order_of, record.parents))
                        found[order_of(record.order[0])] = EndedTask(parents, (record,))
                elif (number := order_of(task)) not in found:
                    own = without_origin(of_success)
                    if own != of_success:
                        self._reused.add((job, task))
                    runs = self.records(steps[number]) if number in steps else []
                    runs = runs or self._parse(of_failure or rows_behind(own))
                    placed = tuple([_placed(run, number, name, False) for run in runs if task not in skipped])
                    found[number] = EndedTask(tuple(map(order_of, producers)), placed)
        numbered = [run for ended in found.values() for run in ended.runs if not run.is_stacked]
        return numbered or with_edges(found)

    def unrelocated(self, steps: list[Result]) -> list[str]:
        """Return the files whose last version works only on its node."""
        found = {(run.order, name) for one in steps for run in self.records(one) for name in run.unrelocated}
        last = layers.combined(itertools.chain(*self.changes(steps))) if found else {}
        return sorted({name for order, name in found if name not in last or last[name][0].order <= order})


def _placed(record: StepRecord, task: int, name: str, is_reused: bool) -> StepRecord:
    if not record.is_stacked:
        return record
    return record._replace(
        order=(task, record.order[1]),
        step=record.step or name,
        name=record.name or name,
        is_reused=record.is_reused or is_reused,
    )
