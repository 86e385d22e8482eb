"""L9: no step of a node grows with the jobs that it knows."""

from __future__ import annotations

from sims.checkers.base import Checker
from sims.mesh.host import Host


class StepChecker(Checker):
    """L9 no step keeps a node busy for so long that its followers would elect another leader."""

    def on_long_step(self, host: Host, seconds: float, now: float) -> None:
        if seconds >= host.settings.election.election_timeout_s:
            self.fail("L9", f"{self.name(host)} computes for {seconds:.1f} s in one step")
