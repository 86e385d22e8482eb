"""Groups: tasks that never run and stand for their inputs, so M producers and R readers have M + R edges.

A group is DONE as soon as all its *members* are. Each of its outputs then has the digest of all members and
no bytes. A reader takes output r of a group for slice r of each member, or output 0 for the members whole.

Unlike other tasks, a group goes on consuming its inputs when it is DONE: it *holds* them until it is released
itself. When a member is lost meanwhile, the group and its readers wait again. A released group is revived
like any lost result. Its `copies` are the nodes that have its description (`placement.group_orders`).
Groups are never packed, and are in none of their job's counts.
"""

from __future__ import annotations

from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import own_inputs
from swarm.scheduler.jobs.task_states import Task


def leaf_inputs(job: Job, task: Task) -> list[int]:
    """Return the inputs of a task as it was submitted, but with the members in place of each group."""
    inputs = own_inputs(task)
    if not job.groups.by_task:
        return inputs
    flat: list[int] = []
    for position in range(0, len(inputs), 2):
        if inputs[position] not in job.groups.by_task:
            flat.extend(inputs[position : position + 2])
        elif inputs[position] in job.fan_outs.templates:
            flat.extend(leaf_inputs(job, job.tasks[inputs[position]]))
        else:
            flat.extend(job.tasks[inputs[position]].spec.inputs)
    return flat


def readers_of(job: Job, task: Task) -> list[int]:
    """Return the dependents of a task, with those of each group in its place."""
    found: list[int] = []
    for index in task.dependents:
        if index in job.groups.by_task:
            found.extend(job.tasks[index].dependents)
        else:
            found.append(index)
    return found


def has_readers_left(job: Job, task: Task) -> bool:
    """Return whether a task that is not final needs this one, directly or through a group."""
    idle = 0
    for index in task.dependents if job.groups.by_task else task.dependents[:0]:
        if (
            index in job.groups.by_task
            and job.tasks[index].is_consuming()
            and not job.tasks[index].consumers_left
        ):
            idle += 1
    return task.consumers_left > idle
