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
        workers: the hosts that have cores or input files, by their numbers.
        starting: the numbers of those that start by themselves.
    """

    def __init__(self, scenario: Scenario) -> None:
        self._scenario: Final = scenario
        self.topology: Final = scenario.topology() or preset(scenario.network.topology, scenario.nodes)
        rate = scenario.network.bandwidth_bytes_s
        groups = [group for group in scenario.groups() for _ in group.host_names()]
        self.workers: Final = {
            number: Worker(
                name=spec.name,
                cpus=spec.cores,
                speed=spec.speed,
                up_bytes_s=self.topology.up_bytes_s[number] or rate,
                down_bytes_s=self.topology.down_bytes_s[number] or rate,
            )
            for number, spec in enumerate(scenario.specs())
            if spec.cores > 0
        }
        self._groups: Final = [group.name for group in groups]
        self.starting: Final = [number for number in self.workers if groups[number].start_s >= 0]

    def problem(self, graph: TaskGraph, hosts: list[int]) -> Problem:
        """Return the problem of running a graph on some of the `workers`; its unfinished tasks fit them."""
        settings = self._scenario.policy
        return Problem(
            graph=graph.narrowed(max([self.workers[host].cpus for host in hosts])),
            workers=[self.workers[host] for host in hosts],
            network=settings.network or self._scenario.network.sharing,
            factors=self.factors(graph, hosts),
            imode=settings.imode,
            least_gap_s=settings.least_gap_s,
            delay_s=settings.delay_s,
            links_bytes_s=self.topology.links_bytes_s,
            links_between=partial(self._links_between, hosts),
        )

    def factors(self, graph: TaskGraph, hosts: list[int]) -> list[list[float]]:
        """Return the factors on run times, by task and host, that give a graph's `host_durations_s`."""
        rows = [[1.0] * len(hosts) for _ in range(len(graph))] if graph.host_durations_s else []
        for task, times_s in graph.host_durations_s.items():
            for place, host in enumerate(hosts):
                worker = self.workers[host]
                time_s = times_s.get(worker.name, times_s.get(self._groups[host]))
                if time_s is not None and graph.durations_s[task]:
                    rows[task][place] = time_s * worker.speed / graph.durations_s[task]
        return rows

    def _links_between(self, hosts: list[int], source: int, target: int) -> list[int]:
        return self.topology.links(hosts[source], hosts[target])
