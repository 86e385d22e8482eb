"""Keeps tasks that wait for other tasks from using up a node's processes or memory.

A waiting task gives back its cores, but keeps its process and its memory reservation. Two rules make sure
that what it waits for can still run.

**Admission.** A node on which half of the places for waiting tasks are taken is *crowded*. It accepts a task
that is likely to wait (one named like a task that waits now) only if every task waiting there may depend on
it: the task is nested more deeply, or was submitted earlier in the same job. It accepts one at a time. The
most deeply nested, earliest task of the mesh is always accepted, so there is progress, and the other half of
the places is used for depth and not for width. This is the restriction of leapfrogging (Wagner and Calder
1993). A node that refuses a waiting task (`swarm.exec.worker.blocked_tasks`) counts as crowded sooner.

**Lending.** If waiting tasks hold so much memory on every suitable node that a nested task could never start,
it runs beside them without a reservation. The watchdog stops it first if the node's memory does run out.

A task whose client is away is *parked*: it gives its cores only to other jobs. More tasks of its own would
wait as well, each in a process of its own.

Nothing here is kept across passes except the refusals, so a new leader needs no more than the inventories.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import AttemptKey, JobId, NodeId
from swarm.core.resources import waiting_places, whole_cores
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker

REFUSAL_S: Final = 600.0
"""How long a node's refusal lowers the number of waiting tasks that make it crowded."""


@final
class Nesting:
    """The admission and lending rules of the module's text."""

    def __init__(self) -> None:
        self._refusals: dict[NodeId, tuple[int, float]] = {}
        self._jobs: dict[JobId, Job] = {}
        self._names: dict[str, bool] = {}
        self._crowded: dict[NodeId, list[AttemptKey]] = {}
        self._parked: dict[tuple[NodeId, JobId], float] = {}  # cores

    def note_refusal(self, worker: Worker, now: float) -> None:
        """Take that a node had no room for one more waiting task."""
        self._refusals = {node: entry for node, entry in self._refusals.items() if entry[1] > now}
        self._refusals[worker.node] = (max(1, len(_waiting(worker)) // 2), now + REFUSAL_S)

    def begin(self, jobs: list[Job], workers: list[Worker], now: float) -> None:
        """Find the crowded nodes before a pass."""
        if self._crowded:
            self._crowded, self._names, self._jobs = {}, {}, {}
        self._parked.clear()
        for worker in workers:
            for key in worker.beside:
                given, place = worker.given[key], (worker.node, key[0])
                if given.is_parked:
                    self._parked[place] = self._parked.get(place, 0.0) + whole_cores(given.options.cpus)
            if worker.beside and self._is_crowded(worker, now):
                self._crowded[worker.node] = _waiting(worker)
        if self._crowded:
            self._jobs = {job.job: job for job in jobs}
            for worker in workers:
                for attempt in _waiting(worker):
                    self._names[self._name_of(attempt)] = True

    def admitting(self, job: Job, task: Task, workers: list[Worker]) -> list[Worker]:
        """Return the nodes that accept a task; those that are not crowded if one of them has a free slot."""
        if self._parked:
            workers = [one for one in workers if self._parked.get((one.node, job.job), -1.0) < one.slots]
        if not self._crowded or task.spec.name not in self._names:
            return workers
        others = [worker for worker in workers if worker.node not in self._crowded]
        for worker in others:
            if _could_start(worker, task) and worker.could_run(task.spec.options):
                return others
        return [one for one in workers if one.node not in self._crowded or self._accepts(one, job, task)]

    def lender(self, job: Job, task: Task, workers: list[Worker]) -> Worker | None:
        """Return a node whose waiting tasks lend their memory to a task, None if it has to wait its turn."""
        options = task.spec.options
        if job.meta.caller is None or not options.memory_bytes:
            return None
        for worker in workers:
            if _held_bytes(worker) + options.memory_bytes <= worker.memory_bytes:
                return None
        for worker in self.admitting(job, task, workers):
            is_free = worker.memory == _held_bytes(worker) and worker.has_free(options.resources)
            if is_free and _could_start(worker, task) and worker.could_run(options):
                return worker
        return None

    def _is_crowded(self, worker: Worker, now: float) -> bool:
        most = waiting_places(worker.memory_bytes) // 2
        refusal = self._refusals.get(worker.node)
        if refusal is not None and refusal[1] > now:
            most = min(most, refusal[0])
        return len(worker.beside) >= most and len(_waiting(worker)) >= most

    def _accepts(self, worker: Worker, job: Job, task: Task) -> bool:
        for attempt in worker.given:
            if attempt not in worker.beside and self._name_of(attempt) in self._names:
                return False
        depth = self._depth_of(job.job)
        for other, index, _ in self._crowded[worker.node]:
            if depth <= self._depth_of(other) and not (other == job.job and task.index < index):
                return False
        return True

    def _name_of(self, attempt: AttemptKey) -> str:
        job = self._jobs.get(attempt[0])
        task = None if job is None else job.tasks.get(attempt[1])
        return "" if task is None else task.spec.name

    def _depth_of(self, job_id: JobId) -> int:
        """Return how many running functions lie between a job and the program that started it all."""
        chain: list[Job] = []
        job = self._jobs.get(job_id)
        while (
            job is not None
            and job.meta.caller is not None
            and not job.ancestry.depth
            and len(chain) < len(self._jobs)
        ):
            chain.append(job)
            job = self._jobs.get(job.meta.caller[0])
        depth = 0 if job is None else job.ancestry.depth
        for nested in reversed(chain):
            depth += 1
            nested.ancestry.depth = depth
        return depth


def _waiting(worker: Worker) -> list[AttemptKey]:
    return [attempt for attempt in worker.beside if not worker.given[attempt].options.is_process]


def _held_bytes(worker: Worker) -> int:
    """Return the memory that the waiting tasks of a node have reserved."""
    return sum([worker.given[attempt].options.memory_bytes for attempt in _waiting(worker)])


def _could_start(worker: Worker, task: Task) -> bool:
    return not worker.quarantine and worker.cpus + whole_cores(task.spec.options.cpus) <= worker.slots
