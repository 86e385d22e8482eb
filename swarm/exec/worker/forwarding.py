"""Outputs that go to other nodes as soon as they are made, and those that come from them.

The leader may give out a task whose input another node has, or has yet to make, and orders that node to
*forward* it (`swarm.scheduler.placement.planning.forwarding`). Small values travel in messages, and stored
ones on a stream of their own. Nothing depends on their arrival: a run that waits for `PATIENCE_S` is given
back, and its next attempt fetches its inputs.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import DropObject, Effect, ForwardObject, Message
from swarm.core.ids import NodeId, ObjectName
from swarm.core.timers import Timers
from swarm.exec.objects.table import FetchState, ObjectTable
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.states import Run, RunState
from swarm.wire.batches import cut_rows
from swarm.wire.facts import Output
from swarm.wire.messages import OBJECT_FORWARDED

TIMER_FORWARDED: Final = 6
PATIENCE_S: Final = 1.5
"""Several times as long as the work that the leader queues on a node."""
SIZE_MAX: Final = 64 * 1024 * 1024
"""A value that turns out so large is left to a fetch."""


@final
class Forwarding:
    """Both ends of it on one node."""

    def __init__(self, runs: Runs, table: ObjectTable, timers: Timers, effects: list[Effect]) -> None:
        self._runs: Final = runs
        self._table: Final = table
        self._timers: Final = timers
        self._effects: Final = effects
        self._rows: Final[dict[NodeId, list[object]]] = {}
        self._unreported: list[ObjectName] = []

    # Sending

    def order(self, name: ObjectName, target: NodeId) -> None:
        """Forward an output to a node, now or when a run of this node has made it."""
        maker = self._runs.maker_of(name)
        if maker is None:
            self._send(name, target)
        else:
            maker.forwards.append((name[2], target))

    def send_outputs(self, run: Run) -> None:
        """Forward what was ordered of a run whose outputs have just entered the table."""
        for output, target in run.forwards:
            self._send((run.assignment.job, run.assignment.task, output), target)

    def _send(self, name: ObjectName, target: NodeId) -> None:
        entry = self._table.find(name)
        if entry is None or not entry.is_present or entry.has_layer or entry.size > SIZE_MAX:
            return
        if entry.data is None:
            self._effects.append(ForwardObject(name, entry.digest, entry.size, entry.encoding, target, []))
        else:
            row: list[object] = [name[0], name[1], name[2], entry.size, entry.encoding, entry.data]
            self._rows.setdefault(target, []).append(row)

    def flush(self) -> None:
        """Append the messages with the small values of this batch of inputs."""
        for target, rows in self._rows.items():
            self._effects.extend([Message(target, OBJECT_FORWARDED, [batch]) for batch in cut_rows(rows)])
        self._rows.clear()

    # Receiving

    def note_admitted(self, run: Run, now: float) -> None:
        """Take a new run that has asked for its inputs."""
        for ref in run.assignment.inputs if run.missing_count else []:
            if ref.is_forwarded():
                self._watch(now)

    def take(self, name: ObjectName, output: Output, now: float) -> None:
        """Take a value that has come, perhaps before the order of its reader; without data it is a file."""
        entry = self._table.find(name)
        if self._runs.makes(name) or (entry is not None and entry.fetch is FetchState.FLYING):
            return
        if entry is None or not entry.is_present:
            self._table.store_copy(name, output)
            self._unreported.append(name)
            self._watch(now)
        elif output.data is None and entry.data is not None:
            self._effects.append(DropObject(name))

    def report(self) -> None:
        """Let the next report tell of the copies that have come."""
        self._table.copied.extend(self._unreported)
        self._unreported.clear()

    def _watch(self, since: float) -> None:
        """Have :meth:`overdue` called when something has waited long enough."""
        if not self._timers.is_set(TIMER_FORWARDED, b""):
            self._timers.set(TIMER_FORWARDED, b"", since + PATIENCE_S)

    def overdue(self, now: float) -> list[Run]:
        """Return the runs that have waited too long for a forwarded value."""
        self.report()
        late: list[Run] = []
        since = math.inf
        for run in self._runs.all():
            if run.state is not RunState.WAITING or not self._awaits_other_node(run):
                continue
            if run.fetch_began + PATIENCE_S <= now:
                late.append(run)
            else:
                since = min(since, run.fetch_began)
        if since < math.inf:
            self._watch(since)
        return late

    def _awaits_other_node(self, run: Run) -> bool:
        for ref in run.assignment.inputs:
            entry = self._table.find((run.assignment.job, ref.task, ref.output))
            if ref.is_forwarded() and entry is not None and run.order in entry.waiters:
                return True
        return False
