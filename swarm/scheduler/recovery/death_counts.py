"""Counting the nodes that were lost under a task, for the backoff of `swarm.scheduler.placement.node_deaths`.

Each death is a fact of the job, so it outlives leaders. Deaths are numbered per node, so that those add up
which nodes recorded while they led alone. A leader cannot record its own death, so it does so in advance, on
its disk, before it runs a task that may be to blame: one that has a count, or one of the first `SUSPECTS_MAX`
of a job that it took over. No other task costs a write.

Facts cannot be taken back, so the deaths that a healthy run has cleared are counted too, in a task intent.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Persist
from swarm.core.ids import AttemptKey, JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.node_deaths import FREE_DEATHS, HEALTHY_S, begun_on, pause_after
from swarm.scheduler.recovery.earlier_winners import CHOOSER
from swarm.scheduler.term import Part, Term
from swarm.scheduler.workers import Worker
from swarm.wire.facts import Completion, Failure
from swarm.wire.messages import ERROR_NODE

SUSPECTS_MAX: Final = 32
COUNT_BASE: Final = 2**30
"""A death is a completion of `CHOOSER` with the node in place of the inputs' digest. Release 0.2.0 ignores
it. Its attempt is this, plus 20 bits of the node's id followed by 10 bits of the death's number."""
NUMBER_MAX: Final = 1023
TABLE: Final = "node_deaths"
CLEARED_KEY: Final = 2**30 - 1
"""Of that intent: no task has this number, and it is below those of the starts of a process."""


@final
class NodeDeaths(Part):
    """Counts the nodes that were lost under each task; see the module's text.

    Attributes:
        runs: for each process with a count, its attempt and since when that is known to run. It passes on to
            this node's next term, because a laptop that wakes up is elected anew.
    """

    def __init__(self, term: Term, runs: dict[JobId, tuple[int, float]]) -> None:
        super().__init__(term)
        self.runs: Final = runs
        self._counted: Final[dict[JobId, int]] = {}  # processes with a count -> their task
        self._watched: Final[dict[JobId, int]] = {}  # -> how many more tasks without a count are suspects
        self._numbers: Final[dict[JobId, dict[int, dict[NodeId, int]]]] = {}  # the highest, by task and node

    def note_death(self, worker: Worker, now: float) -> None:
        """Handle the loss of a node with all that it was given, which is still counted as given to it."""
        for key in [] if worker.has_left else begun_on(worker):
            job = self.term.jobs.get(key[0])
            if job is None or job.tasks[key[1]].running.get(key[2]) != worker.node:
                continue
            task = job.tasks[key[1]]
            self.runs.pop(job.job, None)
            job.history.note_lost(task, key[2], worker.node, worker.given[key].since, now)
            self._record(job, task, worker.node)
            self._count(job, task, self._next_number(job, task, worker.node), worker.node, now)

    def take_fact(self, job: Job, task: Task, fact: Completion, now: float) -> None:
        """Take a death that another leader has recorded."""
        if not task.is_final():
            self._count(job, task, fact.attempt & NUMBER_MAX, fact.inputs_digest, now)

    def note_inherited(self, job: Job) -> None:
        """Note that an earlier leader has had a job, and may have died of it."""
        self._watched[job.job] = SUSPECTS_MAX

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._watched.pop(job, None)
        self._numbers.pop(job, None)
        self._counted.pop(job, None)
        self.runs.pop(job, None)

    def clear_healthy(self, now: float) -> None:
        """After a pass, clear the count of each process that has run for `HEALTHY_S`."""
        for job_id, index in list(self._counted.items()):
            job = self.term.jobs.get(job_id)
            task = None if job is None else job.tasks.get(index)
            if task is None or not task.running:
                continue
            attempt = max(task.running)
            known = self.runs.get(job_id)
            if known is None or known[0] != attempt:
                known = self.runs[job_id] = (attempt, now)
            if now < known[1] + HEALTHY_S:
                self.wake_at(known[1] + HEALTHY_S)
                continue
            count = sum(self._numbers[job_id][index].values())
            self.term.records.intend_for_tasks(job_id, {CLEARED_KEY: count})
            task.node_deaths = 0
            del self._counted[job_id], self.runs[job_id]

    def record_suspects(self, now: float) -> bool:
        """After a pass, count in advance for the suspects that it gave this node; return if there are any."""
        own = self.term.workers.get(self.term.me) if self._watched else None
        if own is None:
            return False
        last = b""
        for key in _given_since(own, now):
            left = self._watched.get(key[0])
            if left is not None:
                job = self.term.jobs[key[0]]
                task = job.tasks[key[1]]
                if (left or task.node_deaths) and self._record(job, task, own.node):
                    self._watched[job.job], last = max(left - 1, 0), job.job
        if last:  # a durable row holds the tasks back until the rows before it are on the disk
            self.term.effects.append(Persist(TABLE, b"", last, True))
        return last != b""

    def _next_number(self, job: Job, task: Task, node: NodeId) -> int:
        return min(self._numbers.get(job.job, {}).get(task.index, {}).get(node, 0) + 1, NUMBER_MAX)

    def _record(self, job: Job, task: Task, node: NodeId) -> bool:
        """Add the next death of a node to the facts of a job; return whether it is new."""
        failure = Failure(ERROR_NODE, "", "its node may have been lost")
        attempt = (
            COUNT_BASE + (int.from_bytes(node[:3], "big") >> 4 << 10) + self._next_number(job, task, node)
        )
        fact = Completion(task.index, attempt, CHOOSER, node, 0.0, None, failure)
        return self.term.records.add_completion(job.job, fact)

    def _count(self, job: Job, task: Task, number: int, node: NodeId, now: float) -> None:
        self._watched.setdefault(job.job, 0)
        numbers = self._numbers.setdefault(job.job, {}).setdefault(task.index, {})
        numbers[node] = max(numbers.get(node, 0), number)
        record = self.term.records.record(job.job)
        count = sum(numbers.values()) - (0 if record is None else record.task_intents.get(CLEARED_KEY, 0))
        if count > 0 and task.spec.options.is_process:
            self._counted[job.job] = task.index
        if count > 1:
            task.note_failed_on(node)
            task.note_failed_on(self.term.me)
        if count > max(task.node_deaths, FREE_DEATHS):
            task.not_before = max(task.not_before, now + pause_after(count, job.job, task.index))
        task.node_deaths = max(task.node_deaths, count)


def _given_since(worker: Worker, when: float) -> list[AttemptKey]:
    """Return the latest attempts of a node, oldest first, without looking at the others."""
    keys: list[AttemptKey] = []
    for key in reversed(worker.given):
        if worker.given[key].since < when:
            break
        keys.append(key)
    return keys[::-1]
