"""How far ahead executors are given tasks: mean durations by name, and the depth of a queue.

A round trip between node and executor costs about as much as a tiny task. An executor therefore gets
several tiny tasks at once, and everything else one at a time. A name never seen counts as tiny only if the
earlier new names of its function were: the tasks of a graph often all have names of their own.
"""

from __future__ import annotations

from typing import Final, final

from swarm.wire.orders import Assignment

_WEIGHT: Final = 0.2
_AHEAD_S: Final = 0.02
_DEPTH_MIN: Final = 16
NEW_NAMES_MIN: Final = 8


@final
class Durations:
    """Mean run time by task name, recent runs counting most; the oldest name is forgotten first."""

    def __init__(self, names_max: int, tiny_max_s: float) -> None:
        self._names_max: Final = names_max
        self._tiny_max_s: Final = tiny_max_s
        self._means: Final[dict[str, float]] = {}
        self._new_names: Final[
            dict[bytes, tuple[int, float]]
        ] = {}  # function -> count and mean of first runs

    def __len__(self) -> int:
        return len(self._means)

    def observe(self, task: Assignment, duration_s: float) -> None:
        """Count one run of a task."""
        mean = self._means.get(task.name)
        if mean is not None:
            self._means[task.name] = mean + (duration_s - mean) * _WEIGHT
            return
        if duration_s >= self._tiny_max_s or not self.is_tiny(task):  # else the name adds nothing
            if len(self._means) >= self._names_max:
                del self._means[next(iter(self._means))]
            self._means[task.name] = duration_s
        if len(self._new_names) >= self._names_max:
            self._new_names.clear()
        count, mean = self._new_names.get(_function_of(task), (0, min(duration_s, _AHEAD_S)))
        # One long run among thousands must not end the pipelining for long.
        self._new_names[_function_of(task)] = (count + 1, mean + (min(duration_s, _AHEAD_S) - mean) * _WEIGHT)

    def mean_s(self, task: Assignment) -> float | None:
        """Return the mean in seconds, None when nothing like it was seen."""
        mean = self._means.get(task.name)
        if mean is not None:
            return mean
        count, mean = self._new_names.get(_function_of(task), (0, 0.0))
        return mean if count >= NEW_NAMES_MIN else None

    def is_tiny(self, task: Assignment) -> bool:
        """Return whether a task is expected to be tiny."""
        mean = self.mean_s(task)
        return mean is not None and mean < self._tiny_max_s

    def depth(self, task: Assignment, most: int) -> int:
        """Return how many tiny tasks like this one an executor is to hold, 1 to `most`."""
        mean = self.mean_s(task)
        if mean is None or mean * most <= _AHEAD_S:
            return most
        return min(most, max(_DEPTH_MIN, int(_AHEAD_S / mean)))


def _function_of(task: Assignment) -> bytes:
    """Return the digest of a task's function; for a program, which has none, its job."""
    return (None if task.function is None else task.function.digest) or task.job


def fair_share(ready_count: int, executor_count: int) -> int:
    """Return how many ready tasks one executor may take ahead without starving the others, >= 1.

    Args:
        ready_count: tasks that could start now, >= 0.
        executor_count: executors that may run them, >= 1.
    """
    return max(1, -(-ready_count // executor_count))
