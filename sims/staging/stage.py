"""A scenario set up on a simulated mesh, with everything that watches it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, final

from sims.cluster import Cluster
from sims.mesh.custom_node import CustomNode
from sims.mesh.observer import Observer
from sims.mesh.trace import Trace
from sims.network import Network
from sims.protocol.driver import install
from sims.recording.excuses import Excuses
from sims.recording.leaders import LeaderRecorder
from sims.recording.membership import MembershipRecorder
from sims.recording.rows import Event, Sample, Statistic, TaskRun
from sims.recording.tasks import TaskRecorder
from sims.recording.traffic import TrafficRecorder
from sims.scenario.mesh import HostNames
from sims.scenario.model import Scenario
from sims.scenario.parts import MESH
from sims.scenario.policy import SWARM
from sims.staging.acting import Actor
from sims.staging.agenda import Agenda
from sims.staging.jobs import Jobs
from sims.staging.placing import Placing
from sims.staging.triggers import Triggers
from swarm.core.rng import Rng

FAULT: Final = "fault"


@final
class Stage:
    """A scenario, ready to run.

    Args:
        scenario: what happens.
        keeps_rows: whether rows of the trace are kept, until they are taken.
        observers: further ones, told before the stage's own.

    Attributes:
        cluster: the mesh.
        actor: performs the faults.
        triggers: schedules those that follow events.
        membership, leaders, traffic, tasks, jobs: what is noted.
        samples: the whole mesh from time to time.
        statistics: of a user's protocol, at the same times.
    """

    def __init__(self, scenario: Scenario, keeps_rows: bool, observers: Sequence[Observer] = ()) -> None:
        self._scenario: Final = scenario
        self._keeps_rows: Final = keeps_rows
        self.cluster: Final = build_cluster(scenario, keeps_rows)
        count = len(self.cluster.hosts)
        names = HostNames(scenario.groups())
        excuses = Excuses(count)
        self._agenda: Final = Agenda()
        if is_custom := scenario.protocol.is_custom():
            install(self.cluster, scenario.protocol.load(), scenario.protocol.parameters)
        self.statistics: Final[list[Statistic]] = []
        self.membership: Final = MembershipRecorder(excuses, count if is_custom else 0, keeps_rows)
        self.leaders: Final = LeaderRecorder()
        self.traffic: Final = TrafficRecorder(count, scenario.seconds)
        self.tasks: Final = TaskRecorder()
        own: list[Observer] = [self.membership, self.leaders, self.traffic, self.tasks]
        self.cluster.observers.extend([*observers, *own])
        self.actor: Final = Actor(self.cluster, scenario, names, self._agenda, excuses)
        self.jobs: Final = Jobs(self.cluster, scenario, self._agenda, self.tasks, self.actor.choose)
        self.triggers: Final = Triggers(scenario, self._agenda, self.jobs, self.leaders, self.actor.schedule)
        if scenario.policy.placement not in (MESH, SWARM):
            self.cluster.observers.append(Placing(scenario, self.cluster, self.jobs))
        self.samples: Final[list[Sample]] = []
        self._on_sample: Callable[[float], None] | None = None
        self._samples_due = 0

    def run(self, on_sample: Callable[[float], None] | None = None) -> None:
        """Run to the end.

        Args:
            on_sample: called with the virtual time after each look at the mesh; may take rows.

        Raises:
            AssertionError: an invariant of a node or of the simulator broke.
        """
        self._on_sample = on_sample
        if self._scenario.formed:
            self.actor.form()
            self.membership.note_formed()
        self.actor.plan()
        self.jobs.plan()
        self.triggers.plan()
        self._agenda.note(0.0, self._sample)
        self._agenda.run(self.cluster, self._scenario.seconds, self._is_over)
        if self.samples[-1].time_s < self.cluster.engine.now:
            self._look(self.cluster.engine.now)

    def take_rows(self) -> list[Event]:
        """Return and forget the rows of the trace since the last call, by time."""
        # Of one time, causes come first: a fault before the end of the node that it kills.
        rows = self.actor.events
        self.actor.events = []
        # The mesh notes some faults itself; the actor has told them all.
        rows.extend([Event(*row) for row in self.cluster.trace.rows if row[2] != FAULT])
        self.cluster.trace.rows = []
        for recorder in (self.membership, self.leaders, self.tasks, self.jobs):
            rows.extend(recorder.events)
            recorder.events = []
        rows.sort(key=_time_of)
        return rows

    def running_tasks(self) -> list[TaskRun]:
        """Return the attempts that have not ended, as if they ended now."""
        now, numbers = self.cluster.engine.now, self.tasks.numbers
        return [
            TaskRun(
                numbers[one.job], one.task, one.attempt, one.name, host.index, 0, executor.begun_s, now, ""
            )
            for host in self.cluster.hosts
            for executor in host.executors.values()
            for one in executor.queue[:1]
        ]

    def _is_over(self) -> bool:
        return self._scenario.end == "jobs" and self.jobs.are_over()

    def _sample(self, now: float) -> None:
        self._look(now)
        if not self._keeps_rows:
            # Rows that nobody writes would only take memory.
            for recorder in (self.actor, self.membership, self.leaders, self.tasks, self.jobs):
                recorder.events = []
        self._samples_due += 1
        self._agenda.note(self._samples_due * self._scenario.sample_s, self._sample)

    def _look(self, now: float) -> None:
        leading = self.cluster.leaders()
        running = self.membership.running()
        following = 0
        if len(leading) == 1:
            node_id = self.cluster.hosts[leading[0]].node_id
            following = sum([host.leader() == node_id for host in self.cluster.hosts])
        for host in self.cluster.hosts:
            if isinstance(host.node, CustomNode):
                self.statistics.extend(
                    Statistic(now, host.index, *one) for one in host.node.driver.sample().items()
                )
        self.samples.append(
            Sample(
                now,
                running,
                self.membership.share(),
                self.membership.suspects(),
                len(leading),
                following / running if running else 0.0,
            )
        )
        if self._on_sample is not None:
            self._on_sample(now)


def build_cluster(scenario: Scenario, keeps_rows: bool = False) -> Cluster:
    """Return the mesh of a scenario, all hosts down and nothing planned."""
    seed = str(scenario.seed)
    specs = scenario.specs()
    config = replace(scenario.network, sharing=scenario.policy.network or scenario.network.sharing)
    network = Network(config, len(specs), Rng(f"{seed}:network"), scenario.topology())
    return Cluster(specs, seed, network, Trace(keep=keeps_rows), scenario.node_settings())


def _time_of(row: Event) -> float:
    return row.time_s
