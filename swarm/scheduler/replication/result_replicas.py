"""Second copies of large outputs: of results of ended jobs, and of what a client wants on several nodes.

Small results ride in completions and are where the record is. A larger one is where its task ran, and when
that node goes while the job still runs, it is made anew (lineage). Once the job has ended, nobody does that.
So from when it is about to end (`swarm.scheduler.replication.result_durability`) the leader has another node
fetch the result, on another machine where there is one, until `result_copies` nodes have it.
Results beyond `result_copy_bytes_max` are left where they are, unless all who have them are to leave.
Nodes drop copies when their stores are full; those on whom the leader counts are told to keep theirs.

Outputs of tasks with the option `replicas` get that many holders as soon as they are there, of any size, and
for as long as somebody needs them.
"""

from __future__ import annotations

import math
from hashlib import blake2b
from typing import Final, final

from swarm.core.effects import Message
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.placement.workers import Worker
from swarm.scheduler.term import Part, Term
from swarm.wire.batches import cut_rows
from swarm.wire.messages import KIND_DATA, OBJECT_WANTED
from swarm.wire.orders import InputRef

LOOK_S: Final = 1.0
SOON_S: Final = 0.05
"""When to look again where more is to be done than one look may do."""
WANTED_MAX: Final = 16
"""Results on their way at a time."""
SCANNED_MAX: Final = 20_000
QUEUE_LOOKED_MAX: Final = 1_000
"""Tasks that one look sees through for results with too few copies, and of those found before."""
FETCH_S: Final = 20.0
SLOWEST_BYTES_S: Final = 100_000
"""A node that was asked to fetch a result is waited for so long, and as long as that rate takes."""
REFUSED_FIRST_S: Final = 2.0
REFUSED_MAX_S: Final = 60.0
"""How long a node that did not get a result is not asked for it again: doubles from the first to this."""


@final
class Results(Part):
    """Results of which there are too few copies; see the module's text.

    Attributes:
        counts: copies asked for since this node leads.
    """

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._dirty: dict[JobId, bool] = {}
        self._without_large: dict[JobId, bool] = {}
        self._queue: dict[tuple[JobId, int], float] = {}
        self._fetching: dict[tuple[JobId, int], tuple[NodeId, float]] = {}
        self._refused: dict[JobId, dict[int, dict[NodeId, tuple[float, float]]]] = {}
        self._told: dict[JobId, dict[int, list[NodeId]]] = {}  # who knows that a result is to stay
        self._effects: Final = term.effects
        self.counts: Final[dict[str, int]] = {"results_asked": 0}

    def note_job(self, job: Job, now: float, pause_s: float = LOOK_S) -> None:
        """Take that a job ends, or that holders of its results came or went; look within `pause_s`."""
        if job.job in self._without_large:
            return
        if job.is_safekeeping or (job.verdict and not job.is_session) or _has_replicas(job):
            self._dirty[job.job] = True
            self.wake_at(now + pause_s)

    def note_done(self, job: Job, task: Task, now: float) -> None:
        """Take that outputs are there."""
        if task.spec.options.replicas > 1 and task.state == DONE:
            self._queue[(job.job, task.index)] = now
            self.wake_at(now + SOON_S)

    def note_members(self, now: float) -> None:
        """Take that a member came or went, or can be reached now."""
        for job in self.term.jobs.values():
            self.note_job(job, now)

    def note_copies(self, now: float) -> None:
        """Take that nodes have copies now: what waits for its turn need not wait for the next look."""
        if self._queue and self._fetching:
            self.wake_at(now + SOON_S)

    def note_lost(self, job: Job, task: int, node: NodeId, now: float) -> None:
        """Take that a node did not get a result, or has it no more."""
        asked = self._fetching.get((job.job, task))
        if asked is not None and asked[0] == node:
            self._refuse((job.job, task), node, now)
        self.note_job(job, now)

    def distrust(self, node: NodeId, now: float) -> None:
        """Take that what a node was told may be lost, or that it has begun anew: it can be asked again."""
        for key in [key for key in self._fetching if self._fetching[key][0] == node]:
            del self._fetching[key]
        for job in self._refused.values():
            for refusals in job.values():
                refusals.pop(node, None)
        for results in self._told.values():
            for nodes in results.values():
                if node in nodes:
                    nodes.remove(node)

    def forget_job(self, job: JobId) -> None:
        """Forget a job; what waits of it is left out when its turn comes."""
        self._dirty.pop(job, None)
        self._without_large.pop(job, None)
        self._refused.pop(job, None)
        self._told.pop(job, None)
        for key in [key for key in self._fetching if key[0] == job]:
            del self._fetching[key]

    def handle_deadline(self, now: float) -> None:
        """Have results copied of which there are too few copies."""
        jobs, workers = self.term.jobs, self.term.workers
        self._scan(jobs, workers, now)
        self._see_fetches(jobs, workers, now)
        again_at = self._serve(jobs, workers, now)
        if self._fetching or again_at < math.inf:
            self.wake_at(now + LOOK_S if self._fetching else max(again_at, now + LOOK_S))
        if self._dirty:
            self.wake_at(now + SOON_S)

    def _tell_holders(
        self, job: Job, task: Task, workers: dict[NodeId, Worker], orders: dict[NodeId, list[object]]
    ) -> None:
        """Add to the orders that as many holders as are wanted keep a result; who made it does so anyway."""
        told = self._told.setdefault(job.job, {}).setdefault(task.index, [])
        for node in _staying(task, workers)[: copies_wanted(job, task, self._config)]:
            if node != task.ran_on and node not in told:
                told.append(node)
                orders.setdefault(node, []).extend(_rows(job.job, task))

    def _lacks_copies(self, job: Job, task: Task, workers: dict[NodeId, Worker]) -> bool:
        return len(_staying(task, workers)) < copies_wanted(job, task, self._config)

    def _scan(self, jobs: dict[JobId, Job], workers: dict[NodeId, Worker], now: float) -> None:
        """Queue the results of noted jobs of which there are too few copies, as far as one look may."""
        room = SCANNED_MAX
        orders: dict[NodeId, list[object]] = {}
        while self._dirty and room > 0:
            job_id = next(iter(self._dirty))
            del self._dirty[job_id]
            job = jobs.get(job_id)
            if job is None:
                continue
            room -= len(job.tasks)
            has_large = False
            for task in job.tasks.unpacked():
                if not is_large(task):
                    continue
                has_large = True
                self._tell_holders(job, task, workers, orders)
                key = (job_id, task.index)
                if key not in self._fetching and self._lacks_copies(job, task, workers):
                    self._queue[key] = now
            if not has_large and job.is_complete():
                self._without_large[job_id] = True
        for node, rows in orders.items():
            self._effects.extend([Message(node, OBJECT_WANTED, [batch]) for batch in cut_rows(rows)])

    def _see_fetches(self, jobs: dict[JobId, Job], workers: dict[NodeId, Worker], now: float) -> None:
        """Free the slots of results that arrived, did not come in time, or cannot come any more."""
        for key in list(self._fetching):
            node, until_s = self._fetching[key]
            job = jobs.get(key[0])
            task = None if job is None else job.tasks.get(key[1])
            if job is None or task is None or not copies_wanted(job, task, self._config):
                del self._fetching[key]
            elif node in task.holders:
                del self._fetching[key]
                self._queue[key] = now
            elif node not in workers or now >= until_s:
                self._refuse(key, node, now)
                self._queue[key] = now

    def _serve(self, jobs: dict[JobId, Job], workers: dict[NodeId, Worker], now: float) -> float:
        """Ask for copies of what is queued, as long as slots are free.

        Returns:
            When to look again, infinity for not before something is noted of a job or of members.
        """
        again_at = math.inf
        count = len(self._queue)
        for _ in range(min(count, QUEUE_LOOKED_MAX)):
            if len(self._fetching) >= WANTED_MAX:
                break
            key = next(iter(self._queue))
            due = self._queue.pop(key)
            job = jobs.get(key[0])
            task = None if job is None else job.tasks.get(key[1])
            if job is None or task is None or not self._lacks_copies(job, task, workers):
                self._refused.get(key[0], {}).pop(key[1], None)
                continue
            if due <= now:
                due = self._ask(key, task, workers, now)
            if due < math.inf and key not in self._fetching:
                self._queue[key] = due
                again_at = min(again_at, due)
        return again_at if count <= QUEUE_LOOKED_MAX else now

    def _ask(self, key: tuple[JobId, int], task: Task, workers: dict[NodeId, Worker], now: float) -> float:
        """Ask for one more copy; return when to try again, infinity for when something is noted."""
        refusals = self._refused.get(key[0], {}).get(key[1], {})
        barred = [node for node in refusals if refusals[node][0] > now]
        target = _choose(key[0], task, _staying(task, workers), barred, workers)
        if target is None:
            return min([refusals[node][0] for node in barred if node in workers], default=math.inf)
        self._fetching[key] = (target, now + FETCH_S + size_of(task) / SLOWEST_BYTES_S)
        self.counts["results_asked"] += 1
        self._told.setdefault(key[0], {}).setdefault(key[1], []).append(target)
        self._effects.append(Message(target, OBJECT_WANTED, [_rows(key[0], task)]))
        return now + LOOK_S

    def _refuse(self, key: tuple[JobId, int], node: NodeId, now: float) -> None:
        """Leave a node that did not get a result alone for a while, longer each time."""
        self._fetching.pop(key, None)
        refusals = self._refused.setdefault(key[0], {}).setdefault(key[1], {})
        _, before_s = refusals.get(node, (0.0, 0.0))
        pause_s = min(max(2 * before_s, REFUSED_FIRST_S), REFUSED_MAX_S)
        refusals[node] = (now + pause_s, pause_s)


def copies_wanted(job: Job, task: Task, config: SchedulerConfig) -> int:
    """Return how many nodes are to have a task's outputs, 0 when it does not matter."""
    if task.is_released or not task.holders or not is_large(task):
        return 0
    replicas = task.spec.options.replicas
    if not job.verdict and not job.is_safekeeping:
        return replicas if replicas > 1 else 0
    if job.is_session or not task.is_kept:
        return 0
    if replicas == 1 and size_of(task) > config.result_copy_bytes_max:
        return 1
    return max(replicas, config.result_copies)


def _rows(job: JobId, task: Task) -> list[object]:
    """Return what OBJECT_WANTED says of a task's large outputs."""
    rows: list[object] = []
    for number, output in enumerate(task.outputs or []):
        if output.data is None:
            place = (task.index, number, output.digest, output.size, output.encoding)
            rows.append([job, InputRef(*place, None, list(task.holders)).to_wire()])
    return rows


def _has_replicas(job: Job) -> bool:
    """Return whether a job has tasks whose outputs are wanted on several nodes."""
    for options in job.classes:
        if options.replicas > 1:
            return True
    return False


def is_large(task: Task) -> bool:
    """Return whether a task has outputs of which copies may be wanted: not those that ride in completions."""
    may_be_wanted = task.is_kept or task.spec.options.replicas > 1
    return may_be_wanted and task.state == DONE and task.spec.kind != KIND_DATA and not task.has_data()


def _staying(task: Task, workers: dict[NodeId, Worker]) -> list[NodeId]:
    """Return the holders of a task's outputs that are not about to leave."""
    return [node for node in task.holders if node in workers and not workers[node].is_draining]


def size_of(task: Task) -> int:
    """Return the bytes of all outputs of a task."""
    size = 0
    for output in task.outputs or []:
        size += output.size
    return size


def _choose(
    job: JobId, task: Task, holders: list[NodeId], barred: list[NodeId], workers: dict[NodeId, Worker]
) -> NodeId | None:
    """Return who should have one more copy, None when nobody can: another machine first, then by a hash."""
    hosts = [workers[node].host for node in holders]
    best: NodeId | None = None
    best_rank = (False, b"")
    seed = job + task.index.to_bytes(4, "big")
    for node, worker in workers.items():
        if node in task.holders or node in barred or worker.is_draining or not worker.has_reported:
            continue
        if worker.copies_nothing:
            continue
        rank = (worker.host in hosts, blake2b(seed + node, digest_size=8).digest())
        if best is None or rank < best_rank:
            best, best_rank = node, rank
    return best
