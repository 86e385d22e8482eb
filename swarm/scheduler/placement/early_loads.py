"""No load starts far ahead of its reader, where its result would only take room.

A *load* needs no other task's result, and makes a large one for a single reader. It is held back while that
reader stands at the end of a long chain of tasks that wait. The chain that is allowed grows with the mesh, so
the loads that run ahead can still fill all slots.
"""

from __future__ import annotations

from typing import Final

from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.ranking import LINKS_MAX, SPARE_PER_SLOT
from swarm.scheduler.jobs.task_states import WAITING, Task
from swarm.scheduler.placement.planning.forecast import LARGE_BYTES

HELD_PER_PASS: Final = 256
"""More loads are held back in a later pass, so that the leader answers meanwhile."""


def awaited_by_load(job: Job, task: Task, estimates: Estimates) -> int:
    """Return the task that has to stop waiting before a READY one starts; -1 unless that is an early load.

    It is an ancestor of the only reader, so it cannot depend on the load.
    """
    if len(task.dependents) != 1 or task.is_kept or task.attempts or not job.parts.has_all():
        return -1
    if estimates.output_bytes(task, 0) < LARGE_BYTES:
        return -1
    for source in task.spec.inputs[::2]:
        if not job.tasks[source].is_data or source in job.groups.by_task:
            return -1
    mark = job.tasks.mark()
    index = task.dependents[0]
    for _ in range(int(SPARE_PER_SLOT * job.ready.slots) + 2):
        index = _waiting_input(job, index)
        if index < 0:
            break
    job.tasks.repack(mark)
    return index


def _waiting_input(job: Job, index: int) -> int:
    """Return an input of a link of a chain that is waiting itself, -1 for none."""
    inputs = job.tasks[index].spec.inputs
    if len(inputs) > 2 * LINKS_MAX:
        return -1  # a task that gathers many results would lose too much time by waiting for them
    for source in inputs[::2]:
        if job.tasks.state_of(source) == WAITING and source not in job.groups.by_task:
            return source
    return -1
