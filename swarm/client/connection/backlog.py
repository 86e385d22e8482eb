"""Back-pressure: a session has only as much unfinished work in the mesh as the nodes have memory for.

The rest waits in the client, whose `submit` blocks when too much does (`swarm.client.jobs.building.pending`).
A full backlog still lets one task through every second: those in the mesh may be waiting for a later one.
"""

from __future__ import annotations

from collections import deque
from typing import Final, final

from swarm.client.specs.parts import UNBOUNDED, Part

MEMORY_SHARE: Final = 0.25
"""Of a node's free memory: finished tasks stay until the next checkpoint, and there may be other sessions."""
TRICKLE_S: Final = 1.0


@final
class Backlog:
    """The parts of one session whose tasks have not all ended, taking the oldest to end first."""

    def __init__(self) -> None:
        self._parts: Final[deque[tuple[int, int, int]]] = deque()  # tasks up to its end, its tasks, bytes
        self._count, self._bytes = 0, 0
        self._sent_at = 0.0

    def add(self, part: Part, now: float) -> None:
        """Take that a part was sent."""
        self._count += part.run_count
        self._bytes += part.weight
        self._parts.append((self._count, part.run_count, part.weight))
        self._sent_at = now

    def room(self, ended_count: int, memory_free: int, now: float) -> int:
        """Return the weight that the next part may have, 0 when none may be sent now.

        Args:
            ended_count: how many tasks of the session have ended.
            memory_free: bytes, as the attached node says; 0 when it does not.
            now: seconds.
        """
        while self._parts and self._parts[0][0] <= ended_count:
            self._bytes -= self._parts.popleft()[2]
        if not memory_free:
            return UNBOUNDED
        taken, limit = self._bytes, int(MEMORY_SHARE * memory_free)
        if self._parts:
            end, count, weight = self._parts[0]
            taken -= weight * max(0, ended_count - (end - count)) // max(count, 1)
        if taken <= limit * 7 // 8:  # else each task that ends would be followed by a part of one
            return max(limit - taken, 1)
        return 1 if now - self._sent_at >= TRICKLE_S else 0
