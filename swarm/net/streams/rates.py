"""How fast the bytes of objects leave and enter this node: one limit each way for all transfers together.

A transfer moves a slice, then asks for the next one and waits for its turn. Slices are short: so transfers
share a limit about equally, the other end hears from each of them all the time, and a new limit soon holds.
While there is none, a transfer only looks whether that is still so.
"""

from __future__ import annotations

import math
from typing import Final, final

import trio

from swarm.core.errors import ConnectionLost

SLICE_S: Final = 0.1
"""How long one slice takes at the limit."""


@final
class RateLimit:
    """A token bucket that holds one slice; who takes more than is in it waits until that is paid.

    Attributes:
        bytes_s: bytes per second, 0 for any number. Threads read it, trio's thread alone changes it.
        is_closed: whether no byte may pass, so that transfers under way break off. Likewise.
    """

    def __init__(self) -> None:
        self.bytes_s = 0
        self.is_closed = False
        self._paid_at = -math.inf

    def change(self, bytes_s: int) -> None:
        """Hold another limit from now on; what was taken under the old one need not be paid any more."""
        if bytes_s != self.bytes_s:
            self.bytes_s = bytes_s
            self._paid_at = -math.inf

    def take(self, wanted: int, now: float) -> tuple[int, float]:
        """Return how many bytes may be moved, 1 to `wanted`, and after how many seconds; counts them.

        Args:
            wanted: bytes, > 0.
            now: seconds, never less than before.
        """
        assert self.bytes_s > 0, "without a limit nobody asks"
        size = min(wanted, max(int(self.bytes_s * SLICE_S), 1))
        begins_at = max(now, self._paid_at)
        self._paid_at = begins_at + size / self.bytes_s
        return size, begins_at - now


@final
class Rates:
    """What the owner of this node allows.

    Attributes:
        up, down: for bytes that leave, and that come.
    """

    def __init__(self) -> None:
        self.up: Final = RateLimit()
        self.down: Final = RateLimit()

    def change(self, up_bytes_s: int, down_bytes_s: int) -> None:
        """Hold other limits, 0 for none; also for transfers under way."""
        self.up.change(up_bytes_s)
        self.down.change(down_bytes_s)


@final
class Pace:
    """One transfer under a limit.

    Args:
        limit: shared with others.
    """

    __slots__ = ("_limit", "_room")

    def __init__(self, limit: RateLimit) -> None:
        self._limit = limit
        self._room = 0  # below 0: bytes that have moved already, but are not paid

    def room(self, wanted: int) -> int:
        """Return how many of the next bytes may be moved, 0 for none before `wait`; for any thread."""
        if self._limit.is_closed:
            return 0
        return min(wanted, max(self._room, 0)) if self._limit.bytes_s else wanted

    def note(self, moved: int) -> None:
        """Take that bytes have moved; from any thread, while nobody waits."""
        if self._limit.bytes_s:
            self._room -= moved

    def is_held(self, left: int) -> bool:
        """Return whether there is something to `wait` for."""
        return self._limit.bytes_s > 0 and self._room < min(left, 1)

    async def wait(self, left: int) -> None:
        """Wait until what has moved is paid and, unless `left` is 0, some of so many further bytes may.

        Raises:
            ConnectionLost: the limit is closed.
        """
        if left and self._limit.is_closed:
            raise ConnectionLost("the transfer was broken off, because the network costs money")
        while self.is_held(left):
            size, delay_s = self._limit.take(left - self._room, trio.current_time())
            self._room += size
            await trio.sleep(delay_s)
