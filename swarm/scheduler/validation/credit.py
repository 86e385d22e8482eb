"""Credit for finished runs, by BOINC's formulas: claims, the grant of a quorum, and the recent average."""

from __future__ import annotations

import math
from typing import Final, final

DAY_S: Final = 86_400.0
CREDIT_PER_OPERATION: Final = 200.0 / (1e9 * DAY_S)
"""A day at 1 GFLOPS earns 200."""
OPERATIONS_PER_S: Final = 1e9
"""What a core of speed 1.0 counts as."""
HALF_LIFE_S: Final = 7 * DAY_S

_RECENT_PER_CREDIT: Final = math.log(2.0) * DAY_S / HALF_LIFE_S
"""With it, earning the same every day makes the recent average approach that amount."""


def claim(duration_s: float, cpus: float, speed: float) -> float:
    """Return what a run claims that held so many cores of a node of this speed; 0 for a senseless one."""
    claimed = duration_s * cpus * speed * OPERATIONS_PER_S * CREDIT_PER_OPERATION
    return claimed if 0.0 < claimed < math.inf else 0.0


def low_average(claims: list[float]) -> float:
    """Return the mean of the claims, each weighted by the sum of the others: a high one counts for little."""
    total, weighted = 0.0, 0.0
    for one in claims:
        total += one
    if len(claims) < 2 or total == 0.0:
        return total
    for one in claims:
        weighted += one * (total - one)
    return weighted / ((len(claims) - 1) * total)


@final
class Credit:
    """What one node has earned.

    Attributes:
        total: all of it.
        recent: credit a day, on average, at `granted_at`.
        granted_at: Unix time of the last grant.
        runs: how many grants there were.
    """

    def __init__(self) -> None:
        self.total, self.recent, self.granted_at = 0.0, 0.0, 0.0
        self.runs = 0

    def recent_at(self, wall_s: float) -> float:
        """Return the recent average at a Unix time; a clock that is behind makes it no larger."""
        return self.recent * math.exp(min(0.0, self.granted_at - wall_s) * _RECENT_PER_CREDIT / DAY_S)

    def grant(self, amount: float, wall_s: float) -> None:
        """Add the credit for one run, at a Unix time."""
        self.total += amount
        self.recent = self.recent_at(wall_s) + amount * _RECENT_PER_CREDIT
        self.granted_at = max(self.granted_at, wall_s)
        self.runs += 1

    def row(self, wall_s: float) -> dict[str, object]:
        """Return what `swarm nodes --json` shows as ``credit`` at a Unix time."""
        return {"total": self.total, "recent": self.recent_at(wall_s), "runs": self.runs}
