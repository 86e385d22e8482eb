"""The jobs of a scenario in the ideal model: a policy places, and only run times and bandwidths count."""

from __future__ import annotations

from itertools import pairwise
from typing import Final, final

from sims.lab.scheduling.ideal import IdealRun
from sims.lab.scheduling.policies import make_policy
from sims.recording.rows import Event, JobRun, TaskRun
from sims.recording.tasks import with_lanes
from sims.scenario.mesh import HostNames
from sims.scenario.model import Scenario
from sims.scenario.parts import MESH
from sims.staging.jobs import PlannedJob, planned_jobs
from sims.staging.platform import Platform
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
        self._platform: Final = Platform(scenario)
        self._topology: Final = self._platform.topology
        self._hosts: Final = self._platform.starting
        if not self._hosts:
            raise ConfigError("no host ever starts that has cores; give one a start_s of at least 0")
        self._check_ways()
        self.tasks: list[TaskRun] = []
        self.jobs: list[JobRun] = []
        self.seconds = 0.0
        self.counts: Final = {"downloads": 0, "moved_bytes": 0, "decisions": 0}

    def run(self) -> bool:
        """Run all jobs; return False if two overlap, so that both were given the same cores.

        Raises:
            PolicyError: the policy cannot be loaded, or decided something impossible.
        """
        for number, plan in enumerate(planned_jobs(self._scenario)):
            self._run(number, plan)
        self.tasks = with_lanes(self.tasks)
        spans_s = sorted([(job.submitted_s, job.ended_s) for job in self.jobs])
        return all([before[1] <= after[0] for before, after in pairwise(spans_s)])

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
        problem = self._platform.problem(graph, self._hosts)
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
