"""The newest checkpoint of each unfinished task, in memory and on disk of the leader and two more nodes.

A node sends what its tasks save to the leader, which passes it on to the keepers and adds it to the task's
next assignment. Keepers send theirs to a new leader. When a task has ended, the leader tells all nodes to
drop it. A checkpoint is no fact of the job: without it the task only starts from an earlier state.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Erase, Message, Notify, Persist
from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, NodeId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.workers import Worker
from swarm.wire.codec import list_of, pack, unpack_untrusted
from swarm.wire.messages import TASK_CHECKPOINT
from swarm.wire.task_checkpoints import DURABLE, ORDINARY, PINNED, TaskCheckpoint, checkpoint_row_untrusted

TABLE: Final = "task_checkpoints"
BYTES_MAX: Final = 64 * 1024 * 1024
"""Of all checkpoints on one node; beyond it the oldest ordinary ones are dropped."""
ROW_BYTES: Final = 300
"""What one takes in memory besides its data, about."""


@final
class TaskCheckpoints:
    """The checkpoints that this node keeps; see the module's text.

    Args:
        me: this node.
        replicas: how many nodes keep each, the leader included.
        effects: a list to share with the owner.

    Attributes:
        jobs: checkpoints by job and task, to be read only.
        effects: for the owner to take and clear.
    """

    def __init__(self, me: NodeId, replicas: int, effects: list[Effect] | None = None) -> None:
        self._me: Final = me
        self._replicas: Final = replicas
        self.jobs: Final[dict[JobId, dict[int, TaskCheckpoint]]] = {}
        self.effects: Final[list[Effect]] = [] if effects is None else effects
        self._sizes: Final[dict[tuple[JobId, int], int]] = {}  # of the ordinary ones, the oldest first
        self._bytes = 0

    def restore(self, rows: list[tuple[str, bytes, bytes]]) -> None:
        """Take what an earlier run of this node persisted; rows that cannot be read are erased."""
        for table, key, value in rows:
            if table == TABLE:
                try:
                    job, task, saved = checkpoint_row_untrusted(list_of(unpack_untrusted(value)))
                except DecodeError:
                    self.effects.append(Erase(TABLE, key))
                    continue
                if saved is not None:
                    self._put(job, task, saved)

    def take(self, job: JobId, task: int, saved: TaskCheckpoint | None) -> bool:
        """Keep a checkpoint unless a newer one is here, or drop the task's for None; return if it is new."""
        if saved is None:
            self._drop(job, task)
            return False
        known = self.jobs.get(job, {}).get(task)
        if known is not None and known.serial >= saved.serial:
            return False
        self._put(job, task, saved)
        if saved.kind != PINNED:
            row = pack([job, task, saved.to_wire()])
            is_synced = saved.kind == DURABLE or saved.is_snapshot()  # the one before it loses its segments
            self.effects.append(Persist(TABLE, _key(job, task), row, is_synced))
        return True

    def pass_on(self, job: JobId, task: int, saved: TaskCheckpoint, workers: dict[NodeId, Worker]) -> None:
        """Send a checkpoint to its keepers. They differ from task to task, which spreads the writes."""
        others = self._others(workers)
        staying = [node for node in others if not workers[node].is_draining] or others
        for number in range(min(self._replicas - 1, len(staying))):
            keeper = staying[(job[0] + task + number) % len(staying)]
            self.effects.append(Message(keeper, TASK_CHECKPOINT, [job, task, saved.to_wire()]))

    def messages_for(self, leader: NodeId) -> list[Effect]:
        """Return the messages that tell all checkpoints to a leader that asks for a report."""
        return [
            Message(leader, TASK_CHECKPOINT, [job, task, saved.to_wire()])
            for job, tasks in self.jobs.items()
            for task, saved in tasks.items()
        ]

    def drop_ended(self, job_id: JobId, job: Job | None, workers: dict[NodeId, Worker]) -> None:
        """Have all nodes drop the checkpoints of a job's ended tasks; all of them if `job` is None."""
        for index, saved in list(self.jobs.get(job_id, {}).items()):
            if job is not None and not job.end.verdict and saved.is_snapshot():
                continue  # its result may yet be lost
            if (
                job is None
                or job.end.verdict
                or not job.checkpoints.may_run(index)
                or job.is_final_task(index)
            ):
                self._drop(job_id, index)
                for node in self._others(workers):
                    self.effects.append(Message(node, TASK_CHECKPOINT, [job_id, index, None]))

    def _others(self, workers: dict[NodeId, Worker]) -> list[NodeId]:
        return [node for node in workers if node != self._me]

    def _put(self, job: JobId, task: int, saved: TaskCheckpoint) -> None:
        self._bytes -= self._sizes.pop((job, task), 0)
        if saved.kind == ORDINARY:
            self._sizes[(job, task)] = len(saved.data) + ROW_BYTES
            self._bytes += self._sizes[(job, task)]
        self.jobs.setdefault(job, {})[task] = saved
        while self._bytes > BYTES_MAX:
            old_job, old_task = next(iter(self._sizes))
            self._drop(old_job, old_task)
            self.effects.append(Notify("checkpoint_dropped", {"job": short(old_job), "task": old_task}))

    def _drop(self, job: JobId, task: int) -> None:
        if task in self.jobs.get(job, {}):
            self._bytes -= self._sizes.pop((job, task), 0)
            del self.jobs[job][task]
            if not self.jobs[job]:
                del self.jobs[job]
            self.effects.append(Erase(TABLE, _key(job, task)))


def _key(job: JobId, task: int) -> bytes:
    return job + task.to_bytes(8, "big")
