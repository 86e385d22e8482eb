"""The answer to "job" with ``history``: what `swarm.client.views.job_model` has not been told yet, in pages.

The question is ``[view, tasks, runs]``: the ``view`` of the last answer, and the first task and run that the
client lacks. Another leader, or the same job read from its archive, is another view and starts from zero.
The leader only copies here; clients group and draw.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.groups import leaf_inputs
from swarm.scheduler.jobs.history import RUN
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_table import ANY
from swarm.scheduler.leader.status.explanations import Explainer
from swarm.scheduler.leader.status.time_left import starts_on
from swarm.scheduler.workers import Worker
from swarm.wire.fan_outs import FAN_OUTS
from swarm.wire.job_part import NOT_REUSED

TASKS_PAGE: Final = 5000
"""Tasks and inputs in one answer, about; an answer holds up the leader."""
RUNS_PAGE: Final = 50_000


def history_of(
    job: Job, asked: object, names: dict[NodeId, str], wall_offset_s: float, now: float
) -> dict[str, object]:
    """Return the next page; only the last has ``states``, a byte for each of ``indexes`` (None for all)."""
    history = job.history
    view = f"{wall_offset_s} {job.order}"  # no two processes have the same offset
    view += "".join([f" {items.is_made()}" for items in job.fan_outs.lists.values()])  # items change edges
    first_task, first_run = 0, 0
    if isinstance(asked, list) and len(asked) == 3 and asked[0] == view:
        first_task = asked[1] if isinstance(asked[1], int) else 0
        first_run = asked[2] if isinstance(asked[2], int) else 0
    first_run = min(max(first_run, history.dropped), history.count())
    start = (first_run - history.dropped) * RUN.size
    runs = bytes(history.runs[start : start + RUNS_PAGE * RUN.size])
    next_run = first_run + len(runs) // RUN.size
    tasks, next_task = _tasks_from(job, first_task)
    page: dict[str, object] = {"view": view, "now": now, "next": [next_task, next_run], "tasks": tasks}
    page["runs"], page["dropped"] = runs, history.dropped
    page["names"] = list(history.names) if runs else []
    page["nodes"] = history.node_rows(names, wall_offset_s)
    if next_task >= job.counters.tasks and next_run == history.count():
        page["states"] = job.tasks.states()
        page["indexes"] = None if len(job.tasks) == job.counters.tasks else job.tasks.indexes()
        page["reused"] = sorted(history.reused)
        page["offered"] = sorted(history.offered - history.reused)
        page[NOT_REUSED] = job.meta.raw.get(NOT_REUSED, {})
        page[FAN_OUTS] = job.meta.raw.get(FAN_OUTS, [])
        page["forgotten"] = dict(history.forgotten)
    return page


def costs_of(job: Job, first: object, names: dict[NodeId, str]) -> dict[str, object]:
    """Return [index, cpus, output sizes, inputs] of tasks and data from one on; ``next`` follows, if any."""
    rows: list[object] = []
    page: dict[str, object] = {
        "costs": rows,
        "next": None,
        "is_map": job.meta.is_map,
        "is_session": job.meta.is_session,
        "pool_times": job.history.pool_times,
    }
    page["home"] = [names.get(node, "") for node in job.client.home]
    room, start = TASKS_PAGE, min(max(first, 0), job.counters.tasks) if isinstance(first, int) else 0
    for task in job.tasks.read(job.tasks.find(ANY, start, TASKS_PAGE + 1)):
        if room <= 0:
            page["next"] = task.index
            break
        inputs, sizes = leaf_inputs(job, task), [output.size for output in task.outputs or []]
        rows.append([task.index, task.spec.options.cpus, sizes, inputs])
        room -= 1 + (len(inputs) + len(sizes)) // 32
    return page


def held_of(job: Job, explainer: Explainer, workers: dict[NodeId, Worker]) -> list[object]:
    """Return [task, state] of those that may be suspended or frozen, which ``states`` does not tell."""
    frozen = [key for worker in workers.values() if worker.is_frozen for key in worker.given]
    indexes = {*job.pause.tasks, *[key[1] for key in frozen if key[0] == job.job]}
    tasks = job.tasks.read([index for index in sorted(indexes) if index in job.tasks])
    return [[task.index, explainer.state(task)] for task in tasks]


def running_of(job: Job, workers: dict[NodeId, Worker], names: dict[NodeId, str]) -> list[object]:
    """Return [task, attempt, node, its name, since when] of the attempts that nodes have probably begun."""
    rows: list[object] = []
    for worker in workers.values():
        for key, since in starts_on(worker).items():
            task = job.tasks.get(key[1]) if key[0] == job.job else None
            if task is not None and not task.waiting_count:
                attempt = job.history.run_number(key[1], key[2])
                rows.append([key[1], attempt, worker.node, names.get(worker.node, ""), since])
    return rows


def _tasks_from(job: Job, first: int) -> tuple[list[object], int]:
    """Return [index, name, number, producers] of tasks from one on, and where the next page begins."""
    rows: list[object] = []
    room = TASKS_PAGE
    for task in job.tasks.read(job.tasks.find(ANY, first, TASKS_PAGE + 1)):
        if room <= 0:
            return (rows, task.index)
        producers = leaf_inputs(job, task)[::2]
        if not task.is_data:
            rows.append([task.index, task.spec.name, task.number, producers])
        room -= 1 + len(producers) // 16
    return (rows, job.counters.tasks)
