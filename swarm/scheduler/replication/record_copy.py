"""A copy of a job's record on its way to a new keeper, or of what an old one lacks."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.job_facts import Holding

MESSAGE_BYTES: Final = 128
"""What a message takes besides its content, about."""


@final
class Copying:
    """First completions, then intents, then parts: who confirms a part has what came before it on disk.

    Attributes:
        job: whose record.
        node: who is to keep it.
        pages: of completions that are still to be sent.
        fact_count: completions that the node has once those have come, at least.
        patience_s: how long the node is waited for when all was sent, set by who begins it.
        confirm_by: when it is given up unless the node offers the job.
    """

    def __init__(
        self, job: JobId, node: NodeId, pages: list[int], parts: list[int], sources: list[NodeId]
    ) -> None:
        self.job: Final = job
        self.node: Final = node
        self.pages: Final = pages
        self._parts: Final = parts
        self._sources: Final = sources
        self.fact_count = 0
        self._part_at = 0
        self._are_intents_sent = False
        self.patience_s = self.confirm_by = 0.0

    def has_parts(self) -> bool:
        """Return whether parts are copied, and not completions only."""
        return len(self._parts) > 0

    def is_sent(self) -> bool:
        """Return whether everything was sent."""
        return self._are_intents_sent and self._part_at >= len(self._parts)

    def is_held(self, holding: Holding, known: dict[int, bytes]) -> bool:
        """Return whether a node that holds this has all parts that were copied and are still `known`."""
        for number in self._parts:
            if number not in holding.parts and number in known:
                return False
        return True

    def send_some(self, records: JobRecords) -> int:
        """Send the next piece; return about how many bytes that took, at least 1."""
        record = records.record(self.job)  # None if it was forgotten in this very step
        if self.pages:
            return records.send_page(self.node, self.job, self.pages.pop()) + MESSAGE_BYTES
        if not self._are_intents_sent:
            self._are_intents_sent = True
            if record is not None:
                records.send_intents(self.node, self.job)
            return MESSAGE_BYTES
        number = self._parts[self._part_at]
        self._part_at += 1
        if record is None or number not in record.parts:
            return MESSAGE_BYTES  # a checkpoint has replaced it meanwhile
        return records.send_copy(self.node, self.job, number, self._sources) + MESSAGE_BYTES
