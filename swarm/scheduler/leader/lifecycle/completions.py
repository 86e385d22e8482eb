"""Applying the end of an attempt to the leader's view of its job.

A completion is a success, a failure, a vote of a task with a quorum, or a fact that a leader has recorded.
It is *live* if the node that ran the attempt is reporting it now, and therefore holds the outputs. One that
is read from a record says nothing about where they are. `outcomes` has the changes to the task itself.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Notify
from swarm.core.ids import NODE_ID_SIZE, JobId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from swarm.scheduler.jobs.task_states import DONE, READY, Task
from swarm.scheduler.leader.components import Components
from swarm.scheduler.leader.lifecycle.outcomes import note_trouble, take_failure, take_success
from swarm.scheduler.leader.task_intents import is_overruled
from swarm.scheduler.recovery.death_counts import COUNT_BASE
from swarm.scheduler.recovery.earlier_winners import CHOOSER, choice_of, returned_winners
from swarm.scheduler.recovery.loading import is_vote, verdict_of
from swarm.scheduler.recovery.script_starts import started_attempt
from swarm.scheduler.term import TIMER_UNLOCATED
from swarm.scheduler.validation.reviewer import Reviewer
from swarm.wire.facts import REUSED, Completion
from swarm.wire.messages import ERROR_NODE
from swarm.wire.stacks import is_freed


@final
class Completions:
    """Passes each completion to the components that it concerns.

    Attributes:
        unlocated: by job, the finished tasks whose outputs no node is known to hold.
    """

    def __init__(self, components: Components) -> None:
        self._config: Final = components.term.config
        self._records: Final = components.term.records
        self._touched: Final = components.term.touched
        self._timers: Final = components.term.timers
        self._effects: Final = components.effects
        self._dispatcher: Final = components.dispatcher
        self._pending: Final = components.pending
        self._results: Final = components.results
        self._spares: Final = components.spares
        self._quarantine: Final = components.quarantine
        self._deaths: Final = components.deaths
        self._stragglers: Final = components.stragglers
        self._reputation: Final = components.reputation
        self._validator: Final = components.validator
        self._reviewer: Final = Reviewer(components.term, components.dispatcher)
        self._jobs: Final = components.term.jobs
        self._directory: Final = components.directory
        self.unlocated: Final[dict[JobId, list[Task]]] = {}

    def apply(self, job: Job, completion: Completion, is_live: bool, now: float) -> None:
        """Apply a completion to its job, or hold it until the job has its task."""
        job_id = job.job
        if not job.checkpoints.may_run(completion.task):
            return
        if job.lacks(completion.task) and job.fan_outs.templates and job.parts.has_all():
            job.expansion.early.setdefault(completion.task, []).append(completion)
            return
        if job.lacks(completion.task):
            self._pending.hold(job_id, completion)
            return
        task = job.tasks.get(completion.task)
        if task is not None and completion.node == CHOOSER:
            self._apply_leader_fact(job, task, completion, now)
        if task is None or completion.node == CHOOSER:
            return  # a faulty checkpoint has dropped its part, or the fact is about no attempt
        if completion.node == REUSED and self._has_run_for_layer(job, completion):
            return
        self._touched[job_id] = True
        key = (job_id, task.index, completion.attempt)
        if is_live or not self._dispatcher.has_given(completion.node, key):
            self._dispatcher.end_attempt(completion.node, key, now)
        else:  # an earlier leader gave that node the same number: what it has now is of no use
            self._dispatcher.cancel(job, task.index, completion.attempt, completion.node)
        job.note_attempt(task, completion.attempt)
        job.history.note_completion(task, completion, now)
        if is_overruled(job, task, self._records):
            job.stop(task, completion.attempt, completion.node)
            job.take_back(task)
        elif job.classes.has_validation and is_vote(task, completion):
            self._apply_vote(job, task, completion, is_live, now)
        elif completion.evidence or job.quorums.review is not None:
            self._apply_reviewed(job, self._reviewer.take(job, task, completion, is_live, now), now)
        else:
            self._apply_outcome(job, task, completion, is_live, now)

    def _has_run_for_layer(self, job: Job, offer: Completion) -> bool:
        """Return whether an offer lacks a layer, which its task has made again under an earlier leader."""
        if not any([is_freed(output) for output in offer.outputs or []]):
            return False
        facts = self._records.facts_of(job.job).of_task(offer.task)
        return any([fact.node != REUSED and fact.outputs is not None for fact in facts])

    def settle_reviews(self, now: float) -> None:
        """Apply the runs that were held back and count now."""
        for job_id in list(self._reviewer.jobs):
            job = self._jobs.get(job_id)
            if job is None or job.quorums.review is None or not job.quorums.review.open:
                del self._reviewer.jobs[job_id]
            elif not job.pause.is_loading:
                review, count = job.quorums.review, -1
                while count != len(review.open):  # the end of a check decides other tasks
                    count = len(review.open)
                    for index in list(review.open):
                        self._apply_reviewed(job, self._reviewer.settle(job, index, now), now)

    def _apply_reviewed(self, job: Job, outcome: tuple[Completion, bool] | None, now: float) -> None:
        if outcome is not None:
            task = job.tasks[outcome[0].task]
            was_ready = task.state == READY
            self._touched[job.job] = True
            self._apply_outcome(job, task, outcome[0], outcome[1], now)
            if was_ready:  # an open task is in no heap
                job.ready.push(task)

    def _apply_outcome(self, job: Job, task: Task, completion: Completion, is_live: bool, now: float) -> None:
        if completion.failure is None:
            if is_live:  # else an earlier leader may have granted it
                claimed = self._reputation.claim_of(completion, task.spec.options.cpus)
                self._reputation.grant(completion.node, claimed, now, self._records.archived.wall_offset_s)
            self._apply_success(job, task, completion, is_live, now)
        else:
            kind = completion.failure.kind
            if kind == ERROR_NODE:
                self._spares.give_up()
            if not completion.failure.spares_node():
                self._quarantine.on_failure(job.job, task, completion.node, kind, self._dispatcher, now)
            take_failure(job, task, completion, completion.failure, self._dispatcher, self._config, now)
            self._directory.note_failure(job, completion.failure)
            self.apply_unblocked(job, now)

    def apply_unblocked(self, job: Job, now: float) -> None:
        """Apply the successes that were set aside until an input had failed."""
        for early in job.take_hopeful():
            self._apply_success(job, job.tasks[early.task], early, False, now)

    def restore_results(self, job: Job, now: float) -> None:
        """Stop recomputing the results of a job that is done by its record, if all that are wanted are back.

        This happens once, so that a job which cannot end still gets to recompute what it needs.
        """
        if job.end.verdict or job.end.is_restored or job.classes.has_validation or not job.parts.has_all():
            return
        if verdict_of(self._records.record(job.job)) == VERDICT_DONE:
            facts = self._records.facts_of(job.job)
            for winner in returned_winners(job.tasks, facts, self._pending.found(job.job)):
                job.end.is_restored = True
                self._apply_success(job, job.tasks[winner.task], winner, False, now)

    def _apply_leader_fact(self, job: Job, task: Task, fact: Completion, now: float) -> None:
        """Apply a fact that a leader has recorded about a task."""
        if fact.attempt > COUNT_BASE:
            self._deaths.take_fact(job, task, fact, now)
        elif started_attempt(fact):
            if fact.inputs_digest:  # else it says which attempt of a script has picked this graph up
                job.note_attempt(task, started_attempt(fact))
                job.history.note_node(fact.inputs_digest[:NODE_ID_SIZE])
        elif task.spec.options.validation is not None:
            self._validator.take(job, task, fact, False, now)

    def _apply_vote(self, job: Job, task: Task, completion: Completion, is_live: bool, now: float) -> None:
        """Count an attempt of a task with a quorum; :meth:`judge` decides later."""
        failure, node = completion.failure, completion.node
        if failure is None:
            self._quarantine.on_success(job.job, task, node, self._dispatcher, now)
        else:
            note_trouble(job, task, node, failure, self._dispatcher, now)
            if not failure.spares_node():
                self._quarantine.on_failure(job.job, task, node, failure.kind, self._dispatcher, now)
        if self._validator.take(job, task, completion, is_live, now):
            self._apply_success(job, task, completion, is_live, now)

    def judge(self, job: Job, now: float) -> None:
        """Accept the results on which quorums agree, and then fail the tasks that will have none."""
        tasks = self._validator.open_tasks(job)
        for task in tasks:
            winner = self._validator.choose_winner(job, task, now)
            if winner is not None:
                self._apply_success(job, task, winner.completion, self._validator.is_held(winner), now)
                self._validator.note_losers(task)
        for task in tasks:
            self._validator.give_up(job, task)
        self.apply_unblocked(job, now)
        if any([task.is_final() for task in tasks]):
            self._touched[job.job] = True

    def _apply_success(self, job: Job, task: Task, completion: Completion, is_live: bool, now: float) -> None:
        self._dispatcher.now = now
        was_unsure, was_done = task.is_unsure, task.state == DONE
        self._quarantine.on_success(job.job, task, completion.node, self._dispatcher, now)
        unlocated = take_success(job, task, completion, self._dispatcher, is_live)
        self._results.note_task(job, task, now)
        if job.classes.has_speculative and task.runs_max() > 1 and task.state == DONE and not was_done:
            self._stragglers.note_success(job, task, completion.attempt)
            if is_live and task.attempts > 1:
                self._records.add_completion(job.job, choice_of(completion))
        if task.is_unsure and not was_unsure:
            told: dict[str, object] = {"job": short(job.job), "task": task.index, "name": task.spec.name}
            self._effects.append(Notify("results_differ", told))
        if unlocated:
            self.unlocated.setdefault(job.job, []).extend(unlocated)
            self._timers.set(TIMER_UNLOCATED, b"", now + self._config.collect_s)
