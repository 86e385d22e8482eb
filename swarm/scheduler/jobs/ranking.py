"""Estimates of durations, and upward ranks.

The upward rank of a task is the length in seconds of the longest estimated path from its start to the
end of the job. Source: Topcuoglu, Hariri, Wu, "Performance-effective and low-complexity task
scheduling for heterogeneous computing" (HEFT, 2002), equation 5, with communication left out until
sizes are known.
"""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.jobs.task_states import Task

WEIGHT: Final = 0.2
ANCESTOR_STEPS_MAX: Final = 256
NAMES_MAX: Final = 10_000


@final
class Estimates:
    """Mean run times by task name, in seconds on a node of speed 1."""

    def __init__(self, default_s: float, overhead_s: float) -> None:
        self._default_s: Final = default_s
        self._overhead_s: Final = overhead_s
        self._means: dict[str, float] = {}

    def is_known(self, name: str) -> bool:
        """Return whether any task of this name has been measured."""
        return name in self._means

    def duration_s(self, name: str) -> float:
        """Return the estimate for a task of this name, overhead included."""
        return self._means.get(name, self._default_s) + self._overhead_s

    def observe(self, name: str, duration_s: float, speed: float) -> None:
        """Take a measured run on a node of relative speed `speed` > 0 (exponential mean)."""
        measured = duration_s * speed
        known = self._means.get(name)
        if known is not None:
            self._means[name] = known + WEIGHT * (measured - known)
        elif len(self._means) < NAMES_MAX:
            self._means[name] = measured


def rank_new_tasks(tasks: dict[int, Task], new: list[Task], estimates: Estimates) -> None:
    """Set the ranks of new tasks and raise those of their ancestors, a bounded number of steps.

    Args:
        tasks: all tasks of a job, by index.
        new: the last of them, inputs before users.
        estimates: durations by name.
    """
    raised: list[int] = []
    for task in reversed(new):
        task.rank = estimates.duration_s(task.spec.name) + _longest(tasks, task)
        _note_old_producers(task, new[0].index, raised)
    steps = 0
    while raised and steps < ANCESTOR_STEPS_MAX:
        steps += 1
        task = tasks[raised.pop()]
        if task.is_final():  # data that all tasks use has as many dependents to look at
            continue
        rank = estimates.duration_s(task.spec.name) + _longest(tasks, task)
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
