"""Parts that are written while the node goes on: only their confirmation waits for the disk.

A durable `Persist` holds back all that the node says after it, results and orders too. The further parts of
a job that is kept here are followed by a `Sync` instead, and count as kept once that is answered.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.wire.job_part import JobPart
from swarm.wire.lent_calls import lent_bytes
from swarm.wire.orders import REFERRED_BYTES_MIN


@final
class UnsyncedPart:
    """A part that waits for the disk, and who asked for it: another node, or NO_NODE for the gateway."""

    def __init__(
        self, asker: NodeId, request: int, job: JobId, number: int, blob: bytes, part: JobPart
    ) -> None:
        self.asker: Final = asker
        self.request: Final = request
        self.job: Final = job
        self.number: Final = number
        self.blob: Final = blob
        self.part: Final = part


@final
class WriteBehind:
    """The parts of one node that wait for the disk, by the number of their sync."""

    def __init__(self) -> None:
        self._waiting: Final[dict[int, list[UnsyncedPart]]] = {}
        self._next, self._synced = 1, 0

    def add(self, unsynced: UnsyncedPart) -> int:
        """Let a part wait for the next sync, and return its number."""
        self._waiting.setdefault(self._next, []).append(unsynced)
        return self._next

    def take_sync(self) -> int:
        """Return the number of the sync to ask for now, 0 when none is needed."""
        if self._next not in self._waiting:
            return 0
        self._next += 1
        return self._next - 1

    def is_synced(self, sync: int) -> bool:
        """Return whether a sync has ended; 0 stands for none."""
        return 0 < sync <= self._synced

    def on_synced(self, sync: int) -> list[UnsyncedPart]:
        """Take that a sync has ended, and so all before it; return the parts that waited for them."""
        ended: list[UnsyncedPart] = []
        while self._synced < sync:
            self._synced += 1
            ended.extend(self._waiting.pop(self._synced))
        return ended


def is_plain(number: int, parts_total: int, part: JobPart) -> bool:
    """Return whether a part is nothing but more tasks of a job that has begun."""
    return number > 0 and not parts_total and part.checkpoint is None and not part.stored_objects()


def has_large_payloads(blob: bytes, part: JobPart) -> bool:
    """Return whether the tasks of a part are, on average, too large to be sent to a node twice."""
    return len(blob) + lent_bytes(part) >= REFERRED_BYTES_MIN * max(len(part.tasks), 1)
