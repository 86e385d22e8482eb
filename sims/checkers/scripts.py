"""S15 and E7: the attempts of a submitted script do each other no harm, and leave no work behind."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.checkers.frames import read_intents
from sims.mesh.host import Host

STOP_S: Final = 15.0
"""For how long a task may run for nobody in a mesh to which nothing is done."""


class ScriptChecker(Checker):
    """S15 no attempt of a script sees its job cancelled or failed before an attempt has succeeded.

    E7 no task runs for nobody: a script's job stops once the attempts that live have other jobs, or the
    script has succeeded. In the end each such job has ended.

    Attributes:
        scripts: the script of each job that an attempt has submitted.
        used: by script, the job that each living attempt waits for; b"" for one that has yet to choose.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self.scripts: Final[dict[bytes, bytes]] = {}
        self.used: Final[dict[bytes, list[bytes]]] = {}
        self._succeeded: Final[dict[bytes, bool]] = {}
        self._unused_since: Final[dict[bytes, float]] = {}

    def on_success(self, script: bytes) -> None:
        """Record that an attempt of a script has succeeded."""
        self._succeeded[script] = True

    def on_broken(self, host: Host, job: bytes, state: str) -> None:
        """Judge that an attempt has seen its job end badly."""
        if self.scripts[job] not in self._succeeded:
            self.fail("S15", f"the script on {self.name(host)} finds its job {job.hex()[:6]} {state}")

    def look(self, now: float) -> None:
        for job, script in self.scripts.items():
            used = self.used.get(script, [])
            is_wanted = job in used or b"" in used or not (used or script in self._succeeded)
            if is_wanted or not self._is_quiet():
                self._unused_since[job] = now
            elif now - self._unused_since.setdefault(job, now) > STOP_S:
                self._judge_stopped(job)

    def _is_quiet(self) -> bool:
        is_steady = all([self.truth.is_steady(host.index, 1.0) for host in self.cluster.hosts])
        return is_steady and self.truth.is_net_quiet(1.0)

    def _judge_stopped(self, job: bytes) -> None:
        for host in self.cluster.hosts:
            for executor in host.executors.values():
                if host.node is not None and executor.queue and executor.queue[0].job == job:
                    self.fail("E7", f"{self.name(host)} runs a task of job {job.hex()[:6]} for nobody")

    def judge_ends(self, core: list[Host], ended: list[bytes]) -> None:
        """Demand that every job of the scripts that have ended has ended too, if the core keeps it."""
        for job in [job for job, script in self.scripts.items() if script in ended]:
            is_kept = any([host.disk.row("parts", job + bytes(4)) is not None for host in core])
            intents = [read_intents(row) for host in core if (row := host.disk.row("intents", job))]
            is_forgotten = any([host.disk.row("tombs", job) is not None for host in core])
            if is_kept and not is_forgotten and not any([row[2] for row in intents]):
                self.fail("E7", f"job {job.hex()[:6]} outlives its script")
