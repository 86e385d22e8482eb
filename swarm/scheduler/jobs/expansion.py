"""Adds the items of fan-outs (`swarm.wire.fan_outs`) to a job, a slice at a time.

Templates are groups here. A root stays READY until all its items exist, so nothing behind it goes on before.
"""

from __future__ import annotations

from collections.abc import Iterator

from swarm.core.errors import DecodeError
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import READY, Task
from swarm.wire.facts import Completion, Failure
from swarm.wire.fan_outs import ItemList, item_list_of
from swarm.wire.job_part import TASKS_MAX
from swarm.wire.messages import ERROR_TASK


def may_expand(job: Job) -> bool:
    """Return whether :func:`expand` has work. The numbers of items depend on all parts."""
    return len(job.expansion.due_roots) > 0 and job.parts.has_all()


def expand(job: Job, estimates: Estimates) -> list[Completion]:
    """Add the next items that are due, and return the completions that have waited for them."""
    room = job.slice_tasks
    added: list[int] = []
    for index in list(job.expansion.due_roots) if may_expand(job) else []:
        root = job.tasks[index]
        if root.state == READY and index not in job.fan_outs.lists:
            _open(job, root)
        if root.state == READY and len(added) < room:
            added += _add_items(job, root, len(job.fan_outs.lists[index].labels), estimates)
        if root.state != READY or not job.fan_outs.lacks_items(index):
            job.expansion.due_roots.pop(index, None)
    return [completion for index in added for completion in job.expansion.early.pop(index, [])]


def _open(job: Job, root: Task) -> None:
    fan_outs = job.fan_outs
    split = job.tasks[root.spec.inputs[0]]
    try:
        items = item_list_of(split.outputs or [], fan_outs.expected(root.index))
    except DecodeError as error:
        _refuse(job, root, str(error))
        return
    if len(job.tasks) + len(items.labels) * len(fan_outs.columns_of(root.index)) > TASKS_MAX:
        why = f"its {len(items.labels):,} items would give the job over {TASKS_MAX:,} tasks"
        _refuse(job, root, f"{why}; let each item do more")
        return
    fan_outs.first = fan_outs.first or job.counters.tasks
    fan_outs.lists[root.index] = items


def _refuse(job: Job, root: Task, why: str) -> None:
    """Fail the split, since a group's failure is neither counted nor shown."""
    split = job.tasks[root.spec.inputs[0]]
    job.revive(split)
    job.fail(split, Failure(ERROR_TASK, "", why))


def _add_items(job: Job, root: Task, count: int, estimates: Estimates) -> list[int]:
    """Add the tasks of a slice of the first `count` items, and return their indexes."""
    fan_outs = job.fan_outs
    items = fan_outs.lists[root.index]
    columns = fan_outs.columns_of(root.index)
    positions = range(items.made, min(count, items.made + 1 + job.slice_tasks // len(columns)))
    indexes = [fan_outs.index_of(column, position) for position in positions for column in columns]
    items.made = positions.stop
    if indexes:
        job.add_items([Task(index, fan_outs.spec(index)) for index in indexes], estimates)
    if items.is_made():
        job.close_fan_out(root)
    return indexes


def restore_items(
    job: Job, root: int, table: bytes, stored: bytes, made: int, estimates: Estimates
) -> Iterator[int]:
    """Give a job that is read from its archive the items that it had; yield how many tasks each step took.

    Raises:
        DecodeError: they do not fit the job.
    """
    fan_outs = job.fan_outs
    if fan_outs.roots.get(root) != root:
        raise DecodeError(f"task {root} is no fan-out")
    fan_outs.first = fan_outs.first or job.counters.tasks
    items = fan_outs.lists[root] = ItemList(table, stored, fan_outs.expected(root))
    while items.made < min(made, len(items.labels)):
        yield len(_add_items(job, job.tasks[root], min(made, len(items.labels)), estimates))
    job.ready.clear()
