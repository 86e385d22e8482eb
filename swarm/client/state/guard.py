"""Takes what the tasks of a job tell their script: log records, and reports about its state."""

from __future__ import annotations

import logging
import pickle
from typing import Final, final

from swarm.state.loggers import handle_record
from swarm.state.script_state import Report


@final
class StateGuard:
    """That of one job.

    Attributes:
        is_used: whether this program has submitted a function of the user's, and does not only watch the job.
        reports: the last of each task, until somebody removes it.
        old_drawers: the tasks that have drawn on a node of release 0.10, which gives no streams.
    """

    def __init__(self) -> None:
        self.is_used = False
        self.reports: Final[dict[int, Report]] = {}
        self.old_drawers: Final[list[int]] = []

    def take(self, task: int, data: bytes) -> None:
        """Take a log record or a `Report` of a task; raises what the program's handlers do."""
        if not self.is_used:
            return
        told = pickle.loads(data)
        if isinstance(told, Report):
            self.reports[task] = told
            self.old_drawers.extend({task for draw in told.draws.values() if draw.stream})
        else:
            handle_record(told, lambda name: logging.getLogger(name).handlers)
