"""The archive of an ended job: the leader's view of it, packed into one object.

``[FORMAT, parts, parts_total, verdict, reason, counters, tasks, log, history]``; the last may be missing. It
holds the winners and not the facts, so that whoever reads it gives the answers that were given before. Large
results stay objects of their own.
"""

from __future__ import annotations

from typing import Final

from swarm.core.errors import DecodeError
from swarm.core.ids import NODE_ID_SIZE, JobId, NodeId
from swarm.scheduler.jobs.compaction import apply_checkpoint
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import VERDICT_DONE, Job
from swarm.scheduler.jobs.task_states import CANCELLED, DONE, Task
from swarm.scheduler.leader.resubmit import small_results
from swarm.scheduler.records.job_facts import JobRecord
from swarm.scheduler.records.job_log import log_rows
from swarm.wire.codec import Body, pack, unpack_untrusted
from swarm.wire.facts import failure_untrusted, outputs_untrusted
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.orders import InputRef

FORMAT: Final = 1


def pack_archive(job: Job, record: JobRecord, names: dict[NodeId, str], wall_offset_s: float) -> bytes:
    """Return the archive of an ended job; the names of nodes and the clock are for its history."""
    small = small_results(job, list(record.facts.values())) if _may_be_retried(job) else {}
    tasks: list[object] = []
    for task in job.tasks.scan():
        outputs: list[object] = []
        for number, output in enumerate([] if task.is_data else task.outputs or []):
            outputs.append(small.get((task.index, number), output).to_wire())
        failure = None if task.failure is None else task.failure.to_wire()
        about: list[object] = [task.index, task.state, task.attempts, task.ran_on, task.duration_s]
        why: list[object] = [task.why, task.why_s, task.why_bytes]
        tasks.append([*about, task.is_kept, task.is_released, outputs, failure, *why])
    parts: list[object] = [[number, record.parts[number]] for number in sorted(record.parts)]
    counters = [job.done, job.failed, job.cancelled, job.attempts, job.duplicates, job.unsure]
    fields: list[object] = [FORMAT, parts, job.parts_total, job.verdict, job.reason, counters, tasks]
    return pack([*fields, record.log, job.history.to_wire(names, wall_offset_s)])


def unpack_archive(job_id: JobId, data: bytes) -> tuple[Job, list[object]]:
    """Return the job in an archive, without holders, and the rows of its log; raises DecodeError."""
    body = Body([unpack_untrusted(data)]).take_body()
    if body.take_int() != FORMAT:
        raise DecodeError("a later release of swarm wrote it")
    job, estimates = Job(job_id, 0, -1.0), Estimates(1.0, 0.0)
    for row in body.take_list():
        part = Body([row]).take_body()
        job.add_part(part.take_index(), job_part_untrusted(part.take_bytes()), estimates)
        apply_checkpoint(job, estimates)
    job.parts_total, job.verdict, job.reason = body.take_index(), body.take_text(), body.take_text()
    counters = body.take_body()
    job.done, job.failed, job.cancelled = counters.take_int(), counters.take_int(), counters.take_int()
    job.attempts, job.duplicates, job.unsure = counters.take_int(), counters.take_int(), counters.take_int()
    for row in body.take_list():
        fields = Body([row]).take_body()
        task = job.tasks.get(fields.take_index())
        if task is not None:
            _restore(task, fields)
    log = log_rows(body.take_bytes())
    if body.has_more():
        job.history.restore(body.take_body())
    return job, log


def _restore(task: Task, body: Body) -> None:
    task.state, task.attempts = min(body.take_int(), CANCELLED), body.take_int()
    task.ran_on, task.duration_s = body.take_id(NODE_ID_SIZE), body.take_number()
    task.is_kept, is_released = body.take_bool(), body.take_bool()
    task.outputs = outputs_untrusted(body.take_list()) or task.outputs
    task.is_released = is_released and not task.has_data()
    failure = body.take_any()
    task.failure = failure_untrusted(failure) if isinstance(failure, list) else None
    if body.has_more():
        task.why, task.why_s, task.why_bytes = body.take_int(), body.take_number(), body.take_int()


def large_objects(job: Job) -> list[InputRef]:
    """Return the objects in stores that stay with an archive: results, and what a retry would need."""
    found: list[InputRef] = []
    for task in job.tasks.unpacked():
        if task.state == DONE and not task.is_released and (task.is_kept or _may_be_retried(job)):
            for number, one in enumerate(task.outputs or []):
                if one.data is None:
                    holders = [node for node in [*task.holders, *task.copies] if task.is_at(node, number)]
                    found.append(
                        InputRef(task.index, number, one.digest, one.size, one.encoding, None, holders)
                    )
    return found


def _may_be_retried(job: Job) -> bool:
    return job.verdict != VERDICT_DONE or job.failed > 0
