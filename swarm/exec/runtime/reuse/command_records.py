"""The `StepRecord` of a command whose files return as an archive: the task of a map, or a single command."""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, final

from swarm.exec.runtime.data.gathered_changes import changes_in, claimed_in
from swarm.exec.runtime.reuse.recording import HAS_EFFECT, Places, dependencies_of
from swarm.exec.runtime.workspace.outside_effects import USES_NETWORK
from swarm.trees.layout import Layout, from_result_name, steps_to
from swarm.trees.originals import Original
from swarm.wire.facts import RECORD_BYTES_MAX
from swarm.workspace.observations import Seen, unobserved
from swarm.workspace.observer import Begun
from swarm.workspace.steps.dependencies import NETWORK, Dependencies
from swarm.workspace.steps.layers import FOLDER, REMOVED, TAIL, Change
from swarm.workspace.steps.records import BLANK, NO_DEPENDENCIES, packed_dependencies, packed_records
from swarm.workspace.steps.uses import has_uses

if TYPE_CHECKING:
    from swarm.exec.runtime.programs.context import TaskContext
    from swarm.exec.runtime.programs.orders import ProgramOrder
    from swarm.exec.runtime.programs.process import Command, ProgramProcess

_LINE_BYTES_MAX: Final = 256


def row_of_failure(context: TaskContext, process: ProgramProcess) -> bytes:
    """Return the `Failure.records` of a traced command, which may have missed another task's file."""
    tracer = context.folder.tracer()
    if tracer is None or process.seen is None or not has_uses(process.seen):
        return b""
    return packed_records([tracer.uses_of(process.seen).added_to(BLANK)])


@final
class CommandRecord:
    """That of a command which has just succeeded, and whose files are still in its tree."""

    def __init__(
        self, context: TaskContext, order: ProgramOrder, command: Command, process: ProgramProcess
    ) -> None:
        self._context = context
        self._order = order
        self._layout = context.folder.layout() or Layout()
        self._observed = process.seen or unobserved()
        self._has_files = False
        self._record = BLANK
        begun = Begun([], [], [])
        tracer = context.folder.tracer()
        if tracer is not None and has_uses(self._observed):
            uses, begun, read_back = tracer.uses_of_command(self._observed)
            unread = set(uses.made).difference(map(self._layout.own_name, read_back))
            sought = [name for name, seen in uses.seen.items() if seen.is_missed and not seen.version]
            self._record = uses.added_to(BLANK)._replace(begun=tuple(sorted(unread.intersection(sought))))
        self._dependencies = (
            self._dependencies_of(command, process, begun) if order.has_record_output else None
        )

    def add_changes(self, originals: Mapping[str, Original]) -> None:
        """Take the files that have been gathered in the scratch folder; raises OSError."""
        scratch = self._context.scratch
        self._has_files = bool(originals or os.listdir(scratch))  # noqa: PTH208 - a Path costs more
        if not self._has_files:
            return
        record = self._record
        given = {from_result_name(name): original for name, original in originals.items()}
        # A single command has no other task to conflict with, so only its changes of the user's files matter.
        is_alone = self._order.has_snapshots
        made = set(record.made)
        changes = {}
        first_lines = {}
        for change in changes_in(scratch, originals, only_originals=is_alone):
            is_new = not made.isdisjoint(steps_to(change.name))
            if change.kind == FOLDER and not (is_new or change.is_new_mode):
                continue  # it only leads to other changes
            changes[change.name] = (change.kind, change.digest, is_new or change.kind == REMOVED)
            if change.kind == TAIL:
                first_lines[change.name] = _first_line(change, given[change.name].size)
        seen = record.seen
        if not self._observed.is_complete:  # it may have read the inputs that it has replaced
            inputs = {*self._order.inputs, *self._order.times}
            for name in inputs.intersection(given).difference(first_lines):
                seen = seen | {name: Seen((), given[name].digest, is_read=True)}
        if is_alone:
            record = BLANK
            seen = {name: seen[name] for name in seen.keys() & changes.keys()}
        self._record = record._replace(
            seen=seen, changes=changes, claimed=claimed_in(originals), first_lines=first_lines
        )

    def packed(self) -> bytes:
        """Return the bytes of its last output, or else of its `Output.record`."""
        record = self._record
        row = packed_records([record]) if self._has_files or record != BLANK else b""
        if self._dependencies is not None:
            return packed_dependencies(self._dependencies, record.seen) + row
        if len(row) > RECORD_BYTES_MAX:  # its writes and misses may still matter to other tasks
            kept = {
                name: seen for name, seen in record.seen.items() if seen.is_missed or name in record.changes
            }
            row = packed_records([record._replace(seen=kept, has_more_reads=True)])
        return NO_DEPENDENCIES + row if 0 < len(row) <= RECORD_BYTES_MAX else b""

    def _dependencies_of(self, command: Command, process: ProgramProcess, begun: Begun) -> Dependencies:
        folder = self._context.folder
        node_home = self._context.writer.store.parent
        places = Places(command.folder, self._layout, node_home, os.get_exec_path(command.variables))
        arguments = (process.trace, self._observed, self._record.seen, begun, places)
        # With added folders, only the tracer knows where the run's paths have led.
        found = (
            folder.traced(dependencies_of, *arguments) if self._layout.top else dependencies_of(*arguments)
        )
        effect = process.trace.effect
        if effect and not found.obstacle:
            # A trace has only the first effect, so the use of the network may hide another.
            return found._replace(
                obstacle=NETWORK if effect == USES_NETWORK else HAS_EFFECT, uses_network=False
            )
        return found


def _first_line(change: Change, offset: int) -> bytes:
    """Return the first line that was added to a file at an offset."""
    size = min(change.size - offset, _LINE_BYTES_MAX)
    start = b"".join(change._replace(offset=offset, size=size).pieces())
    return start[: start.find(b"\n") + 1] or start
