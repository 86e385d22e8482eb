"""The jobs of a scenario in the ideal model: a policy places, and only run times and bandwidths count."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from typing import Final, final

from sims.recording.rows import NEVER, Event, JobRun, TaskRun, Uptime
from sims.recording.tasks import with_lanes
from sims.scenario.mesh import HostNames
from sims.scenario.model import Scenario
from sims.scenario.parts import MESH
from sims.staging.availability import DOWN, NOTICED, UP, Change, host_changes
from sims.staging.ideal_job import IdealJob
from sims.staging.jobs import PlannedJob, planned_jobs
from sims.staging.platform import Platform
from swarm.core.errors import ConfigError


@final
class IdealStage:
    """Runs every job by itself, each from its arrival on. With faults, jobs queue.

    The run ends with the last job. Only with faults, or with watts until a time, does `time.seconds` count.

    Args:
        scenario: with a policy.
        on_progress: called now and then with the virtual time.

    Attributes:
        tasks, jobs: what happened.
        running: attempts that the time limit cut off.
        seconds: when the run ended.
        counts: downloads, bytes moved, decisions.
    """

    def __init__(self, scenario: Scenario, on_progress: Callable[[float], None] | None = None) -> None:
        self._scenario: Final = scenario
        self._platform: Final = Platform(scenario)
        self._topology: Final = self._platform.topology
        self._on_progress: Final = on_progress
        self._shown_s = 0.0
        # Energies can be compared only over equal times, in which hosts idle on after the last job.
        is_metered = scenario.end == "time" and any(group.watts()[1] for group in scenario.groups())
        self._limit_s: Final = scenario.seconds if scenario.faults or is_metered else math.inf
        self._changes: Final = host_changes(scenario) if scenario.faults else _starts(scenario)
        self._to_come: Final = deque(one for one in self._changes if one.host in self._platform.workers)
        self._states: Final[dict[int, str]] = {}
        self._hosts: Final = sorted({one.host for one in self._to_come})
        if not self._hosts:
            raise ConfigError("no host ever starts that has cores; give one a start_s of at least 0")
        self._check_ways()
        self.tasks: list[TaskRun] = []
        self.running: list[TaskRun] = []
        self.jobs: list[JobRun] = []
        self.seconds = 0.0
        self.counts: Final = {"downloads": 0, "moved_bytes": 0, "decisions": 0}

    def run(self) -> bool:
        """Run all jobs; return False if two overlap in a scenario without faults.

        Raises:
            PolicyError: the policy cannot be loaded, or decided something impossible.
        """
        rows: dict[int, JobRun] = {}
        for number, plan in sorted(enumerate(planned_jobs(self._scenario)), key=lambda one: one[1].time_s):
            if plan.time_s < self.seconds and not self._scenario.faults:
                return False
            rows[number] = self._run(number, plan)
        self.jobs = [rows[number] for number in sorted(rows)]
        self.tasks = with_lanes(self.tasks)
        if self._limit_s < math.inf and self._scenario.end == "time":
            self.seconds = self._limit_s
        return True

    def uptimes(self) -> list[Uptime]:
        """Return when hosts were up."""
        since_s: dict[int, float] = {}
        found: list[Uptime] = []
        for time_s, host, kind in [one for one in self._changes if one.time_s <= self.seconds]:
            if kind == UP:
                since_s[host] = time_s
            elif kind == DOWN:
                found.append(Uptime(host, since_s.pop(host), time_s))
        return found + [Uptime(host, time_s, NEVER) for host, time_s in since_s.items()]

    def rows(self) -> list[Event]:
        """Return the rows of the trace, by time."""
        found: list[Event] = []
        for run in self.tasks:
            detail = f"{run.name} job {run.job} task {run.task} attempt {run.attempt} from {run.begin_s:.6f}"
            found.append(Event(run.end_s, run.host, f"task_{run.how}", -1, 0, detail))
        return sorted(found)

    def _run(self, number: int, plan: PlannedJob) -> JobRun:
        scenario, count, now = self._scenario, plan.task_count(), max(plan.time_s, self.seconds)
        came_s = plan.time_s if plan.time_s <= self._limit_s else NEVER
        row = JobRun(plan.name, count, came_s, came_s, NEVER, NEVER, "", "", 0, 0, 0)
        if now >= self._limit_s:
            return row
        job = IdealJob(
            self._platform, scenario.policy.placement, plan.graph(), number, scenario.seed, plan.time_s
        )
        self._change_hosts(job, now, True)
        while not (is_done := job.run_until(now := self._next_change_s())) and self._to_come:
            self._change_hosts(job, now, False)
        job.end(now)
        for run in job.runs:
            (self.running if run.how == "cut off" else self.tasks).append(run)
        for name, value in job.counts.items():
            self.counts[name] += value
        if not is_done:
            if now == math.inf:
                raise ConfigError(
                    f"{plan.name} needs the cores or inputs of a host that never starts; set its start_s"
                )
            self.seconds = now
            done = len({run.task for run in job.runs if run.how == "done"})
            return row._replace(state="running", done=done, attempts=len(job.runs))
        self.seconds = end_s = max([run.end_s for run in job.runs])
        return row._replace(ended_s=end_s, last_s=end_s, state="done", done=count, attempts=len(job.runs))

    def _next_change_s(self) -> float:
        return self._to_come[0].time_s if self._to_come else self._limit_s

    def _change_hosts(self, job: IdealJob, now: float, is_news: bool) -> None:
        """Apply the changes up to a time, and replan if one of them shows."""
        while self._to_come and self._to_come[0].time_s <= now:
            _, host, kind = self._to_come.popleft()
            self._states[host] = kind
            if kind == DOWN:
                job.fail(host, now)
            else:
                is_news = True
        if is_news:
            hosts = sorted([host for host, kind in self._states.items() if kind != NOTICED])
            job.replan(hosts, [host for host in hosts if self._states[host] == DOWN], now)
        if self._on_progress is not None and now - self._shown_s > self._limit_s / 200:
            self._shown_s = now
            self._on_progress(now)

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


def _starts(scenario: Scenario) -> list[Change]:
    """Return the starts in a scenario without faults, where every job finds all hosts up."""
    starts_s = [group.start_s for group in scenario.groups() for _ in group.host_names()]
    first_s = min([plan.time_s for plan in planned_jobs(scenario)], default=0.0)
    return sorted([Change(min(at_s, first_s), host, UP) for host, at_s in enumerate(starts_s) if at_s >= 0])
