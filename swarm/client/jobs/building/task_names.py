"""The names of the tasks of a job, and of their outputs."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final, final


@final
class TaskNames:
    """Names by task.

    Attributes:
        by_task: of the tasks that are not bundled.
        outputs: the names of the outputs of those among them that have any.
        bundled: of the first tasks, which are bundled; a list takes less memory.
    """

    def __init__(self) -> None:
        self.by_task: dict[int, str] = {}
        self.outputs: dict[int, tuple[str, ...]] = {}
        self.bundled: Final[list[str]] = []
        self._bundled_outputs: Final[list[tuple[str, ...]]] = []

    def of(self, task: int) -> str:
        """Return the name of a task, its number when it has none here."""
        bundled = self.bundled
        return bundled[task] if 0 <= task < len(bundled) else self.by_task.get(task, f"task {task}")

    def outputs_of(self, task: int) -> tuple[str, ...]:
        """Return the names of a task's outputs, () when it has only its result."""
        bundled = self._bundled_outputs
        return bundled[task] if 0 <= task < len(bundled) else self.outputs.get(task, ())

    def bundle(self, names: list[str]) -> None:
        """Keep the names of all tasks that were not bundled, which are these, in little memory."""
        first = len(self.bundled)
        equal: dict[tuple[str, ...], tuple[str, ...]] = {}
        outputs = [self.outputs.pop(task, ()) for task in range(first, first + len(names))]
        self._bundled_outputs.extend([equal.setdefault(named, named) for named in outputs])
        self.bundled.extend(names)
        self.by_task.clear()

    def renumber(self, moved: Mapping[int, int]) -> None:
        """Keep only the tasks that are `moved`, under their new numbers."""
        self.by_task = {new: self.of(old) for old, new in moved.items()}
        self.outputs = {moved[old]: names for old, names in self.outputs.items()}

    def keep_only(self, is_needed: Callable[[int], bool]) -> None:
        """Forget the tasks that a checkpoint forgets."""
        self.by_task = {task: name for task, name in self.by_task.items() if is_needed(task)}
        self.outputs = {task: names for task, names in self.outputs.items() if task in self.by_task}
