"""The jobs of a scenario in the ideal model: a policy places, and only run times and bandwidths count."""

from __future__ import annotations

from typing import Final, final

from sims.lab.scheduling.ideal import IdealRun
from sims.lab.scheduling.policies import make_policy
from sims.lab.scheduling.problem import Problem, Worker
from sims.network.presets import preset
from sims.network.topology import Topology
from sims.recording.rows import Event, JobRun, TaskRun
from sims.recording.tasks import with_lanes
from sims.scenario.mesh import HostNames
from sims.scenario.model import Scenario
from sims.scenario.parts import MESH
from sims.staging.jobs import PlannedJob, planned_jobs
from swarm.core.errors import ConfigError


@final
class IdealStage:
    """Runs every job by itself, each from its arrival on.

    Args:
        scenario: with a policy.

    Attributes:
        tasks, jobs: what happened.
        seconds: when the last job ended.
        counts: downloads, bytes moved, decisions.
    """

    def __init__(self, scenario: Scenario) -> None:
        self._scenario: Final = scenario
        topology = scenario.topology()
        self._topology: Final = (
            preset(scenario.network.topology, scenario.nodes) if topology is None else topology
        )
        workers = workers_of(scenario, self._topology)
        self._hosts: Final = list(workers)
        self._workers: Final = list(workers.values())
        self._check_ways()
        self.tasks: list[TaskRun] = []
        self.jobs: list[JobRun] = []
        self.seconds = 0.0
        self.counts: Final = {"downloads": 0, "moved_bytes": 0, "decisions": 0}

    def run(self) -> None:
        """Run all jobs.

        Raises:
            PolicyError: the policy cannot be loaded, or decided something impossible.
        """
        for number, plan in enumerate(planned_jobs(self._scenario)):
            self._run(number, plan)
        self.tasks = with_lanes(self.tasks)

    def rows(self) -> list[Event]:
        """Return the rows of the trace, by time."""
        found: list[Event] = []
        for run in self.tasks:
            detail = f"{run.name} job {run.job} task {run.task} attempt 1 from {run.begin_s:.6f}"
            found.append(Event(run.end_s, run.host, "task_done", -1, 0, detail))
        return sorted(found)

    def _run(self, number: int, plan: PlannedJob) -> None:
        settings = self._scenario.policy
        graph = plan.graph()
        problem = Problem(
            graph=graph,
            workers=self._workers,
            network=settings.network or self._scenario.network.sharing,
            bandwidth_bytes_s=0.0,
            imode=settings.imode,
            least_gap_s=settings.least_gap_s,
            delay_s=settings.delay_s,
            links_bytes_s=self._topology.links_bytes_s,
            links_between=self._links_between,
        )
        policy = make_policy(settings.placement)
        result = IdealRun(problem, policy, f"{self._scenario.seed}:{number}", settings.placement).run()
        begin_s = plan.time_s
        for task in range(len(graph)):
            began_s, ended_s = begin_s + result.began_s[task], begin_s + result.ended_s[task]
            name = graph.task_names[task]
            host = self._hosts[result.workers[task]]
            self.tasks.append(TaskRun(number, task, 1, name, host, 0, began_s, ended_s, "done"))
        end_s = begin_s + result.makespan_s
        count = len(graph)
        self.jobs.append(
            JobRun(plan.name, count, begin_s, begin_s, end_s, end_s, "done", "", count, 0, count)
        )
        self.seconds = max(self.seconds, end_s)
        self.counts["downloads"] += result.downloads
        self.counts["moved_bytes"] += result.moved_bytes
        self.counts["decisions"] += result.decisions

    def _links_between(self, source: int, target: int) -> list[int]:
        way = self._topology.way(self._hosts[source], self._hosts[target])
        assert way is not None, "the ways were checked"
        return way.links

    def _check_ways(self) -> None:
        """Check that every host reaches every other one: it does when all reach the first and are reached."""
        first = self._hosts[0]
        for host in self._hosts[1:]:
            if self._topology.way(first, host) is None or self._topology.way(host, first) is None:
                names = HostNames(self._scenario.groups()).names
                raise ConfigError(
                    f"no way leads from {names[first]} to {names[host]} and back, which the ideal model "
                    f"needs; add one to the graph of the network, or place by {MESH!r}"
                )


def workers_of(scenario: Scenario, topology: Topology) -> dict[int, Worker]:
    """Return the hosts of a scenario that ever start as workers of the ideal model, by their numbers.

    Raises:
        ConfigError: a host has no cores, which no worker may have, or none starts.
    """
    rate = scenario.network.bandwidth_bytes_s
    found: dict[int, Worker] = {}
    number = 0
    for group in scenario.groups():
        for spec in group.specs(str(scenario.seed)):
            up = topology.up_bytes_s[number] or rate
            down = topology.down_bytes_s[number] or rate
            try:
                if group.start_s >= 0:
                    found[number] = Worker(
                        cpus=spec.cores, speed=spec.speed, up_bytes_s=up, down_bytes_s=down
                    )
            except ConfigError as error:
                raise ConfigError(f"host {spec.name}: {error}") from None
            number += 1
    if not found:
        raise ConfigError("no host ever starts, so none can run a task; give one a start_s of at least 0")
    return found
