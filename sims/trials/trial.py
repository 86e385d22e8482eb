"""The mesh of a case, and its faults under the eyes of the checkers."""

from __future__ import annotations

from dataclasses import replace
from hashlib import blake2b
from typing import Final

from sims.checkers.base import Checker, Truth
from sims.checkers.ends import EndChecker, LargeResultChecker
from sims.checkers.execution import (
    AttemptChecker,
    CoreChecker,
    HeldChecker,
    ObjectChecker,
    RunChecker,
    UnitChecker,
    VersionChecker,
)
from sims.checkers.files import FileChecker
from sims.checkers.inputs import InputChecker
from sims.checkers.items import ItemChecker
from sims.checkers.leadership import FenceChecker, LeadershipChecker, OrderChecker, PromiseChecker
from sims.checkers.lent_calls import LentCallChecker
from sims.checkers.membership import MembershipChecker, RefutationChecker
from sims.checkers.probes import ProbeChecker
from sims.checkers.records import RecordChecker, StatusChecker
from sims.checkers.relayed import Unwrapping
from sims.checkers.repeats import RepeatChecker
from sims.checkers.reuse import ReuseChecker
from sims.checkers.scripts import ScriptChecker
from sims.checkers.steps import StepChecker
from sims.checkers.strict import ConfigurationChecker, HoldChecker, LeaseChecker, MinorityChecker
from sims.checkers.traffic import TrafficChecker
from sims.checkers.validation import ValidationChecker
from sims.checkers.wear import WearChecker
from sims.client import SimulatedClient
from sims.cluster import Cluster
from sims.file_client import FileClient
from sims.lending import Lender
from sims.mesh.settings import NodeSettings
from sims.mesh.trace import Trace
from sims.network import Network
from sims.network.presets import preset
from sims.trials import fan_outs
from sims.trials.acts import Stage
from sims.trials.case import Case, Event, JobPlan
from sims.trials.jobs import (
    answers,
    consumers_of,
    groups_of,
    lent_calls_of,
    needs_of,
    parts_of,
    rest_of,
    task_count,
)
from sims.trials.reuse import offers_of
from sims.trials.scripts import SimulatedScript
from swarm.core.quorums import STRICT
from swarm.core.rng import Rng
from swarm.scheduler.config import SchedulerConfig
from swarm.wire.messages import INLINE_SIZE_MAX

STEP_S: Final = 0.25


class Trial:
    """A case under way.

    Attributes:
        case: what happens.
        cluster: the mesh.
        truth: what is known to be true.
        clients: (plan, client) of every job submitted so far.
        was_calm: at most one process crashed, and nothing else happened.
    """

    def __init__(self, case: Case) -> None:
        self.case: Final = case
        network = _network_of(case)
        self.cluster: Final = Cluster(
            list(case.hosts), f"trial:{case.seed}", network, Trace(), _settings_of(case)
        )
        self.truth: Final = Truth(self.cluster)
        self.records: Final = RecordChecker(self.truth)
        self.statuses: Final = StatusChecker(self.truth, self.records)
        self.runs: Final = RunChecker(self.truth, self.records)
        self._repeats: Final = RepeatChecker(self.truth)
        self.objects: Final = ObjectChecker(self.truth, self.records)
        self._large: Final = LargeResultChecker(self.truth)
        self._inputs: Final = InputChecker(self.truth)
        self._calls: Final = LentCallChecker(self.truth)
        self.cores: Final = CoreChecker(self.truth)
        self.units: Final = UnitChecker(self.truth)
        self._validation: Final = ValidationChecker(self.truth)
        self.files: Final = FileChecker(self.truth)
        for number in range(case.file_writers):
            self.files.clients.append(
                FileClient(self.cluster, f"w{case.seed}-{number}", number % len(case.hosts))
            )
        self.wear: Final = WearChecker(self.truth)
        self.script_jobs: Final = ScriptChecker(self.truth)
        self._items: Final = ItemChecker(self.truth)
        self._reuse: Final = ReuseChecker(self.truth)
        self._scripts: Final[list[SimulatedScript]] = []
        fences = FenceChecker(self.truth)
        self.held: Final = HeldChecker(self.truth, fences)
        self.checkers: Final[list[Checker]] = [
            PromiseChecker(self.truth),
            OrderChecker(self.truth, fences),
            self.held,
            fences,
            LeadershipChecker(self.truth),
            MembershipChecker(self.truth),
            RefutationChecker(self.truth),
            ProbeChecker(self.truth),
            self.records,
            self.statuses,
            EndChecker(self.truth),
            self._large,
            self._inputs,
            self._calls,
            AttemptChecker(self.truth),
            self.runs,
            self._repeats,
            self.cores,
            self.units,
            VersionChecker(self.truth),
            self.objects,
            TrafficChecker(self.truth),
            StepChecker(self.truth),
            self._validation,
            self.files,
            self.wear,
            self.script_jobs,
            self._reuse,
            self._items,
        ]
        if case.quorum == STRICT:
            self.checkers.append(LeaseChecker(self.truth))
            self.checkers.append(HoldChecker(self.truth))
            self.checkers.append(MinorityChecker(self.truth))
            self.checkers.append(ConfigurationChecker(self.truth))
        self.cluster.observers.append(self.truth)
        self.cluster.observers.append(Unwrapping(self.checkers))
        self.stage: Final = Stage(self.cluster, self.truth, self.records)
        self.clients: Final[list[tuple[JobPlan, SimulatedClient]]] = []
        self.was_calm = False
        self.consumers: Final[dict[tuple[bytes, int], list[int]]] = {}

    def run_faults(self) -> None:
        """Run the first phase; the nodes have been started.

        Raises:
            Violation: an invariant broke.
        """
        plans = sorted(self.case.jobs, key=_submitted_at)
        wishes = sorted([wish for plan in plans for wish in _wishes_of(plan)], key=_first)
        events = list(self.case.events)
        while self.cluster.engine.now < self.case.faults_s:
            due = min(
                [self.cluster.engine.now + STEP_S, self.case.faults_s]
                + [event.at_s for event in events[:1]]
                + [plan.at_s for plan in plans[:1]]
            )
            self.step(due)
            for writer in self.files.clients:
                writer.act()
            while events and events[0].at_s <= self.cluster.engine.now:
                self.stage.act(events.pop(0))
            while plans and plans[0].at_s <= self.cluster.engine.now:
                self.submit(plans.pop(0))
            while wishes and wishes[0][0] <= self.cluster.engine.now:
                _, wish, plan = wishes.pop(0)
                self._ask_for(wish, plan)
        for _, wish, plan in wishes:
            if wish == "continue":
                self._ask_for(wish, plan)

    def step(self, until_s: float) -> None:
        """Let everything happen up to a time, then let the clients act; checkers look every `STEP_S`."""
        cluster = self.cluster
        while True:
            cluster.run_until(max(min(until_s, cluster.engine.now + STEP_S), cluster.engine.now))
            for checker in self.checkers:
                checker.look(cluster.engine.now)
            if cluster.engine.now >= until_s:
                break
        self.stage.finish_drains()
        for _, client in self.clients:
            client.poll()
        for script in self._scripts:
            script.poll()
        for writer in self.files.clients:
            writer.poll()

    def act(
        self,
        kind: str,
        targets: tuple[int, ...] = (),
        value: float = 0.0,
        groups: tuple[tuple[int, ...], ...] = (),
    ) -> None:
        """Do something now."""
        now = self.cluster.engine.now
        self.stage.act(Event(at_s=now, kind=kind, targets=targets, value=value, groups=groups))

    def submit(self, plan: JobPlan) -> SimulatedClient:
        """Submit a job; return the client that follows it."""
        name = f"{self.case.seed}:{len(self.clients)}"
        parts = parts_of(plan)
        rest = rest_of(plan, parts)
        rest.lent_calls = lent_calls_of(plan, parts)
        client = SimulatedClient(self.cluster, name, parts[0], plan.host, rest)
        client.offers, client.stored = offers_of(plan, client.job, len(self.case.hosts))
        self._reuse.on_offered(client.job, client.offers, answers(plan, client.job) if client.offers else [])
        self._watch_items(client.job, plan)
        self._calls.clients.append((client, rest.lent_calls))
        assert client.job == blake2b(name.encode(), digest_size=10).digest(), (
            "a job's id is a digest of its name"
        )
        random_count = task_count(plan) if plan.is_random else 0
        runs_max = len(self.case.hosts) if plan.quorum else 2 if plan.is_speculative else 1
        self._repeats.on_submitted(client.job, random_count, runs_max)
        if plan.quorum:
            self._watch_quorum(client.job, plan)
        if plan.is_speculative:
            self.runs.speculative[client.job] = True
        for task in range(task_count(plan)):
            self.cores.wants[(client.job, task)] = (plan.cpus, plan.memory_bytes)
            self.units.wants[(client.job, task)] = plan.resources
        reading = consumers_of(plan)
        for task, consumers in reading.items():
            self.consumers[(client.job, task)] = consumers
            if not (plan.cancel_s or plan.fails or plan.is_random or plan.reuse_seed):
                readers = [reading[one] if one in groups_of(plan) else [one] for one in consumers]
                self.objects.consumers[(client.job, task)] = [one for some in readers for one in some]
        if (
            plan.shape == "bag"
            and plan.size_bytes <= INLINE_SIZE_MAX
            and not (plan.cancel_s or plan.suspend_s or plan.fails)
        ):
            self.runs.plain[client.job] = True
        if not plan.is_session and not plan.cancel_s:
            self._large.jobs[client.job] = True
        if plan.is_random:
            self.statuses.random_jobs[client.job] = True
        if plan.cancel_s and plan.only >= 0:
            self.statuses.with_cancelled_task[client.job] = True
        if client.lender is not None:
            self._watch_lender(client.job, plan, client.lender)
        if plan.script:
            self._scripts.append(SimulatedScript(self.cluster, client.job, plan, self.script_jobs))
        self.clients.append((plan, client))
        client.poll()
        return client

    def _watch_items(self, job: bytes, plan: JobPlan) -> None:
        if plan.shape == fan_outs.SHAPE:
            tasks = fan_outs.tasks_of(plan, job)
            self._items.tasks[job] = {index: (task.name, task.inputs) for index, task in tasks.items()}

    def _watch_lender(self, job: bytes, plan: JobPlan, lender: Lender) -> None:
        self.stage.lenders.append(lender)
        machine = self.cluster.hosts[plan.host].machine() if plan.is_on_host else ""
        for task, (part, _, _) in [] if plan.is_session else lender.inputs.items():
            self._inputs.on_lent(job, machine, part, task, self.consumers[(job, task)])

    def _watch_quorum(self, job: bytes, plan: JobPlan) -> None:
        self.runs.redundant[job] = True
        self._validation.answers[job], self._validation.needs[job] = answers(plan, job), needs_of(plan)
        if plan.is_compared:  # each side of a cut may choose another of the results that agree
            self.statuses.random_jobs[job] = True

    def _ask_for(self, wish: str, plan: JobPlan) -> None:
        for other, client in self.clients:
            if other is plan:
                client.ask_for(wish, plan.only)


def _network_of(case: Case) -> Network:
    count = len(case.hosts)
    topology = preset(case.network.topology, count)
    for index in case.nat:
        topology.is_nat[index] = True
    return Network(case.network, count, Rng(f"trial:{case.seed}:network"), topology)


def _settings_of(case: Case) -> NodeSettings:
    scheduler = SchedulerConfig(checkpoint_bytes=0, checkpoint_copy_ratio=1e6)  # jobs of trials are small
    if case.seed % 4 == 3:
        scheduler = replace(scheduler, unpacked_tasks_max=0, slice_tasks=3, slice_jobs=1)
    if case.results_ttl_s:
        scheduler = replace(scheduler, results_ttl_s=case.results_ttl_s)
    if case.is_aged:
        scheduler = replace(scheduler, keep_s=1e11, archive_s=1e9, removals_kept=2, name_tombstones_max=2)
    settings = NodeSettings(scheduler=scheduler, quorum=case.quorum, turn_s=case.turn_s)
    if case.seed % 8 == 5:
        settings = replace(settings, import_s=1.5, copy_byte_s=2e-9)
    if case.scale == 1:
        return settings
    tasks = SchedulerConfig().slice_tasks // case.scale
    scheduler = replace(scheduler, slice_tasks=tasks, unpacked_tasks_max=tasks)
    return replace(settings, scheduler=scheduler, work_s=settings.work_s * case.scale)


def _submitted_at(plan: JobPlan) -> float:
    return plan.at_s


def _first(item: tuple[float, str, JobPlan]) -> float:
    return item[0]


def _wishes_of(plan: JobPlan) -> list[tuple[float, str, JobPlan]]:
    """Return what a client wants of its job, and when."""
    wishes: list[tuple[float, str, JobPlan]] = []
    if plan.cancel_s:
        wishes.append((plan.at_s + plan.cancel_s, "cancel", plan))
    if plan.suspend_s:
        at_s = plan.at_s + plan.suspend_s
        wishes.extend([(at_s, "suspend", plan), (at_s + plan.standing_s, "continue", plan)])
    return wishes
