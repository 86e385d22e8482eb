"""The files of a graph's finished steps, as one change to the folder that was submitted."""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from hashlib import blake2b
from pathlib import Path
from typing import TYPE_CHECKING, final

from swarm.client.jobs.downloads import Downloads
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.client.management.results import Listing, Result
from swarm.client.management.task_records import without_origin
from swarm.core.errors import StorageError
from swarm.core.ids import DIGEST_SIZE
from swarm.trees.originals import APPENDED, DELETED, NEW_MODE, REPLACED, Original
from swarm.wire.messages import ENCODING_DIRECTORY, INLINE_SIZE_MAX
from swarm.wire.stacks import freed_size
from swarm.workspace.observations import digest_at
from swarm.workspace.steps import layers
from swarm.workspace.steps.ended_tasks import EndedTask, with_edges
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, NOTE, REMOVED, TAIL, TAILS, Change
from swarm.workspace.steps.records import StepRecord, from_behind_task_record, step_records_untrusted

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

    def graph_records(self, listing: Listing) -> list[StepRecord]:
        """Return the records of all ended tasks of a graph, with their edges, for `missing_edges`."""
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
                    runs = runs or self._parse(of_failure or from_behind_task_record(own))
                    placed = tuple([_placed(run, number, name, False) for run in runs])
                    found[number] = EndedTask(tuple(map(order_of, producers)), placed)
        numbered = [run for ended in found.values() for run in ended.runs if not run.is_stacked]
        return numbered or with_edges(found)

    def unrelocated(self, steps: list[Result]) -> list[str]:
        """Return the files whose last version works only on its node."""
        found = {(run.order, name) for one in steps for run in self.records(one) for name in run.unrelocated}
        last = layers.combined(itertools.chain(*self.changes(steps))) if found else {}
        return sorted({name for order, name in found if name not in last or last[name][0].order <= order})

    def archives(
        self, steps: list[Result], root: Path, names: set[str], submitted_at: float
    ) -> Iterator[Result]:
        """Yield what is to be saved in a folder, as the results of a map's tasks.

        One has the last version of each file. Appends stay with their tasks, so each is saved only once.
        All but the `names` are left out. The job was submitted at a `time.time`.
        """
        changes = [[change for change in some if change.name in names] for some in self.changes(steps)]
        every = [change for some in changes for change in some]
        runs = {run.order: run for one in steps for run in self.records(one)}
        histories, last = layers.histories(every), layers.combined(every)
        files, originals, doubts = {}, {}, dict[str, str]()
        for name, parts in last.items():
            is_dated = parts[0].kind == NOTE and parts[0].mtime_ns
            if is_dated and (name[:-1] not in last or layers.kind_of(last[name[:-1]]) == FOLDER):
                files[name] = parts
            if parts[0].kind in (*TAILS, NOTE):
                continue
            at = saved_position(histories[name], root / name)
            is_saved = at == len(histories[name]) - 1 and layers.kind_of(parts) != FOLDER
            if is_saved and all([runs[one.order].is_reused for one in parts]):
                continue  # it keeps its time
            files[name] = parts
            # What a reused step has found at a name is outdated. It replaces what this job was given.
            is_given = runs[parts[0].order].is_reused and _is_older(root / name, submitted_at)
            if original := _original_of(parts, root / name, at >= 0 or is_given):
                originals[name] = original
                doubts.update(
                    [pair for one in histories[name] if at < 0 for pair in runs[one.order].doubts.items()]
                )
        if files:
            named = next(
                (one for one in steps if doubts and any(run.doubts for run in self.records(one))), None
            )
            yield _archive(named or replace(steps[0], name="graph"), files, originals, doubts)
        for step, some in zip(steps, changes, strict=True):
            if tails := layers.combined(
                [one for one in some if one.kind == TAIL and last[one.name][0].kind in TAILS]
            ):
                yield _archive(step, tails, dict.fromkeys(tails, Original(b"", 0, APPENDED)), {})


def _placed(record: StepRecord, task: int, name: str, is_reused: bool) -> StepRecord:
    if not record.is_stacked:
        return record
    return record._replace(
        order=(task, record.order[1]),
        step=record.step or name,
        name=record.name or name,
        is_reused=record.is_reused or is_reused,
    )


def _archive(
    step: Result, files: dict[str, list[Change]], originals: dict[str, Original], doubts: dict[str, str]
) -> Result:
    pieces = functools.partial(layers.as_archive, files, originals, doubts)
    return replace(step, encoding=ENCODING_DIRECTORY, data=None, pieces=pieces)


def _is_older(path: Path, time_s: float) -> bool:
    return path.is_file() and max(path.lstat().st_mtime, path.lstat().st_ctime) < time_s


def _original_of(parts: list[Change], path: Path, is_own: bool) -> Original | None:
    """Return what some changes may replace: the submitted file, or an earlier version of their own."""
    present = LINK if path.is_symlink() else FOLDER if path.is_dir() else FILE
    kind = layers.kind_of(parts)
    if kind == present == FOLDER:
        return NEW_MODE if parts[-1].is_new_mode else None
    if not os.path.lexists(path) or not (is_own or parts[0].original):
        return None
    change = REPLACED if kind == present == FILE else DELETED
    if is_own and present == FILE:
        return Original(digest_at(path), path.stat().st_size, change, path.stat().st_mtime_ns)
    digest, size, mtime_ns = parts[0].original or (b"", 0, 0)
    return Original(digest, size, change, mtime_ns)


def saved_position(history: list[Change], path: Path) -> int:
    """Return the last of a name's changes after which it was as a path is now, -1 if there is none."""
    found, present, content = -1, -1 if os.path.lexists(path) else REMOVED, b""
    with contextlib.suppress(OSError):
        if path.is_symlink():
            present, content = LINK, layers.digest_of_pieces([os.fsencode(path.readlink())])
        elif path.is_dir() or path.is_file():
            present, content = (FOLDER, b"") if path.is_dir() else (FILE, digest_at(path))
    has_tails = present == FILE and any([one.kind in TAILS for one in history])
    digest = blake2b(digest_size=DIGEST_SIZE)
    for at, one in enumerate(history):
        digest = digest if one.kind in TAILS else blake2b(digest_size=DIGEST_SIZE)
        for piece in one.pieces() if has_tails else ():
            digest.update(piece)
        if layers.kind_of([one]) == present and content in (
            b"",
            digest.digest() if one.kind in TAILS else one.digest,
        ):
            found = at
    return found
