"""The finished tasks of earlier graphs, from which a new graph may take results."""

from __future__ import annotations

import contextlib
from collections import defaultdict
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.errors import Refused
from swarm.client.jobs.building.task_keys import LABEL_SIZE
from swarm.client.management.task_records import FinishedTask, finished_tasks
from swarm.core.ids import JOB_ID_SIZE, parse_short
from swarm.wire.job_part import REUSE
from swarm.wire.step_outputs import has_step_outputs

if TYPE_CHECKING:
    from swarm.client.management.session import Session

READ_MIN: Final = 20_000
"""Older submissions are read until this many tasks are known, or three times as many as the graph has."""


class Run(NamedTuple):
    """One finished task.

    Attributes:
        graph: the finished tasks of its job, by their labels.
        is_own: whether an earlier attempt of this very script has submitted it.
        digests: the `GraphPickling.digests` of its job.
    """

    task: FinishedTask
    graph: dict[bytes, FinishedTask]
    is_own: bool
    digests: dict[str, str]


class Submission(NamedTuple):
    """The rows of the graphs that one script or program has submitted, the oldest first."""

    graphs: list[dict[str, Any]]
    is_own: bool = False


@final
class EarlierRuns:
    """Reads submissions from the mesh as they are needed.

    Args:
        submissions: the latest first.
        taken: the origins of the runs that a graph has reused, and the jobs that one follows. Two equal
            graphs of one script may draw random numbers, so the second must not get the first one's results.

    Attributes:
        by_key: the runs that were read, those of the latest submission first.
        names: of those runs.
        has_layers: whether some of them have written files.
    """

    def __init__(self, submissions: list[Submission], taken: set[bytes]) -> None:
        self.by_key: Final = defaultdict[bytes, list[Run]](list)
        self.names: Final = set[str]()
        self.taken: Final = taken
        self.is_empty: Final = not submissions
        self._unread: Final = submissions
        self._count = 0
        self.has_layers = False

    def note_followed(self, session: Session, job: bytes) -> None:
        """Take the runs of an earlier attempt's job, which a restarted script follows."""
        self.taken.update([job, *[task.origin for task in _tasks_of(session, job)]])

    def read_for(self, session: Session, keys: Collection[bytes]) -> None:
        """Read submissions until each of some keys has a run that is not taken.

        Raises:
            SwarmError: the mesh is out of reach.
        """
        limit = self._count + max(READ_MIN, 3 * len(keys))
        lacking = list(keys)
        while self._unread and self._count < limit:
            lacking = [key for key in lacking if not self.untaken(key)]
            if not lacking:
                return
            self._read(session, self._unread.pop(0))

    def untaken(self, key: bytes) -> list[Run]:
        """Return the runs with a key that no graph has reused yet."""
        runs = self.by_key.get(key, ())
        return [
            run for run in runs if self.taken.isdisjoint([run.task.origin, run.task.origin[:JOB_ID_SIZE]])
        ]

    def _read(self, session: Session, submission: Submission) -> None:
        for row in submission.graphs:
            graph: dict[bytes, FinishedTask] = {}
            for task in _tasks_of(session, parse_short(row["job"], JOB_ID_SIZE)):
                graph[task.key[:LABEL_SIZE]] = task
                self.by_key[task.key].append(Run(task, graph, submission.is_own, row.get(REUSE, {})))
                self.names.add(task.name)
                self.has_layers |= has_step_outputs(task.outputs)
            self._count += len(graph)


def _tasks_of(session: Session, job: bytes) -> list[FinishedTask]:
    with contextlib.suppress(Refused):  # it has just expired
        return [task for _, task in finished_tasks(session, job, of_graph=True) if task.key]
    return []
