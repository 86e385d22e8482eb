"""Choosing a schedule: several heuristics each make one, and the one that ends first wins.

No list heuristic is best on all graphs, and each is sometimes far worse than one machine alone, because a
task that finishes a little sooner elsewhere can cost its consumers minutes. So the strategies differ in the
order of tasks, in what they charge for transfers, and in how many of the best nodes they use, down to one.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.scheduler.placement.planning.list_scheduling import ListScheduler, Schedule
from swarm.scheduler.placement.planning.model import Host, Model, Work
from swarm.scheduler.placement.planning.orders import as_before, by_rank, chains_first, depth_first

BY_RANK: Final = 0
BY_RUN_TIME: Final = 1
"""By ranks that count no transfers."""
DEPTH_FIRST: Final = 2

EFFORT_PER_S: Final = 2_000.0
"""Effort that a search may take for each second of the job that it plans; see `effort_of`."""
GOOD_ENOUGH: Final = 1.005
"""A search ends with a schedule that is within so much of the lower bound."""
CHANGE_GAIN: Final = 0.98
"""A new schedule has to be so much shorter than the present one, for which inputs were fetched already."""
TRAFFIC_WEIGHT: Final = 0.02
"""Of schedules that end together, the one with the least traffic suffers the least from wrong estimates."""


@final
class Strategy:
    """How one schedule is made.

    Attributes:
        order: one of the constants above.
        share: of the nodes that it uses, the best ones, but at least `least`.
        is_near_data: whether the best nodes are those that have most of the inputs, not the strongest.
        fetch_charge, send_charge: see `ListScheduler`.
    """

    def __init__(
        self,
        order: int,
        share: float,
        least: int,
        fetch_charge: float,
        send_charge: float,
        is_near_data: bool,
    ) -> None:
        self.order: Final = order
        self.share: Final = share
        self.least: Final = least
        self.fetch_charge: Final = fetch_charge
        self.send_charge: Final = send_charge
        self.is_near_data: Final = is_near_data


STRATEGIES: Final = [
    Strategy(BY_RANK, 1.0, 1, 1.0, 1.0, False),
    Strategy(BY_RANK, 0.0, 1, 0.0, 0.0, False),
    Strategy(DEPTH_FIRST, 0.0, 2, 1.0, 1.0, False),
    Strategy(BY_RUN_TIME, 1.0, 1, 0.0, 0.0, False),
    Strategy(DEPTH_FIRST, 1.0, 1, 1.0, 1.0, False),
    Strategy(BY_RANK, 0.25, 2, 1.0, 1.0, False),
    Strategy(BY_RANK, 0.0, 1, 0.0, 0.0, True),
    Strategy(BY_RUN_TIME, 1.0, 1, 1.0, 0.0, False),
    Strategy(BY_RANK, 0.5, 2, 0.0, 1.0, False),
    Strategy(BY_RANK, 1.0, 1, 4.0, 4.0, False),
    Strategy(BY_RANK, 1.0, 1, 0.0, 0.0, False),
    Strategy(DEPTH_FIRST, 1.0, 1, 0.0, 0.0, False),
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
        orders = _Orders(model)
        bound_s = _lower_bound_s(model, orders.hosts)
        self.effort = effort_of(model)
        best = orders.schedule(STRATEGIES[self._best])
        first = self._best
        for _ in range(len(STRATEGIES) if model.items else 0):
            number = self._next
            allowed = min(effort_max, EFFORT_PER_S * best.makespan_s)
            if self.effort + effort_of(model) > allowed or best.makespan_s <= GOOD_ENOUGH * bound_s:
                break
            self._next = (number + 1) % len(STRATEGIES)
            if number != first:
                self.effort += effort_of(model)
                schedule = orders.schedule(STRATEGIES[number])
                if _score_s(model, schedule) < _score_s(model, best):
                    best, self._best = schedule, number
        if not model.items and first != 0:
            best, self._best = orders.schedule(STRATEGIES[0]), 0
        if model.items and model.is_whole and all([work.previous >= 0 for work in model.works]):
            kept = ListScheduler(model, orders.hosts, 0.0, 0.0, False).run(as_before(model), True)
            if CHANGE_GAIN * _score_s(model, kept) <= _score_s(model, best):
                return kept
        return best


@final
class _Orders:
    """The orders of a model's nodes and works, each made when a strategy first needs it."""

    def __init__(self, model: Model) -> None:
        self._model: Final = model
        for host in model.hosts:
            host.held_bytes = 0.0
        for item in model.items:
            copy = item.copies
            while copy is not None:
                copy.host.held_bytes += item.size_bytes
                copy = copy.others
        self.hosts: Final = sorted([host for host in model.hosts if host.slots > 0], key=_by_strength)
        self._near_data: Final = sorted(self.hosts, key=_by_data)
        self._works: Final[dict[int, list[Work]]] = {}

    def schedule(self, strategy: Strategy) -> Schedule:
        """Return the schedule that a strategy makes."""
        model = self._model
        count = max(strategy.least, round(strategy.share * len(self.hosts)))
        hosts = (self._near_data if strategy.is_near_data else self.hosts)[:count]
        scheduler = ListScheduler(
            model, hosts, strategy.fetch_charge, strategy.send_charge, not model.is_whole
        )
        return scheduler.run(self._order(strategy.order), False)

    def _order(self, order: int) -> list[Work]:
        if order not in self._works:
            hosts = self.hosts
            speed = math.fsum([host.slots * host.speed for host in hosts]) / math.fsum(
                [host.slots for host in hosts]
            )
            byte_s = len(hosts) / math.fsum([host.up_bytes_s for host in hosts])
            works = by_rank(self._model, speed, 0.0 if order == BY_RUN_TIME else byte_s)
            works = chains_first(works, sum([host.slots for host in hosts]))
            self._works[order] = depth_first(works) if order == DEPTH_FIRST else works
        return self._works[order]


def _lower_bound_s(model: Model, hosts: list[Host]) -> float:
    """Return the longest path on the fastest node, without transfers."""
    speed = max([host.speed for host in hosts])
    longest_s = 0.0
    for work in model.works:
        start_s = work.ready_s
        for parent in work.parents:
            start_s = max(start_s, parent.end_s)
        work.end_s = start_s + work.duration_s / speed
        longest_s = max(longest_s, work.end_s + model.doubt * work.duration_s / speed + work.tail_s)
    return longest_s


def _score_s(model: Model, schedule: Schedule) -> float:
    return schedule.makespan_s + TRAFFIC_WEIGHT * schedule.link_s / len(model.hosts)


def _by_strength(host: Host) -> tuple[float, float, float]:
    return (-host.slots * host.speed / (1.0 + host.reluctance), -host.held_bytes, -host.up_bytes_s)


def _by_data(host: Host) -> float:
    return -host.held_bytes
