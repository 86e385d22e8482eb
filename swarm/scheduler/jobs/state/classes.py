"""The classes of the tasks of a job: those with equal options are placed alike."""

from __future__ import annotations

from typing import final

from swarm.wire.job_part import TaskOptions


@final
class TaskClasses:
    """Numbers the different options of the tasks of a job.

    Attributes:
        by_options: the `klass` of the tasks that have them.
        has_pinned: whether some tasks are pinned to a node.
        has_speculative: whether some may get a second copy.
        has_validation: whether some have a quorum.
    """

    def __init__(self) -> None:
        self.by_options: dict[TaskOptions, int] = {}
        self.has_pinned = False
        self.has_speculative = False
        self.has_validation = False
        self._last_options: TaskOptions | None = None
        self._last_class = 0

    def number_of(self, options: TaskOptions) -> int:
        """Return the class of some options; new ones get the next number."""
        if self._last_options is options:
            return self._last_class
        klass = self.by_options.setdefault(options, len(self.by_options))
        self._last_options = options
        self._last_class = klass
        self.has_pinned = self.has_pinned or len(options.pin) > 0
        self.has_speculative = self.has_speculative or options.is_speculative
        self.has_validation = self.has_validation or options.validation is not None
        return klass

    def clear(self) -> None:
        """Start the numbers again; what kinds of tasks the job has had stays known."""
        self.by_options = {}
        self._last_options = None
