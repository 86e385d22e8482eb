"""The policy of one job on a simulated mesh: when it is made and asked, and what it has decided."""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final, final

from sims.lab.scheduling.job_view import JobView
from sims.lab.scheduling.policies import make_policy
from sims.lab.scheduling.policy import (
    RUNNING,
    Assignment,
    Decision,
    Download,
    PolicyError,
    ask,
    check_decisions,
    decisions_of,
)
from sims.lab.scheduling.problem import Problem
from swarm.core.rng import Rng
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.workers import Worker

WAKE_MIN_S: Final = 0.001
"""A policy that wants to be woken at once must not stop the clock."""


@final
class JobPolicy:
    """One job under one leader.

    Args:
        name: of the policy.
        job: at the leader.
        workers: there at first; each task fits one.
        problem_of: returns the job's problem on some workers.
        rng: for the policy.
        origin_s, now: the leader's time at the job's submission, and at present.

    Attributes:
        state: the present view.
    """

    def __init__(
        self,
        name: str,
        job: Job,
        workers: list[Worker],
        problem_of: Callable[[list[Worker]], Problem],
        rng: Rng,
        origin_s: float,
        now: float,
    ) -> None:
        self._name: Final = name
        self._problem_of: Final = problem_of
        self._rng: Final = rng
        self._origin_s: Final = origin_s
        self._policy = make_policy(name)
        self._begin(job, workers, now)

    def _begin(self, job: Job, workers: list[Worker], now: float) -> None:
        self._problem = self._problem_of(workers)
        self.state = JobView(job, workers, self._problem, self._origin_s)
        self.state.update(now)
        self._ask_at, self._asked_at = now, -math.inf
        self._delayed: list[tuple[float, list[Decision]]] = []
        begin = getattr(self._policy, "begin", None)
        if begin is not None:
            ask(self._name, begin, self.state.view, self._rng)

    def step(self, workers: list[Worker], now: float) -> None:
        """Update the view, ask the policy if it has cause, and enter the decisions that are due.

        Raises:
            PolicyError: it failed, or decided something impossible.
        """
        free_cpus = list(self.state.view.free_cpus)
        if workers != self.state.workers or not self.state.update(now):
            if not getattr(self._policy, "keeps_state", False):
                self._policy = make_policy(self._name)
            self._begin(self.state.job, workers, now)
        view = self.state.view
        arrived = [self.state.wanted[number].pop(item, False) for number, item in view.new_copies]
        has_room = any([after > before for before, after in zip(free_cpus, view.free_cpus, strict=False)])
        if view.new_ready or view.new_ended or has_room or any(arrived):
            self._ask_at = now
        if self._due_at() <= now:
            self._decide(now)
        while self._delayed and self._delayed[0][0] <= now:
            for decision in self._delayed.pop(0)[1]:
                self._enter(decision, now)

    def next_deadline(self) -> float:
        """Return the leader's time at which :meth:`step` is wanted although nothing has happened."""
        return min(self._due_at(), self._delayed[0][0] if self._delayed else math.inf)

    def check_progress(self) -> None:
        """Raise a PolicyError if the job would wait for ever, given that the mesh is whole and idle."""
        view = self.state.view
        ready = view.ready_tasks()
        if ready and len(ready) == self.state.job.counters.ready and self.next_deadline() == math.inf:
            raise PolicyError(
                f"policy {self._name}: nothing happens after {view.now:g} s, and the ready task {ready[0]} "
                "has no worker; assign it, or set wake_s"
            )

    def _due_at(self) -> float:
        return max(self._ask_at, self._asked_at + self._problem.least_gap_s)

    def _decide(self, now: float) -> None:
        view, inherited = self.state.view, self.state.inherited
        view.new_ready.sort()
        view.new_ended.sort()
        decided, wake_s = decisions_of(self._policy, view, self._name)
        self._asked_at, self._ask_at = now, max(self._origin_s + wake_s, now) + WAKE_MIN_S
        decisions = check_decisions(decided, view, self._name, inherited)
        if decisions:
            self._delayed.append((now + view.delay_s, decisions))

    def _enter(self, decision: Decision, now: float) -> None:
        state, view = self.state, self.state.view
        state.note_change()
        if isinstance(decision, Download):
            if decision.worker not in view.holders[decision.item]:
                state.wanted[decision.worker][decision.item] = True
        elif view.states[decision.task] < RUNNING:
            state.unassign(decision.task)
            if isinstance(decision, Assignment):
                view.worker_of[decision.task] = decision.worker
                view.queued[decision.worker][decision.task] = decision.priority
            elif view.delay_s:
                self._ask_at = now + WAKE_MIN_S
