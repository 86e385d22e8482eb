"""What the parts of a leader share during one term of leadership, and the interface that they all have."""

from __future__ import annotations

import math
from typing import Final, final

from mypy_extensions import mypyc_attr

from swarm.core.effects import Effect
from swarm.core.ids import JobId, NodeId
from swarm.core.timers import Timers
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.workers import Worker

TIMER_COLLECT: Final = 1  # a new leader stops waiting for reports
TIMER_REPORT: Final = 2  # a node is asked for its report again
TIMER_DELAYED: Final = 3  # a pass is due, for example at the end of a backoff
TIMER_EXPIRE: Final = 4  # an ended job is archived or forgotten
TIMER_UNLOCATED: Final = 6  # outputs that no node has reported are recomputed
TIMER_REQUESTS: Final = 8  # requests and losses that had to wait are tried again
TIMER_SLICE: Final = 20  # a job does the next slice of its postponed work


@final
class Term:
    """The shared state of one term. It is dropped when the term ends, with the effects not yet taken.

    Attributes:
        config, me, records: the settings, this node, and the facts that it holds.
        jobs, workers, names: the leader's jobs, the members, and their names.
        effects: what the parts want done, oldest first.
        touched: the jobs that the next pass looks at.
        timers: those that the scheduler handles itself.
        is_collecting: whether the leader still waits for reports, and may give no orders.
    """

    def __init__(
        self, config: SchedulerConfig, me: NodeId, records: JobRecords, workers: dict[NodeId, Worker]
    ) -> None:
        self.config: Final = config
        self.me: Final = me
        self.records: Final = records
        self.jobs: Final[dict[JobId, Job]] = {}
        self.workers: Final = workers
        self.names: Final[dict[NodeId, str]] = {}
        self.effects: Final[list[Effect]] = []
        self.touched: Final[dict[JobId, bool]] = {}
        self.timers: Final = Timers()
        self.is_collecting = False

    def touch(self, jobs: list[JobId]) -> None:
        """Mark jobs for the next pass."""
        for job in jobs:
            self.touched[job] = True


@mypyc_attr(allow_interpreted_subclasses=True)
class Part:
    """A part of the leader. The scheduler calls these methods on all its parts; by default they do nothing.

    Attributes:
        due_at: when :meth:`handle_deadline` is wanted, unless the part overrides :meth:`next_deadline`.
    """

    def __init__(self, term: Term) -> None:
        self.term: Final = term
        self.due_at = math.inf

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next."""
        return self.due_at

    def wake_at(self, when: float) -> None:
        """Have :meth:`handle_deadline` called at this time at the latest."""
        self.due_at = min(self.due_at, when)

    def handle_deadline(self, now: float) -> None:
        """Do what is due. `due_at` has been cleared, and a scheduling pass follows."""

    def note_members(self, now: float) -> None:
        """Handle a member that came, went, reported, or changed its willingness to keep replicas."""

    def distrust(self, node: NodeId, now: float) -> None:
        """Assume that what a node was told is lost: it is being asked for a new report, or is gone."""

    def lose_node(self, node: NodeId, now: float) -> None:
        """Handle the loss of a member; :meth:`distrust` came before, and :meth:`note_members` follows."""

    def forget_job(self, job: JobId) -> None:
        """Forget a job that has a tombstone."""
