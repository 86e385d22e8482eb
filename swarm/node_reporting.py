"""A node that tells its leader what it does: when asked, and in batches as things happen."""

from __future__ import annotations

from typing import Final

from swarm.core.effects import Message
from swarm.core.ids import JobId, NodeId
from swarm.core.rng import Rng
from swarm.node_company import TIMER_REPORT, NodeCompany
from swarm.node_config import NodeConfig
from swarm.node_reports import give_back, inventory_body, report_rows
from swarm.wire.messages import INVENTORY

REPORT_PAUSE_S: Final = 0.003
"""How long a node that has more work gathers reports: a chain then costs a message every few hops."""


class NodeReporting(NodeCompany):
    """A node among its members, and its reports; the arguments are those of `NodeCompany`."""

    def __init__(self, config: NodeConfig, rows: list[tuple[str, bytes, bytes]], rng: Rng) -> None:
        super().__init__(config, rows, rng)
        self._reported_at = -REPORT_PAUSE_S

    def _report(self, leader: NodeId, request: int, known: dict[JobId, bytes]) -> None:
        # What has not started goes back: where its inputs are to come from, another leader decided.
        self._own.extend(give_back(self.exec, leader, self.election.ballot(), self._now))
        self._tell(leader)  # What has ended is not in the inventory, and would be given out again.
        self.records.offer(leader, known)
        self._own.extend(self.records.take_effects())
        # A leader that believed this node dead has forgotten who watches here, and waits for the inventory.
        self.gateway.say_watches()
        self._own.extend(self.gateway.take_effects())
        self._own.append(Message(leader, INVENTORY, inventory_body(self.exec, request, self._now)))

    def _send_reports(self) -> None:
        """Tell the leader what happened here: at once, or with the next batch while there is more to do."""
        leader = self.election.leader()
        if not leader:
            return
        due = self._reported_at + REPORT_PAUSE_S
        if self._now < due and len(self.exec.attempts) > 0:
            if not self._timers.is_set(TIMER_REPORT, b""):
                self._timers.set(TIMER_REPORT, b"", due)
            return
        if self.exec.may_report:
            self._tell(leader)

    def _tell(self, leader: NodeId) -> None:
        self.exec.printed.follow(self.election.ballot())
        reports = self.exec.take_reports()
        if reports.is_empty():
            return
        self._reported_at = self._now
        self._reported = self.election.stamp()
        if leader != self._me:
            for job, completion in reports.completions:
                self.records.add_completion(job, completion)
        for kind, rows in report_rows(self.exec, reports):
            self._own.append(Message(leader, kind, [rows]))
