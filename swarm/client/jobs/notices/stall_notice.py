"""Telling whoever has submitted a job, or follows it, why it stands still."""

from __future__ import annotations

import time
from typing import Final, final

from swarm.client.console.stderr import say
from swarm.client.specs.sendable import readable

STALL_S: Final = 3.0
"""How long a job must stand still for the same reason before that is told."""


@final
class Standstill:
    """Says on stderr why one job stands still; to be looked at about every second."""

    def __init__(self) -> None:
        self._reason = self._told = ""
        self._since = time.monotonic()

    def look(self, reason: str) -> None:
        """Take why the job stands still, "" when it does not; tell that once, if it has for long enough."""
        now = time.monotonic()
        if reason != self._reason:
            self._reason, self._since = reason, now
        if reason and reason != self._told and now - self._since >= STALL_S:
            self._told = reason
            say(f"swarm: {readable(reason)}\n")
