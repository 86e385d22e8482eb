"""Upward ranks, the order of ready tasks.

The upward rank of a task is the length in seconds of the longest estimated path from its start to the
end of the job. Source: Topcuoglu, Hariri, Wu, "Performance-effective and low-complexity task
scheduling for heterogeneous computing" (HEFT, 2002), equation 5, with communication left out; plans
(`swarm.scheduler.placement.planning`) count it.

By ranks alone, a thousand chains would all take their first steps before any takes its second, and their
intermediate results would pile up. So while a job has ready tasks to spare, what continues a begun chain goes
before what begins another, as in Dask's depth-first order. The last chains go by rank, and so end together.
"""

from __future__ import annotations

from typing import Final

from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.task_states import READY, Task
from swarm.scheduler.jobs.task_table import TaskTable

ANCESTOR_STEPS_MAX: Final = 256
LINKS_MAX: Final = 8
"""A task with more dependents or inputs is no link of a chain."""
SPARE_PER_SLOT: Final = 2
"""Chains go first while a job has more ready tasks than these for each slot of the mesh."""


def urge_chain(tasks: TaskTable, task: Task) -> list[Task]:
    """Raise the dependents of a task, and what else they need, above it; return those that are READY."""
    ready: list[Task] = []
    priority, steps = task.priority(), LINKS_MAX * LINKS_MAX
    stack = list(task.dependents)
    while stack and steps:
        index, steps = stack.pop(), steps - 1
        if index == task.index or tasks.state_of(index) > READY:
            continue
        other = tasks[index]
        if other.urgency <= priority and len(other.spec.inputs) <= 2 * LINKS_MAX:
            other.urgency = priority * (1 + 1e-9) + other.rank * 1e-6  # among themselves they go by rank
            if other.state == READY:
                ready.append(other)
            else:
                stack.extend(other.spec.inputs[::2])
    return ready


def rank_new_tasks(tasks: TaskTable, new: list[Task], estimates: Estimates) -> None:
    """Set the ranks of new tasks and raise those of their ancestors, a bounded number of steps.

    Args:
        tasks: all tasks of a job, by index.
        new: the last of them, inputs before users.
        estimates: durations by name.
    """
    raised: list[Task] = []
    for task in reversed(new):
        task.rank = estimates.task_s(task) + _longest(tasks, task, len(new))
        _note_old_producers(tasks, task, new[0].index, raised)
    steps = 0
    while raised and steps < ANCESTOR_STEPS_MAX:
        steps += 1
        task = raised.pop()
        task.is_raised = False
        if task.is_final():  # data that all tasks use has as many dependents to look at
            continue
        rank = estimates.task_s(task) + _longest(tasks, task, ANCESTOR_STEPS_MAX)
        if rank > task.rank:
            task.rank = rank
            _note_old_producers(tasks, task, task.index, raised)
    for task in raised:
        task.is_raised = False


def _longest(tasks: TaskTable, task: Task, count: int) -> float:
    """Return the highest rank among the last `count` dependents."""
    longest = 0.0
    for position in range(max(len(task.dependents) - count, 0), len(task.dependents)):
        dependent = task.dependents[position]
        longest = max(longest, tasks.rank_of(dependent))
    return longest


def _note_old_producers(tasks: TaskTable, task: Task, first: int, raised: list[Task]) -> None:
    inputs = task.spec.inputs
    for position in range(0, len(inputs), 2):
        if inputs[position] < first and len(raised) < ANCESTOR_STEPS_MAX:
            producer = tasks[inputs[position]]
            if not producer.is_raised:
                producer.is_raised = True
                raised.append(producer)
