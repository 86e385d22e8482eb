"""What leaders have recorded about each node. Every node has all records, also on its disk.

Only a leader changes a record, and raises its version when it does. It sends the changed ones to all nodes
every few seconds, and all of them to a node that reports; a node sends all of its own to a new leader. The
higher version wins, so a leader that dies loses its last seconds, and a partition the counts of one side.

A row is ``[node, version, valid, invalid, streak, strikes, credit, recent credit, granted at, runs]``.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Erase, Message, Persist
from swarm.core.errors import DecodeError
from swarm.core.ids import NODE_ID_SIZE, NodeId
from swarm.scheduler.validation.credit import Credit
from swarm.wire.codec import Body, body_of, pack, unpack_untrusted
from swarm.wire.messages import NODE_RECORDS

TABLE: Final = "ledger"
TELL_AFTER_S: Final = 2.0
TELL_AFTER_NODE_S: Final = 0.1
"""Changes are gathered for the first, or the second for each record: all rows go to all nodes."""
RECORDS_MAX: Final = 4096
"""Beyond so many, the record with the fewest changes is forgotten."""
TRUSTED_STREAK: Final = 10


@final
class NodeRecord:
    """The record of one node.

    Attributes:
        version: how often it was changed.
        valid, invalid: its results that agreed with an accepted one of another node, and that did not.
        streak: valid results since the last invalid one.
        strikes: grows with each invalid result and halves with each valid one; 0 for a node in good standing.
        credit: what it has contributed.
    """

    def __init__(self) -> None:
        self.version = 0
        self.valid = 0
        self.invalid = 0
        self.streak = 0
        self.strikes = 0
        self.credit: Final = Credit()

    def is_trusted(self) -> bool:
        """Return whether its results are only sampled where the quorum is adaptive."""
        return self.streak >= TRUSTED_STREAK

    def to_wire(self, node: NodeId) -> list[object]:
        """Return the layout described at the top of this module."""
        credit = self.credit
        earned: list[object] = [credit.total, credit.recent, credit.granted_at, credit.runs]
        return [node, self.version, self.valid, self.invalid, self.streak, self.strikes, *earned]

    def row(self) -> dict[str, object]:
        """Return what `swarm nodes --json` shows as ``record``."""
        standing = "suspected" if self.strikes else "trusted" if self.is_trusted() else "unproven"
        return {"valid": self.valid, "invalid": self.invalid, "streak": self.streak, "standing": standing}


def node_record_untrusted(row: object) -> tuple[NodeId, NodeRecord]:
    """Return the node and the record in a row; raises DecodeError."""
    body = body_of(row)
    node, record = body.take_id(NODE_ID_SIZE), NodeRecord()
    record.version, record.valid, record.invalid = body.take_int(), body.take_int(), body.take_int()
    record.streak, record.strikes = body.take_int(), body.take_index()
    if body.has_more():
        credit = record.credit
        credit.total, credit.recent = body.take_number(), body.take_number()
        credit.granted_at, credit.runs = body.take_number(), body.take_int()
    return (node, record)


@final
class Ledger:
    """The records of all nodes; see the module's text.

    Attributes:
        due_at: when `tell` is to be called.
        effects: for the owner to take and clear.
    """

    def __init__(self, effects: list[Effect] | None = None) -> None:
        self.records: Final[dict[NodeId, NodeRecord]] = {}
        self.due_at = math.inf
        self.effects: Final[list[Effect]] = [] if effects is None else effects
        self._changed: Final[dict[NodeId, bool]] = {}

    def restore(self, rows: list[tuple[str, bytes, bytes]]) -> None:
        """Take what an earlier run of this node persisted; rows that cannot be read are skipped."""
        for table, _, value in rows:
            if table == TABLE:
                try:
                    node, record = node_record_untrusted(unpack_untrusted(value))
                except DecodeError:
                    continue
                self.records[node] = record

    def find(self, node: NodeId) -> NodeRecord:
        """Return the record of a node, an empty one if it has none; it is only to be read."""
        return self.records.get(node) or NodeRecord()

    def change(self, node: NodeId, now: float) -> NodeRecord:
        """Return the record of a node for the leader to change."""
        record = self.records.get(node)
        if record is None:
            record = NodeRecord()
            self._put(node, record)
        record.version += 1
        self._tell_soon(node, now)
        return record

    def take(self, body: Body, is_leading: bool, now: float) -> None:
        """Take a NODE_RECORDS; a leader passes on what is news.

        Raises:
            DecodeError: a row is malformed; none was taken.
        """
        for node, record in [node_record_untrusted(row) for row in body.take_list()]:
            if record.version > self.find(node).version:
                self._put(node, record)
                self._persist(node)
                if is_leading:
                    self._tell_soon(node, now)

    def send_all(self, node: NodeId) -> None:
        """Send all records to a node, if there are any."""
        if self.records:
            rows: list[object] = [record.to_wire(one) for one, record in self.records.items()]
            self.effects.append(Message(node, NODE_RECORDS, [rows]))

    def tell(self, nodes: list[NodeId]) -> None:
        """Persist the records that have changed, and send them to these nodes."""
        changed = [node for node in self._changed if node in self.records]
        self._changed.clear()
        self.due_at = math.inf
        rows: list[object] = [self.records[node].to_wire(node) for node in changed]
        for node in changed:
            self._persist(node)
        for node in nodes if rows else []:
            self.effects.append(Message(node, NODE_RECORDS, [rows]))

    def _tell_soon(self, node: NodeId, now: float) -> None:
        self._changed[node] = True
        if self.due_at == math.inf:
            self.due_at = now + max(TELL_AFTER_S, TELL_AFTER_NODE_S * len(self.records))

    def _put(self, node: NodeId, record: NodeRecord) -> None:
        if node not in self.records and len(self.records) >= RECORDS_MAX:
            _, least = min([(known.version, one) for one, known in self.records.items()])
            del self.records[least]
            self.effects.append(Erase(TABLE, least))
        self.records[node] = record

    def _persist(self, node: NodeId) -> None:
        self.effects.append(Persist(TABLE, node, pack(self.records[node].to_wire(node)), False))
