"""Second copies of slow tasks, for tasks that allow it (`TaskOptions.is_speculative`).

A slot that is still free after a pass is wanted by no ready task. It gets a copy of the running task that
would gain most, as in LATE (Zaharia et al., "Improving MapReduce performance in heterogeneous environments",
2008): the one with the longest time to go, if the free node would need clearly less for all of it. A run is
taken to end when expected; one that is overdue, or of which nothing is known, to last as long again.

The two runs are ordinary attempts. The first success wins and the other attempt is cancelled (`Job._win`); a
failure ends the task only when no other run is under way (`swarm.scheduler.leader.lifecycle.outcomes`);
a new leader adopts both (`swarm.scheduler.recovery.inventory`) and keeps the winner
(`recovery.earlier_winners`).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import AttemptKey, JobId
from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.decisions import WHY_SECOND_COPY
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.left_out import program_of
from swarm.scheduler.placement.node_choice import missing_bytes, out_of_reach
from swarm.scheduler.term import Part, Term
from swarm.scheduler.workers import Worker

LOOK_S: Final = 0.25
RAN_MIN_S: Final = 1.0
"""No run is copied sooner: it may only be waiting for its executor to start."""
MARGIN: Final = 1.5
"""A run is overdue after so many times its expected duration, and a copy has to be so many times faster."""
SAMPLES_MAX: Final = 31


@final
class _Run:
    """An attempt that may get a copy.

    Attributes:
        work_s: how long all of the task would take on a node of speed 1.
        left_s: how long the attempt is expected to go on.
    """

    def __init__(self, job: Job, task: Task, work_s: float, left_s: float) -> None:
        self.job: Final = job
        self.task: Final = task
        self.work_s: Final = work_s
        self.left_s: Final = left_s


@final
class Stragglers(Part):
    """Watches the runs of speculative tasks.

    Attributes:
        due_at: when the next look is due; `math.inf` when any pass may look.
    """

    def __init__(self, term: Term, dispatcher: Dispatcher) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._dispatcher: Final = dispatcher
        self._looked_at = -math.inf
        self._begun: dict[AttemptKey, float] = {}
        self._samples: dict[JobId, list[float]] = {}

    def note_success(self, job: Job, task: Task, attempt: int) -> None:
        """Take that an attempt has won. Its duration stands for the job's tasks that have no estimate."""
        if attempt == task.spare_attempt:
            task.why = WHY_SECOND_COPY
        worker = self._dispatcher.workers.get(task.ran_on)
        samples = self._samples.setdefault(job.job, [])
        samples.append(task.duration_s * (1.0 if worker is None else worker.speed))
        del samples[:-SAMPLES_MAX]

    def forget_job(self, job: JobId) -> None:
        """Forget a job that is gone."""
        self._samples.pop(job, None)

    def look(self, now: float) -> None:
        """After a pass, start the copies that are worthwhile; does nothing between two looks."""
        if self.due_at < math.inf:
            return
        jobs: dict[JobId, Job] = {}
        for share in self._dispatcher.shares.shares.values():
            if (
                share.job.classes.has_speculative
                and share.job.counters.running
                and not share.job.pause.is_suspended
            ):
                jobs[share.job.job] = share.job
        if not jobs:
            return
        self.due_at = now + LOOK_S
        runs = self._slow_runs(jobs, now)
        runs.sort(key=_longest_first)
        free = [worker for worker in self._dispatcher.workers.values() if worker.cpus < worker.slots]
        for run in runs:
            worker = self._fastest(run, free, now)
            if worker is not None:
                self._dispatcher.give(run.job, run.task, worker, False)
                run.task.spare_attempt = run.task.attempts

    def _slow_runs(self, jobs: dict[JobId, Job], now: float) -> list[_Run]:
        """Return the runs that have gone on long enough to be judged; time in a queue does not count."""
        runs: list[_Run] = []
        begun: dict[AttemptKey, float] = {}
        for worker in self._dispatcher.workers.values():
            for key in worker.in_slots():
                job = jobs.get(key[0])
                if job is None or not self._may_copy(job, job.tasks[key[1]]):
                    continue
                begun[key] = self._begun.get(key, max(worker.given[key].since, self._looked_at))
                if now - begun[key] >= RAN_MIN_S:
                    runs.append(self._judge(job, job.tasks[key[1]], worker, now - begun[key]))
        self._begun, self._looked_at = begun, now
        return runs

    def _may_copy(self, job: Job, task: Task) -> bool:
        """Return whether a task runs once, with its inputs done; after one copy or a failure it gets none."""
        if len(task.running) >= task.runs_max() or task.waiting_count or job.is_held_back(task.index):
            return False
        return not task.spare_attempt and task.failures <= task.spec.options.retries

    def _judge(self, job: Job, task: Task, worker: Worker, ran_s: float) -> _Run:
        estimates, samples = self._dispatcher.estimates, self._samples.get(job.job)
        if estimates.is_measured(task):
            work_s = estimates.task_s(task)
        elif samples:
            work_s = sorted(samples)[len(samples) // 2]
        else:
            return _Run(job, task, ran_s * worker.speed, ran_s)
        expected_s = work_s / worker.speed
        return _Run(job, task, work_s, ran_s if ran_s > MARGIN * expected_s else expected_s - ran_s)

    def _fastest(self, run: _Run, free: list[Worker], now: float) -> Worker | None:
        """Return the node with a free slot that would finish a copy first, None if none is worth it."""
        best: Worker | None = None
        best_s = run.left_s / MARGIN
        for worker in free:
            if self._is_free_for(worker, run.job, run.task, now):
                needs_s = run.work_s / worker.next_speed(run.task.spec.options.cpus)
                needs_s += missing_bytes(run.job, run.task, worker.node) / self._config.bandwidth_bytes_s
                if needs_s < best_s:
                    best, best_s = worker, needs_s
        return best

    def _is_free_for(self, worker: Worker, job: Job, task: Task, now: float) -> bool:
        """Return whether a copy would start on a node at once, and nothing speaks against that node."""
        options, node = task.spec.options, worker.node
        if worker.cpus + whole_cores(options.cpus) > worker.slots or node in task.running.values():
            return False
        if worker.quarantine or worker.reserved is not None or worker.copies_nothing:
            return False
        if node in (task.failed_on or {}) or node in (task.avoided or {}):
            return False
        if not worker.may_build(program_of(job, task), now):
            return False
        if not worker.may_build(options.environment, now) or out_of_reach(job, task, worker, now):
            return False
        return worker.could_run(options) and worker.has_room(options, 0.0, True, self._config)


def _longest_first(run: _Run) -> float:
    return -run.left_s
