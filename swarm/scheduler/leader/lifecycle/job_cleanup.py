"""The end of a job: what nobody needs to keep from then on."""

from __future__ import annotations

from typing import Final

from swarm.core.effects import Effect, Message
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_CANCELLED, VERDICT_DONE, VERDICT_FAILED, VERDICTS
from swarm.scheduler.jobs.task_pages import inline_bytes, selector
from swarm.scheduler.jobs.task_states import FAILED
from swarm.scheduler.leader.retention.periods import ttl_of
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.core import JobRecords
from swarm.wire.messages import (
    ERROR_DEPENDENCY,
    ERROR_DEPENDENCY_CANCELLED,
    INTENT_END,
    JOB_ENDED,
    JOB_FORGET,
    KIND_DATA,
)

FEW_TASKS: Final = 100
"""A job of no more takes no memory worth counting: there are never more than `jobs_max` of them."""
_FAILED: Final = selector([FAILED])


def finish_job(
    job: Job, dispatcher: Dispatcher, records: JobRecords, me: NodeId, new_keepers: list[NodeId], now: float
) -> list[Effect]:
    """Give a complete job its verdict and free what only its run needed.

    Nodes that keep no record of it are told to forget its completions; the data that the client brought
    stays with the record only.

    Args:
        job: complete, without a verdict.
        dispatcher: takes the orders to release objects.
        records: keeps the verdict and has the other keepers keep it, so that no later leader runs it again.
        me: the leader.
        new_keepers: who is being sent the record, completions first: they are not to forget those.
        now: seconds.

    Returns:
        Messages to the nodes.
    """
    assert job.is_complete(), "a job ends when all its tasks are final"
    assert not job.end.verdict, "a job ends once"
    if job.counters.failed and (
        not job.meta.is_session or job.meta.is_process
    ):  # how a process ended outlives its job
        verdict = VERDICT_FAILED
        if not job.end.reason:
            job.end.explain(why_failed(job))
    elif job.counters.cancelled or (job.is_cancelled and not job.parts.has_all()):
        verdict = VERDICT_CANCELLED
    else:
        verdict = VERDICT_DONE
    job.end.decide(verdict, now, bytes_in_memory(job))
    job.outbox.note_change()
    records.intend(job.job, INTENT_END, VERDICTS.index(job.end.verdict) + 1, now)
    for task in job.tasks.unpacked():
        if task.spec.kind == KIND_DATA and not task.is_kept and task.index not in job.inputs.lent:
            drop = [node for node in task.holders if task.has_data() or node not in job.replicas.holdings]
            dispatcher.release(job, task.index, task.spec.output_count, drop)
            task.holders = {node: True for node in task.holders if node not in drop}
    ended: list[object] = [job.job]
    effects: list[Effect] = []
    for node in dispatcher.workers:
        if node not in job.replicas.holdings and node not in new_keepers and node != me:
            effects.append(Message(node, JOB_ENDED, [ended]))
    return effects


def tell_end(job: JobId, records: JobRecords, dispatcher: Dispatcher, me: NodeId) -> list[Effect]:
    """Tell all nodes that a job has ended long ago: it expired just now, or a tombstone elsewhere says so."""
    rows: list[object] = [records.tombstone(job)]
    return [Message(node, JOB_FORGET, [rows]) for node in dispatcher.workers if node != me]


def bytes_in_memory(job: Job) -> int:
    """Return the bytes of a job's results that every keeper of its record holds in memory."""
    unpacked = [inline_bytes(task) for task in job.tasks.unpacked() if not task.is_released]
    return job.tasks.packed_bytes + sum(unpacked)


def crowded_out(jobs: dict[JobId, Job], config: SchedulerConfig, bytes_max: int) -> list[Job]:
    """Return the ended jobs for whose small results, or tasks, there is no memory beside those of later ones.

    What stays for a short time only does not count.
    """
    order: list[tuple[float, int, JobId]] = []
    total, tasks = 0, 0
    for job_id, job in jobs.items():
        takes_memory = job.end.kept_bytes > 0 or len(job.tasks) > FEW_TASKS
        if job.end.verdict and takes_memory and ttl_of(job, config) > config.session_ttl_s:
            order.append((-job.end.at, -job.order, job_id))
            total += job.end.kept_bytes
            tasks += len(job.tasks)
    room = min(config.ended_bytes_max, bytes_max)
    if total <= room and tasks <= config.ended_tasks_max:
        return []
    order.sort()
    tasks = 0
    crowded: list[Job] = []
    for _, _, job_id in order:
        job = jobs[job_id]
        count = len(job.tasks) if len(job.tasks) > FEW_TASKS else 0
        is_one_too_many = tasks > 0 and count > 0 and tasks + count > config.ended_tasks_max
        if job.end.kept_bytes > room or is_one_too_many:
            crowded.append(job)
        else:
            room -= job.end.kept_bytes
            tasks += count
    return crowded


def why_failed(job: Job) -> str:
    """Return one line about the first task of a job that failed by itself."""
    for task in job.tasks.read(job.tasks.find(_FAILED, 0, job.slice_tasks)):
        failure = task.failure
        if failure is not None and failure.kind not in (ERROR_DEPENDENCY, ERROR_DEPENDENCY_CANCELLED):
            others = f" ({job.counters.failed} tasks failed)" if job.counters.failed > 1 else ""
            return f"task {task.spec.name} failed: {failure.summary()}{others}"
    return f"{job.counters.failed} tasks failed"
