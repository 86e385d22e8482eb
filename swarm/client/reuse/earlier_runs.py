"""The finished tasks of earlier graphs, from which a new graph may take results.

A folder may have thousands of those graphs. So the row of each has a *sample* of its keys, which tells
whether reading it is worthwhile.
"""

from __future__ import annotations

import contextlib
import heapq
import math
import time
from collections import defaultdict
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.errors import Refused
from swarm.client.jobs.building.task_keys import LABEL_SIZE
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.client.management.task_records import FinishedTask, finished_tasks
from swarm.core.ids import JOB_ID_SIZE, parse_short, short
from swarm.wire.job_part import KEY_PARTS, REUSE, SAMPLE, TASKS_MAX
from swarm.wire.step_outputs import has_step_outputs

if TYPE_CHECKING:
    from swarm.client.management.session import Session

READ_MIN: Final = 20_000
"""Once this many tasks are read, or three times as many as a graph has, only samples decide."""
_QUESTION_COST: Final = 200
"""Asking for a job takes as long as reading so many tasks."""
_SAMPLE_COUNT: Final = 16
_DIGITS: Final = 6
"""Of a label in a sample, and of the digest behind it."""


class Run(NamedTuple):
    """One finished task.

    Attributes:
        graph: the finished tasks of its job, by their labels.
        is_own: whether an earlier attempt of this very script has submitted it.
        digests: the `GraphPickling.digests` of its job.
        is_retried: whether the new job is a retry of its submission.
    """

    task: FinishedTask
    graph: dict[bytes, FinishedTask]
    is_own: bool
    digests: dict[str, str]
    is_retried: bool = False


class Submission(NamedTuple):
    """The rows of the graphs that one script or program has submitted, the oldest first."""

    graphs: list[dict[str, Any]]
    is_own: bool = False
    is_retried: bool = False


def sample_of(keys: Collection[bytes]) -> str:
    """Return the sample of a graph with some keys."""
    return " ".join(map(_shortened, heapq.nsmallest(_SAMPLE_COUNT, keys)))


@final
class EarlierRuns:
    """Reads submissions from the mesh as they are needed.

    Args:
        submissions: the latest first.
        taken: the origins of the runs that a graph has reused, and the jobs that one follows. Two equal
            graphs of one script may draw random numbers, so the second must not get the first one's results.

    Attributes:
        by_key: the runs that were read, those of the latest submission first.
        names: of those runs, each with the latest job that has it.
        retried: the jobs of the submissions that the new one retries.
        rows: of the submissions' graphs, by job.
        has_layers: whether some of them have written files.
    """

    def __init__(self, submissions: list[Submission], taken: set[bytes]) -> None:
        self.by_key: Final = defaultdict[bytes, list[Run]](list)
        self.names: Final[dict[str, str]] = {}
        self.taken: Final = taken
        self.is_empty: Final = not submissions
        self.retried: Final = [row["job"] for one in submissions if one.is_retried for row in one.graphs]
        self._unread = submissions
        self.rows: Final = {row["job"]: row for submission in submissions for row in submission.graphs}
        self.has_layers = False

    def note_followed(self, session: Session, job: bytes) -> None:
        """Take the runs of an earlier attempt's job, which a restarted script follows."""
        self.taken.update([job, *[task.origin for task in _tasks_of(session, job)]])

    def read_for(self, session: Session, keys: Collection[bytes]) -> None:
        """Read submissions until each of some keys has a run that is not taken.

        Raises:
            SwarmError: the mesh is out of reach.
        """
        room = max(READ_MIN, 3 * len(keys))
        lacking = {_shortened(key): key for key in keys if not self.untaken(key)}
        labels = {word[:_DIGITS] for word in lacking}
        skipped = []
        for submission in self._unread:
            samples = [row.get(SAMPLE, "").split() for row in submission.graphs]
            words = {word for sample in samples for word in sample}
            is_whole = all([0 < len(sample) < _SAMPLE_COUNT for sample in samples])
            may_help = not is_whole or any([word[:_DIGITS] in labels for word in words])
            if lacking and ((room > 0 and may_help) or not words.isdisjoint(lacking.keys())):
                room -= _QUESTION_COST + self._read(session, submission)
                lacking = {word: key for word, key in lacking.items() if not self.untaken(key)}
            else:
                skipped.append(submission)
        self._unread = skipped

    def age_s(self, run: Run) -> float:
        """Return how long ago the job that has really made a run was submitted; infinity if it is gone."""
        submitted_at = self.rows.get(short(run.task.origin[:JOB_ID_SIZE]), {}).get("submitted_at")
        return abs(time.time() - submitted_at) if submitted_at else math.inf

    def untaken(self, key: bytes) -> list[Run]:
        """Return the runs with a key that no graph has reused yet."""
        runs = self.by_key.get(key, [])
        if not self.taken:
            return runs
        return [
            run for run in runs if self.taken.isdisjoint([run.task.origin, run.task.origin[:JOB_ID_SIZE]])
        ]

    def _read(self, session: Session, submission: Submission) -> int:
        """Return how many tasks it has."""
        count = 0
        for row in submission.graphs:
            graph: dict[bytes, FinishedTask] = {}
            for task in _tasks_of(session, parse_short(row["job"], JOB_ID_SIZE)):
                graph[task.key[:LABEL_SIZE]] = task
                run = Run(task, graph, submission.is_own, row.get(REUSE, {}), submission.is_retried)
                self.by_key[task.key].append(run)
                self.names.setdefault(task.name, row["job"])
                self.has_layers |= has_step_outputs(task.outputs)
            count += len(graph)
        return count


def key_parts_of(session: Session, job: str) -> dict[str, bytes]:
    """Return the `TaskKeys.parts` of a job; raises SwarmError if the mesh is out of reach."""
    with contextlib.suppress(Refused):  # it has just expired
        question = {"job": parse_short(job, JOB_ID_SIZE), "first": TASKS_MAX, "records": True}
        return dict(session.call("again", question, ASK_TIMEOUT_S).get(KEY_PARTS, {}))
    return {}


def _shortened(key: bytes) -> str:
    return key[:LABEL_SIZE].hex()[:_DIGITS] + key[LABEL_SIZE:].hex()[:_DIGITS]


def _tasks_of(session: Session, job: bytes) -> list[FinishedTask]:
    with contextlib.suppress(Refused):  # it has just expired
        return [task for _, task in finished_tasks(session, job, of_graph=True) if task.key]
    return []
