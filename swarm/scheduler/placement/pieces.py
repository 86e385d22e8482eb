"""Pieces: short tasks that one executor runs one after another, for one order and one report.

Each task is placed by itself, and keeps its attempt and its completion. After the pass, the orders for a node
are cut into pieces of about one window (`SchedulerConfig.window_s`):

* A *follower* is given out before its inputs are done, right behind the task that makes the last of them, and
  joins that task's piece. The executor passes the outputs on. A task's most urgent dependent follows it.
* A *tiny* task takes less time than sending its result to another node, and has few dependents. All tiny ones
  among these follow it, breadth first. Tiny tasks that are next to each other among the ready ones go to one
  node, since they often have dependents in common. So a piece is a connected part of the graph.
* Other tasks join a piece of their class while the node is left with two pieces for each slot. So pieces are
  small at the start and the end of a job.
* A task that is long, or whose duration is unknown, is a piece of one.
* A piece ends soon after a result that other tasks wait for, unless its task is tiny or its job has ready
  tasks to spare.

While a single job has such tasks, a node gets a further piece for each slot, which runs while the last one is
reported. On a large mesh it gets several (`extra_window_s`), and may gather its reports for half of that
time, lest a small leader spend all its time on messages. So may a node that runs short commands. When a
second job has ready tasks, `shares` takes the queues back.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.core.rounding import to_ms
from swarm.scheduler.jobs.estimates import SMALL_BYTES, Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.ranking import LINKS_MAX
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Given, Worker, extra_window_s
from swarm.wire.messages import KIND_PROGRAM, KIND_PYTHON
from swarm.wire.ranges import MARK

LARGE_MESH_SLOTS: Final = 24
"""A leader as slow as a Raspberry Pi 4 serves fewer slots than these one piece at a time."""
LARGE_EXTRA_S: Final = 0.5
"""The most work that each slot of a large mesh gets beyond the window."""
DRAIN_S: Final = 1.0
"""Deep queues have drained after this time. None are made so soon after jobs have competed."""
AWAITED_S: Final = 0.003
"""How long a piece may go on after a result that other tasks wait for."""
TINY_S: Final = 0.002
"""About what a report and the next order take on a quick link."""
LAST_PIECE: Final = 1.5
"""The last piece of an order may be so many times as long as the others, to spare a small one."""
_ALONE: Final = -1
_CLASS_BITS: Final = 32


@final
class Member:
    """What the cutting needs to know of one order.

    Attributes:
        kind: equal for tasks that may share a piece; `_ALONE` for one that shares none.
        run_s: its expected time on its node.
        is_follower: whether it reads an output of an earlier order.
        waiting_count: the tasks that wait for it, 0 if their job has other work.
    """

    def __init__(
        self, kind: int = _ALONE, run_s: float = 0.0, is_follower: bool = False, waiting_count: int = 0
    ) -> None:
        self.kind: Final = kind
        self.run_s: Final = run_s
        self.is_follower: Final = is_follower
        self.waiting_count: Final = waiting_count


@final
class Pieces:
    """Decides how much a node gets at once, and cuts that; see the module's text.

    Attributes:
        is_on: whether queues may be deep, because no jobs compete.
    """

    def __init__(self, estimates: Estimates, window_s: float) -> None:
        self._estimates: Final = estimates
        self._window_s: Final = window_s
        self._slots = 0.0
        self._contended_until = self._queued_at = -math.inf
        self._pauses_s: Final[dict[NodeId, float]] = {}
        self.is_on = False

    def begin(self, slots: float, waiting_jobs: int, now: float) -> None:
        """Begin a pass over a mesh with so many slots, in which so many jobs have ready tasks."""
        if waiting_jobs > 1:
            self._contended_until = now + DRAIN_S
        self._slots = slots
        self.is_on = now >= self._contended_until

    # How much a node gets

    def is_large_mesh(self) -> bool:
        """Return whether nodes get several pieces beyond their windows."""
        return self._slots >= LARGE_MESH_SLOTS

    def extra_s(self, job: Job, task: Task) -> float:
        """Return the most seconds of work for each slot that may be queued beyond the window, for a task."""
        if not self._has_plenty(job, task):
            return 0.0
        return LARGE_EXTRA_S if self.is_large_mesh() else self._window_s if _may_share(job, task) else 0.0

    def _has_plenty(self, job: Job, task: Task) -> bool:
        if (
            not self.is_on
            or job.counters.ready <= self._slots
            or job.classes.has_validation
            or job.meta.caller is not None
            or not self._estimates.is_measured(task)
        ):
            return False
        # Large intermediate results would pile up.
        return not job.begins_chain(task) or 0 <= self._estimates.output_bytes(task, 0) < SMALL_BYTES

    def note_chosen(self, worker: Worker, job: Job, task: Task, extra_s: float, now: float) -> None:
        """Note the node for a task. Only a node with a task queued for each slot may delay reports."""
        if extra_s:
            self._queued_at = now
        is_delayed = extra_s > self._window_s or (job.meta.has_commands and self._has_plenty(job, task))
        if is_delayed and worker.cpus >= 2 * worker.slots:
            run_s = self._estimates.task_s(task) / worker.speed
            self._pauses_s[worker.node] = extra_window_s(run_s, LARGE_EXTRA_S, 0.0) / 2

    def note_queued(self, worker: Worker, pause_s: float, now: float) -> None:
        """Note that a node has got a deep queue, and may gather its reports for so long."""
        self._queued_at = now
        self._pauses_s[worker.node] = pause_s

    def take_report_pause_s(self, node: NodeId) -> float:
        """Return the pause between reports that goes with a node's next assignments, 0 for the usual one."""
        return to_ms(self._pauses_s.pop(node)) if node in self._pauses_s else 0.0

    def in_the_way_s(self, worker: Worker, now: float) -> float:
        """Return the work that a node has left of a deep queue while jobs compete.

        What it was given since does not count, or it would be taken back and given again without end.
        """
        if now >= min(self._queued_at + DRAIN_S, self._contended_until):
            return 0.0
        return math.fsum([given.run_s for given in worker.given.values() if given.since <= self._queued_at])

    # Connected tasks

    def is_tiny(self, task: Task) -> bool:
        """Return whether a task had better run beside its neighbours in the graph than on an idle node."""
        if not 0 < len(task.dependents) <= LINKS_MAX or not self._estimates.is_measured(task):
            return False
        return self._estimates.task_s(task) <= TINY_S

    def neighbour_count(self, job: Job) -> int:
        """Return how many ready tasks in a row go to one node if they are tiny: a slot's share."""
        return max(int(job.counters.ready / max(self._slots, 1.0)), 1)

    # Cutting

    def member(self, job: Job, task: Task, given: Given, is_follower: bool) -> Member:
        """Return what :meth:`cut` needs of an attempt that has just been given out."""
        if given.is_guessed or not _may_share(job, task) or (given.is_queued and not is_follower):
            return Member()
        is_unhurried = given.is_queued or job.counters.ready > self._slots or self.is_tiny(task)
        waiting_count = 0 if is_unhurried else len(task.dependents)
        return Member((job.order << _CLASS_BITS) + task.klass, given.run_s, is_follower, waiting_count)

    def cut(self, worker: Worker, members: list[Member]) -> list[int]:
        """Return the positions at which pieces begin among the orders that a node has just been given."""
        left_s = 0.0
        for member in members:
            left_s += member.run_s
        free_slots = worker.slots - worker.cpus + len(members)
        share_s = min(worker.backlog_s / (2 * max(worker.slots, 1.0)), left_s / max(free_slots, 1.0))
        share_s = min(share_s, self._window_s) * (1 + 1e-6)  # sums of equal times are not exact
        cuts: list[int] = []
        kind, length_s, due_s = _ALONE, 0.0, math.inf
        for position, member in enumerate(members):
            most_s = self._window_s if member.is_follower else share_s
            fits = length_s + member.run_s <= most_s or length_s + left_s <= LAST_PIECE * share_s
            if kind == _ALONE or member.kind != kind or not fits or length_s + member.run_s > due_s:
                cuts.append(position)
                kind, length_s, due_s = member.kind, 0.0, math.inf
            length_s += member.run_s
            left_s -= member.run_s
            is_followed = position + 1 < len(members) and members[position + 1].is_follower
            if member.waiting_count > is_followed:
                due_s = min(due_s, length_s + AWAITED_S)
        return cuts


def _may_share(job: Job, task: Task) -> bool:
    """Return whether a task may be in a piece with others. A range is a batch already."""
    options, kind = task.spec.options, task.spec.kind
    if not 0 < options.cpus <= 1 or options.resources or options.pin or options.is_process or task.deaths:
        return False
    return kind == KIND_PROGRAM or (kind == KIND_PYTHON and not job.payload_of(task).startswith(MARK))
