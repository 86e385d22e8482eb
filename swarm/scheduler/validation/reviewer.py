"""Holding back the runs of traced work until `swarm.scheduler.jobs.review` lets one count.

A run that is held back is a fact like any other, and its task is READY again. The choice of a run depends on
what was known and who was there, and a client may have saved its files. So it is recorded as a fact too
(`choice_of`). A new leader follows those choices, learns from the runs beside them, and decides the rest.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, NodeId
from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.review import Review, Run
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.left_out import leave_out, note_kept_home
from swarm.scheduler.recovery.earlier_winners import CHOOSER, choice_of
from swarm.scheduler.term import Term
from swarm.scheduler.workers import Worker
from swarm.wire.evidence import evidence_untrusted
from swarm.wire.facts import Completion
from swarm.wire.messages import ERROR_CANCELLED, ERROR_DEPENDENCY, ERROR_TASK

SILENT_S: Final = 30.0
"""A node that does not answer the leader is waited for so long."""
HOME_FAULTS_MAX: Final = 2
"""Home cannot run a task after so many crashes, or faults such as a full disk."""


@final
class Reviewer:
    """Stands between the completions that have evidence and their tasks.

    Attributes:
        jobs: those that may have open tasks.
    """

    def __init__(self, term: Term, dispatcher: Dispatcher) -> None:
        self._records: Final = term.records
        self._dispatcher: Final = dispatcher
        self.jobs: Final[dict[JobId, bool]] = {}

    def take(
        self, job: Job, task: Task, completion: Completion, is_live: bool, now: float
    ) -> tuple[Completion, bool] | None:
        """Take the end of an attempt; return the completion that counts now, and whether that is live."""
        review = job.quorums.review = job.quorums.review or Review()
        run = _run_of(completion, self._dispatcher.workers.get(completion.node) if is_live else None)
        if run is None or task.spec.options.pin:
            return None if self._is_spare_failure(job, review, task, completion) else (completion, is_live)
        if task.is_final():
            return None
        review.note_run(run)
        if run.is_beyond_review and completion.attempt == 1 and task.index not in review.open:
            self._close(job, review, task, [run], run, now)
            return completion, is_live
        runs = review.open.setdefault(task.index, [])
        runs.append(run)
        runs.sort(key=lambda one: one.completion.attempt)
        self.jobs[job.job] = True
        _end_attempt(job, task, completion)
        # A record is read in any order, so its other runs may be yet to come.
        outcome = self._decide(job, review, task, now) if is_live else self._recall(job, review, task, now)
        if outcome is None or outcome[0] is not completion:
            self._dispatcher.recall_ahead(job, task)
            if is_live and not review.is_doubtful(run) and not run.status:
                self._dispatcher.observe(job, task, completion)
        return outcome

    def settle(self, job: Job, index: int, now: float) -> tuple[Completion, bool] | None:
        """Look at an open task again, since checks end and nodes come and go; return as :meth:`take`."""
        review = job.quorums.review
        assert review is not None, "an open task has a review"
        if job.is_final_task(index):
            review.drop(index)
            return None
        task = job.tasks[index]
        if any([one.reporter is None for one in review.open[index]]):
            if outcome := self._recall(job, review, task, now):
                return outcome
        return None if task.running and index in review.wanted else self._decide(job, review, task, now)

    def _decide(self, job: Job, review: Review, task: Task, now: float) -> tuple[Completion, bool] | None:
        runs = review.open[task.index]
        last, (total, done, failed, _) = runs[-1], job.counts()
        able = [one.node for one in self._dispatcher.workers.values() if _is_able(one, task, last, now)]
        has_home = last.evidence.has_workspace and any([node in able for node in last.evidence.home])
        if task.spec.options.retries and last.status and not has_home:
            able = []  # its own retries go to other nodes
        decision = review.decide(runs, able, job.parts.has_all() and total - done - failed < 2)
        if isinstance(decision, list):
            review.wanted[task.index] = self._of_other_platform(decision, last)
            task.is_unplanned = True
            if last.evidence.lack and has_home:
                note_kept_home(job, last.evidence.lack)
            return None
        self._records.add_completion(job.job, choice_of(decision.completion, decision.node))
        return self._close(job, review, task, runs, decision, now)

    def _of_other_platform(self, nodes: list[NodeId], run: Run) -> list[NodeId]:
        """Return the nodes that are unlike that of a failed run, if there are any."""
        workers = self._dispatcher.workers
        if not run.status or any([node not in workers for node in (run.node, *nodes)]):
            return nodes
        own = (workers[run.node].machine_tags, workers[run.node].python)
        return [node for node in nodes if (workers[node].machine_tags, workers[node].python) != own] or nodes

    def _recall(self, job: Job, review: Review, task: Task, now: float) -> tuple[Completion, bool] | None:
        """Follow the choice of another leader, if it has made one."""
        facts = self._records.facts_of(job.job).of_task(task.index)
        chosen = [(one.attempt, one.inputs_digest) for one in facts if one.node == CHOOSER]
        for winner in review.open[task.index]:
            if (winner.completion.attempt, winner.node) in chosen:
                runs = [run for one in sorted(facts, key=lambda one: one.attempt) if (run := _run_of(one))]
                for run in runs:
                    review.note_run(run)
                return self._close(job, review, task, runs, winner, now)
        return None

    def _close(
        self, job: Job, review: Review, task: Task, runs: list[Run], winner: Run, now: float
    ) -> tuple[Completion, bool]:
        workers = self._dispatcher.workers
        review.close(runs, winner)
        for run in runs:
            exclusion, worker = review.exclusion_of(run, run.node == winner.node), workers.get(run.node)
            if exclusion is not None and worker is not None:
                if leave_out(job, task, worker, exclusion, list(workers.values()), now):
                    self._dispatcher.retract(run.node, [key for key in worker.given if key[0] == job.job])
        return winner.completion, winner.reporter is not None and winner.reporter is workers.get(winner.node)

    def _is_spare_failure(self, job: Job, review: Review, task: Task, completion: Completion) -> bool:
        """Take a failure without evidence; return whether it must not end a task that has other runs."""
        runs, failure = review.open.get(task.index), completion.failure
        if not runs or failure is None or failure.kind in (ERROR_CANCELLED, ERROR_DEPENDENCY):
            return False
        is_reference = completion.node in runs[0].evidence.home and runs[0].evidence.has_workspace
        if is_reference and failure.spares_node():
            review.note_unable_home(runs)
        if is_reference or failure.spares_node():
            return False
        task.failed_builds = [*(task.failed_builds or []), completion.node]
        _end_attempt(job, task, completion)
        self._dispatcher.recall_ahead(job, task)
        return True


def _run_of(completion: Completion, reporter: Worker | None = None) -> Run | None:
    """Return a run of a command to its own end, None for any other completion."""
    failure = completion.failure
    if not completion.evidence or (failure and (failure.kind != ERROR_TASK or failure.spares_node())):
        return None
    try:
        return Run(completion, evidence_untrusted(completion.evidence), reporter)
    except DecodeError:
        return None


def _end_attempt(job: Job, task: Task, completion: Completion) -> None:
    if task.running.get(completion.attempt) == completion.node:
        job.give_back(task, completion.attempt)


def _is_able(worker: Worker, task: Task, last: Run, now: float) -> bool:
    """Return whether a node is worth waiting for."""
    node, options = worker.node, task.spec.options
    if node in (task.failed_builds or ()) or node in (task.refusals or ()) or worker.is_draining:
        return False
    if node in (task.failed_on or ()) and task.node_faults + task.deaths >= HOME_FAULTS_MAX:
        return False
    if worker.quarantine and node not in last.evidence.home:
        return False
    if not worker.has_reported and worker.silent_since and now > worker.silent_since + SILENT_S:
        return False
    is_fit = worker.is_open_to(options) and whole_cores(options.cpus) <= worker.slots
    return is_fit and worker.may_build(options.environment, now)
