"""What nodes report besides completions: tasks given back, objects lost, printed output, results unwanted."""

from __future__ import annotations

from typing import Final

from swarm.core.ids import JOB_ID_SIZE, NODE_ID_SIZE, AttemptKey, JobId, NodeId
from swarm.scheduler.jobs.groups import readers_of
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import ASSIGNED, Task
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.recovery.early_reports import Pending
from swarm.scheduler.recovery.inventory import Found, attempts_untrusted
from swarm.scheduler.replication.result_durability import Results
from swarm.wire.codec import Body, body_of
from swarm.wire.facts import Completion, completion_untrusted
from swarm.wire.orders import WarmExecutors


def completions_untrusted(body: Body) -> list[tuple[JobId, Completion]]:
    """Return the completions that a node reports; raises DecodeError, and then none counts."""
    completions: list[tuple[JobId, Completion]] = []
    for entry in body.take_bodies():
        completions.append((entry.take_id(JOB_ID_SIZE), completion_untrusted(entry.take_list())))
    return completions


LOSSES_FREE: Final = 3
LOSS_PAUSE_S: Final = 0.05
BESIDE_S: Final = 10.0
"""How long a task is taken to run that waits for others."""


def take_retracted(
    jobs: dict[JobId, Job], dispatcher: Dispatcher, pending: Pending, sender: NodeId, body: Body, now: float
) -> list[JobId]:
    """Take back the attempts that a node gave back; return the jobs concerned.

    A new leader may not have adopted them yet: then they are not to be adopted any more.

    Raises:
        DecodeError: the body is malformed; nothing was taken.
    """
    touched: list[JobId] = []
    worker = dispatcher.workers.get(sender)
    if worker is not None:
        worker.retract_open = False
    attempts = {found.key(): True for found in attempts_untrusted(sender, body)}
    pending.drop_attempts(sender, attempts)
    for job_id, index, attempt in attempts:
        job = jobs.get(job_id)
        if job_id in dispatcher.maps.times:
            dispatcher.maps.times[job_id].note_given_back((job_id, index, attempt), sender)
        if job is None or index not in job.tasks or job.tasks[index].running.get(attempt) != sender:
            continue
        if worker is not None:
            worker.take_back((job.job, index, attempt))
        if not dispatcher.shares.was_recalled(sender, (job_id, index, attempt)):
            _pause_if_often_back(job.tasks[index], now)
            job.tasks[index].retractions += 1
        job.give_back(job.tasks[index], attempt)
        dispatcher.recall_ahead(job, job.tasks[index])
        touched.append(job.job)
    return touched


def _pause_if_often_back(task: Task, now: float) -> None:
    """Let a task wait, ever longer, that comes back again and again: the reason may be news under way."""
    if task.retractions >= LOSSES_FREE:
        pause_s = LOSS_PAUSE_S * 2.0 ** min(task.retractions - LOSSES_FREE, 6)
        task.not_before = max(task.not_before, now + pause_s)


def take_beside(
    jobs: dict[JobId, Job], dispatcher: Dispatcher, watches: Watches, sender: NodeId, body: Body
) -> list[Found]:
    """Take that attempts of a node wait for other tasks, and leave their cores to these.

    Tasks of their names count as long ones: none is given to a node before it has a free core, so that the
    newest can go first. A recursion then goes deep before it goes wide, and few of its tasks wait at once.

    Returns:
        Those of tasks that are not known yet: they are adopted later, and wait for others then.

    Raises:
        DecodeError: the body is malformed; nothing was taken.
    """
    worker = dispatcher.workers.get(sender)
    unknown: list[Found] = []
    for found in attempts_untrusted(sender, body, True):
        job = jobs.get(found.job)
        if job is None or job.lacks(found.task):
            unknown.append(found)
        if worker is None or not worker.set_beside(found.key()):
            continue
        if watches.is_waiting_for_client(found.job, found.task):  # those in the queue would wait too
            worker.given[found.key()].is_parked = True
            dispatcher.retract(
                sender, [key for key in worker.given if key[0] == found.job and key not in worker.beside]
            )
        else:
            name = jobs[found.job].tasks[found.task].spec.name
            dispatcher.estimates.observe(name, BESIDE_S, 1.0)
    return unknown


def take_lost(
    jobs: dict[JobId, Job],
    dispatcher: Dispatcher,
    results: Results,
    sender: NodeId,
    rows: list[object],
    now: float,
) -> list[tuple[Job, int]]:
    """Take that `sender` could not get objects from their holders; return the tasks that made them.

    A holder has lost an object if it says so itself or does not answer the leader, and the object is made
    anew; but not what a client brought, nor anything of a job that has ended or is about to. From other
    holders it is relayed. The attempts that wait for it at `sender` are asked back, to be given out anew:
    after a pause when that has happened to them before. A failed fetch ahead changes nothing.

    Raises:
        DecodeError: a row is malformed; those before it have been taken.
    """
    touched: list[tuple[Job, int]] = []
    waiting: dict[AttemptKey, bool] = {}
    groups: dict[tuple[JobId, int], bool] = {}
    for row in rows:
        entry = body_of(row)
        name = (entry.take_id(JOB_ID_SIZE), entry.take_int(), entry.take_int())
        holder, job = entry.take_id(NODE_ID_SIZE), jobs.get(name[0])
        task = None if job is None else job.tasks.get(name[1])
        if task is None or not task.is_released:
            dispatcher.note_cut(sender, holder, now)
        if job is None or task is None:
            results.replicator.note_lost(name, sender, holder, now)
            continue
        touched.append((job, task.index))
        if _is_only_ahead(job, task, name[2], dispatcher, sender, now) and holder != sender:
            continue
        results.take_loss(job, task, name[2], sender, holder, now)
        for number in _readers_once(job, task, groups):
            if job.tasks.state_of(number) != ASSIGNED:
                continue
            dependent = job.tasks[number]
            for attempt, node in dependent.running.items():
                if node == sender:
                    waiting[(job.job, number, attempt)] = True
                    _pause_if_often_back(dependent, now)
    dispatcher.retract(sender, list(waiting))
    return touched


def _readers_once(job: Job, task: Task, groups: dict[tuple[JobId, int], bool]) -> list[int]:
    """Return who reads a lost task, but not through `groups`; add its groups there, to be described anew."""
    found: list[int] = []
    for index in task.dependents:
        if index not in job.groups.by_task:
            found.append(index)
        elif (job.job, index) not in groups:
            groups[(job.job, index)] = True
            job.tasks[index].copies = {}
            found.extend(job.tasks[index].dependents)
    return found


def _is_only_ahead(
    job: Job, task: Task, output: int, dispatcher: Dispatcher, node: NodeId, now: float
) -> bool:
    """End a transfer that failed; return whether it was ordered ahead, and no attempt there waits for it."""
    transfers, name = dispatcher.planner.transfers, (job.job, task.index, output)
    is_ahead = transfers.end(node, name, False, now) is not None
    running = (
        [one for one in readers_of(job, task) if job.tasks.state_of(one) == ASSIGNED] if is_ahead else []
    )
    return is_ahead and not any([node in job.tasks[index].running.values() for index in running])


def take_output(jobs: dict[JobId, Job], watches: Watches, sender: NodeId, body: Body) -> None:
    """Keep what tasks printed and pass it on to who watches; of some jobs not known yet as well.

    Raises:
        DecodeError: the body is malformed; rows before the bad one have been taken.
    """
    for entry in body.take_bodies():
        job_id = entry.take_id(JOB_ID_SIZE)
        fields: list[object] = [entry.take_int(), entry.take_int(), entry.take_int(), entry.take_int()]
        data = entry.take_bytes()
        fields.append(data)
        fields.append(sender)
        if job_id in jobs or watches.has_room_for(job_id, jobs):
            watches.add_output(job_id, fields, len(data))
            watches.make_room(jobs)


def take_cpu_shares(dispatcher: Dispatcher, sender: NodeId, body: Body, now: float) -> None:
    """Take how much of a core the commands of a node get, and which executors it has; raises DecodeError."""
    worker = dispatcher.workers.get(sender)
    for entry in body.take_bodies():
        key = entry.take_key()
        if worker is not None:
            dispatcher.maps.note_cpu_share(worker, key, entry.take_number(), entry.take_number(), now)
    if worker is not None and body.has_more():
        rows = body.take_bodies()
        worker.warm = {row.take_int(): WarmExecutors(row.take_index(), row.take_number()) for row in rows}


def take_release(jobs: dict[JobId, Job], pending: Pending, body: Body) -> list[JobId]:
    """Take that a client no longer wants results; return the jobs concerned.

    Raises:
        DecodeError: the body is malformed; nothing was taken.
    """
    job = body.take_id(JOB_ID_SIZE)
    pending.note_released(job, body.take_list(), body.take_index())
    return drop_released(jobs.get(job), pending)


def drop_released(job: Job | None, pending: Pending) -> list[JobId]:
    """Give up unwanted results when all parts are here that may need them; return the job, if so."""
    if job is None:
        return []
    dropped = pending.take_released(job.job, job.parts.added)
    for task in dropped:
        if task in job.tasks and not job.tasks.unkeep_waiting(task):
            mark = job.tasks.mark()
            job.unkeep(job.tasks[task])
            job.tasks.repack(mark)
    return [job.job] if dropped else []
