"""Choosing a schedule: several heuristics each make one, and the one that ends first wins.

No list heuristic is best on all graphs, and each is sometimes far worse than one machine alone, because a
task that finishes a little sooner elsewhere can cost its consumers minutes. So the strategies differ in what
they charge for transfers, and in how many of the best nodes they use, down to one.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.scheduler.placement.planning.list_scheduling import ListScheduler, Schedule
from swarm.scheduler.placement.planning.model import Host, Model, Work
from swarm.scheduler.placement.planning.orders import by_rank, chains_first

EFFORT_PER_S: Final = 2_000.0
"""Effort that a search may take for each second of the job that it plans; see `effort_of`."""


@final
class Strategy:
    """How one schedule is made.

    Attributes:
        share: of the nodes that it uses, the best ones, but at least `least`.
        fetch_charge, send_charge: see `ListScheduler`.
    """

    def __init__(self, share: float, least: int, fetch_charge: float, send_charge: float) -> None:
        self.share: Final = share
        self.least: Final = least
        self.fetch_charge: Final = fetch_charge
        self.send_charge: Final = send_charge


STRATEGIES: Final = [
    Strategy(1.0, 1, 1.0, 1.0),
    Strategy(0.0, 1, 0.0, 0.0),
    Strategy(1.0, 1, 16.0, 2.0),
    Strategy(0.0, 2, 1.0, 1.0),
    Strategy(1.0, 1, 0.0, 0.0),
    Strategy(0.25, 2, 1.0, 1.0),
    Strategy(1.0, 1, 1.0, 0.0),
    Strategy(0.5, 2, 0.0, 1.0),
    Strategy(1.0, 1, 4.0, 4.0),
    Strategy(1.0, 1, 4.0, 0.0),
]
"""Those first that add the most to the ones before them."""


def effort_of(model: Model) -> float:
    """Return what one schedule of a model costs; the unit is the planning of one task with few inputs."""
    return len(model.works) + model.edge_count / 4


@final
class Search:
    """The searches for one job; each begins with the strategy that won last, and goes on where that ended.

    Attributes:
        effort: what the last one took.
    """

    def __init__(self) -> None:
        self._best = 0
        self._next = 0
        self.effort = 0.0

    def run(self, model: Model, effort_max: float) -> Schedule:
        """Return the best schedule of a model with some works that is found with so much effort."""
        hosts = _best_first(model)
        slots = math.fsum([host.slots for host in hosts])
        speed = math.fsum([host.slots * host.speed for host in hosts]) / slots
        byte_s = len(hosts) / math.fsum([host.up_bytes_s for host in hosts])
        order = chains_first(by_rank(model, speed, byte_s), slots)
        self.effort = effort_of(model)
        first = self._best = self._best if model.items else 0
        best = _schedule(model, order, hosts, STRATEGIES[first])
        for _ in range(len(STRATEGIES) if model.items else 0):
            number = self._next
            if self.effort + effort_of(model) > min(effort_max, EFFORT_PER_S * best.makespan_s):
                break
            self._next = (number + 1) % len(STRATEGIES)
            if number != first:
                self.effort += effort_of(model)
                schedule = _schedule(model, order, hosts, STRATEGIES[number])
                if schedule.cost_s < best.cost_s:
                    best, self._best = schedule, number
        return best


def _schedule(model: Model, order: list[Work], hosts: list[Host], strategy: Strategy) -> Schedule:
    used = hosts[: max(strategy.least, round(strategy.share * len(hosts)))]
    return ListScheduler(model, used, strategy.fetch_charge, strategy.send_charge).run(order)


def _best_first(model: Model) -> list[Host]:
    """Return the nodes that run tasks: the strongest first, then those that have most of the inputs."""
    for item in model.items:
        for number in item.copies:
            model.hosts[number].held_bytes += item.size_bytes
    return sorted([host for host in model.hosts if host.slots > 0], key=_by_strength)


def _by_strength(host: Host) -> tuple[float, float, float]:
    return (-host.slots * host.speed / (1.0 + host.reluctance), -host.held_bytes, -host.up_bytes_s)
