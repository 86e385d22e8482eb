"""Static placement: the whole graph is planned at the start, on estimates (HEFT, CPOP, PEFT).

A plan knows no contention: a transfer takes the bytes of the edge divided by the rate between two workers,
and no time inside a worker. Tasks are inserted into the earliest gap in which enough cores are free.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Final, final

from sims.lab.scheduling.policy import RUNNING, Assignment, View
from sims.lab.scheduling.timeline import Timeline
from swarm.core.rng import Rng


class StaticPlan:
    """A plan in the making: where tasks are put, from when to when.

    Args:
        view: the problem as a policy sees it.

    Attributes:
        workers: of each task, -1 while it is not planned.
        ends_s: planned ends.
    """

    def __init__(self, view: View) -> None:
        self._view: Final = view
        self._timelines: Final = [Timeline(worker.cpus) for worker in view.workers]
        count = len(view.graph)
        self._parents: Final = [view.graph.parent_bytes(task) for task in range(count)]
        self.workers: Final = list(view.worker_of)
        self.ends_s: Final = [0.0] * count
        for worker, running in enumerate(view.running):  # a mesh asks for a new plan after a fault
            for task, began_s in running.items():
                self.ends_s[task] = max(began_s + view.run_s(task, worker) - view.now, 0.0)
                self._timelines[worker].reserve(0.0, self.ends_s[task], view.graph.cpus[task])

    def begin_s(self, task: int, worker: int) -> float:
        """Return the earliest time at which a worker could begin a task whose parents are all planned."""
        view = self._view
        arrival_s = 0.0
        for parent, size in self._parents[task].items():
            source = self.workers[parent]
            there_s = self.ends_s[parent]
            if source != worker:
                there_s += size / view.rate_bytes_s(source, worker)
            arrival_s = max(arrival_s, there_s)
        return self.free_s(task, worker, arrival_s)

    def free_s(self, task: int, worker: int, arrival_s: float) -> float:
        """Return the earliest time, not before `arrival_s`, at which a worker has the cores for a task."""
        view = self._view
        return self._timelines[worker].earliest_s(arrival_s, view.run_s(task, worker), view.graph.cpus[task])

    def put(self, task: int, worker: int) -> None:
        """Plan a task on a worker as early as it can begin there."""
        self.put_at(task, worker, self.begin_s(task, worker))

    def put_at(self, task: int, worker: int, begin_s: float) -> None:
        """Plan a task on a worker from a time on, unless it has begun."""
        if self._view.states[task] >= RUNNING:
            return
        end_s = begin_s + self._view.run_s(task, worker)
        self._timelines[worker].reserve(begin_s, end_s, self._view.graph.cpus[task])
        self.workers[task] = worker
        self.ends_s[task] = end_s

    def put_earliest(self, task: int) -> None:
        """Plan a task on the worker where it ends first; of equals, the one with the smallest number."""
        if self._view.states[task] >= RUNNING:
            return
        best = -1
        best_end_s = 0.0
        for worker in self._view.fitting(task):
            end_s = self.begin_s(task, worker) + self._view.run_s(task, worker)
            if best < 0 or end_s < best_end_s:
                best, best_end_s = worker, end_s
        self.put(task, best)

    def makespan_s(self) -> float:
        """Return the planned end of the last task."""
        return max(self.ends_s)


class StaticPolicy(ABC):
    """A policy that makes a plan at the start; subclasses say how.

    Attributes:
        planned_s: the makespan that the plan foresees, once made.
    """

    def __init__(self) -> None:
        self.planned_s = 0.0
        self._assignments: list[Assignment] = []

    def begin(self, view: View, rng: Rng) -> None:
        """Make the plan."""
        plan = StaticPlan(view)
        priorities = self.make(plan, view)
        self.planned_s = plan.makespan_s()
        self._assignments = [
            Assignment(task, plan.workers[task], priorities[task]) for task in range(len(view.graph))
        ]

    @abstractmethod
    def make(self, plan: StaticPlan, view: View) -> list[float]:
        """Put every task into the plan; return the priorities."""

    def decide(self, view: View) -> list[Assignment]:
        """Return the whole plan the first time, nothing afterwards."""
        assignments = self._assignments
        self._assignments = []
        return assignments


@final
class Heft(StaticPolicy):
    """HEFT: by upward rank, each on the worker where it ends first.

    Source: Topcuoglu, Hariri, Wu, "Performance-effective and low-complexity task scheduling for
    heterogeneous computing" (2002), section 4.1, insertion-based.
    """

    def make(self, plan: StaticPlan, view: View) -> list[float]:
        ranks = upward_ranks_s(view)
        for task in by_falling(ranks):
            plan.put_earliest(task)
        return ranks


@final
class OnePortHeft(StaticPolicy):
    """HEFT that books each transfer on the sender's and on the receiver's port, one at a time.

    Source: Sinnen, Sousa, "Communication contention in task scheduling" (2005).
    """

    def make(self, plan: StaticPlan, view: View) -> list[float]:
        ranks = upward_ranks_s(view)
        ports = _Ports(plan, view)
        for task in [task for task in by_falling(ranks) if view.states[task] < RUNNING]:
            best, best_s = -1, 0.0
            for worker in view.fitting(task):
                begin_s = plan.free_s(task, worker, ports.arrival_s(task, worker, False))
                if best < 0 or begin_s + view.run_s(task, worker) < best_s:
                    best, best_s = worker, begin_s + view.run_s(task, worker)
            plan.put_at(task, best, plan.free_s(task, best, ports.arrival_s(task, best, True)))
        return ranks


class _Ports:
    """When the workers send and receive."""

    def __init__(self, plan: StaticPlan, view: View) -> None:
        self._plan: Final = plan
        self._view: Final = view
        self._ups: Final = [Timeline(1) for _ in view.workers]
        self._downs: Final = [Timeline(1) for _ in view.workers]
        self._arrivals_s: Final[dict[tuple[int, int], float]] = {}

    def arrival_s(self, task: int, worker: int, is_final: bool) -> float:
        """Return when a worker would have all inputs of a task; `is_final` keeps their transfers booked."""
        plan, graph = self._plan, self._view.graph
        booked: list[tuple[Timeline, float, float]] = []
        latest_s = 0.0
        for item in sorted(graph.inputs[task], key=lambda item: plan.ends_s[graph.producers[item]]):
            source, there_s = plan.workers[graph.producers[item]], plan.ends_s[graph.producers[item]]
            if (item, worker) in self._arrivals_s:
                there_s = self._arrivals_s[(item, worker)]
            elif source != worker and graph.sizes_bytes[item]:
                took_s = graph.sizes_bytes[item] / self._view.rate_bytes_s(source, worker)
                up, down = self._ups[source], self._downs[worker]
                while (begin_s := down.earliest_s(up.earliest_s(there_s, took_s, 1), took_s, 1)) > there_s:
                    there_s = begin_s
                there_s += took_s
                for port in (up, down):
                    port.reserve(begin_s, there_s, 1)
                    booked.append((port, begin_s, there_s))
                if is_final:
                    self._arrivals_s[(item, worker)] = there_s
            latest_s = max(latest_s, there_s)
        for port, begin_s, end_s in [] if is_final else booked:
            port.reserve(begin_s, end_s, -1)
        return latest_s


@final
class Cpop(StaticPolicy):
    """CPOP: tasks of the critical path go to the worker that runs the path fastest, the others as in HEFT.

    Source: Topcuoglu, Hariri, Wu (2002), section 4.2. On unequal cores only workers wide enough for all
    tasks of the path are candidates for it.
    """

    def make(self, plan: StaticPlan, view: View) -> list[float]:
        graph = view.graph
        up, down = upward_ranks_s(view), downward_ranks_s(view)
        priorities = [up[task] + down[task] for task in range(len(graph))]
        path = _critical_path(view, priorities)
        candidates = [
            number
            for number, worker in enumerate(view.workers)
            if worker.cpus >= max([graph.cpus[task] for task in path])
        ]
        lengths_s = [sum([view.run_s(task, worker) for task in path]) for worker in candidates]
        fastest = candidates[lengths_s.index(min(lengths_s))]
        on_path = dict.fromkeys(path, True)
        lacking = [len(graph.parents(task)) for task in range(len(graph))]
        ready = [task for task in range(len(graph)) if not lacking[task]]
        while ready:
            task = max(ready, key=lambda number: (priorities[number], -number))
            ready.remove(task)
            if task in on_path:
                plan.put(task, fastest)
            else:
                plan.put_earliest(task)
            for child in graph.children(task):
                lacking[child] -= 1
                if not lacking[child]:
                    ready.append(child)
        return priorities


@final
class Peft(StaticPolicy):
    """PEFT: as HEFT, but looks ahead by an optimistic cost table.

    Source: Arabnejad, Barbosa, "List scheduling algorithm for heterogeneous systems by an optimistic cost
    table" (2014), equations 4 to 6.
    """

    def make(self, plan: StaticPlan, view: View) -> list[float]:
        graph = view.graph
        costs = _optimistic_costs_s(view)
        ranks = [sum(row) / len(row) for row in costs]
        lacking = [len(graph.parents(task)) for task in range(len(graph))]
        ready = [task for task in range(len(graph)) if not lacking[task]]
        order: list[int] = []
        while ready:
            task = max(ready, key=lambda number: (ranks[number], -number))
            ready.remove(task)
            order.append(task)
            best, best_s = -1, 0.0
            for worker in view.fitting(task):
                end_s = plan.begin_s(task, worker) + view.run_s(task, worker) + costs[task][worker]
                if best < 0 or end_s < best_s:
                    best, best_s = worker, end_s
            plan.put(task, best)
            for child in graph.children(task):
                lacking[child] -= 1
                if not lacking[child]:
                    ready.append(child)
        priorities = [0.0] * len(graph)
        for place, task in enumerate(order):
            priorities[task] = float(len(order) - place)
        return priorities


def upward_ranks_s(view: View) -> list[float]:
    """Return the upward rank of every task: the longest mean path from its start to the end of the graph.

    Source: Topcuoglu, Hariri, Wu (2002), equation 5; transfers take their mean over all pairs of workers.
    """
    graph = view.graph
    byte_s = mean_byte_s(view)
    ranks = [0.0] * len(graph)
    for task in range(len(graph) - 1, -1, -1):
        ranks[task] += view.mean_run_s(task)
        for parent, size in graph.parent_bytes(task).items():
            ranks[parent] = max(ranks[parent], size * byte_s + ranks[task])
    return ranks


def downward_ranks_s(view: View) -> list[float]:
    """Return the downward rank of every task: the longest mean path from the beginning to its start.

    Source: Topcuoglu, Hariri, Wu (2002), equation 7.
    """
    graph = view.graph
    byte_s = mean_byte_s(view)
    ranks = [0.0] * len(graph)
    for task in range(len(graph)):
        for parent, size in graph.parent_bytes(task).items():
            ranks[task] = max(ranks[task], ranks[parent] + view.mean_run_s(parent) + size * byte_s)
    return ranks


def mean_byte_s(view: View) -> float:
    """Return the mean time that a byte takes between two different workers, seconds; 0 with one worker."""
    count = len(view.workers)
    times_s = [
        1 / view.rate_bytes_s(source, target)
        for source in range(count)
        for target in range(count)
        if source != target
    ]
    return sum(times_s) / len(times_s) if times_s else 0.0


def by_falling(values: list[float]) -> list[int]:
    """Return the numbers of values from the largest to the smallest; of equals, the smaller number first."""
    return sorted(range(len(values)), key=lambda number: (-values[number], number))


def _critical_path(view: View, priorities: list[float]) -> list[int]:
    """Return the tasks of the critical path, from the entry with the highest priority on."""
    graph = view.graph
    entries = [task for task in range(len(graph)) if not graph.inputs[task]]
    task = max(entries, key=lambda number: (priorities[number], -number))
    path = [task]
    while True:
        children = graph.children(task)
        if not children:
            return path
        task = max(children, key=lambda number: (priorities[number], -number))
        path.append(task)


def _optimistic_costs_s(view: View) -> list[list[float]]:
    graph = view.graph
    count = len(view.workers)
    byte_s = mean_byte_s(view)
    costs = [[0.0] * count for _ in range(len(graph))]
    for child in range(len(graph) - 1, -1, -1):
        fitting = dict.fromkeys(view.fitting(child), True)
        ahead = [costs[child][worker] + view.run_s(child, worker) for worker in range(count)]
        least = min([ahead[worker] for worker in fitting])
        for parent, size in graph.parent_bytes(child).items():
            elsewhere = least + size * byte_s
            row = costs[parent]
            for worker in range(count):
                best = min(elsewhere, ahead[worker]) if worker in fitting else elsewhere
                row[worker] = max(row[worker], best)
    return costs
