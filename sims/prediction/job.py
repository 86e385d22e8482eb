"""Predicts the time of a job, on a simulated mesh of whole nodes."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, replace
from typing import Final

from sims.prediction.coarsening import coarsened
from sims.prediction.machines import Machines
from sims.prediction.result import Prediction, split
from sims.runs.running import run
from sims.scenario.model import Scenario, graph_of
from sims.scenario.parts import SiteLink
from sims.staging.submission import CLIENT
from swarm.core.errors import ConfigError

START_S: Final = 5.0
"""The mesh has a leader by then. A job arrives later by the time that it spent outside its tasks."""
SITES: Final = ("client", "nodes")
_SIMULATED_S: Final = 300.0
_TASK_MIN_S: Final = 0.2
"""A longer job is sped up, as long as its tasks dwarf the messages about them."""
_BAG_MIN: Final = 400
_TASKS_PER_CORE: Final = 20
"""A bag is merged into no fewer tasks, in all and for the slowest core."""


@dataclass(frozen=True)
class JobModel:
    """A scenario with one job."""

    scenario: Scenario

    def on(self, machines: Machines) -> Scenario:
        """Return the scenario with other machines; raises ScenarioError."""
        hosts = [replace(one, site=one.site or SITES[at > 0]) for at, one in enumerate(machines.hosts)]
        link = SiteLink(sites=SITES, bandwidth_bytes_s=machines.bytes_per_s)
        links = {SITES: link} | {
            one.sites: replace(one, bandwidth_bytes_s=machines.bytes_per_s) if one.sites == SITES else one
            for one in self.scenario.links
        }
        latency_s = max(machines.round_trip_s / 2, 1e-6)
        return replace(
            self.scenario,
            hosts=tuple(hosts),
            nodes=sum([one.count or 1 for one in hosts]),
            links=tuple([one for one in links.values() if set(one.sites) <= {host.site for host in hosts}]),
            network=replace(
                self.scenario.network, bandwidth_bytes_s=machines.bytes_per_s, latency_s=latency_s
            ),
        )

    def predict(self, machines: Machines) -> Prediction:
        """Return its time on some machines; ConfigError if it does not end there."""
        scenario = self.on(machines)
        (workload,) = scenario.workloads
        graph, hosts = graph_of(workload), [one for one in machines.hosts if one.cores]
        capacity = sum([one.speed * one.cores * (one.count or 1) for one in hosts])
        if not scenario.faults:  # a merged task would lose more work
            count = round(_TASKS_PER_CORE * capacity / min([one.speed for one in hosts]))
            graph = coarsened(graph, max(count, _BAG_MIN))
            scenario = replace(scenario, workloads=(replace(workload, graph=graph),))
        own_s = [
            one * (name != CLIENT) for name, one in zip(graph.task_names, graph.durations_s, strict=True)
        ]
        client_s = sum(graph.durations_s) - sum(own_s)
        bounds = {
            "cores": graph.work_s() / capacity,
            "tasks": graph.with_durations(own_s).critical_path_s() / max([one.speed for one in hosts]),
        }
        most = min((max(bounds.values()) + client_s) / _SIMULATED_S, sum(own_s) / len(own_s) / _TASK_MIN_S)
        factor, start_s = 1.0, workload.arrivals.start_s
        if not scenario.faults and not any([one.start_s for one in hosts]):  # those keep their times
            factor = max(most, 1.0)
            shorter = graph.with_durations([one / factor for one in graph.durations_s])
            arrivals = replace(workload.arrivals, start_s=min(start_s, START_S))
            scenario = self.on(replace(machines, bytes_per_s=min(machines.bytes_per_s * factor, 1e12)))
            scenario = replace(scenario, workloads=(replace(workload, graph=shorter, arrivals=arrivals),))
        outcome = run(scenario)
        if [job.state for job in outcome.jobs] != ["done"]:
            raise ConfigError(
                f"the scenario must finish one job within its {scenario.seconds:g} s; "
                "use faster machines, or write it with --out and examine it with `swarm sim run`"
            )
        bounds["link"] = outcome.counts.get("moved_bytes", 0) / machines.bytes_per_s
        parts = split(max(outcome.jobs[0].makespan_s() * factor - client_s, 0.0), bounds)
        cores = [(name, one.cores) for one in machines.hosts for name in one.host_names()]
        loads_s: defaultdict[str, float] = defaultdict(float)
        for task in outcome.tasks:
            name, available = cores[task.host]
            loads_s[name] += (task.end_s - task.begin_s) * factor * graph.cpus[task.task] / (available or 1)
        return Prediction(parts | {"serial": client_s + max(start_s - START_S, 0.0)}, dict(loads_s))
