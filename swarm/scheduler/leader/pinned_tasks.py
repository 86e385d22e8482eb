"""Failing the tasks that are pinned to a node (`TaskOptions.pin`) when that node is lost or has restarted.

The failure is a fact of the job, so no later leader gives the task out again. That the task starts at most
once does not rest on this: the node sees to it (`swarm.exec.worker.pinned_runs`).

While a node is lost, only a leader whose side has the job's client decides. Any replica holder that is cut
off leads alone and has lost all other nodes; its failures would stop their healthy runs when the cut heals.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NODE_ID_SIZE, JobId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.term import Part, Term
from swarm.wire.facts import Completion, node_lost

ABSENT_S: Final = 3.0
"""How long a task waits for its node: a client may hear of a new node before the leader does."""
UNREACHABLE_S: Final = 30.0
"""The same for a node that is alive and does not answer the leader."""


@final
class PinnedTasks(Part):
    """Since when the nodes of pinned tasks have been missing; see the module's text."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._missing: Final[dict[JobId, dict[bytes, float]]] = {}

    def failures(self, job: Job, now: float) -> list[Completion]:
        """Return the failures of the tasks of a job that have waited long enough for their nodes."""
        before = self._missing.pop(job.job, {})
        missing: dict[bytes, float] = {}
        found: list[Completion] = []
        waits = {options.pin: self._wait_s(options.pin) for options in job.classes.by_options if options.pin}
        for task in job.tasks.unpacked() if any(waits.values()) and not job.end.verdict else []:
            pin = task.spec.options.pin
            if task.is_final() or not waits.get(pin):
                continue
            missing[pin] = before.get(pin, now)
            if missing[pin] + waits[pin] <= now:
                found.append(self._failure_of(task))
            else:
                self.wake_at(missing[pin] + waits[pin])
        if missing:
            self._missing[job.job] = missing
        return found

    def _wait_s(self, pin: bytes) -> float:
        """Return how long tasks with a pin wait for their node, 0 when it is there."""
        worker = self.term.workers.get(pin[:NODE_ID_SIZE])
        if worker is None or not worker.matches(pin):
            return ABSENT_S
        return 0.0 if worker.has_reported else UNREACHABLE_S

    def _failure_of(self, task: Task) -> Completion:
        pin = task.spec.options.pin
        worker = self.term.workers.get(pin[:NODE_ID_SIZE])
        why = "the node is gone"
        if worker is not None:
            silent = "the node does not answer the leader; `swarm doctor` there checks the network"
            why = silent if worker.matches(pin) else "the node has restarted"
        return Completion(
            task.index, max(task.attempts, 1), bytes(NODE_ID_SIZE), b"", 0.0, None, node_lost(why)
        )

    def handle_deadline(self, now: float) -> None:
        """Have the next pass look at the jobs that wait for a node."""
        for job in self._missing:
            self.term.touched[job] = True

    def forget_job(self, job: JobId) -> None:
        """Forget since when a job has waited."""
        self._missing.pop(job, None)
