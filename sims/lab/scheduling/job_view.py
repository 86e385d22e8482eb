"""A policy's view of a job, kept equal to what the leader of a simulated mesh believes."""

from __future__ import annotations

from typing import Final, final

from sims.lab.scheduling.policy import ENDED, READY, RUNNING, WAITING, View
from sims.lab.scheduling.problem import Problem
from swarm.core.ids import NodeId
from swarm.scheduler.jobs import task_states
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.planning.transfers import Flight
from swarm.scheduler.workers import Worker

_STATES: Final = {task_states.READY: READY, task_states.ASSIGNED: RUNNING, task_states.DONE: ENDED}
_TRANSLATION: Final = bytes([_STATES.get(state, WAITING) for state in range(256)])


@final
class Startable:
    """The queued tasks of a worker that wait for no download, by priority.

    Attributes:
        least_cpus: the cores that the narrowest of them needs.
        flights, has_reported: the worker's downloads and its state, when these tasks were found.
    """

    def __init__(
        self, tasks: list[int], least_cpus: float, flights: list[Flight], has_reported: bool
    ) -> None:
        self.tasks: Final = tasks
        self.least_cpus: Final = least_cpus
        self.flights: Final = flights
        self.has_reported: Final = has_reported


@final
class _Producer:
    """A task that has ended and has objects that are still needed, and its holders when last seen."""

    def __init__(self, index: int) -> None:
        self.index: Final = index
        self.copy_count = -1
        self.first_holder: NodeId = b""


@final
class JobView:
    """A view that holds until the workers change or work is lost; as in the ideal model, tasks only advance.

    Attributes:
        job, workers: as the leader has them; the latter in the order of the problem's.
        view: what the policy sees.
        inherited: the tasks that had begun before there was this view.
        wanted: the objects of `Download` decisions that have not arrived, by worker.
        ordered: (worker, object) of the downloads that were ordered; each is tried once.
        startable: by worker; None where something has changed since they were found.
    """

    def __init__(self, job: Job, workers: list[Worker], problem: Problem, origin_s: float) -> None:
        self.job: Final = job
        self.workers: Final = workers
        self.view: Final = View(problem)
        self.wanted: Final[list[dict[int, bool]]] = [{} for _ in workers]
        self.ordered: Final[set[tuple[int, int]]] = set()
        self._origin_s: Final = origin_s
        self._numbers: Final = {worker.node: number for number, worker in enumerate(workers)}
        self.startable: Final[list[Startable | None]] = [None] * len(workers)
        self.inherited: Final = {task for task, state in enumerate(self._states()) if state >= RUNNING}
        self._seen_states = b""  # equal to the view's, or empty
        self._consumers_left: Final = [len(consumers) for consumers in self.view.graph.consumers]
        self._producers: list[_Producer] = []

    def update(self, now: float) -> bool:
        """Bring the view up to the leader's time `now`; return False if that would undo something in it."""
        view, states = self.view, self._states()
        view.now = now - self._origin_s
        if states != self._seen_states and not self._update_states(states):
            return False
        for producer in self._producers:
            task = self.job.tasks[producer.index]
            first_holder = next(iter(task.holders), b"")
            if first_holder != producer.first_holder:  # downloads are limited by their source
                producer.first_holder = first_holder
                self.note_change()
            if task.copy_count != producer.copy_count:
                producer.copy_count = task.copy_count
                self._update_holders(task)
        view.free_cpus[:] = [max(worker.cores - worker.cpus, 0.0) for worker in self.workers]
        return True

    def _update_states(self, states: bytes) -> bool:
        view, known = self.view, self.view.states
        changed = [task for task in range(len(known)) if states[task] != known[task]]
        if any([states[task] < known[task] for task in changed]):
            return False
        for task in changed:
            self.advance(task, states[task])
        self._seen_states = states
        ended = [task for task in changed if states[task] == ENDED]
        if ended:
            for task in ended:
                for item in view.graph.inputs[task]:
                    self._consumers_left[item] -= 1
            producers = self._producers + [_Producer(task) for task in ended]
            self._producers = sorted([one for one in producers if self._is_needed(one.index)], key=_index_of)
        return True

    def _is_needed(self, task: int) -> bool:
        return any([self._consumers_left[item] > 0 for item in self.view.graph.outputs[task]])

    def note_change(self) -> None:
        """Have the queues of all workers looked at again."""
        self.startable[:] = [None] * len(self.workers)

    def advance(self, index: int, state: int) -> None:
        """Move a task on to the state that it has at the leader."""
        view = self.view
        view.states[index], self._seen_states = state, b""
        self.note_change()
        if state == READY:
            view.new_ready.append(index)
            return
        task = self.job.tasks[index]
        self.unassign(index)
        if index in view.new_ready:
            view.new_ready.remove(index)
        nodes = [*task.running.values()] if state == RUNNING else [task.ran_on, *task.holders]
        number = view.worker_of[index] = next(
            (self._numbers[one] for one in nodes if one in self._numbers), 0
        )
        if state == RUNNING:
            given = self.workers[number].given.get((self.job.job, index, next(iter(task.running), 0)))
            began_s = view.now if given is None else max(given.since - self._origin_s, 0.0)
            view.began_s[index] = view.running[number][index] = began_s
            return
        if index not in self.inherited:
            view.new_ended.append(index)
        for item, made in zip(view.graph.outputs[index], task.outputs or [], strict=False):
            view.sizes_bytes[item] = made.size
            view.holders[item][number] = True

    def unassign(self, task: int) -> None:
        """Take a task off its worker, if it has one."""
        view = self.view
        number, view.worker_of[task] = view.worker_of[task], -1
        if number >= 0:
            view.queued[number].pop(task, None)
            view.running[number].pop(task, None)

    def _states(self) -> bytes:
        return self.job.tasks.states().translate(_TRANSLATION)

    def _update_holders(self, task: Task) -> None:
        view = self.view
        nodes = [node for node in [*task.holders, *task.copies] if node in self._numbers]
        for output, item in enumerate(view.graph.outputs[task.index]):
            holders = view.holders[item]
            for node in nodes if holders and self._consumers_left[item] else []:
                if self._numbers[node] not in holders and task.is_at(node, output):
                    self.note_copy(self._numbers[node], item)

    def note_copy(self, number: int, item: int) -> None:
        """Take that a worker has an object now."""
        self.view.holders[item][number] = True
        self.startable[number] = None
        if self.view.coming[number].pop(item, False):
            self.view.new_copies.append((number, item))


def _index_of(producer: _Producer) -> int:
    return producer.index
