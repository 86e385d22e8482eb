"""Upward ranks, the order of ready tasks.

The upward rank of a task is the length in seconds of the longest estimated path from its start to the
end of the job. Source: Topcuoglu, Hariri, Wu, "Performance-effective and low-complexity task
scheduling for heterogeneous computing" (HEFT, 2002), equation 5, with communication left out; plans
(`swarm.scheduler.placement.planning`) count it.
"""

from __future__ import annotations

from typing import Final

from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.task_states import Task

ANCESTOR_STEPS_MAX: Final = 256


def rank_new_tasks(tasks: dict[int, Task], new: list[Task], estimates: Estimates) -> None:
    """Set the ranks of new tasks and raise those of their ancestors, a bounded number of steps.

    Args:
        tasks: all tasks of a job, by index.
        new: the last of them, inputs before users.
        estimates: durations by name.
    """
    raised: list[int] = []
    for task in reversed(new):
        task.rank = estimates.task_s(task) + _longest(tasks, task)
        _note_old_producers(task, new[0].index, raised)
    steps = 0
    while raised and steps < ANCESTOR_STEPS_MAX:
        steps += 1
        task = tasks[raised.pop()]
        if task.is_final():  # data that all tasks use has as many dependents to look at
            continue
        rank = estimates.task_s(task) + _longest(tasks, task)
        if rank > task.rank:
            task.rank = rank
            _note_old_producers(task, task.index, raised)


def _longest(tasks: dict[int, Task], task: Task) -> float:
    longest = 0.0
    for dependent in task.dependents:
        rank = tasks[dependent].rank
        longest = max(longest, rank)
    return longest


def _note_old_producers(task: Task, first: int, raised: list[int]) -> None:
    inputs = task.spec.inputs
    for position in range(0, len(inputs), 2):
        producer = inputs[position]
        if producer < first and len(raised) < ANCESTOR_STEPS_MAX and producer not in raised:
            raised.append(producer)
