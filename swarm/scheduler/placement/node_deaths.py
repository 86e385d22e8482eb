"""Tasks whose nodes are lost while they run, again and again: perhaps by their doing.

Losing nodes never makes a task fail (promise P4), and which of the tasks on a node took it down cannot be
known. But one that takes its whole node down each time would go through the mesh like that. So a task
that had three nodes lost under it waits before it is given out again: a second after the next one, then
twice as long each time, up to ten minutes. Nodes on which it has not been are tried first, and the
leader, who knows all that, last. A node that said goodbye was stopped by somebody, and does not count.

A new leader counts anew.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import AttemptKey, JobId, NodeId
from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.workers import Worker

FREE_DEATHS: Final = 3
"""Lost nodes after which a task is given out again at once."""
PAUSE_FIRST_S: Final = 1.0
PAUSE_MAX_S: Final = 600.0


def note_death(jobs: dict[JobId, Job], worker: Worker, leader: NodeId, now: float) -> None:
    """Take that a node was lost with all that it was given, which is still counted as given to it."""
    if worker.has_left:
        return
    for job_id, index, attempt in begun_on(worker):
        job = jobs.get(job_id)
        if job is None or job.tasks[index].running.get(attempt) != worker.node:
            continue
        task = job.tasks[index]
        job.history.note_lost(task, attempt, worker.node, worker.given[(job_id, index, attempt)].since, now)
        task.node_deaths += 1
        if task.node_deaths > 1:
            task.note_failed_on(worker.node)
            task.note_failed_on(leader)
        if task.node_deaths > FREE_DEATHS:
            pause_s = PAUSE_FIRST_S * 2.0 ** min(task.node_deaths - FREE_DEATHS - 1, 16)
            task.not_before = max(task.not_before, now + min(pause_s, PAUSE_MAX_S))


def why_spared(task: Task) -> str:
    """Return what people are told while a task waits because of lost nodes, "" when it does not."""
    if task.node_deaths <= FREE_DEATHS:
        return ""
    ran = f"{task.node_deaths} nodes were lost while they ran {task.spec.name!r}, perhaps by its doing"
    return f"waiting: {ran}; it is tried again after a pause, `swarm cancel` ends it"


def begun_on(worker: Worker) -> list[AttemptKey]:
    """Return what a node may have begun: the first that fill its cores. What is behind them waits there."""
    begun: list[AttemptKey] = []
    cpus = 0.0
    for key, given in worker.given.items():
        options = given.options
        if cpus < worker.slots or not options.cpus:
            begun.append(key)
        cpus += whole_cores(options.cpus)
    return begun
