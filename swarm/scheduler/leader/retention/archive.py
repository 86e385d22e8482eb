"""The archive of an ended job: the leader's view of it, packed into one object or several pages.

The head is ``[format, parts, parts_total, verdict, reason, counters, tasks, log, history]``; the last may be
missing. In format 2, the parts and tasks that do not fit there come before it, in pages of ``[parts, tasks]``
compressed with zlib. An archive holds the winners and not the facts, so that whoever reads it gives the
answers that were given before. Large results stay objects of their own.

The lists of fan-outs follow the parts, as ``[root, table, stored, made]``.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Final

from swarm.core.errors import DecodeError
from swarm.core.ids import NODE_ID_SIZE, NodeId
from swarm.scheduler.jobs.compaction import apply_checkpoint
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.expansion import restore_items
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from swarm.scheduler.jobs.task_pages import inline_bytes
from swarm.scheduler.jobs.task_states import CANCELLED, DONE, Task
from swarm.scheduler.leader.answers.resubmit import with_data
from swarm.scheduler.records.job_facts import JobRecord
from swarm.scheduler.records.job_log import log_rows
from swarm.wire.codec import Body, body_of, pack, unpack_body_untrusted
from swarm.wire.facts import REUSED, failure_untrusted, outputs_untrusted
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.orders import InputRef

WHOLE: Final = 1
PAGED: Final = 2
PAGE_BYTES: Final = 256 * 1024
ROW_BYTES: Final = 128
"""A page ends once it has so many bytes, counting so many for a task besides its outputs and its error."""
_TASKS_AT_ONCE: Final = 32


def pack_archive(
    job: Job, record: JobRecord, names: dict[NodeId, str], wall_offset_s: float, page_bytes: int = PAGE_BYTES
) -> Iterator[bytes]:
    """Yield the pages of an ended job's archive, the head last; names and clock are for its history."""
    parts: list[object] = []
    tasks: list[object] = []
    numbers, first, size, layout = sorted(record.parts, reverse=True), 0, 0, WHOLE
    lists = sorted(job.fan_outs.lists.items(), reverse=True)
    while numbers or lists or first < job.counters.tasks:
        if size >= page_bytes:
            yield zlib.compress(pack([parts, tasks]), 1)
            parts, tasks, size, layout = [], [], 0, PAGED
        if numbers:
            size += len(record.parts[numbers[-1]])
            parts.append([numbers[-1], record.parts[numbers.pop()]])
            continue
        if lists:
            root, items = lists.pop()
            size += len(items.table)
            parts.append([root, items.table, items.stored, items.made])
            continue
        for task in job.tasks.read([one for one in range(first, first + _TASKS_AT_ONCE) if one in job.tasks]):
            tasks.append(_row_of(job, task, record))
            size += ROW_BYTES + inline_bytes(task) + (len(task.failure.traceback) if task.failure else 0)
        first += _TASKS_AT_ONCE
    counters = job.counters.to_stored()
    fields: list[object] = [layout, parts, job.parts.total, job.end.verdict, job.end.reason, counters, tasks]
    yield pack([*fields, record.log.packed(), job.history.to_wire(names, wall_offset_s)])


def _row_of(job: Job, task: Task, record: JobRecord) -> list[object]:
    outputs: list[object] = []
    for number, output in enumerate([] if task.is_data else task.outputs or []):
        is_wanted = output.data is None and (_may_be_retried(job) or len(job.keys.data) > 0)
        outputs.append(
            with_data(output, number, record.facts.of_task(task.index) if is_wanted else []).to_wire()
        )
    failure = None if task.failure is None else task.failure.to_wire()
    attempts = job.history.run_number(task.index, task.attempts)
    about: list[object] = [task.index, task.state, attempts, task.ran_on, task.duration_s]
    return [*about, task.is_kept, task.is_released, outputs, failure, task.why, task.why_s, task.why_bytes]


def read_page(job: Job, data: bytes) -> Iterator[int]:
    """Add a page of an archive to a job; yield how many tasks each step took. Raises DecodeError."""
    try:
        body = unpack_body_untrusted(zlib.decompress(data))
    except zlib.error as error:
        raise DecodeError(f"a page is damaged: {error}") from None
    return _read_rows(job, body.take_list(), body.take_list())


def read_head(job: Job, data: bytes, log: list[object]) -> Iterator[int]:
    """Complete a job, without holders, from the head of its archive, like `read_page`; fill in its log."""
    body = unpack_body_untrusted(data)
    if body.take_int() not in (WHOLE, PAGED):
        raise DecodeError("a later release of swarm wrote it")
    parts, parts_total, verdict, reason = (
        body.take_list(),
        body.take_index(),
        body.take_text(),
        body.take_text(),
    )
    counters = body.take_body()
    yield from _read_rows(job, parts, body.take_list())
    job.parts.close(parts_total)
    job.end.restore(verdict, reason)
    job.counters.restore(counters)
    log.extend(log_rows(body.take_bytes()))
    if body.has_more():
        job.history.restore(body.take_body())


def _read_rows(job: Job, parts: list[object], tasks: list[object]) -> Iterator[int]:
    estimates = Estimates(1.0, 0.0)
    for row in parts:
        part, count = body_of(row), job.counters.tasks
        number = part.take_index()
        blob = part.take_bytes()
        if part.has_more():
            yield from restore_items(job, number, blob, part.take_bytes(), part.take_index(), estimates)
            continue
        job.add_part(number, job_part_untrusted(blob), estimates, job.slice_tasks)
        apply_checkpoint(job, estimates)
        yield job.counters.tasks - count
        while job.parts.has_waiting():
            yield job.add_waiting(estimates, job.slice_tasks)
        job.ready.clear()
    for row in tasks:
        fields, mark = body_of(row), job.tasks.mark()
        task = job.tasks.get(fields.take_index())
        if task is not None:
            _restore(task, fields)
            if task.ran_on == REUSED:
                job.history.reused.add(task.index)
            job.restore_layers(task)
        job.tasks.repack(mark)
        yield 1


def _restore(task: Task, body: Body) -> None:
    task.restore(min(body.take_int(), CANCELLED))
    task.attempts = body.take_int()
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
    return job.end.verdict != VERDICT_DONE or job.counters.failed > 0
