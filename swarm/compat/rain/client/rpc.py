"""The states of tasks and data objects, where Rain's programs find them: ``rpc.common.TaskState``."""

from __future__ import annotations

import enum
from types import SimpleNamespace
from typing import Final


class _State(enum.IntEnum):
    """Equal to its number and to its name, like an enum of Cap'n Proto."""

    __hash__ = enum.IntEnum.__hash__

    def __eq__(self, other: object) -> bool:
        return self.name == other if isinstance(other, str) else self.value == other

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __str__(self) -> str:
        return self.name


class TaskState(_State):
    """Where a submitted task stands. One that was given to a governor counts as running."""

    notAssigned = 0
    ready = 1
    assigned = 2
    running = 3
    finished = 4
    failed = 5


class DataObjectState(_State):
    """Where a submitted data object stands; it is removed when it is neither kept nor needed."""

    unfinished = 0
    finished = 1
    removed = 2


common: Final = SimpleNamespace(TaskState=TaskState, DataObjectState=DataObjectState)
