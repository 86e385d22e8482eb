"""What the record of a node means for the work that it gets.

As in BOINC's adaptive replication, a node is *trusted* after ten valid results in a row. After `n` of them,
one in `n` of its results is checked where the quorum is adaptive. Unchecked results do not count as valid.

A node with an invalid result is *suspected*: it is quarantined, so it gets tasks without a quorum only if no
other node fits. It gets one run with a quorum after each pause, which doubles with every strike
(`swarm.scheduler.placement.redundancy`). Valid results halve its strikes. So that a mesh which no longer
validates anything gets the node back, they are also forgiven after some time without an invalid result.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.quarantine import Quarantine
from swarm.scheduler.term import Part, Term
from swarm.scheduler.validation.credit import claim
from swarm.scheduler.validation.ledger import Ledger
from swarm.scheduler.workers import Worker
from swarm.wire.facts import Completion, digest_of

STRIKES_MAX: Final = 7
PAUSE_S: Final = 1.0
"""Between the runs of a node with one strike."""
FORGIVEN_S: Final = 3600.0


@final
class Reputation(Part):
    """Scores results, and tells placement which nodes are trusted or suspected."""

    def __init__(self, term: Term, ledger: Ledger, dispatcher: Dispatcher, quarantine: Quarantine) -> None:
        super().__init__(term)
        self._ledger: Final = ledger
        self._dispatcher: Final = dispatcher
        self._quarantine: Final = quarantine
        self._forgiven_at: Final[dict[NodeId, float]] = {}

    def trusts(self, job: JobId, task: int, node: NodeId) -> bool:
        """Return whether a result may count unchecked; the sample is a function of its names."""
        record = self._ledger.find(node)
        drawn = int.from_bytes(digest_of(job + task.to_bytes(4, "big") + node)[:6], "big")
        return record.is_trusted() and drawn % record.streak != 0

    def score(self, node: NodeId, is_valid: bool, now: float) -> None:
        """Record a result that was checked."""
        record = self._ledger.change(node, now)
        if is_valid:
            record.valid, record.streak, record.strikes = (
                record.valid + 1,
                record.streak + 1,
                record.strikes // 2,
            )
        else:
            record.invalid, record.streak = record.invalid + 1, 0
            record.strikes = min(record.strikes + 1, STRIKES_MAX)
            self._forgiven_at.pop(node, None)
        worker = self._dispatcher.workers.get(node)
        if worker is not None:
            self._apply(worker, now)

    def claim_of(self, run: Completion, cpus: float) -> float:
        """Return the credit that a run on so many cores claims; 0 if its node has gone, speed and all."""
        worker = self._dispatcher.workers.get(run.node)
        return 0.0 if worker is None else claim(run.duration_s, cpus, worker.speed)

    def grant(self, node: NodeId, amount: float, now: float, wall_offset_s: float) -> None:
        """Give a node the credit for one run."""
        if amount > 0.0:
            self._ledger.change(node, now).credit.grant(amount, now + wall_offset_s)

    def want_look(self, now: float) -> None:
        """Take that a node has reported, or records have come."""
        if self._ledger.records:
            self.due_at = now

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next; never while the leader collects."""
        return math.inf if self.term.is_collecting else self.due_at

    def handle_deadline(self, now: float) -> None:
        """Apply the records of all nodes, and forgive what is due."""
        for worker in self._dispatcher.workers.values():
            if self._forgiven_at.get(worker.node, math.inf) <= now:
                self._ledger.change(worker.node, now).strikes = 0
            self._apply(worker, now)

    def _apply(self, worker: Worker, now: float) -> None:
        record = self._ledger.find(worker.node)
        worker.is_trusted = record.is_trusted()
        if record.strikes:
            self.due_at = min(self.due_at, self._forgiven_at.setdefault(worker.node, now + FORGIVEN_S))
        else:
            self._forgiven_at.pop(worker.node, None)
        if not worker.has_reported:
            return  # it gets no orders
        if record.strikes:
            pause_s = PAUSE_S * 2.0 ** (min(record.strikes, STRIKES_MAX) - 1)
            if pause_s > worker.suspect_pause_s:
                worker.probe_at = now + pause_s
            reason = f"wrong results: {record.invalid} of {record.valid + record.invalid} checked"
            self._quarantine.suspect(worker, reason, pause_s, self._dispatcher)
        elif worker.suspect_pause_s:
            self._quarantine.acquit(worker)
