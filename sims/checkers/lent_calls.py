"""S14: the client of a session is the replica of the calls that it lends."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.client import SimulatedClient


class LentCallChecker(Checker):
    """S14 a result of a lent call that its client has received never changes, even if every run differs.

    That holds whichever nodes stop, all at once too; S8 then demands that later tasks have used this result.
    It is judged until the network is troubled, since both sides of a partition may have one (P3).
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self.clients: Final[list[tuple[SimulatedClient, list[int]]]] = []
        self._read: Final[dict[tuple[bytes, int], bytes]] = {}

    def look(self, now: float) -> None:
        for client, tasks in [] if self.truth.net_troubled_at else self.clients:
            for task in tasks:
                outputs = client.results[task].outputs if task in client.results else None
                if outputs is None:
                    continue
                key, digest = (client.job, task), outputs[0].digest
                if self._read.get(key, digest) != digest:
                    self.fail(
                        "S14", f"task {task} of job {client.job.hex()[:6]} was read with another result"
                    )
                if outputs[0].data is not None:
                    self._read[key] = digest
