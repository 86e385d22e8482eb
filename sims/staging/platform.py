"""The hosts and links of a scenario as policies are told of them, in either model."""

from __future__ import annotations

from functools import partial
from typing import Final, final

from sims.lab.scheduling.problem import Problem, Worker
from sims.network.presets import preset
from sims.scenario.model import Scenario
from sims.workload.graph import TaskGraph


@final
class Platform:
    """The machines of a scenario.

    Attributes:
        topology: where the hosts are.
        workers: the hosts that have cores, by their numbers.
        starting: the numbers of those that start by themselves.
    """

    def __init__(self, scenario: Scenario) -> None:
        self._scenario: Final = scenario
        self.topology: Final = scenario.topology() or preset(scenario.network.topology, scenario.nodes)
        rate = scenario.network.bandwidth_bytes_s
        hosts = [(group, spec) for group in scenario.groups() for spec in group.specs(str(scenario.seed))]
        self.workers: Final = {
            number: Worker(
                name=spec.name,
                cpus=spec.cores,
                speed=spec.speed,
                up_bytes_s=self.topology.up_bytes_s[number] or rate,
                down_bytes_s=self.topology.down_bytes_s[number] or rate,
            )
            for number, (_, spec) in enumerate(hosts)
            if spec.cores > 0
        }
        self.starting: Final = [number for number in self.workers if hosts[number][0].start_s >= 0]

    def problem(self, graph: TaskGraph, hosts: list[int]) -> Problem:
        """Return the problem of running a graph on some of the `workers`."""
        settings = self._scenario.policy
        return Problem(
            graph=graph,
            workers=[self.workers[host] for host in hosts],
            network=settings.network or self._scenario.network.sharing,
            imode=settings.imode,
            least_gap_s=settings.least_gap_s,
            delay_s=settings.delay_s,
            links_bytes_s=self.topology.links_bytes_s,
            links_between=partial(self._links_between, hosts),
        )

    def _links_between(self, hosts: list[int], source: int, target: int) -> list[int]:
        way = self.topology.way(hosts[source], hosts[target])
        return [] if way is None else way.links
