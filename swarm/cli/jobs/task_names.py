"""The labels of tasks in tables and logs."""

from __future__ import annotations

from collections import Counter
from typing import Any, final

from swarm.cli.text import printable
from swarm.client.management.queries import Ask, numbered
from swarm.core.errors import SwarmError


@final
class TaskNames:
    """The names and numbers of a job's tasks by their index; a task that was added later is asked for.

    Args:
        ask: asks the mesh.
        details: from `swarm.client.management.queries.job_details`.
    """

    def __init__(self, ask: Ask, details: dict[str, Any]) -> None:
        self._ask = ask
        self._job = details["job"]
        self._rows = {row["task"]: row for row in details["tasks_detail"]}
        self._uses = Counter([row["name"] for row in self._rows.values()])

    def row(self, task: int) -> dict[str, Any]:
        """Return ``name`` and ``number`` of a task."""
        if task not in self._rows:
            try:
                found = self._ask("job", {"job": self._job, "task": task})["tasks_detail"][0]
            except (SwarmError, TimeoutError):  # a new leader may not know it yet
                return {"name": "?", "number": task}
            self._rows[task] = {"number": task, **found}
            self._uses[found["name"]] += 1
        return dict(self._rows[task])

    def label(self, task: int) -> str:
        """Return what a task is called in tables and logs: its name, numbered if others share it."""
        row = self.row(task)
        return printable(numbered(row) if self._uses[row["name"]] > 1 else row["name"])
