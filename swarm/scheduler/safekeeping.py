"""Large results are safe before their job ends.

As long as a job has no verdict, a result that is lost is made again (lineage); afterwards nobody does that. A
large one is a file where its task ran, of which the disk may know nothing yet, on a node that may have lost
its power a moment ago. So a job whose tasks are all final *waits*: the holders of its large results are told
to bring them onto their disks (OBJECT_KEEP) and say so (OBJECT_KEPT), while `swarm.scheduler.results` has
second copies made.

A result is *safe* when as many nodes have said so as are to have it. After `result_wait_s` one is enough, and
the other copies follow the end. A job of whose results nothing more is heard for long ends as it is: their
holders are there, or they would be made again, and nothing better can be done.

Source: the write-ahead rule (Gray and Reuter, "Transaction Processing", §10.3.7), with the verdict as commit.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message, Notify
from swarm.core.ids import JobId, NodeId, short
from swarm.core.timers import Timers
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.inventory import Found
from swarm.scheduler.jobs import Job
from swarm.scheduler.results import FETCH_S, LOOK_S, SOON_S, copies_wanted, is_large, size_of
from swarm.scheduler.task_states import Task
from swarm.scheduler.workers import Worker
from swarm.wire.batches import cut_rows
from swarm.wire.messages import OBJECT_KEEP

SLOWEST_DISK_BYTES_S: Final = 1_000_000
"""A holder is given `FETCH_S`, and the time to write the largest result at this rate: a worn SD card's."""
LOOKED_AT_ONCE: Final = 500
"""For so many results that are not safe, `SOON_S` lie between two looks: each look sees them all."""

_TIMER_LOOK: Final = 1


@final
class _Wait:
    """What one job waits for.

    Attributes:
        unsafe: its tasks whose results are not safe yet.
        asked: node -> task -> outputs that it was told to keep and has not confirmed.
        copies_until: from when on one holder is enough.
        patience_s, heard_at: how long it waits after the last confirmation, and when that was.
        looks_from: no look is taken before.
    """

    def __init__(self, unsafe: list[Task], copies_until: float, now: float) -> None:
        self.unsafe = unsafe
        self.asked: Final[dict[NodeId, dict[int, list[int]]]] = {}
        self.copies_until: Final = copies_until
        self.patience_s: Final = FETCH_S + max([size_of(task) for task in unsafe]) // SLOWEST_DISK_BYTES_S
        self.heard_at = now
        self.looks_from = now


@final
class Safekeeping:
    """The jobs of a leader that wait for their large results to be safe; see the module's text."""

    def __init__(self, config: SchedulerConfig) -> None:
        self._config: Final = config
        self._waits: dict[JobId, _Wait] = {}
        self._timers: Final = Timers()
        self._effects: list[Effect] = []

    def may_end(self, job: Job, workers: dict[NodeId, Worker], now: float) -> bool:
        """Return whether a complete job may get its verdict; else order what is missing.

        The results of a session were for its client alone, and those of a cancelled job are not made again.
        """
        if job.is_session or job.is_cancelled:
            return True
        wait = self._waits.get(job.job)
        if wait is None:
            unsafe = [task for task in job.tasks if task.is_kept and is_large(task)]
            if not unsafe:
                return True
            wait = _Wait(unsafe, now + self._config.result_wait_s, now)
            self._waits[job.job] = wait
            job.is_safekeeping = True
        if now < wait.looks_from:
            self._timers.set(_TIMER_LOOK, job.job, wait.looks_from)
            return False
        self._look(job, wait, workers, now)
        if not wait.unsafe:
            return True
        if now >= wait.heard_at + wait.patience_s:
            told: dict[str, object] = {"job": short(job.job), "results": len(wait.unsafe)}
            self._effects.append(Notify("results_not_safe", told))
            return True
        wait.looks_from = now + SOON_S * (len(wait.unsafe) // LOOKED_AT_ONCE)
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

    def distrust(self, node: NodeId) -> None:
        """Take that what a node was told may be lost, or that it has begun anew: it is asked again."""
        for wait in self._waits.values():
            wait.asked.pop(node, None)

    def forget_job(self, job: Job) -> None:
        """Wait no more for a job: it has ended, or has something to make again."""
        if self._waits.pop(job.job, None) is not None:
            self._timers.cancel(_TIMER_LOOK, job.job)
            job.is_safekeeping = False

    def take_due(self, now: float) -> list[JobId]:
        """Return the jobs of which `may_end` is to be asked again although nothing has happened."""
        jobs: list[JobId] = []
        due = self._timers.pop_due(now)
        while due is not None:
            jobs.append(due[1])
            due = self._timers.pop_due(now)
        return jobs

    def next_deadline(self) -> float:
        """Return when :meth:`take_due` is wanted next."""
        return self._timers.next_deadline() if self._waits else math.inf

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        return len(self._effects) > 0

    def take_effects(self) -> list[Effect]:
        """Return and clear the orders, oldest first."""
        effects = self._effects
        self._effects = []
        return effects

    def _look(self, job: Job, wait: _Wait, workers: dict[NodeId, Worker], now: float) -> None:
        """Ask the holders that were not asked yet, and strike the results that are safe."""
        takers = len([one for one in workers.values() if not one.is_draining and not one.copies_nothing])
        orders: dict[NodeId, list[object]] = {}
        unsafe: list[Task] = []
        for task in wait.unsafe:
            keepers = 0
            for node in task.holders:
                unconfirmed = wait.asked.get(node, {}).get(task.index)
                if unconfirmed is not None:
                    keepers += 0 if unconfirmed else 1
                elif node in workers and workers[node].has_reported:
                    orders.setdefault(node, []).extend(_ask(job.job, task, wait.asked.setdefault(node, {})))
            wanted = min(copies_wanted(job, task, self._config), takers) if now < wait.copies_until else 1
            if task.holders and keepers < max(wanted, 1):
                unsafe.append(task)
        wait.unsafe = unsafe
        for node, rows in orders.items():
            self._effects.extend([Message(node, OBJECT_KEEP, [batch]) for batch in cut_rows(rows)])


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
