"""Runs the command of a graph's step, or a stored job's batch, and returns the files as a layer."""

from __future__ import annotations

import functools
import os
import posixpath
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple, final

from swarm.core.errors import GraphError
from swarm.exec.ipc.step_orders import RUN, StepOrder
from swarm.exec.ipc.submitter import is_home, submitter
from swarm.exec.ipc.variables import CHECKPOINT_VARIABLE
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.data.gathered_changes import changes_in, claimed_in
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed, sendable
from swarm.exec.runtime.folders.files_beside import written_outside
from swarm.exec.runtime.folders.task_tree import TaskTree
from swarm.exec.runtime.programs.commands import run_program
from swarm.exec.runtime.programs.context import Stream, TaskContext
from swarm.exec.runtime.programs.orders import map_of
from swarm.exec.runtime.steps.gathered import (
    first_record,
    placed_changes,
    stored_outputs,
)
from swarm.exec.runtime.steps.numbered_steps import refuse_second_change, run_bookkeeping
from swarm.exec.runtime.workspace.remaining_doubts import doubts_for_archive, with_unstarted
from swarm.trees.layout import from_result_name, is_within
from swarm.trees.originals import Original
from swarm.wire.codec import pack
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import ENCODING_RAW
from swarm.wire.step_outputs import MAY_LACK_EDGE
from swarm.workspace.observations import Observations, unobserved
from swarm.workspace.steps.layers import FILE, NOTE, REMOVED, Change
from swarm.workspace.steps.records import DECLARED, StepRecord, packed_records
from swarm.workspace.tracing.trace import Trace


class _Run(NamedTuple):
    """One command: its record so far, and its payload."""

    record: StepRecord
    payload: bytes


@final
class CommandStep:
    """One attempt; see `swarm.exec.ipc.step_orders`.

    Args:
        context, order, inputs: of the attempt.
        tree: its folder, which shows the ancestors' files.

    Attributes:
        originals: those of the files that the last run has left in the scratch folder.
        fan_out: the name of its step if that has several tasks, else "".
    """

    def __init__(
        self, context: TaskContext, order: StepOrder, inputs: list[TaskInput], tree: TaskTree
    ) -> None:
        self._context = context
        self._attempt = context.attempt
        self._scratch = context.scratch
        self._writer = context.writer
        self._order = order
        self._inputs = inputs
        self._tree = tree
        self._described = map_of(self._attempt.payload)
        self._finished = self._scratch.with_name(f"{self._scratch.name}.runs")
        self._record = self._new_record(order.item, self._attempt.name)
        self._traces: list[Trace] = []
        self.originals: dict[str, Original] = {}
        self.fan_out = "" if order.step == self._attempt.name else order.step

    def logging_to(self, stream: Stream) -> Stream:
        """Return a stream on which a failed command prints no standard output: a second run may count."""
        return stream if self._described.get("stdout") is None else lambda _number, data: stream(2, data)

    def run(self, stream: Stream) -> list[Output]:
        """Return the outputs; raises AttemptFailed, which then has the record of the run."""
        if self._order.action != RUN:
            return [self._tree.untraced(run_bookkeeping, self._order.action, self._inputs, self._writer)]
        if sys.version_info < (3, 11, 5):  # its vfork stops the thread that fetches a remote program
            subprocess._USE_VFORK = False  # type: ignore[misc]  # noqa: SLF001 - the documented switch
        self._finished.mkdir()
        try:
            outputs = self._run_all(self._runs(), stream)
        except AttemptFailed as error:
            own, name = error.failure, self._record.name
            if name != self._attempt.name and not own.type_name:
                message = sendable(f"{own.message} in {name!r}")
                error.failure = Failure(own.kind, "", message, own.traceback, own.pickled, own.status)
            error.records = packed_records([self._record])
            if any([seen.is_missed and name in own.message for name, seen in self._record.seen.items()]):
                error.records += MAY_LACK_EDGE
            raise
        finally:
            self._attempt.trace = functools.reduce(_joined, self._traces or [Trace(is_complete=True)])
            self._tree.untraced(remove_folder, self._finished)
        return with_unstarted(outputs, self._attempt.trace)

    def _new_record(self, item: int, name: str) -> StepRecord:
        return first_record(self._order, item, name)._replace(is_checked=submitter().is_checked)

    def _runs(self) -> list[_Run]:
        order = self._order
        if not order.batches and order.item_input < 0:
            return [_Run(self._record, self._attempt.payload)]
        from swarm.exec.placeholders.fan_out import command_for, commands_of, rows_of  # it loads click

        argv, is_shell = self._described["argv"], self._described["shell"]
        if not order.batches:
            try:
                words = command_for(argv, is_shell, self._inputs[order.item_input].load())
            except GraphError as error:
                raise wrong(sendable(str(error))) from None
            return [_Run(self._record, pack({**self._described, "argv": words}))]
        if not (files := self._tree.watcher.files.overlay.matching(order.for_files)) and not order.item:
            raise wrong(f"no file matches {order.for_files[0]!r}; check the pattern, and what the step needs")
        rows = rows_of(files, order.values) if files else []
        size, rest = divmod(len(rows), order.batches)
        # Empty batches come first, so that the leader knows how much is left when a stage nears its end.
        item = order.item - max(order.batches - len(rows), 0)
        chosen = range(*[max(at * size + min(at, rest), 0) for at in (item, item + 1)])
        try:
            commands = commands_of(argv, is_shell, rows, order.columns, chosen) if chosen else []
            return [
                _Run(self._new_record(at, f"{order.step}[{label}]"), pack({**self._described, "argv": words}))
                for at, (label, words) in zip(chosen, commands, strict=True)
            ]
        except GraphError as error:
            raise wrong(str(error)) from None
        except UnicodeError:
            raise wrong(
                f"a match of {order.for_files[0]!r} has a name that is not UTF-8; rename it"
            ) from None

    def _run_all(self, runs: list[_Run], stream: Stream) -> list[Output]:
        tree = self._tree
        order = self._order
        outputs: list[Output] = []
        stdouts: list[Change] = []
        changes: list[Change] = []
        records: list[StepRecord] = []
        for self._record, payload in runs:
            began = time.time()
            writer = OutputWriter(self._writer.store, self._attempt.stem) if order.batches else self._writer
            outputs = self._run_program(payload, writer, stream)
            made = tree.untraced(self._gathered, self._finished / str(len(records)))
            self._refuse_left_outside()
            placed = placed_changes(tree, made, order, self._record, began)
            changes += [change for change, _ in placed]
            records.append(
                self._record._replace(
                    changes=self._shared(placed),
                    claimed=claimed_in(self.originals),
                    unrelocated=tuple(map(from_result_name, tree.unrelocated)),
                    doubts=self._record.doubts | tree.doubts(),
                )
            )
            if order.has_earlier_runs:
                refuse_second_change(records[-1])
            if order.batches:
                data, place = outputs[0].data, self._finished / f"{len(records)}.stdout"
                source = writer.path_of(0).rename(place) if data is None else data
                stdouts.append(Change((0, 0), "", FILE, size=outputs[0].size, source=source))
        if order.batches:
            pieces = (piece for stdout in stdouts for piece in stdout.pieces())
            outputs = [tree.untraced(self._writer.keep_stream, 0, ENCODING_RAW, pieces, False)]
        return outputs + tree.untraced(stored_outputs, self._attempt, self._writer.store, changes, records)

    def _refuse_left_outside(self) -> None:
        """Fail a run whose files would stay on its node."""
        for path in () if is_home() else self._record.left_outside:
            if not path.startswith("/var/cache/"):
                raise written_outside(path, "; --unchecked, or SWARM_UNCHECKED=1, leaves it on the node")

    def _shared(self, placed: list[tuple[Change, bool]]) -> dict[str, tuple[int, bytes, bool]]:
        """Return `StepRecord.changes`. Unordered steps may declare outputs of one name."""
        declared = [*self._described.get("outputs", ()), *self._described.get("write", ())]
        return {
            one.name: (
                one.kind,
                DECLARED
                if one.kind == FILE and any([is_within(one.name, path) for path in declared])
                else one.digest,
                is_renamed,
            )
            for one, is_renamed in placed
            if one.kind != NOTE
        }

    def _run_program(self, payload: bytes, writer: OutputWriter, stream: Stream) -> list[Output]:
        first, *_ = map_of(payload)["argv"]
        if isinstance(first, str) and "/" in first and not self._described["shell"]:  # it may not even start
            sought = unobserved()._replace(
                versions={self._tree.header.layout.tree_name(posixpath.normpath(first)): ()}
            )
            self._record = self._tree.watcher.uses_of(sought).added_to(self._record)
        context = self._context._replace(writer=writer)
        return run_program(context, payload, self._inputs, self._attempt.output_count, stream, self)

    def observe(self, trace: Trace, seen: Observations | None) -> None:
        """Take what a run has done, while its files are still in the tree."""
        self._traces.append(trace)
        if seen is None or self._order.is_compared:
            return
        if self._tree.header.layout.top:  # only the tracer knows where the run's paths have led
            self._tree.traced(self._note_uses, trace, seen)
        else:
            self._tree.untraced(self._note_uses, trace, seen)

    def _note_uses(self, trace: Trace, seen: Observations) -> None:
        private = list(map(posixpath.normpath, self._described.get("inputs", ())))
        uses, begun, _ = self._tree.watcher.uses_of_command(seen)
        record = uses.added_to(self._record, private)
        self._attempt.uses = (uses._replace(seen=record.seen), begun)
        if record.is_checked:
            left = [path for path in seen.written if path[0] == "/" and os.path.isfile(path)]  # noqa: PTH113 - never raises
            # What a step finds may be of an earlier job.
            tested = filter(os.path.isfile, filter(os.path.isabs, seen.tested - seen.written))
            used = [*seen.listed, *seen.read - seen.created, *tested, *seen.missed - seen.written]
            record = record._replace(left_outside=self._on_node(left), used_outside=self._on_node(used))
        self._record = record._replace(is_checked=False, doubts=doubts_for_archive(trace))

    def _on_node(self, paths: list[str]) -> tuple[str, ...]:
        """Return those outside the node's own folder, except hidden ones, which are caches and settings."""
        own, home = self._writer.store.parent, os.path.expanduser("~/")  # noqa: PTH111 - never raises
        skipped = (f"{own}/", f"{own.resolve()}/")
        outside = [one for one in paths if one[0] == "/" and not one.startswith(skipped)]
        names = {f"~/{one.removeprefix(home)}" if one.startswith(home) else one for one in outside}
        return tuple(sorted([one for one in names if "/." not in one]))

    def _gathered(self, folder: Path) -> list[Change]:
        """Move the files of the run that has ended to a folder, and return them."""
        self._scratch.rename(folder)
        self._scratch.mkdir()
        state = self._described.get("env", {}).get(CHECKPOINT_VARIABLE)
        changes = changes_in(folder, self.originals, self._order.is_compared)
        return [change for change in changes if change.name != state or change.kind == REMOVED]


def _joined(one: Trace, other: Trace) -> Trace:
    """Return the trace of two runs."""
    sets = [first | second for first, second in zip(one[1:4], other[1:4], strict=True)]
    lists = [
        tuple(dict.fromkeys([*first, *second])) for first, second in zip(one[4:10], other[4:10], strict=True)
    ]
    outside = tuple(sorted({*one.outside, *other.outside}))
    is_complete = one.is_complete and other.is_complete
    return Trace._make([is_complete, *sets, *lists, one.effect or other.effect, outside])
