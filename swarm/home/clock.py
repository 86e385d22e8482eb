"""The clock of a node: seconds that go on while the machine sleeps, and never go back.

Liveness, beats and leases must count suspended time, which ``time.monotonic`` does not on Linux.
:class:`Watch` turns a raw clock into the `now` that the node sees, and tells when so much time has passed
at once that whatever was believed about the others is stale.

Sources: clock_gettime(2) of Linux on CLOCK_BOOTTIME, and clock_gettime(3) of macOS, whose CLOCK_MONOTONIC_RAW
counts sleep (that of Linux does not); Burrows, "The Chubby Lock Service" (2006), §2.8: whose
own clock says that a lease may be over trusts nothing that rested on it until it has asked again.
"""

from __future__ import annotations

import sys
import time
from typing import Final, Protocol

STALL_S: Final = 3.0
"""A loop that saw nothing for so long was stopped, or the machine slept; above the longest election lease."""

BUSY_SHARE: Final = 0.05
"""A loop that had this share of a core meanwhile was computing, however slowly, and was not stopped."""

SLEEP_S: Final = 0.5
"""Suspended time that counts as a sleep; well above the noise between two readings of two clocks."""

_COMPUTED_EVERY_S: Final = 0.05
"""Reading the processor time is a system call, and the clock is read for every input."""


class Clock(Protocol):
    """A source of time; replaced by tests."""

    def now(self) -> float:
        """Return seconds since some fixed moment, suspended time included."""
        ...

    def suspended_s(self) -> float:
        """Return how long the machine has been suspended since that moment, roughly; never falls."""
        ...

    def computed_s(self) -> float:
        """Return the processor time that this process has used."""
        ...


class SystemClock:
    """CLOCK_BOOTTIME on Linux, on macOS its like; elsewhere (BSD) ``time.monotonic``."""

    def __init__(self) -> None:
        name = "CLOCK_MONOTONIC_RAW" if sys.platform == "darwin" else "CLOCK_BOOTTIME"
        self._boottime = getattr(time, name, None)

    def now(self) -> float:
        """Return seconds since boot, suspended time included."""
        return time.monotonic() if self._boottime is None else time.clock_gettime(self._boottime)

    def suspended_s(self) -> float:
        """Return how long the machine has been suspended since boot; 0 where that is not known."""
        return 0.0 if self._boottime is None else time.clock_gettime(self._boottime) - time.monotonic()

    def computed_s(self) -> float:
        """Return the processor time that this process has used."""
        return time.process_time()


class Watch:
    """Readings of a clock that never decrease, and the gaps between them.

    Must be read at least every second or so (the driver's longest wait), or it sees gaps where none are.

    Attributes:
        gap_count: gaps so far.
        slept_s: how much of the last one the machine was suspended, tasks and all.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last = clock.now()
        self._suspended = clock.suspended_s()
        self._computed = (self._last, clock.computed_s())  # when it was read, and the reading
        self.gap_count = 0
        self.slept_s = 0.0

    def read(self) -> tuple[float, float]:
        """Return (now, gap): gap is 0, or the seconds that passed unseen in a stall or a sleep."""
        now = self._clock.now()
        elapsed = now - self._last
        if elapsed < 0:
            return self._last, 0.0
        suspended = self._clock.suspended_s()
        slept = suspended - self._suspended
        self._last = now
        self._suspended = suspended
        is_stalled = False
        if now - self._computed[0] > _COMPUTED_EVERY_S:
            before, self._computed = self._computed[1], (now, self._clock.computed_s())
            is_stalled = elapsed > STALL_S and self._computed[1] - before < BUSY_SHARE * elapsed
        if is_stalled or slept > SLEEP_S:
            self.gap_count += 1
            self.slept_s = min(slept, elapsed) if slept > SLEEP_S else 0.0
            return now, max(elapsed, slept)
        return now, 0.0

    def restart(self) -> None:
        """Begin here: what passed since the last reading is no gap."""
        self._last = max(self._last, self._clock.now())
        self._suspended = self._clock.suspended_s()
