"""Finds the earlier runs of a task's own graph.

The `LINEAGE` of a graph has its *place*, which is equal for the graphs that may stand for each other. That of
a task's graph follows from the place of the task's job, the task's label, and which of its graphs it is. So
the graphs of two tasks never share a run, which may have drawn random numbers.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Any, NamedTuple

from swarm.client.connection.script_restart import ask_patiently
from swarm.client.errors import Refused
from swarm.client.jobs.building.task_keys import LABEL_SIZE
from swarm.client.reuse.earlier_runs import Submission
from swarm.exec.runtime.current import current
from swarm.exec.runtime.this_task import this_task
from swarm.wire.facts import digest_of
from swarm.wire.job_part import LINEAGE, PLACE

if TYPE_CHECKING:
    from swarm.client.management.session import WorkSession


class Lineage(NamedTuple):
    """What a graph passes on to those of its tasks.

    Attributes:
        is_asked: whether the user has asked for reuse.
        retried: the jobs whose results count in any case, since it retries them.
        fresh: the tasks that have to run, so that their graphs have to run too.
    """

    place: str
    is_asked: bool = False
    retried: Collection[str] = ()
    fresh: Collection[int] = ()

    def to_meta(self) -> dict[str, object]:
        """Return the entries of its job's metadata."""
        return {PLACE: self.place, LINEAGE: [self.is_asked, list(self.retried), sorted(self.fresh)]}


def place_of(*parts: object) -> str:
    """Return the place that follows from some values."""
    return digest_of(ascii(parts).encode()).hex()


def inherited_lineage(mesh: WorkSession) -> Lineage | None:
    """Return that of the next graph of the running task, with the jobs that the task's own job retries.

    It has none if that job has no keys. Raises SwarmError if the mesh is out of reach.
    """
    task = this_task()
    try:
        answer = ask_patiently(mesh, "job", {"job": task.job, "task": task.number})
    except Refused:  # a new leader has yet to add the task
        return None
    if LINEAGE not in answer:
        return None
    key, template, (is_asked, retried, fresh) = answer[LINEAGE]
    place = place_of(answer[PLACE], key[:LABEL_SIZE], current.own_work.graph_count)
    return Lineage(place) if template in fresh else Lineage(place, is_asked, retried)


def earlier_graphs(mesh: WorkSession, lineage: Lineage, may_look: bool) -> list[Submission]:
    """Return the graphs with a place, the latest first; unless it `may_look`, only retried ones."""
    rows: list[dict[str, Any]] = []
    if may_look or lineage.retried:
        rows = ask_patiently(mesh, "jobs", {PLACE: lineage.place})
    found = [
        Submission([row], is_retried=row.get("parent") in lineage.retried)
        for row in reversed(rows)
        if row.get(PLACE) == lineage.place
    ]
    return [submission for submission in found if may_look or submission.is_retried]
