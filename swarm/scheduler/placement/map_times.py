"""How long the commands of one map take on each node, and on the way there and back.

Its tasks are named after their items, so what other jobs have measured under those names says nothing.
The steps of a graph differ by *stage*: the name without its item and its numbers.
"""

from __future__ import annotations

import heapq
import math
from typing import Final, final

from swarm.core.ids import AttemptKey, NodeId
from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.estimates import FAMILY_WEIGHT, WEIGHT, Mean, family_of
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.node_choice import missing_bytes
from swarm.scheduler.placement.planning.forecast import LARGE_BYTES
from swarm.scheduler.placement.planning.links import Links
from swarm.scheduler.placement.shared_inputs import unread_bytes
from swarm.scheduler.workers import Given, Worker
from swarm.wire.facts import Completion

SILENT_S: Final = 1.5
"""A command that computes has told so after this time."""
GUESS_MIN_S: Final = 1.0
GUESS_MAX_S: Final = 300.0
"""Until a task has ended, one is taken to need twice the time so far, within these bounds."""
OVERDUE: Final = 1.25
"""A run that has taken so many times its estimate is taken to be half done."""
STAGES_MAX: Final = 1024
BENCHMARK_RUNS: Final = 0.3
SHARE_RUNS: Final = 3.0
"""For how many runs a node's speed counts: by its benchmark alone, and with a measured share of a core."""


def size_of(job: Job, task: Task) -> float:
    """Return what a task's run time is taken to be proportional to: its input bytes, and some more."""
    return float(LARGE_BYTES + _fetched_bytes(job, task, b""))


def _fetched_bytes(job: Job, task: Task, node: NodeId) -> int:
    return missing_bytes(job, task, node) - (unread_bytes(job, task, node) if job.meta.has_steps else 0)


def _stage_of(task: Task) -> str:
    return family_of(task.spec.name.partition("[")[0])


@final
class Rate:
    """Seconds per unit. Cold samples include the setup of a node, and count only until there is another."""

    def __init__(self, weight: float) -> None:
        self.seconds: Final = Mean(weight)
        self.units: Final = Mean(weight)
        self._is_cold = True

    def add(self, seconds: float, units: float, is_cold: bool = False) -> None:
        """Take a sample."""
        if self._is_cold and not is_cold:
            self._is_cold, self.seconds.count, self.units.count = False, 0, 0
        if is_cold == self._is_cold:
            self.seconds.add(seconds)
            self.units.add(units)

    def time_s(self, units: float) -> float:
        """Return the time for so many units; there has to be a sample."""
        return units * self.seconds.value / self.units.value


@final
class MapTimes:
    """The measurements of one map.

    Attributes:
        runs, by_node: the run times of all nodes, and of each.
        computes: whether one of its commands was limited by the processor.
        takers: task -> the node that is to take it over, and until when that holds.
        look_at: when to look for such tasks next.
        racers: the attempts that were given back for that and may run on, and their nodes.
        finished: task -> the node on which one of those has succeeded.
        home_share: of a core, that a command has last got on the submitter's node.
    """

    def __init__(self, job: Job, links: Links, now: float) -> None:
        self.job: Final = job
        self._links: Final = links
        self._began_at: Final = now
        self.runs: Final = Rate(FAMILY_WEIGHT)
        self.by_node: Final[dict[NodeId, Rate]] = {}
        self._work: Final = Rate(FAMILY_WEIGHT)  # at speed 1
        self._fetches: Final[dict[NodeId, Rate]] = {}
        self._result_bytes: Final = Mean(FAMILY_WEIGHT)
        self.computes = False
        self.takers: Final[dict[int, tuple[NodeId, float]]] = {}
        self.look_at, self.home_share = 0.0, 1.0
        self.racers: Final[dict[AttemptKey, NodeId]] = {}
        self.finished: Final[dict[int, NodeId]] = {}
        self._stages: Final[dict[str, Mean]] = {}  # seconds at speed 1
        self._stage_runs: Final[dict[tuple[NodeId, str], int]] = {}

    def stage_work(self) -> dict[NodeId, float]:
        """Return by node the seconds at speed 1 of its steps, each counted as the mean of its stage."""
        work: dict[NodeId, float] = {}
        for (node, stage), count in self._stage_runs.items() if len(self._stages) < STAGES_MAX else ():
            work[node] = work.get(node, 0.0) + count * self._stages[stage].value
        return work

    def units_of(self, task: Task) -> float:
        """Return what a task's run time is taken to be proportional to."""
        if not self.job.meta.has_steps:
            return size_of(self.job, task)
        stage = self._stages.get(_stage_of(task))
        return max(self.runs.units.value, GUESS_MIN_S) if stage is None else stage.value

    def is_measured(self, task: Task) -> bool:
        """Return whether a task like this one has ended."""
        if self.job.meta.has_steps and len(self._stages) < STAGES_MAX:
            return _stage_of(task) in self._stages
        return len(self.by_node) > 0

    def note_success(self, task: Task, worker: Worker, completion: Completion, now: float) -> None:
        """Learn from a run. Its download shared the link with the others, as the next one will."""
        size, node, took_s = size_of(self.job, task), worker.node, max(completion.duration_s, 0.001)
        is_cold, stage = node not in self.by_node, _stage_of(task) if self.job.meta.has_steps else ""
        if not self.job.meta.has_steps or (
            completion.outputs and completion.outputs[-1].size
        ):  # else it had no items
            if self.job.meta.has_steps and (stage in self._stages or len(self._stages) < STAGES_MAX):
                self._stages.setdefault(stage, Mean(FAMILY_WEIGHT)).add(took_s * self.speed(worker, now))
                self._stage_runs[node, stage] = self._stage_runs.get((node, stage), 0) + 1
            units = self.units_of(task)
            self.by_node.setdefault(node, Rate(WEIGHT)).add(took_s, units, is_cold)
            self.runs.add(took_s, units, is_cold)
            self._work.add(took_s * self._command_speed(worker, now), units, is_cold)
        self._result_bytes.add(float(sum([output.size for output in completion.outputs or []])))
        fetch_s = completion.fetch_began_s - completion.fetch_ended_s
        if fetch_s > 0 and size > 2 * LARGE_BYTES:
            self._fetches.setdefault(node, Rate(WEIGHT)).add(fetch_s, size - LARGE_BYTES, is_cold)
        self.takers.pop(task.index, None)
        for key in worker.in_slots():
            if worker.given[key].began_at < 0:
                worker.given[key].began_at = now

    def note_given_back(self, key: AttemptKey, node: NodeId) -> None:
        """Record that a node has given back an attempt; see `RETRACTED`."""
        if self.racers.get(key) == node:
            self.finished[key[1]] = node
        elif key[1] in self.takers:
            self.racers[key] = node

    def only_waits(self, now: float) -> bool:
        """Return whether its commands sleep or download, which a slow node does as fast as any."""
        seen_s = self.runs.seconds.value if self.by_node else now - self._began_at
        return not self.computes and seen_s > SILENT_S

    def speed(self, worker: Worker, now: float) -> float:
        """Return how fast a node should be at these commands."""
        return 1.0 if self.only_waits(now) else self._command_speed(worker, now)

    def _command_speed(self, worker: Worker, now: float) -> float:
        """A node does not look faster than home just because its share of a core is not measured."""
        is_measured = now < worker.cpu_share_until
        share = 1.0 if is_measured else max(self.home_share, 1.0 / max(worker.slots, 1.0))
        return worker.command_speed(now) * share

    def run_s(self, worker: Worker, size: float, now: float) -> float:
        """Return the expected run time of a task on a node."""
        if not self.by_node:
            return min(max(2 * (now - self._began_at), GUESS_MIN_S), GUESS_MAX_S) / self.speed(worker, now)
        prior_s = (self.runs if self.only_waits(now) else self._work).time_s(size) / self.speed(worker, now)
        own = self.by_node.get(worker.node)
        if own is None:
            return prior_s
        weight = SHARE_RUNS if self.computes and now < worker.cpu_share_until else BENCHMARK_RUNS
        return (own.seconds.count * own.time_s(size) + weight * prior_s) / (own.seconds.count + weight)

    def fetch_s(self, worker: Worker, task: Task) -> float:
        """Return how long a node needs for the inputs, workspace and packages that it lacks of a task."""
        return self._carry_s(worker.node, float(_fetched_bytes(self.job, task, worker.node)))

    def return_s(self, worker: Worker) -> float:
        """Return how long a result needs from a node to the submitter."""
        return (
            0.0
            if worker.node in self.job.client.home
            else self._carry_s(worker.node, self._result_bytes.value)
        )

    def _carry_s(self, node: NodeId, size_bytes: float) -> float:
        rate = self._fetches.get(node)
        return size_bytes / self._links.rate_bytes_s(node, False) if rate is None else rate.time_s(size_bytes)

    def free_in_s(
        self, worker: Worker, now: float, ends_s: dict[AttemptKey, float] | None = None
    ) -> list[float]:
        """Return in how many seconds each slot of a node is free, soonest first; other jobs may never end.

        `ends_s` gets the same for the end of each attempt of this job.
        """
        slots = [0.0] * max(int(worker.slots), 1)
        for key, given in worker.given.items():
            if not given.options.cpus or key in worker.beside:
                continue
            width = min(int(whole_cores(given.options.cpus)), len(slots))
            end_s = max([heapq.heappop(slots) for _ in range(width)])
            if key[0] != self.job.job:
                end_s = math.inf
            else:
                if given.began_at < 0 and not end_s:
                    given.began_at = now
                end_s += self._left_s(worker, self.job.tasks[key[1]], given, now)
                if ends_s is not None:
                    ends_s[key] = end_s
            for _ in range(width):
                heapq.heappush(slots, end_s)
        return sorted(slots)

    def _left_s(self, worker: Worker, task: Task, given: Given, now: float) -> float:
        run_s, ran_s = self.run_s(worker, self.units_of(task), now), now - given.began_at
        if given.began_at < 0:
            return run_s
        if self.computes and not given.is_computing and ran_s > SILENT_S and worker.node not in self.by_node:
            return run_s + ran_s  # the node is still being set up
        return ran_s if ran_s > OVERDUE * run_s else max(run_s - ran_s, 0.001)
