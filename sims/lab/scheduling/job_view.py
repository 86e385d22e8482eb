"""A policy's view of a job, kept equal to what the leader of a simulated mesh believes."""

from __future__ import annotations

from typing import Final, final

from sims.lab.scheduling.policy import ENDED, READY, RUNNING, WAITING, View
from sims.lab.scheduling.problem import Problem
from swarm.scheduler.jobs import task_states
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.workers import Worker

_STATES: Final = {task_states.READY: READY, task_states.ASSIGNED: RUNNING, task_states.DONE: ENDED}


@final
class JobView:
    """A view that holds until the workers change or work is lost; as in the ideal model, tasks only advance.

    Attributes:
        job, workers: as the leader has them; the latter in the order of the problem's.
        view: what the policy sees.
        inherited: the tasks that had begun before there was this view.
        wanted: the objects of `Download` decisions that have not arrived, by worker.
        ordered: (worker, object) of the downloads that were ordered; each is tried once.
    """

    def __init__(self, job: Job, workers: list[Worker], problem: Problem, origin_s: float) -> None:
        self.job: Final = job
        self.workers: Final = workers
        self.view: Final = View(problem)
        self.wanted: Final[list[dict[int, bool]]] = [{} for _ in workers]
        self.ordered: Final[set[tuple[int, int]]] = set()
        self._origin_s: Final = origin_s
        self._numbers: Final = {worker.node: number for number, worker in enumerate(workers)}
        self.inherited: Final = {task for task, state in enumerate(self._states()) if state >= RUNNING}

    def update(self, now: float) -> bool:
        """Bring the view up to the leader's time `now`; return False if that would undo something in it."""
        view, states = self.view, self._states()
        view.now = now - self._origin_s
        changed = [task for task, state in enumerate(states) if state != view.states[task]]
        if any([states[task] < view.states[task] for task in changed]):
            return False
        for task in changed:
            self.advance(task, states[task])
        for item, holders in enumerate(view.holders):
            if holders and any([states[task] < ENDED for task in view.graph.consumers[item]]):
                self._update_holders(item)
        view.free_cpus[:] = [max(worker.cores - worker.cpus, 0.0) for worker in self.workers]
        return True

    def advance(self, index: int, state: int) -> None:
        """Move a task on to the state that it has at the leader."""
        view = self.view
        view.states[index] = state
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

    def _states(self) -> list[int]:
        return [_STATES.get(self.job.tasks.state_of(task), WAITING) for task in range(len(self.view.graph))]

    def _update_holders(self, item: int) -> None:
        view = self.view
        producer, output = view.graph.reference(item)
        task = self.job.tasks[producer]
        for node in [*task.holders, *task.copies]:
            number = self._numbers.get(node)
            if number is not None and number not in view.holders[item] and task.is_at(node, output):
                self.note_copy(number, item)

    def note_copy(self, number: int, item: int) -> None:
        """Take that a worker has an object now."""
        self.view.holders[item][number] = True
        if self.view.coming[number].pop(item, False):
            self.view.new_copies.append((number, item))
