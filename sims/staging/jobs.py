"""The jobs of a scenario: clients submit them at their times, and follow them to their end."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple, final

from sims.client import SimulatedClient
from sims.cluster import Cluster
from sims.lab.scheduling.problem import told_graph
from sims.recording.rows import NEVER, Event, JobRun
from sims.recording.tasks import AddedTasks, TaskRecorder
from sims.scenario.model import Scenario, graph_of
from sims.scenario.parts import Workload
from sims.scenario.policy import SWARM
from sims.scenario.toml_lines import Path
from sims.staging.agenda import Agenda
from sims.staging.platform import Platform
from sims.staging.submission import submitted_from
from sims.workload.convert import job_part_of_graph
from sims.workload.graph import TaskGraph
from sims.workload.noise import with_noise
from swarm.core.rng import Rng

POLL_S: Final = 0.05


class PlannedJob(NamedTuple):
    """A job that will be submitted.

    Attributes:
        name: of the job.
        base: its graph, without noise.
        time_s: when.
        workload: that it belongs to.
        turn: which one of the workload it is, from 0.
        noise_seed: of its noise.
    """

    name: str
    base: TaskGraph
    time_s: float
    workload: Workload
    turn: int
    noise_seed: str

    def graph(self) -> TaskGraph:
        """Return its graph with noise on the run times."""
        return with_noise(self.base, self.workload.noise, self.noise_seed)

    def task_count(self) -> int:
        """Return the number of its tasks, without the one that is added for `inputs_at`."""
        return len(self.base) - bool(self.base.inputs_at)


@final
class _Job:
    """One job and its client."""

    def __init__(self, plan: PlannedJob) -> None:
        self.plan: Final = plan
        self.client: SimulatedClient | None = None
        self.submitted_s = NEVER
        self.accepted_s = NEVER
        self.ended_s = NEVER
        self.last_s = NEVER


@final
class Jobs:
    """Submits jobs and follows them.

    Args:
        cluster: where.
        scenario: whose workloads.
        agenda: where arrivals are noted.
        tasks: learns which job is which.
        choose: returns hosts for a word of a scenario (`Actor.choose`).

    Attributes:
        events: rows for the trace since they were taken last.
    """

    def __init__(
        self,
        cluster: Cluster,
        scenario: Scenario,
        agenda: Agenda,
        tasks: TaskRecorder,
        choose: Callable[[str, Rng], list[int]],
    ) -> None:
        self._cluster: Final = cluster
        self._scenario: Final = scenario
        self._agenda: Final = agenda
        self._tasks: Final = tasks
        self._choose: Final = choose
        self._jobs: Final[list[_Job]] = []
        self._following: dict[int, _Job] = {}
        self._is_polling = False
        self._to_come = 0
        self.events: list[Event] = []

    def plan(self) -> None:
        """Note all arrivals in the agenda; those after the end of the run do not happen."""
        for number, plan in enumerate(planned_jobs(self._scenario)):
            self._jobs.append(_Job(plan))
            if plan.time_s <= self._scenario.seconds:
                self._to_come += 1
                self._agenda.note(plan.time_s, partial(self._submit, number))

    def are_over(self) -> bool:
        """Return whether all jobs came and ended."""
        return not self._to_come and not self._following

    def count_reached(self, progress: float) -> int:
        """Return how many jobs were submitted, and have had at least a share of their tasks succeed."""
        count = 0
        for number, job in enumerate(self._jobs):
            if job.submitted_s != NEVER:
                count += self._tasks.done_count(number) / max(1, job.plan.task_count()) >= progress
        return count

    def count_ended(self) -> int:
        """Return how many clients have heard of the end of their jobs."""
        return len([job for job in self._jobs if job.ended_s != NEVER])

    def find(self, job: bytes) -> tuple[int, PlannedJob]:
        """Return the number and the plan of a job that was submitted."""
        number = self._tasks.numbers[job]
        return number, self._jobs[number].plan

    def file_task_count(self, job: bytes) -> int:
        """Return how many of a submitted job's first tasks make its input files."""
        added = self._tasks.added.get(self._tasks.numbers[job])
        return 0 if added is None else added.count

    def rows(self) -> list[JobRun]:
        """Return all jobs, in the order of the workloads and of their arrival."""
        found: list[JobRun] = []
        for number, job in enumerate(self._jobs):
            client = job.client
            counts = [0, 0, 0, 0] if client is None else client.counts
            added = self._tasks.added.get(number, AddedTasks(0))
            found.append(
                JobRun(
                    job.plan.name,
                    job.plan.task_count(),
                    job.submitted_s,
                    job.accepted_s,
                    job.ended_s,
                    self._tasks.last_s(number) if job.ended_s == NEVER else job.last_s,
                    "" if client is None else ("refused" if client.refused else client.state),
                    "" if client is None else (client.refused or client.reason),
                    max(0, counts[1] - min(added.count, added.attempts)),
                    counts[2],
                    0 if client is None else max(0, client.attempts - added.attempts),
                )
            )
        return found

    def _submit(self, number: int, now: float) -> None:
        self._to_come -= 1
        job = self._jobs[number]
        rng = Rng(f"{self._scenario.seed}:client:{number}")
        hosts = self._choose(job.plan.workload.at, rng)
        running = [host for host in hosts if self._cluster.hosts[host].node is not None]
        candidates = running or hosts or [0]
        attached = candidates[job.plan.turn % len(candidates)]
        graph, policy = job.plan.graph().with_files_apart(), self._scenario.policy
        part = job_part_of_graph(
            graph, told=told_graph(graph, policy.imode) if policy.placement == SWARM else None
        )
        rest = None
        if client := job.plan.workload.client:
            part, rest = submitted_from(self._cluster.hosts[attached], graph, part, client == "map")
        job.client = SimulatedClient(
            self._cluster, f"{self._scenario.seed}:job:{number}", part, attached, rest
        )
        if graph.host_durations_s:
            platform = Platform(self._scenario)
            for task, row in enumerate(platform.factors(graph, list(platform.workers))):
                for host, factor in zip(platform.workers, row, strict=True):
                    self._cluster.hosts[host].factors[job.client.job, task] = factor
        job.submitted_s = now
        self._tasks.numbers[job.client.job] = number
        if graph.inputs_at:
            self._tasks.added[number] = AddedTasks(graph.file_task_count())
        self._following[number] = job
        self.events.append(Event(now, attached, "job_submitted", -1, 0, f"job {number} {job.plan.name}"))
        job.client.poll()
        if not self._is_polling:
            self._is_polling = True
            self._agenda.note(now + POLL_S, self._poll)

    def _poll(self, now: float) -> None:
        for number, job in list(self._following.items()):
            client = job.client
            assert client is not None, "a job that is followed has a client"
            client.poll()
            if client.accepted and job.accepted_s == NEVER:
                job.accepted_s = now
            if client.is_final() or client.refused:
                job.ended_s = now
                job.last_s = self._tasks.last_s(number)  # behind a partition its tasks may still run
                del self._following[number]
                client.close()
                text = f"job {number} {client.state or 'refused'}"
                self.events.append(Event(now, client.attached, "job_ended", -1, 0, text))
        self._is_polling = bool(self._following)
        if self._following:
            self._agenda.note(now + POLL_S, self._poll)


def planned_jobs(scenario: Scenario) -> list[PlannedJob]:
    """Return every job of a scenario. All follows from the seed: placements are compared on the same jobs."""
    found: list[PlannedJob] = []
    for place, workload in enumerate(scenario.workloads):
        path: Path = ("workload", place) if len(scenario.workloads) > 1 else ("workload",)
        graph = graph_of(workload, path)
        if workload.inputs_at:
            graph = graph.with_inputs_at(workload.inputs_at)
        times = workload.arrivals.times(Rng(f"{scenario.seed}:arrivals:{place}"))
        for turn, time_s in enumerate(times):
            seed = f"{scenario.seed}:{place}:{turn}"
            found.append(PlannedJob(workload.name or graph.name, graph, time_s, workload, turn, seed))
    return found
