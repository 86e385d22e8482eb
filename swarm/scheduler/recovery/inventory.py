"""Adopting what nodes report to a new leader: attempts under way and objects in their stores."""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import BORROWED_STEP, DIGEST_SIZE, JOB_ID_SIZE, AttemptKey, JobId, NodeId
from swarm.core.records import Record
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import ASSIGNED, DONE, READY, WAITING, Task
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.fact_table import FactTable
from swarm.scheduler.workers import Worker
from swarm.wire.codec import Body, body_of, list_of
from swarm.wire.facts import REUSED
from swarm.wire.messages import RECORD_OFFER
from swarm.wire.stacks import is_freed

AHEAD_S: Final = 1.0
"""By so much an attempt has to be ahead of another one for that to be cancelled."""


@final
class Found(Record):
    """One row of an inventory: an attempt under way (`attempt` >= 1), or a copy of an object (0).

    `is_beside` tells of an attempt that it waits for other tasks, `ran_s` for how many seconds it has run.
    """

    __slots__ = ("attempt", "digest", "is_beside", "job", "node", "output", "ran_s", "task")

    def __init__(
        self,
        node: NodeId,
        job: JobId,
        task: int,
        attempt: int,
        output: int,
        digest: bytes,
        is_beside: bool = False,
        ran_s: int = 0,
    ) -> None:
        self.node: Final = node
        self.job: Final = job
        self.task: Final = task
        self.attempt: Final = attempt
        self.output: Final = output
        self.digest: Final = digest
        self.is_beside: Final = is_beside
        self.ran_s: Final = ran_s

    def fields(self) -> tuple[object, ...]:
        about = (self.node, self.job, self.task, self.attempt, self.output, self.digest)
        return (*about, self.is_beside, self.ran_s)

    def key(self) -> AttemptKey:
        """Return which attempt this is about."""
        return (self.job, self.task, self.attempt)

    @staticmethod
    def running_untrusted(node: NodeId, row: object) -> Found:
        """Return the row [job, task, attempt, is it beside?, seconds] of a node; raises DecodeError."""
        body = body_of(row)
        job, task, attempt = body.take_id(JOB_ID_SIZE), body.take_index(), max(body.take_index(), 1)
        is_beside = body.take_bool() if body.has_more() else False
        ran_s = body.take_index() if body.has_more() else 0
        return Found(node, job, task, attempt, 0, b"", is_beside, ran_s)

    @staticmethod
    def copy_untrusted(node: NodeId, row: object) -> Found:
        """Return the row [job, task, output, digest] of a node; raises DecodeError."""
        body = body_of(row)
        job, task, output = body.take_key()
        return Found(node, job, task, 0, output, body.take_id(DIGEST_SIZE))


def attempts_untrusted(node: NodeId, body: Body, is_beside: bool = False) -> list[Found]:
    """Return the attempts that a node lists next, all of them beside others or not; raises DecodeError."""
    if not is_beside:
        return [Found.running_untrusted(node, row) for row in body.take_list()]
    rows = [list_of(row) for row in body.take_list()]
    return [Found.running_untrusted(node, [*row[:3], True]) for row in rows]


def copies_untrusted(node: NodeId, body: Body) -> list[Found]:
    """Return the copies of objects that a node lists next in a body; raises DecodeError."""
    copies = [Found.copy_untrusted(node, row) for row in body.take_list()]
    return [row for row in copies if row.output < BORROWED_STEP]  # a node drops what it borrowed by itself


def adopt_found(
    job: Job,
    found: list[Found],
    facts: FactTable,
    dispatcher: Dispatcher,
    is_doubted: bool,
) -> list[Found]:
    """Adopt the rows about a job; return those about tasks and results that are not known yet.

    Rows of nodes that are gone are dropped, and so are attempts that have ended since, as the facts say. An
    attempt of a task that needs no run any more is cancelled, and so is, once more, one that was cancelled
    after its node had made the report; of two attempts of a task that one stays which has done more, or both
    where it may have two. A copy that nobody needs any more is dropped; one with another digest than the
    winner's goes with its job. What the node was given meanwhile is asked back where memory or units do not
    suffice for both.

    Args:
        job: what they are about.
        found: the rows.
        facts: completions of the job.
        dispatcher: takes the orders to cancel and to drop.
        is_doubted: whether outputs of the job may be lost: then an attempt of a DONE task may make them anew,
            and is returned too.
    """
    left: list[Found] = []
    for row in found:
        if row.node not in dispatcher.workers:
            continue
        if job.lacks(row.task):
            left.append(row)
        elif row.task not in job.tasks:
            if row.attempt:  # copies go when the node is told of the checkpoint
                dispatcher.cancel(job, row.task, row.attempt, row.node)
        elif row.attempt:
            if (row.task, row.attempt, row.node) in facts:
                continue
            if is_doubted and job.tasks[row.task].state == DONE:
                left.append(row)
            else:
                _adopt_attempt(job, row, dispatcher)
        elif not _adopt_copy(job, row, dispatcher, is_doubted, facts):
            left.append(row)
    for node in dict.fromkeys([row.node for row in found if row.attempt and row.node in dispatcher.workers]):
        dispatcher.retract(node, dispatcher.workers[node].crowded_out())
    return left


def _adopt_attempt(job: Job, row: Found, dispatcher: Dispatcher) -> None:
    task = job.tasks[row.task]
    worker = dispatcher.workers[row.node]
    if task.running.get(row.attempt) == row.node:
        if row.is_beside:
            worker.set_beside(row.key())
        return
    has_quorum = task.spec.options.validation is not None
    has_room = has_quorum or len(task.running) < task.runs_max()
    is_extra = has_room and len(task.running) > 0 and row.node not in task.running.values()
    if not is_extra and row.key() not in worker.cancelled and _has_done_more(task, row, dispatcher):
        for attempt, node in list(task.running.items()):
            dispatcher.cancel(job, row.task, attempt, node)
            job.give_back(task, attempt)
        dispatcher.recall_ahead(job, task)
    is_needed = (
        not task.is_final() and row.attempt not in task.running and (is_extra or task.state != ASSIGNED)
    )
    # What is still counted there and runs no more has just been stopped: its cancel is about to be ordered.
    if not is_needed or row.key() in worker.cancelled or row.key() in worker.given:
        # Whatever becomes of the task, this number is taken.
        job.note_attempt(task, row.attempt)
        dispatcher.cancel(job, row.task, row.attempt, row.node)
        return
    assert is_extra or task.state in (WAITING, READY), "an adoptable task waits or is ready"
    if has_quorum:
        dispatcher.redundancy.begin(job, task)
    elif is_extra:
        task.spare_attempt = max(row.attempt, *task.running)
    job.adopt(task, row.attempt, row.node, task.waiting_count > 0)
    estimate_s = dispatcher.estimates.task_s(task)
    since = dispatcher.now - row.ran_s
    given = worker.give(row.key(), task.spec.options, estimate_s, task.waiting_count > 0, since)
    given.is_guessed = not dispatcher.estimates.is_measured(task)
    if row.is_beside:
        worker.set_beside(row.key())


def _has_done_more(task: Task, row: Found, dispatcher: Dispatcher) -> bool:
    """Return whether an attempt that was found is ahead of those that were given out since.

    Else a node that is out of reach now and then would end no long task, nor let others: where it leads
    alone for a while, it begins some anew.
    """
    done_s = row.ran_s * dispatcher.workers[row.node].speed
    for attempt, node in task.running.items():
        other = dispatcher.workers[node]
        given = other.given.get((row.job, row.task, attempt))
        ran_s = 0.0 if given is None else dispatcher.now - given.since
        if done_s <= ran_s * other.speed + AHEAD_S:
            return False
    return task.state == ASSIGNED


def _adopt_copy(job: Job, row: Found, dispatcher: Dispatcher, is_doubted: bool, facts: FactTable) -> bool:
    task = job.tasks[row.task]
    if not task.is_final():
        return False
    outputs = task.outputs
    is_same = outputs is not None and row.output < len(outputs) and outputs[row.output].digest == row.digest
    if outputs is not None and row.output < len(outputs) and is_freed(outputs[row.output]):
        job.layers.dropped.append((row.task, row.output, [row.node]))
    elif is_same and task.is_released and (row.node in task.holders or (is_doubted and _is_spare(job, task))):
        task.note_copy(row.node, row.output)
        job.outbox.released.append(task.index)  # the next pass decides whether it stays
    elif outputs is None or task.is_released:
        # It was given up while that node was away.
        dispatcher.release(job, row.task, row.output + 1, [row.node])
    elif is_same:
        task.note_copy(row.node, row.output)
    elif (row.task, 1, REUSED) in facts and row.node != task.ran_on and not task.is_at(row.node, row.output):
        # It is an earlier job's result, and the task has run after all.
        dispatcher.release(job, row.task, row.output + 1, [row.node])
    return True


def _is_spare(job: Job, task: Task) -> bool:
    """Return whether a copy of a released task's outputs could spare its next run."""
    return job.keeps_spares() and not (task.has_data() or task.is_outdated or job.counters.unsure)


def ask_for_ends(jobs: list[JobId], nodes: list[NodeId], me: NodeId) -> list[Effect]:
    """Ask nodes whether jobs have ended long ago: who has a tombstone of one answers with it.

    Whoever leads may have been away when a job was forgotten, and so may the keeper that offers its record.
    """
    rows: list[object] = [[job, [], 0, False, 0] for job in jobs]
    effects: list[Effect] = []
    for node in nodes:
        if rows and node != me:
            effects.append(Message(node, RECORD_OFFER, [rows]))
    return effects


def give_back(jobs: dict[JobId, Job], worker: Worker, attempts: list[AttemptKey]) -> list[JobId]:
    """Give back attempts that a node was given and will not end; return the jobs concerned."""
    touched: list[JobId] = []
    for key in attempts:
        worker.take_back(key)
        job = jobs.get(key[0])
        if job is not None and job.tasks[key[1]].running.get(key[2]) == worker.node:
            job.give_back(job.tasks[key[1]], key[2])
            touched.append(key[0])
    return touched
