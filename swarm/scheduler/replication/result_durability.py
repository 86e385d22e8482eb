"""Large results are safe before their job ends.

As long as a job has no verdict, a result that is lost is made again (lineage); afterwards nobody does that. A
large one is a file where its task ran, of which the disk may know nothing yet, on a node that may have lost
its power a moment ago. So a job whose tasks are all final *waits*: the holders of its large results are told
to bring them onto their disks (OBJECT_KEEP) and say so (OBJECT_KEPT), while
`swarm.scheduler.replication.result_replicas` has second copies made.

A result is *safe* when as many nodes have said so as are to have it. After `result_wait_s` one is enough, and
the other copies follow the end. When nothing more is heard for long, what holders have that are out of
reach counts as lost, whatever gossip says of them. If all are there and only their disks fail, the job ends
as it is, and the log says so.

Source: the write-ahead rule (Gray and Reuter, "Transaction Processing", §10.3.7), with the verdict as commit.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Message, Notify
from swarm.core.ids import JobId, NodeId, short
from swarm.core.timers import Timers
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.workers import Worker
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.replication.result_replicas import (
    FETCH_S,
    LOOK_S,
    SOON_S,
    copies_wanted,
    is_large,
    size_of,
)
from swarm.scheduler.term import Part, Term
from swarm.wire.batches import cut_rows
from swarm.wire.messages import OBJECT_KEEP

SLOWEST_DISK_BYTES_S: Final = 1_000_000
"""A holder is given `FETCH_S`, and the time to write the largest result at this rate: a worn SD card's."""
LOOKED_AT_ONCE: Final = 500
"""For each so many results of a job, `SOON_S` lie between two looks: each look sees them all."""

_TIMER_LOOK: Final = 1


@final
class _Wait:
    """What one job waits for.

    Attributes:
        tasks: those that have large results.
        asked: node -> task -> outputs that it was told to keep and has not confirmed.
        copies_until: from when on one holder is enough.
        patience_s, heard_at: how long it waits after the last confirmation, and when that was.
        looks_from: no look is taken before.
    """

    def __init__(self, tasks: list[Task], copies_until: float, now: float) -> None:
        self.tasks: Final = tasks
        self.asked: Final[dict[NodeId, dict[int, list[int]]]] = {}
        self.copies_until: Final = copies_until
        self.patience_s: Final = FETCH_S + max([size_of(task) for task in tasks]) // SLOWEST_DISK_BYTES_S
        self.heard_at = now
        self.looks_from = now


@final
class Safekeeping(Part):
    """The jobs of a leader that wait for their large results to be safe; see the module's text."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._waits: dict[JobId, _Wait] = {}
        self._timers: Final = Timers()
        self._effects: Final = term.effects

    def may_end(self, job: Job, workers: dict[NodeId, Worker], now: float) -> bool:
        """Return whether a complete job may get its verdict; else order what is missing.

        The results of a session were for its client alone; those of a job that was cancelled or has failed as
        a whole are not made again. The job may have something to make again afterwards.
        """
        if job.is_session or job.is_cancelled or (job.fails_whole and job.failed > 0):
            return True
        wait = self._waits.get(job.job)
        if wait is None:
            tasks = [task for task in job.tasks.unpacked() if task.is_kept and is_large(task)]
            if not tasks:
                return True
            wait = _Wait(tasks, now + self._config.result_wait_s, now)
            self._waits[job.job] = wait
            job.is_safekeeping = True
        if now < wait.looks_from:
            self._timers.set(_TIMER_LOOK, job.job, wait.looks_from)
            return False
        is_asking = self._ask_holders(job, wait, workers)
        unsafe = self._unsafe(job, wait, workers, now)
        if not unsafe:
            return True
        if now >= wait.heard_at + wait.patience_s and not is_asking:
            return self._give_up(job, unsafe, workers)
        wait.looks_from = now + SOON_S * (len(wait.tasks) // LOOKED_AT_ONCE)
        self._timers.set(_TIMER_LOOK, job.job, wait.copies_until if now < wait.copies_until else now + LOOK_S)
        return False

    def take_kept(self, rows: list[Found], jobs: dict[JobId, Job], now: float) -> list[JobId]:
        """Take that a node has objects on its disk; return the jobs that have waited for some of them."""
        touched: list[JobId] = []
        for row in rows:
            wait = self._waits.get(row.job)
            if wait is None:
                continue
            unconfirmed = wait.asked.get(row.node, {}).get(row.task, [])
            if row.output not in unconfirmed:
                continue
            outputs = jobs[row.job].tasks[row.task].outputs or []
            if row.output < len(outputs) and outputs[row.output].digest == row.digest:
                unconfirmed.remove(row.output)
                wait.heard_at = now
                touched.append(row.job)
        return touched

    def note_lost(self, job: JobId, task: int, node: NodeId) -> None:
        """Take that a node does not have the result of a task: should it get it, it is asked again."""
        wait = self._waits.get(job)
        if wait is not None:
            wait.asked.get(node, {}).pop(task, None)

    def distrust(self, node: NodeId, now: float) -> None:
        """Take that what a node was told may be lost, or what it has confirmed: it is asked again."""
        for wait in self._waits.values():
            wait.asked.pop(node, None)

    def stop_waiting(self, job: Job) -> None:
        """Wait no more for a job: it has ended, or has something to make again."""
        if self._waits.pop(job.job, None) is not None:
            self._timers.cancel(_TIMER_LOOK, job.job)
            job.is_safekeeping = False

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._waits.pop(job, None)

    def handle_deadline(self, now: float) -> None:
        """Have `may_end` asked again of the jobs whose time has come."""
        while (due := self._timers.pop_due(now)) is not None:
            self.term.touched[due[1]] = True

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next."""
        return self._timers.next_deadline() if self._waits else math.inf

    def _ask_holders(self, job: Job, wait: _Wait, workers: dict[NodeId, Worker]) -> bool:
        """Ask the holders that were not asked yet; return whether there were any."""
        orders: dict[NodeId, list[object]] = {}
        for task in wait.tasks:
            for node in task.holders:
                asked = wait.asked.setdefault(node, {})
                if task.index not in asked and _is_in_reach(node, workers):
                    orders.setdefault(node, []).extend(_ask(job.job, task, asked))
        for node, rows in orders.items():
            self._effects.extend([Message(node, OBJECT_KEEP, [batch]) for batch in cut_rows(rows)])
        return len(orders) > 0

    def _unsafe(self, job: Job, wait: _Wait, workers: dict[NodeId, Worker], now: float) -> list[Task]:
        """Return the tasks whose results too few of their holders have confirmed."""
        takers = len([one for one in workers.values() if not one.is_draining and not one.copies_nothing])
        unsafe: list[Task] = []
        for task in wait.tasks:
            confirmed = [node for node in task.holders if wait.asked[node].get(task.index) == []]
            wanted = min(copies_wanted(job, task, self._config), takers) if now < wait.copies_until else 1
            if task.holders and len(confirmed) < max(wanted, 1):
                unsafe.append(task)
        return unsafe

    def _give_up(self, job: Job, unsafe: list[Task], workers: dict[NodeId, Worker]) -> bool:
        """Have results made again whose holders are all out of reach; return whether the job ends instead."""
        for task in unsafe:
            if not any([_is_in_reach(node, workers) for node in task.holders]):
                for node in list(task.holders):
                    task.drop_node(node)
                job.revive_if_lost(task)
        if not job.is_complete():
            return False
        told: dict[str, object] = {"job": short(job.job), "results": len(unsafe)}
        self._effects.append(Notify("results_not_safe", told))
        return True


def _is_in_reach(node: NodeId, workers: dict[NodeId, Worker]) -> bool:
    """Return whether a node has answered since the stream to it last broke."""
    return node in workers and workers[node].has_reported


def _ask(job: JobId, task: Task, asked: dict[int, list[int]]) -> list[object]:
    """Note that a node is asked for the large outputs of a task; return what OBJECT_KEEP says of them."""
    rows: list[object] = []
    numbers: list[int] = []
    for number, output in enumerate(task.outputs or []):
        if output.data is None:
            numbers.append(number)
            rows.append([job, task.index, number, output.digest])
    asked[task.index] = numbers
    return rows
