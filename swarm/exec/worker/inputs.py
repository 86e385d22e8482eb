"""Keeping the state of each run in step with its inputs.

A run registers in the object table as a user of each input, and counts those that are missing. It is WAITING
until that count is zero, and then READY. The table only lists the runs that a change concerns, so
`Inputs.update_runs` must follow each change.

An input is replaced when its task has run again with another result. A READY run then waits again. A run that
an executor has is restarted if it reads the input from disk, and otherwise keeps its copy.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import BORROWED_STEP, NodeId
from swarm.exec.objects.table import ObjectTable
from swarm.exec.worker.dispatch import Dispatcher, reference_of
from swarm.exec.worker.reports import ExecCounts
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.states import Run, RunState


@final
class Inputs:
    """Moves runs between WAITING and READY; see the module's text."""

    def __init__(
        self, node_id: NodeId, runs: Runs, table: ObjectTable, dispatcher: Dispatcher, counts: ExecCounts
    ) -> None:
        self._node_id: Final = node_id
        self._runs: Final = runs
        self._table: Final = table
        self._dispatcher: Final = dispatcher
        self._counts: Final = counts

    def request(self, run: Run, now: float) -> None:
        """Request the inputs of a new run, which is ready at once if all are here."""
        for index in range(len(run.names)):
            if not self._request_one(run, index):
                run.missing_count += 1
        if run.missing_count == 0:
            self._dispatcher.make_ready(run)
        else:
            run.fetch_began = now

    def _request_one(self, run: Run, index: int) -> bool:
        """Request one input of a run; return whether it is here."""
        name = run.names[index]
        ref = reference_of(run, index)
        is_here = self._table.want(name, run.order, ref)
        if not is_here and ref.digest is None and not (ref.is_forwarded() or self._runs.makes(name)):
            self._counts.orphan += 1
            self._table.report_lost(name, self._node_id)
        if self._table.settled or self._table.displaced:
            self.update_runs()
        return is_here

    def release(self, run: Run) -> None:
        """Release the inputs of a run that has ended or was dropped."""
        for name in run.names:
            self._table.leave(name, run.order)
            if name[2] >= BORROWED_STEP:
                self._table.release(name)

    def update_runs(self) -> None:
        """Update the runs whose inputs have arrived, changed or disappeared since the last call."""
        table = self._table
        while table.settled or table.displaced:
            displaced = table.displaced
            settled = table.settled
            table.displaced = []
            table.settled = []
            was_on_disk = table.was_displaced_on_disk
            table.was_displaced_on_disk = False
            for order in displaced:
                run = self._runs.get(order)
                if run is not None:
                    self._on_replaced(run, was_on_disk)
            for order in settled:
                run = self._runs.live(order)
                run.missing_count -= 1
                if run.missing_count == 0 and run.state is RunState.WAITING:
                    self._dispatcher.make_ready(run)

    def _on_replaced(self, run: Run, was_on_disk: bool) -> None:
        """Handle an input of a run that has other content now, or none."""
        if run.state in (RunState.SENT, RunState.RUNNING) and was_on_disk:
            self._dispatcher.restart(run, "an input of its task changed")
        is_given = run.state in (RunState.SENT, RunState.RUNNING)
        for name in run.names:
            entry = self._table.find(name)
            if entry is None or run.order not in entry.users or run.order in entry.waiters:
                continue
            if entry.serves(entry.users[run.order]):
                continue
            if is_given:
                self._table.leave(name, run.order)
            elif self._table.wait_again(name, run.order):
                run.missing_count += 1
        if run.missing_count > 0 and run.state is RunState.READY:
            self._dispatcher.unready(run)
            run.state = RunState.WAITING
