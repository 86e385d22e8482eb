"""The snapshots of scripts and commands, as an owner of `swarm.scheduler.replication.replicator`.

A node announces each snapshot that its attempt takes (`swarm.wire.snapshots`). The segments of these are
replicated: the *committed* checkpoint, one *candidate* for the next, the newest snapshot, and the result.

N1 A candidate is committed to `task_checkpoints` once its segments are on `result_copies` disks, or no more
   copies can be had, or its attempt has ended. Newer checkpoints wait meanwhile, so a slow link skips some.
N2 A job that nobody watches gets its verdict on the same terms. Until then its checkpoint stays, and its
   task runs again if a segment of its result is lost.
N3 A segment is deleted only `GRACE_S` after this leader has seen the last snapshot that had it replaced. It
   may lead one side of a partition, so it keeps those that it knows nothing of until the job has
   ended. A deleted segment is never needed again, since no two are written with the same bytes.
N4 The node of a running attempt gets the segments of the snapshot that it announces. So it resumes.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Message
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, JobId, NodeId, ObjectName, ids_beginning, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.recovery.loading import verdict_of
from swarm.scheduler.replication.replicator import LOOK_S, Entry, Owner, Replicator
from swarm.scheduler.replication.task_checkpoints import TaskCheckpoints
from swarm.scheduler.term import Term
from swarm.wire.codec import Body
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_RAW, ENCODING_SNAPSHOT, TASK_CHECKPOINT
from swarm.wire.orders import InputRef
from swarm.wire.snapshots import Head, is_segment
from swarm.wire.task_checkpoints import SNAPSHOT_MARK, TaskCheckpoint

GRACE_S: Final = 30.0
"""Time for the next checkpoint to reach the disks of its holders, and for a client to end its download."""
SILENCE_MAX_S: Final = 120.0
"""Copies are awaited for so long after the last one arrived: a full segment at the slowest rate, and more."""
LOST_S: Final = 15.0
"""For so long a result may lack a segment before its task runs again: a node may only be restarting."""
WEIGHT_BYTES: Final = 2 * 1024 * 1024
FETCHES_MAX: Final = 4
"""Four full segments travel at a time: more would only take the memory and the links of small boards."""


@final
class _Announcement:
    """The newest snapshot and the newest checkpoint of one attempt; raises DecodeError."""

    def __init__(self, node: NodeId, body: Body) -> None:
        self.node: Final = node
        self.task: Final = body.take_index()
        self.attempt: Final = body.take_index()
        self.inputs_digest: Final = body.take_bytes()
        checkpoint, newer = body.take_bytes(), body.take_bytes()
        self.checkpoint: Final = Head(checkpoint) if checkpoint else None
        self.newest: Final = Head(newer or checkpoint)


@final
class _Folder:
    """What the leader knows of the snapshots of one job.

    Attributes:
        announced, current: the last announcement of each node, and that of the attempt last seen to run.
        heads, live: the snapshots that are kept, and their segments, each with whether it is replicated.
        dead: when each of the other segments is deleted.
        sent: the serial number of the checkpoint that each node was sent last.
        keepers: of the script's journals, which have the chunks of its calls' files already.
        heard_at: when a copy last arrived, or the wait for some began.
        done_at, lost_at: since when there is a result, and since when it lacks a segment.
    """

    def __init__(self) -> None:
        self.announced: Final[dict[NodeId, _Announcement]] = {}
        self.current: _Announcement | None = None
        self.candidate: Head | None = None
        self.heads: list[tuple[bytes, bool]] = []
        self.live: dict[ObjectName, bool] = {}
        self.dead: Final[dict[ObjectName, float]] = {}
        self.heard_at = 0.0
        self.done_at = math.inf
        self.lost_at = math.inf
        self.is_restoring = False
        self.keepers: list[NodeId] = []
        self.sent: Final[dict[NodeId, int]] = {}


@final
class Snapshots(Owner):
    """See the module's text."""

    def __init__(self, term: Term, replicator: Replicator, checkpoints: TaskCheckpoints) -> None:
        super().__init__(term)
        self._replicator: Final = replicator
        self._checkpoints: Final = checkpoints
        self._folders: Final[dict[JobId, _Folder]] = {}
        self._waiting: Final[dict[JobId, bool]] = {}
        self._repair_from = 0.0

    # What nodes report

    def receive(self, sender: NodeId, body: Body) -> None:
        """Handle a SNAPSHOT_TAKEN; raises DecodeError."""
        job_id = body.take_id(JOB_ID_SIZE)
        told, job = _Announcement(sender, body), self.term.jobs.get(job_id)
        if not self.term.records.verdict(job_id):
            folder = self._folders.setdefault(job_id, _Folder())
            folder.announced[sender] = told
            self.term.touched[job_id] = True
            if job is not None and (task := _only_task(job)) is not None:
                _follow_attempt(folder, task)  # its end may be in the same batch

    def take_found(self, found: Found, now: float) -> bool:
        """Take a row of an inventory if it is about a segment; return whether it is."""
        if found.attempt or not is_segment(found.task) or self.term.records.verdict(found.job):
            return False
        self._replicator.note_found(found, now)
        folder, name = self._folders.setdefault(found.job, _Folder()), (found.job, found.task, found.output)
        if name in folder.dead:  # a node that was cut off may bring a result with it
            folder.dead[name] = now + GRACE_S
        elif name not in folder.live or folder.is_restoring or folder.lost_at < math.inf:
            self.term.touched[found.job] = True
        return True

    def note_synced(self, entry: Entry, now: float) -> None:
        """Let what waits for a copy look again."""
        self._folders[entry.key[0]].heard_at = now
        if entry.key[0] in self._waiting:
            self.term.touched[entry.key[0]] = True

    def note_members(self, now: float) -> None:
        """Look at the jobs that have checkpoints or segments."""
        jobs = self._checkpoints.jobs
        self.term.touch([job for job, folder in self._folders.items() if folder.live or job in jobs])

    def distrust(self, node: NodeId, now: float) -> None:
        """Send a node the checkpoints again, once it has reported its records."""
        for folder in self._folders.values():
            folder.sent.pop(node, None)

    def lose_node(self, node: NodeId, now: float) -> None:
        """Put off repairs: if the task starts again, its new node needs the copies."""
        self._repair_from = now + self.term.config.recopy_delay_s

    # The scheduling pass

    def settle(self, job: Job, now: float) -> None:
        """Do what is due for a job that has changed, before its task is placed."""
        task = _only_task(job)
        if task is None:
            return
        if job.job not in self._folders and not (_head_in(task.outputs) or self._committed(job, task)):
            return
        folder = self._folders.setdefault(job.job, _Folder())
        _follow_attempt(folder, task)
        if not job.end.verdict:
            self._commit(job, task, folder, now)
            self._pass_on(job, task, folder)
        self._check_result(job, task, folder, now)
        self._track(job, task, folder, now)
        self._restore(job, task, folder, now)
        is_known = folder.done_at < math.inf or (job.end.verdict != VERDICT_DONE and task.state != DONE)
        if job.end.verdict and is_known and folder.lost_at == math.inf:
            self._drop_unknown(job, folder, now)
        if folder.is_restoring or (folder.candidate is not None and not job.end.verdict):
            self._look_again(job, now)

    def _saved(self, job: Job, task: Task) -> TaskCheckpoint | None:
        return self._checkpoints.jobs.get(job.job, {}).get(task.index)

    def _committed(self, job: Job, task: Task) -> bytes:
        saved = self._saved(job, task)
        return saved.data if saved is not None and saved.is_snapshot() else b""

    def _commit(self, job: Job, task: Task, folder: _Folder, now: float) -> None:
        """Maintain N1."""
        told = folder.current
        while told and told.checkpoint and told.checkpoint.data != self._committed(job, task):
            is_urgent = not task.running and task.state != DONE
            if (folder.candidate is None or is_urgent) and self._is_whole(job, told.checkpoint):
                folder.candidate = told.checkpoint
                folder.heard_at = now
            head = folder.candidate
            if head is None or not self._is_whole(job, head):
                break
            if not (is_urgent or self._is_safe(job, head, self.term.config.result_copies, now)):
                return
            known = self._saved(job, task)
            saved = TaskCheckpoint(
                known.serial + 1 if known else 1, told.inputs_digest + SNAPSHOT_MARK, head.data
            )
            self._checkpoints.take(job.job, task.index, saved)
            folder.candidate = None
        folder.candidate = None

    def _pass_on(self, job: Job, task: Task, folder: _Folder) -> None:
        """Send the checkpoint to the record's holders: after a power cut, any may start the task alone."""
        saved = self._saved(job, task)
        for node in [
            one.node
            for one in self.term.workers.values()
            if one.has_reported and one.node in job.replicas.holdings
        ]:
            if saved is not None and node != self.term.me and folder.sent.get(node) != saved.serial:
                folder.sent[node] = saved.serial
                self.term.effects.append(
                    Message(node, TASK_CHECKPOINT, [job.job, task.index, saved.to_wire()])
                )

    def _check_result(self, job: Job, task: Task, folder: _Folder, now: float) -> None:
        """Replace a result that lacks a segment by that of another attempt, or else run the task again."""
        head = _head_in(task.outputs)
        if head is not None and folder.done_at > now:
            folder.done_at = folder.heard_at = now
        if head is None or self._is_whole(job, head):
            folder.lost_at = math.inf
            return
        for fact in self.term.records.facts_of(job.job).of_task(task.index):
            other = _head_in(fact.outputs)
            if other is not None and self._is_whole(job, other):
                task.win(fact, fact.outputs or [], False)
                folder.lost_at = math.inf
                folder.heard_at = now
                return
        folder.lost_at = min(folder.lost_at, now)
        if now >= folder.lost_at + LOST_S and not self._has_ended(job):
            folder.done_at = math.inf
            folder.lost_at = math.inf
            job.end.is_safekeeping = False
            job.revive(task)

    def _track(self, job: Job, task: Task, folder: _Folder, now: float) -> None:
        """Tell the replicator which segments are wanted, and maintain N3."""
        result, is_running = _head_in(task.outputs), not task.is_final()
        heads = [(self._committed(job, task), is_running)]
        kept = [(result, True), (folder.candidate, is_running)]
        for fact in self.term.records.facts_of(job.job).of_task(task.index):
            kept.append((_head_in(fact.outputs), False))
        for told in folder.announced.values():
            is_next = is_running and told is folder.current and folder.candidate is None
            kept += [(told.newest, is_next), (told.checkpoint, False)]
        heads += [(head.data, is_copied) for head, is_copied in kept if head is not None]
        if heads == folder.heads:
            return
        owned = [
            one for one in self.term.jobs.values() if one.meta.owner == job.job and not one.meta.is_session
        ]
        folder.keepers = [node for one in owned if one.meta.is_auxiliary for node in one.replicas.holdings]
        before, folder.live, folder.heads = folder.live, {}, heads
        for data, is_copied in sorted(dict.fromkeys(heads), key=lambda pair: not pair[1]):
            head = _read(data)
            for ref in head.refs() if head else []:
                name = (job.job, ref.task, ref.output)
                if name not in folder.live and before.pop(name, None) != is_copied:
                    folder.dead.pop(name, None)
                    self._replicator.track(self, name, [ref], now)
                folder.live.setdefault(name, is_copied)
        for name in before:
            folder.dead[name] = now + GRACE_S
            if (entry := self._replicator.find(name)) is not None:
                self._replicator.look(entry, now)

    def _drop_unknown(self, job: Job, folder: _Folder, now: float) -> None:
        """Have the segments of lost attempts deleted, and those that were replaced under another leader."""
        for entry in self._replicator.entries(job.job):
            if entry.owner is None and entry.replicas and is_segment(entry.key[1]):
                digest = next(iter(entry.replicas.values())).digest
                ref = InputRef(entry.key[1], entry.key[2], digest, 0, ENCODING_RAW, None, [])
                folder.dead[entry.key] = now + GRACE_S
                self._replicator.track(self, entry.key, [ref], now)

    def _restore(self, job: Job, task: Task, folder: _Folder, now: float) -> None:
        """Maintain N4."""
        told = folder.current
        folder.is_restoring = False
        if told is not None and task.running:
            worker, replicator = self.term.workers.get(told.node), self._replicator
            entries = [
                one for one in self._entries(job, told.newest) if worker not in replicator.holders(one)
            ]
            folder.is_restoring = len(entries) > 0
            for entry in [one for one in entries if replicator.holders(one)][:FETCHES_MAX]:
                if now >= entry.retry_at:
                    replicator.fetch(entry, told.node, now)

    def may_end(self, job: Job, is_watched: bool, now: float) -> bool:
        """Return whether a complete job may get its verdict (N2). A watching client makes its own copy."""
        folder, config = self._folders.get(job.job), self.term.config
        head = None if folder is None else result_head(job)
        if folder is not None:
            self._look_again(job, now)  # for the copies, or after the verdict
        if folder is None or head is None or self._has_ended(job):
            return True
        copies = 1 if is_watched and now >= folder.done_at + config.result_wait_s else config.result_copies
        job.end.is_safekeeping = not (self._is_whole(job, head) and self._is_safe(job, head, copies, now))
        return not job.end.is_safekeeping

    def _has_ended(self, job: Job) -> bool:
        return bool(job.end.verdict or job.is_cancelled or verdict_of(self.term.records.record(job.job)))

    def _entries(self, job: Job, head: Head) -> list[Entry]:
        found = [self._replicator.find((job.job, ref.task, ref.output)) for ref in head.refs()]
        return [entry for entry in found if entry is not None and entry.owner is self]

    def _is_whole(self, job: Job, head: Head) -> bool:
        return all(self._replicator.holders_of(job.job, ref) for ref in head.refs())

    def _is_safe(self, job: Job, head: Head, copies: int, now: float) -> bool:
        """Return whether each segment is on so many disks, or on one if every other node has been tried."""
        if now >= self._folders[job.job].heard_at + SILENCE_MAX_S:
            return True
        workers, entries = self.term.workers.values(), self._entries(job, head)
        count = len([one for one in workers if not (one.is_draining or one.copies_nothing)])
        return len(entries) == len(head.stored) and all(
            len(self._replicator.synced(one)) >= (1 if one.failures >= count - 1 else min(copies, count))
            for one in entries
        )

    def _look_again(self, job: Job, now: float) -> None:
        self._waiting[job.job] = True
        self.wake_at(now + LOOK_S)

    def handle_deadline(self, now: float) -> None:
        """Have the jobs looked at that wait for copies."""
        self.term.touch(list(self._waiting))
        self._waiting.clear()

    def update(self, entry: Entry, now: float) -> bool:
        """Say how many replicas a segment is to have, or have it deleted."""
        folder, config = self._folders[entry.key[0]], self.term.config
        delete_at = folder.dead.get(entry.key, math.inf)
        if delete_at <= now:
            del folder.dead[entry.key]
            self._replicator.release(entry, [one.node for one in self._replicator.holders(entry)])
            return False
        self._replicator.look(entry, delete_at)
        entry.must_sync = folder.live.get(entry.key, False)
        entry.wanted = config.result_copies if entry.must_sync else 0
        entry.preferred = folder.keepers
        entry.weight = max(1, entry.size() // WEIGHT_BYTES)
        entry.not_before = now + LOOK_S if folder.is_restoring else self._repair_from
        return True

    def forget_job(self, job: JobId) -> None:
        """Forget a job. If it is archived, the holders of its segments stay known."""
        if self._folders.pop(job, None) is not None:
            is_archived = job in self.term.records.archived.jobs
            for entry in self._replicator.entries(job):
                if entry.owner is self:
                    (self._replicator.untrack if is_archived else self._replicator.drop)(entry)

    # Queries

    def locate(self, job: object, task: object, output: object) -> dict[str, object] | str:
        """Return the answer to "locate" for a segment, also of an archived job, or why there is none."""
        job = ids_beginning(job, JOB_ID_SIZE)[0] if isinstance(job, str) else job
        if not (isinstance(job, bytes) and isinstance(task, int) and isinstance(output, int)):
            return "a segment is named by the whole id of its job and two numbers"
        entry = self._replicator.find((job, task, output))
        holders = self._replicator.holders(entry) if entry is not None and entry.refs else []
        if entry is None or not holders:
            return (
                f"no node in reach has all of it; start the missing nodes, or run `swarm retry {short(job)}`"
            )
        ref, nodes = entry.refs[0], [one.node for one in holders]
        return {
            "job": job,
            "digest": ref.digest,
            "size": ref.size,
            "encoding": ref.encoding,
            "holders": nodes,
        }

    def add_only_on(self, node: object, alone: dict[str, object]) -> None:
        """Add to the answer to "only_on" the snapshots of which no other node that stays has all."""
        for folder in self._folders.values():
            size = 0
            for name, is_copied in folder.live.items():
                if is_copied and (entry := self._replicator.find(name)) is not None:
                    holders = self._replicator.holders(entry)
                    if [one.node for one in holders if one.node == node or not one.is_draining] == [node]:
                        size += entry.size()
            alone["results"] = Body([alone["results"]]).take_int() + (size > 0)
            alone["bytes"] = Body([alone["bytes"]]).take_int() + size


def result_head(job: Job) -> Head | None:
    """Return the snapshot that is the result of a job, None if there is none."""
    task = _only_task(job)
    return None if task is None else _head_in(task.outputs)


def has_lost_segments(job: Job, replicator: Replicator) -> bool:
    """Return whether the result of a job is a snapshot of which no member has some segment."""
    head = result_head(job)
    return head is not None and not all(replicator.holders_of(job.job, ref) for ref in head.refs())


def _only_task(job: Job) -> Task | None:
    """Return the task of a job that has one besides its data and downloads."""
    return job.tasks.get(job.counters.tasks - 1) if job.is_single() and not job.meta.is_session else None


def _follow_attempt(folder: _Folder, task: Task) -> None:
    """Take up the announcement of the attempt that runs; that of a cancelled one must not be committed."""
    for attempt, node in task.running.items():
        before, told = folder.current, folder.announced.get(node)
        folder.current = told if told and (told.task, told.attempt) == (task.index, attempt) else None
        if before is None or (before.node, before.attempt) != (node, attempt):
            folder.candidate = None


def _head_in(outputs: list[Output] | None) -> Head | None:
    return _read(outputs[0].data or b"") if outputs and outputs[0].encoding == ENCODING_SNAPSHOT else None


def _read(data: bytes) -> Head | None:
    try:
        return Head(data)
    except DecodeError:  # its client reports that
        return None
