"""The tasks of a job as they end, for `swarm results --follow`."""

from __future__ import annotations

import time
from collections.abc import Container, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, final

from swarm.cli.jobs.following.follow import PAUSE_FACTOR, PAUSE_MIN_S
from swarm.cli.shared import complain
from swarm.client.management.queries import ENDED, asker
from swarm.client.management.results import Result, list_results

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh


@dataclass(frozen=True)
class EndedTask:
    """A task that is done, has failed or was cancelled; `results` are listed and may not be fetched yet."""

    index: int
    name: str
    state: str
    error: str
    results: list[Result]


@final
class EndedTasks:
    """Follows one job.

    Attributes:
        job: its whole id.
        names: of all its tasks so far, by index.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """

    def __init__(self, opened: Mesh, identity: str) -> None:
        from swarm.client.views.job_model import JobModel

        self._opened = opened
        self._ask = asker(opened)
        self._model = JobModel(identity).refresh(self._ask)
        self.job: Final[str] = self._model.summary["job"]
        self.names: Final[dict[int, str]] = {}

    @property
    def state(self) -> str:
        """The state of the job at the last look."""
        return str(self._model.summary["state"])

    def follow(self, skipped: Container[int], waits: bool) -> Iterator[EndedTask]:
        """Yield each task once, except those with a `skipped` index; if it `waits`, until the job ends.

        Raises:
            SwarmError: the job has expired, or the mesh stays out of reach.
        """
        seen: set[int] = set()
        counts: object = None
        while True:
            begun = time.monotonic()
            summary = self._model.refresh(self._ask).summary
            now = (summary["state"], summary["tasks"]["done"], summary["tasks"]["failed"])
            ended = {} if now == counts else self._ended()
            counts, look_s = now, time.monotonic() - begun
            for index in sorted(ended.keys() - seen):
                seen.add(index)
                if index not in skipped:
                    yield self._described(index, *ended[index])
            if self.state in ENDED or not waits:
                return
            time.sleep(max(PAUSE_MIN_S, PAUSE_FACTOR * look_s))

    def _ended(self) -> dict[int, tuple[str, list[Result]]]:
        self.names.update({index: row.name for index, row in self._model.tasks.items()})
        is_over = self.state in ENDED
        if "script" in self._model.summary and not is_over:
            return {}  # its output is complete only when its job has ended
        ended: dict[int, tuple[str, list[Result]]] = {
            index: (state if state in ENDED else "cancelled", [])
            for index, state in self._model.states().items()
            if is_over or state in ENDED
        }
        # Listed after the states, so each task that is done has its results; a retry adds the earlier job's.
        for results in list_results(self._opened, self.job, self.state == "done", complain)[1]:
            if results[0].pieces and not is_over:
                return {}  # likewise that of a single command
            ended[results[0].order] = ("done", results)
            self.names[results[0].order] = results[0].name
        return ended

    def _described(self, index: int, state: str, results: list[Result]) -> EndedTask:
        if state == "done":
            return EndedTask(index, self.names[index], state, "", results)
        rows = self._ask("job", {"job": self.job, "task": index})["tasks_detail"]
        return EndedTask(index, self.names[index], state, rows[0]["error"] if rows else "", [])
