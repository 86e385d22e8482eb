"""How much text of one run is passed on: much at once, and a little for ever.

So a service that runs for weeks stays readable, and one that floods costs its node next to nothing.
"""

from __future__ import annotations

from typing import Final, final

REFILL_S: Final = 60.0
"""How often a run that prints gets more room, in seconds."""
REFILLS: Final = 16
"""How many of these fill an empty room."""


@final
class TextRoom:
    """The room of one run, full at first.

    Args:
        bytes_max: what may be passed on at once, >= 0; a sixteenth of it comes back each minute.
        now: when the run printed first.

    Attributes:
        is_cut: whether some of the last text was not passed on; kept by who passes it on.
    """

    __slots__ = ("_bytes_max", "_left", "_since", "is_cut")

    def __init__(self, bytes_max: int, now: float) -> None:
        self._bytes_max: Final = bytes_max
        self._left = bytes_max
        self._since = now
        self.is_cut = False

    def take(self, size: int, now: float) -> int:
        """Return how many of `size` bytes may be passed on."""
        refills = int((now - self._since) / REFILL_S)
        if refills > 0:
            self._since += refills * REFILL_S
            self._left = min(self._bytes_max, self._left + refills * -(-self._bytes_max // REFILLS))
        kept = min(size, self._left)
        self._left -= kept
        return kept
