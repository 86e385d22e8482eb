"""A predicted time, and what limits it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

LIMITS: Final = {
    "cores": "computing, which more or faster machines shorten",
    "serial": "serial parts, which no node shortens",
    "short": "maps that end too soon for nodes to help; they need more or longer calls",
    "local": "calls that had to stay on this computer, as the run said",
    "size": "the number of calls that the program runs at once; `--workers all` lifts a pool's size",
    "link": "moving data; use a faster link, or compute more for each byte",
    "tasks": "too few tasks that can run at once; split the long ones",
    "overhead": "starting nodes, handing out work and waiting for the last tasks",
}


@dataclass(frozen=True)
class Prediction:
    """The result for one set of machines.

    Attributes:
        parts_s: the seconds that each key of `LIMITS` accounts for.
        loads_s: by host, its work as seconds in which all its cores are busy.
        packages_s: what a first run takes longer, because added machines start later and lack the packages.
    """

    parts_s: dict[str, float]
    loads_s: dict[str, float]
    packages_s: float = 0.0

    @property
    def seconds(self) -> float:
        """The whole time."""
        return sum(self.parts_s.values())

    @property
    def limit(self) -> str:
        """The largest part."""
        return max(self.parts_s, key=self.parts_s.__getitem__)


def split(seconds: float, bounds_s: dict[str, float]) -> dict[str, float]:
    """Give a time to the largest of its lower bounds, and call the rest overhead."""
    cause = max(bounds_s, key=bounds_s.__getitem__)
    return {cause: min(bounds_s[cause], seconds), "overhead": max(seconds - bounds_s[cause], 0.0)}
