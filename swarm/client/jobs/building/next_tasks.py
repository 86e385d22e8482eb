"""What the walk through a graph decides for the tasks that it adds next."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import final

from swarm.client.specs.options import changed
from swarm.client.specs.parts import Data, Inputs
from swarm.wire.job_part import TaskOptions

Extension = Callable[[bytes, Inputs], tuple[bytes, Sequence[Data]]]
"""Gives a task a `StepOrder`, in a job that only one thread builds. Given the payload and the inputs, it
returns another payload, and last inputs that do not count in the task's key."""


@final
class NextTasks:
    """Each setting holds until it is changed.

    Attributes:
        tolerated: the tasks whose failures the next ones take as inputs.
        may_slice: whether numbered outputs of the next calls may become slices, which `swarm results` lacks.
        extend: makes the next task a step.
    """

    def __init__(self, may_slice: bool) -> None:
        self.tolerated: set[int] = set()
        self.may_slice = may_slice
        self.extend: Extension | None = None

    def tolerating(self, options: TaskOptions, inputs: Inputs) -> TaskOptions:
        """Return options that say which of a task's inputs may have failed."""
        positions = [
            position
            for position, source in enumerate(inputs.sources)
            if isinstance(source, tuple) and source[0] in self.tolerated
        ]
        return changed(options, tolerated=tuple(positions)) if positions else options
