"""Dropping surplus copies of large results: those that tasks fetched, or that came back with their nodes.

A result that no task has used for a whole interval keeps `result_copies` holders, or `replicas` if that is
more. The others are told to drop theirs only after those have confirmed a copy on their disks (OBJECT_KEEP).
Both are orders, so a node that has confirmed to one leader cannot be told to drop by an earlier one.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Message
from swarm.core.ids import JobId, NodeId, ObjectName
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.workers import Worker
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.replication.result_replicas import is_large
from swarm.scheduler.term import Part, Term
from swarm.wire.batches import cut_rows
from swarm.wire.messages import OBJECT_KEEP

INTERVAL_S: Final = 30.0


@final
class _Trim:
    """A result with too many holders.

    Attributes:
        uses: how many tasks had used it at the last look.
        staying: the holders that were asked to confirm, none before the second look.
        unconfirmed: (node, output) of which the answer is missing.
    """

    def __init__(self, task: Task) -> None:
        self.task: Final = task
        self.uses: Final = len(task.dependents)
        self.staying: list[NodeId] = []
        self.unconfirmed: dict[tuple[NodeId, int], bytes] = {}


@final
class SurplusCopies(Part):
    """The results of a leader's jobs that have more holders than they need."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._noted: dict[JobId, bool] = {}
        self._trims: dict[tuple[JobId, int], _Trim] = {}

    def note_job(self, job: JobId, now: float) -> None:
        """Take that nodes have told of copies of a job's objects."""
        self._noted[job] = True
        self.wake_at(now + INTERVAL_S)

    def handle_deadline(self, now: float) -> None:
        """Find the surplus, and ask those who are to keep what was idle at the last look."""
        jobs, workers = self.term.jobs, self.term.workers
        noted, before = [jobs[job] for job in self._noted if job in jobs], self._trims
        self._noted, self._trims = {}, {}
        orders: dict[NodeId, list[object]] = {}
        for job in noted:
            for task in job.tasks.unpacked():
                staying = self._staying(task, workers) if len(task.holders) > 1 and is_large(task) else []
                if not staying:
                    continue
                self.note_job(job.job, now)
                key, trim = (job.job, task.index), _Trim(task)
                self._trims[key] = trim
                if key in before and before[key].uses == trim.uses and _is_idle(job, task):
                    trim.staying = staying
                    for node in staying:
                        for name, digest in _stored(job.job, task):
                            trim.unconfirmed[(node, name[2])] = digest
                            orders.setdefault(node, []).append([name[0], name[1], name[2], digest])
        for node, rows in orders.items():
            self.term.effects.extend([Message(node, OBJECT_KEEP, [batch]) for batch in cut_rows(rows)])

    def take_kept(self, rows: list[Found], jobs: dict[JobId, Job], dispatcher: Dispatcher) -> None:
        """Take that a node has objects on its disk; with the last one of a result, its other copies go."""
        for row in rows:
            trim, job = self._trims.get((row.job, row.task)), jobs.get(row.job)
            if trim is None or job is None or trim.unconfirmed.get((row.node, row.output)) != row.digest:
                continue
            del trim.unconfirmed[(row.node, row.output)]
            task = trim.task
            is_held = all([node in task.holders for node in trim.staying])
            if not trim.unconfirmed and is_held and is_large(task) and _is_idle(job, task):
                surplus = [node for node in task.holders if node not in trim.staying]
                dispatcher.release(job, task.index, task.spec.output_count, surplus)
                for node in surplus:
                    task.drop_node(node)

    def _staying(self, task: Task, workers: dict[NodeId, Worker]) -> list[NodeId]:
        """Return the oldest holders that make enough copies on enough hosts; none unless others are left."""
        wanted = max(task.spec.options.replicas, self._config.result_copies)
        holders = [workers[node] for node in task.holders if node in workers]
        staying: list[NodeId] = []
        hosts: dict[bytes, bool] = {}
        for worker in holders:
            adds = len(staying) < wanted or (worker.host not in hosts and len(hosts) < wanted)
            if adds and worker.has_reported and not worker.is_draining:
                staying.append(worker.node)
                hosts[worker.host] = True
        return staying if wanted <= len(staying) < len(holders) else []


def _is_idle(job: Job, task: Task) -> bool:
    return task.consumers_left == 0 and not task.is_released and not job.is_safekeeping


def _stored(job: JobId, task: Task) -> list[tuple[ObjectName, bytes]]:
    outputs = task.outputs or []
    return [((job, task.index, at), one.digest) for at, one in enumerate(outputs) if one.data is None]
