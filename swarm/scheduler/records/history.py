"""A new leader takes over a long history of ended jobs in slices.

A report costs the leader about a millisecond for each job. With thousands it would miss its heartbeats on a
small board, and so would the next leader. So a node reports only its running and its latest ended jobs, and
merely names the others (RECORD_HISTORY). The leader treats its own alike. It then asks all holders for one
slice at a time, and rests for as long as that took. Jobs that somebody needs go first.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import JobId, NodeId
from swarm.core.rounding import to_ms
from swarm.scheduler.records.job_facts import NEWS_SYNC, News
from swarm.wire.messages import RECORD_HISTORY

NAMED: Final = 0
WANTED: Final = 1
REPORTED: Final = 2
"""What a RECORD_HISTORY says of its jobs."""
PATIENCE_S: Final = 8.0
"""No slice waits longer for a node. A late report still counts."""
REST_MIN_S: Final = 0.01
REST_MAX_S: Final = 1.0


@final
class History:
    """The ended jobs that nodes have named to this leader, and not reported yet.

    Args:
        slice_jobs: how many are asked for at a time.
        effects: takes the requests.
        news: is told when a job is no longer awaited.

    Attributes:
        holders: job -> the nodes that have yet to report it; only to be read.
        named: all that were ever in `holders`; only to be read.
        due_at: when :meth:`ask` is wanted.
    """

    def __init__(self, slice_jobs: int, effects: list[Effect], news: list[News]) -> None:
        self._slice_jobs: Final = slice_jobs
        self._effects: Final = effects
        self._news: Final = news
        self.holders: Final[dict[JobId, dict[NodeId, bool]]] = {}
        self.named: Final[dict[JobId, bool]] = {}
        self._asked: Final[dict[NodeId, list[JobId]]] = {}
        self._asked_at = 0.0
        self.due_at = math.inf

    def add(self, node: NodeId, jobs: list[JobId], now: float) -> None:
        """Take the jobs that a node has named, oldest first."""
        for job in jobs:
            self.holders.setdefault(job, {})[node] = self.named[job] = True
        if jobs and not self._asked:
            self.due_at = min(self.due_at, now + REST_MIN_S)

    def hurry(self, job: JobId) -> None:
        """Put a job into the next slice."""
        if job in self.holders:
            self.holders[job] = self.holders.pop(job)

    def ask(self, now: float) -> None:
        """Ask for the next slice, newest first."""
        for node, jobs in list(self._asked.items()):
            self.on_reported(node, jobs, now)
        for job in list(self.holders)[-self._slice_jobs :]:
            for node in self.holders[job]:
                self._asked.setdefault(node, []).append(job)
        for node, jobs in self._asked.items():
            self._effects.append(Message(node, RECORD_HISTORY, [WANTED, jobs]))
        self._asked_at = now
        self.due_at = now + PATIENCE_S if self._asked else math.inf

    def on_reported(self, node: NodeId, jobs: list[JobId], now: float) -> None:
        """Take that nothing more of some jobs is to come from a node."""
        for job in jobs:
            if self.holders.get(job, {}).pop(node, False) and not self.holders[job]:
                del self.holders[job]
                self._news.append(News(NEWS_SYNC, job))
        asked = self._asked.get(node)
        if asked is not None and not any([node in self.holders.get(job, {}) for job in asked]):
            del self._asked[node]
            if not self._asked:
                self.due_at = now + to_ms(min(max(now - self._asked_at, REST_MIN_S), REST_MAX_S))
