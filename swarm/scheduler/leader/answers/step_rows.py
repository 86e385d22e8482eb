"""What a client needs to check the edges of a graph whose functions have written files."""

from __future__ import annotations

from typing import Final

from swarm.scheduler.jobs.groups import leaf_inputs
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_pages import DATA, selector
from swarm.scheduler.jobs.task_states import DONE, FAILED
from swarm.scheduler.leader.status.paging import Cursor
from swarm.wire.job_part import LEFT_OUT

_ENDED: Final = selector([DONE, FAILED], excluded=DATA)
_PAGE_BYTES: Final = 4 * 1024 * 1024


def step_rows(job: Job, cursor: Cursor) -> list[object]:
    """Return [task, name, producers, its first output's record, its failure's records] of ended tasks.

    The job's `LEFT_OUT` records come first, as those of task -1.
    """
    rows: list[object] = []
    if cursor.is_new and LEFT_OUT in job.meta.raw:
        rows.append([-1, "", [], b"", job.meta.raw[LEFT_OUT]])
    size = 0
    for task in job.tasks.read(cursor.select(job, _ENDED)):
        if size > _PAGE_BYTES and cursor.is_paged:
            cursor.first = task.index
            cursor.has_more = True
            break
        producers = leaf_inputs(job, task)[::2]
        record = task.outputs[0].record if task.outputs else b""
        of_failure = task.failure.records if task.failure is not None and task.state == FAILED else b""
        rows.append([task.index, task.spec.name, producers, record, of_failure])
        size += len(record) + len(of_failure) + 5 * len(producers)
    return rows
