"""Carrying out what the tallies of tasks with a quorum say: more runs, comparisons, a winner or a failure.

Completions of such tasks go into their tallies, and nothing else learns of them until one is accepted. That
one is then taken like the success of any task. The choice is recorded as a fact of the job: among results
that agree without being the same bytes, and for a trusted node's lone result, a new leader keeps to it.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.tally import ACCEPT, COMPARE, NO_AGREEMENT, RUN, TOO_MANY_ERRORS, Step, Tally, Vote
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.node_choice import without_failed_builds
from swarm.scheduler.placement.redundancy import on_other_machines
from swarm.scheduler.recovery.earlier_winners import CHOOSER, choice_of
from swarm.scheduler.term import Part, Term
from swarm.scheduler.validation.credit import low_average
from swarm.scheduler.validation.reputation import Reputation
from swarm.scheduler.validation.verdicts import failure_of, who_answered
from swarm.scheduler.workers import Worker
from swarm.wire.facts import Completion, Failure
from swarm.wire.messages import ERROR_NODE
from swarm.wire.validation import DIFFERENT, EQUAL

FAULT_PAUSE_S: Final = 0.5
"""Before the next run, for each one that has failed because of its node."""


@final
class Validator(Part):
    """Serves the open tasks of `swarm.scheduler.placement.redundancy`.

    Attributes:
        due_at: when a pass is wanted although nothing has happened.
    """

    def __init__(self, term: Term, dispatcher: Dispatcher, reputation: Reputation) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._dispatcher: Final = dispatcher
        self._redundancy: Final = dispatcher.redundancy
        self._records: Final = term.records
        self._reputation: Final = reputation
        self._names: Final = term.names
        self._redundancy.giver = self.give_next

    # Facts

    def take(self, job: Job, task: Task, completion: Completion, is_live: bool, now: float) -> bool:
        """Take a fact about a task; return whether it is one more success with the accepted bytes."""
        tally = self._redundancy.begin(job, task)
        if completion.node == CHOOSER:
            tally.add_choice(completion.attempt, completion.inputs_digest)
            return False
        if task.running.get(completion.attempt) == completion.node:
            job.give_back(task, completion.attempt)
        vote = tally.add(completion)
        if vote is None:
            if completion.failure is not None and completion.failure.kind == ERROR_NODE:
                task.not_before = now + FAULT_PAUSE_S * len(tally.faults)
            return False
        if len(vote.outputs) != task.spec.output_count:
            tally.votes.pop()
            return False
        worker = self._dispatcher.workers.get(vote.node)
        vote.instance = worker.instance if is_live and worker is not None else None
        vote.is_trusted = tally.rules.is_adaptive and self._reputation.trusts(job.job, task.index, vote.node)
        winner = tally.winner
        if winner is None or task.state != DONE:
            return task.is_final()  # to be released
        if is_live and completion.inputs_digest == task.inputs_digest:
            self._grant(task, tally, winner, [vote], now)
            self._score(tally, winner, [vote], now)
        if task.is_released:
            self._dispatcher.release(job, task.index, task.spec.output_count, [vote.node])
        else:
            self.note_losers(task)
        return vote.key == winner.key

    def take_loss(self, job: Job, task: Task, sender: NodeId, now: float) -> None:
        """Take that a node could not get a result of a task, perhaps for a comparison.

        Another node is to try. If the sender reaches all holders, its own result is gone.

        Results from before a change of leader or a restart may have been dropped since. They are computed
        again: asking every node for them would make all links look cut, also for the results that follow.
        """
        tally = task.tally
        if tally is None or task.is_final():
            return
        for attempt, node in list(task.running.items()):
            if node == sender and attempt in tally.comparisons:
                self._dispatcher.cancel(job, task.index, attempt, node)
                job.give_back(task, attempt)
                workers = self._dispatcher.workers
                holders = tally.comparisons[attempt]
                task.not_before = max(task.not_before, now + FAULT_PAUSE_S)
                old = [one for one in tally.votes if one.is_large and not (one.is_lost or self.is_held(one))]
                doubted = [one.node for one in old if one.node in holders]
                if doubted:
                    tally.lose_votes(old)
                    for holder in [one for one in doubted if one in workers]:
                        workers[node].cut_from.pop(holder, None)
                        workers[holder].cut_from.pop(node, None)
                elif all([one in workers for one in holders]) and _reaches(workers[node], holders, now):
                    tally.lose(node)

    # Verdicts

    def open_tasks(self, job: Job) -> list[Task]:
        """Return the open tasks of a job that are not final, inputs before what needs them."""
        tasks = self._redundancy.open.get(job.job)
        if tasks is None:
            return []
        for index in [index for index, task in tasks.items() if task.is_final()]:
            del tasks[index]
        if not tasks:
            self.forget_job(job.job)
            job.quorums.clear_needs()
        return [tasks[index] for index in sorted(tasks)]

    def give_up(self, job: Job, task: Task) -> None:
        """Fail a task if it is beyond hope."""
        tally = task.tally
        step = None if tally is None or task.is_final() else self._step(job, task, tally)
        if tally is not None and step is not None and step.kind in (TOO_MANY_ERRORS, NO_AGREEMENT):
            last = (tally.errors or tally.faults or [vote.completion for vote in tally.votes])[-1]
            task.ran_on = last.node
            task.duration_s = last.duration_s
            job.fail(task, job.details.fitted(failure_of(tally, step.kind, self._names)))

    def choose_winner(self, job: Job, task: Task, now: float) -> Vote | None:
        """Return the result of a task that the caller is to accept, if there is one, and score its runs."""
        tally = task.tally
        if tally is None or task.is_final():
            return None
        if tally.winner is not None:
            self._redundancy.begin(job, task)
        step = self._step(job, task, tally)
        if step is None or step.kind != ACCEPT:
            return None
        winner = step.votes[0]
        if not tally.is_chosen(winner):
            self._grant(task, tally, winner, tally.votes_on(tally.inputs), now)
            self._score(tally, winner, tally.votes_on(tally.inputs), now)
            self._records.add_completion(job.job, choice_of(winner.completion, winner.node))
            tally.add_choice(winner.completion.attempt, winner.node)
        for vote in tally.votes:
            vote.is_scored = True
        tally.winner = winner
        return winner

    def is_held(self, vote: Vote) -> bool:
        """Return whether the node that reported a result has not been started anew since."""
        worker = self._dispatcher.workers.get(vote.node)
        return worker is not None and vote.instance is not None and worker.instance == vote.instance

    def note_losers(self, task: Task) -> None:
        """Have what other runs of a DONE task left on their nodes released together with the winner."""
        for vote in [] if task.tally is None else task.tally.votes:
            if vote.node not in task.holders and vote.node in self._dispatcher.workers:
                task.copies.setdefault(vote.node, {})

    def _grant(self, task: Task, tally: Tally, winner: Vote, votes: list[Vote], now: float) -> None:
        """Give those of the votes that are valid the same credit, made of the claims of all valid ones."""
        known = tally.votes_on(winner.completion.inputs_digest)
        valid = [vote for vote in known if tally.relation(winner, vote) == EQUAL]
        claims = [self._reputation.claim_of(vote.completion, task.spec.options.cpus) for vote in valid]
        amount = low_average([claim for claim in claims if claim > 0.0])
        for vote in valid:
            if not vote.is_scored and vote in votes:
                self._reputation.grant(vote.node, amount, now, self._records.archived.wall_offset_s)

    def _score(self, tally: Tally, winner: Vote, votes: list[Vote], now: float) -> None:
        is_checked = tally.support(winner, tally.votes_on(winner.completion.inputs_digest)) > 1
        for vote in votes:
            relation = tally.relation(winner, vote)
            is_wrong = relation == DIFFERENT and (is_checked or tally.is_rejected(vote))
            if not vote.is_scored and (is_wrong or (is_checked and relation == EQUAL)):
                self._reputation.score(vote.node, not is_wrong, now)
            vote.is_scored = True

    def _step(self, job: Job, task: Task, tally: Tally) -> Step | None:
        """Return what is to be done for a task, None while an input has no winner."""
        if task.waiting_count:
            tally.step = None
            return None
        inputs = job.expected_digest(task)
        return None if inputs is None else tally.next_step(inputs, self._config.node_faults_max)

    # Runs

    def begin_pass(self, jobs: dict[JobId, Job], now: float) -> None:
        """Find the open tasks that lack a run or a comparison, so that their jobs get turns in this pass."""
        self.due_at = math.inf
        redundancy = self._redundancy
        for job_id in list(redundancy.open):
            job = jobs[job_id]
            job.quorums.clear_needs()
            tasks = self.open_tasks(job)
            if not tasks:
                continue
            redundancy.unserved[job_id], redundancy.due[job_id] = 0, {}
            for task in [] if job.end.verdict or job.pause.is_suspended or job.pause.is_loading else tasks:
                tally, options = task.tally, task.spec.options
                step = self._lacking_step(job, task, now)
                if tally is None or step is None:
                    continue
                redundancy.due[job_id][task.index] = task
                if not job.quorums.wanted_runs.get(options, False):
                    unused = redundancy.unused(task, tally, self._dispatcher.workers)
                    job.quorums.wanted_runs[options] = step.kind == COMPARE or len(unused) > 0

    def give_next(self, job: Job, task: Task, now: float) -> bool:
        """Give out one run or comparison of an open task; return False if none is lacking or finds a node."""
        tally, step = task.tally, self._lacking_step(job, task, now)
        if tally is None or step is None:
            return False
        if tally.rules.deadline_s:
            self.due_at = min(self.due_at, now + tally.rules.deadline_s)
        if step.kind == COMPARE:
            is_given = self._compare(job, task, tally, step.votes, now)
        else:
            is_given = self._run(job, task, tally, now)
        if not is_given:
            self._redundancy.unserved[job.job] = self._redundancy.unserved.get(job.job, 0) + 1
        return is_given

    def _lacking_step(self, job: Job, task: Task, now: float) -> Step | None:
        """Return the next step of a task if it wants a run or a comparison now; note when to look again."""
        tally = task.tally
        step = None if tally is None or task.is_final() else self._step(job, task, tally)
        if tally is None or step is None or task.index in job.pause.tasks:
            return None
        if tally.winner is not None or step.kind not in (RUN, COMPARE):
            self.due_at = now  # it is judged in the next pass
            return None
        is_comparing = step.kind == COMPARE
        if self._count_timely(job, task, tally, is_comparing, now) >= (1 if is_comparing else step.runs):
            return None
        ready_at = task.not_before if is_comparing else self._dispatcher.ready_at(job, task, [], now)
        if ready_at > now:
            self.due_at = min(self.due_at, ready_at)
            return None
        return step

    def _count_timely(self, job: Job, task: Task, tally: Tally, is_comparing: bool, now: float) -> int:
        """Return how many runs, or else comparisons, are under way and within the deadline."""
        count, deadline_s = 0, tally.rules.deadline_s
        for attempt, node in task.running.items():
            if (attempt in tally.comparisons) != is_comparing:
                continue
            if deadline_s:
                given = self._dispatcher.workers[node].given[(job.job, task.index, attempt)]
                late_at = given.since + deadline_s
                if late_at <= now:
                    continue
                self.due_at = min(self.due_at, late_at)
            count += 1
        return count

    def _run(self, job: Job, task: Task, tally: Tally, now: float) -> bool:
        dispatcher = self._dispatcher
        unused = self._redundancy.unused(task, tally, dispatcher.workers)
        if not unused and not task.running and not job.quorums.disagreement:
            answers = who_answered(tally, self._names)
            need = f"task {task.spec.name!r} needs another node for its quorum of {tally.rules.quorum}"
            job.quorums.disagreement = f"waiting: {need}: {answers}" if answers else f"waiting: {need}"
        able = without_failed_builds(job, task, unused, now)
        able = on_other_machines(job, task, tally, able, dispatcher.workers, now)
        able = self._redundancy.preferred(task, able, now)
        worker = dispatcher.choose(job, task, able, now)
        if worker is not None:
            dispatcher.give(job, task, worker, False)
        return worker is not None

    def _compare(self, job: Job, task: Task, tally: Tally, votes: list[Vote], now: float) -> bool:
        dispatcher, options = self._dispatcher, task.spec.options
        holders = [vote.node for vote in votes if vote.is_large]
        gone = [node for node in holders if node not in dispatcher.workers]
        fitting = [one for one in dispatcher.workers.values() if one.could_run(options)]
        able = [worker for worker in fitting if _reaches(worker, holders, now)]
        if gone or (fitting and not able):
            reach = [len([one for one in fitting if _reaches(one, [node], now)]) for node in holders]
            lost = gone[0] if gone else holders[reach.index(min(reach))]
            tally.lose(lost)
            if not gone:  # else it would be made there again and again
                task.note_failed_on(lost)
                failure = Failure(ERROR_NODE, "", "no node could fetch its result to compare it")
                tally.add(Completion(task.index, task.attempts, lost, b"", 0.0, None, failure))
            self.due_at = now
            return False
        able = [worker for worker in able if worker.node not in task.running.values()]
        able = [worker for worker in able if not worker.quarantine] or able
        able = [worker for worker in able if worker.node not in (task.failed_on or {})] or able
        # A faulty node may also compare wrongly, so one without a result goes first, unless bytes must move.
        voters = [vote.node for vote in votes]
        first = [
            worker for worker in able if worker.node in holders or not (holders or worker.node in voters)
        ]
        for worker in first + able:
            if worker.has_room(options, 0.0, True, self._config):
                tally.comparisons[dispatcher.give_comparison(job, task, worker, votes)] = holders
                return True
        return False

    def forget_job(self, job: JobId) -> None:
        """Forget a job that is gone."""
        self._redundancy.open.pop(job, None)
        self._redundancy.unserved.pop(job, None)
        self._redundancy.due.pop(job, None)


def _reaches(worker: Worker, holders: list[NodeId], now: float) -> bool:
    """Return whether a node gets objects from all these, as far as is known."""
    return all([holder == worker.node or worker.reaches(holder, now) for holder in holders])
