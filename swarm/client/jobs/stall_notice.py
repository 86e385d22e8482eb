"""Telling whoever has submitted a job, or follows it, why it stands still."""

from __future__ import annotations

import time
from typing import Final, final

from swarm.client.specs.sendable import readable
from swarm.client.stderr import say

STALL_S: Final = 3.0
"""How long a job must stand still for the same reason before that is told."""
_CERTAIN: Final = "waiting: a quorum of"
"""Begins a reason that is told at once."""


@final
class Standstill:
    """Says on stderr why one job stands still; to be looked at about every second.

    Attributes:
        sourceless: names a function of the job that has no source text, "" for none; the mesh knows only that
            a task wants this Python.
    """

    def __init__(self) -> None:
        self.sourceless = ""
        self._reason = self._told = ""
        self._since = time.monotonic()

    def look(self, reason: str) -> None:
        """Take why the job stands still, "" when it does not; tell that once, if it has for long enough."""
        now = time.monotonic()
        if reason != self._reason:
            self._reason, self._since = reason, now
        if reason and reason != self._told and (now - self._since >= STALL_S or reason.startswith(_CERTAIN)):
            self._told = reason
            say(f"swarm: {readable(reason)}\n")
            if self.sourceless and "Python" in reason:
                cure = "define it in a file, in the syntax of Python 3.11, for it to run on any node"
                say(f"swarm: {self.sourceless} has no source text that other Pythons can take; {cure}\n")
