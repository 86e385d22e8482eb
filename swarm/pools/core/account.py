"""Who has done a program's work, and how much time that has saved."""

from __future__ import annotations

from collections import defaultdict
from typing import Final, final

from swarm.pools.core.estimates import Costs

ROUND_MIN_S: Final = 0.25
"""Nodes cannot shorten a round that takes less."""
_SAMPLE_MIN: Final = 5
_SAMPLE_SHARE: Final = 0.05


@final
class Tally:
    """The calls of one function that have taken effect, and their seconds."""

    def __init__(self) -> None:
        self.local_count = self.remote_count = 0
        self.local_s = self.cpu_s = self.remote_s = 0.0


@final
class Account:
    """The totals of a program. A *round* lasts while a pool has unfinished calls.

    Attributes:
        costs: by function.
        nodes: those whose calls have counted.
        local_s, remote_s: the work on either side, both in seconds of a local worker.
        rounds_s: the duration of the past rounds that were long enough for nodes.
        spent_s: this computer's CPU time for offloading.
        is_estimated: whether enough calls ran here to tell what the others would have taken.
    """

    def __init__(self, cores: int) -> None:
        self.cores: Final = cores
        self.costs: defaultdict[str, Costs] = defaultdict(Costs)
        self.nodes: set[str] = set()
        self.local_s = self.remote_s = self.rounds_s = self.spent_s = self._saved_s = 0.0
        self.is_estimated = True

    def add_round(self, seconds: float, workers: int, tallies: dict[str, Tally]) -> None:
        """Add a round that could have kept so many local workers busy."""
        work_s = cpu_s = 0.0
        for name, one in tallies.items():
            local, count = self.costs[name].local, one.local_count + one.remote_count
            call_s = one.local_s / one.local_count if one.local_count else local.value
            remote_s = one.remote_count * call_s or one.remote_s
            self.is_estimated &= local.count >= min(_SAMPLE_MIN, _SAMPLE_SHARE * one.remote_count)
            self.local_s, self.remote_s = self.local_s + one.local_s, self.remote_s + remote_s
            work_s += one.local_s + remote_s
            cpu_s += one.cpu_s * count / max(one.local_count, 1)
        if any([one.remote_count for one in tallies.values()]):
            self._saved_s += max(work_s / workers, cpu_s / self.cores) - seconds
        self.rounds_s += seconds if seconds >= ROUND_MIN_S else 0.0

    def gain(self, seconds: float) -> float:
        """Return the estimated time on this computer alone over the program's real time."""
        # The local calls were measured while they shared the processor with the offloading.
        slowdown = min(self.spent_s / self.cores / seconds, 0.5)
        return max(seconds + self._saved_s, 0.0) * (1 - slowdown) / seconds
