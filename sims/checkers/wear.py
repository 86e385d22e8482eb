"""W1: what nodes write to their disks is in proportion to what they are given."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.mesh.host import Host
from swarm.core.effects import Effect, Persist

LOG_WRITES_MAX: Final = 5
"""A log is written once, and again for each gap that is filled and each time that its record comes back."""


class WearChecker(Checker):
    """W1 no run of a node writes logs many times over.

    Attributes:
        written: by host, the bytes of all rows so far.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self.written: Final = [0] * len(self.cluster.hosts)
        self._logged: Final = [0] * len(self.cluster.hosts)

    def on_boot(self, host: Host, now: float) -> None:
        self._logged[host.index] = 0

    def on_performed(self, host: Host, effect: Effect, now: float) -> None:
        if isinstance(effect, Persist):
            self.written[host.index] += len(effect.key) + len(effect.value)
            if effect.table == "logs":
                self._logged[host.index] += len(effect.value)
                logged, printed = self._logged[host.index], self.truth.printed_bytes
                if logged > LOG_WRITES_MAX * printed:
                    self.fail("W1", f"{self.name(host)} has written {logged} B for {printed} B of logs")
