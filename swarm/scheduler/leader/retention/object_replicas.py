"""Which nodes hold the objects of archived jobs, and new replicas of those that have too few."""

from __future__ import annotations

import math
from hashlib import blake2b
from typing import Final, TypeAlias, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.placement.workers import Worker
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK
from swarm.scheduler.recovery.inventory import Found
from swarm.wire.levels import LEVEL_0_2
from swarm.wire.messages import OBJECT_KEEP, OBJECT_WANTED
from swarm.wire.orders import InputRef

Key: TypeAlias = tuple[JobId, int, int]

FETCHES_MAX: Final = 8
FETCH_S: Final = 20.0
SLOWEST_BYTES_S: Final = 100_000
"""A node that has not got an object after so long, and at this rate, is passed over for the next one."""


@final
class ObjectReplicas:
    """Holders by object, as nodes report them to this leader.

    Args:
        config: how many replicas are wanted.
        effects: takes the orders.
    """

    def __init__(self, config: SchedulerConfig, effects: list[Effect]) -> None:
        self._config: Final = config
        self._effects: Final = effects
        self._held: Final[dict[JobId, dict[tuple[int, int], dict[NodeId, bytes]]]] = {}
        self._synced: Final[dict[JobId, dict[tuple[NodeId, bytes | None], bool]]] = {}
        self._fetching: Final[dict[Key, tuple[NodeId, float]]] = {}
        self._round = 0

    def note(self, found: Found) -> None:
        """Take that a node has an object; an archive that it was told to fetch is synced at once."""
        held = self._held.setdefault(found.job, {})
        held.setdefault((found.task, found.output), {})[found.node] = found.digest
        key = (found.job, found.task, found.output)
        if key in self._fetching and self._fetching[key][0] == found.node:
            del self._fetching[key]
            if found.task == ARCHIVE_TASK:
                self.sync(found)

    def sync(self, found: Found) -> None:
        """Have a node bring an object onto its disk."""
        row: list[object] = [found.job, found.task, found.output, found.digest]
        self._effects.append(Message(found.node, OBJECT_KEEP, [[row]]))

    def note_synced(self, found: Found) -> None:
        """Take that an archive is on the disk of a node."""
        self._synced.setdefault(found.job, {})[(found.node, found.digest)] = True

    def synced_count(self, job: JobId, archive: InputRef) -> int:
        """Return how many nodes have said that an archive is on their disks."""
        synced = self._synced.get(job, {})
        return len([node for node in self.holders(job, archive) if (node, archive.digest) in synced])

    def note_lost(self, key: Key, node: NodeId) -> None:
        """Take that a node does not have an object."""
        self._held.get(key[0], {}).get((key[1], key[2]), {}).pop(node, None)

    def lose(self, node: NodeId) -> None:
        """Take that a node is gone."""
        for objects in self._held.values():
            for holders in objects.values():
                holders.pop(node, None)

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._held.pop(job, None)
        self._synced.pop(job, None)

    def holders(self, job: JobId, ref: InputRef) -> list[NodeId]:
        """Return who has an object with this digest."""
        held = self._held.get(job, {}).get((ref.task, ref.output), {})
        return [node for node, digest in held.items() if digest == ref.digest]

    def is_busy(self, now: float) -> bool:
        """Return whether no further fetch may begin."""
        for key in [key for key, fetch in self._fetching.items() if fetch[1] <= now]:
            del self._fetching[key]
            self._round += 1
        return len(self._fetching) >= FETCHES_MAX

    def replicate(self, job: JobId, ref: InputRef, workers: dict[NodeId, Worker], now: float) -> bool:
        """Ask for one more replica if an object lacks any; return whether it does and could get one."""
        holders = [node for node in self.holders(job, ref) if node in workers]
        staying = [workers[node].host for node in holders if not workers[node].is_draining]
        if not holders or len(staying) >= self._wanted(ref):
            return False
        seed = job + (ref.task + self._round).to_bytes(8, "big")
        ranked: list[tuple[bool, bytes, NodeId]] = []
        for node, worker in workers.items():
            if node not in holders and takes_replicas(worker):
                ranked.append((worker.host in staying, blake2b(seed + node, digest_size=8).digest(), node))
        if ranked and not self.is_busy(now) and (job, ref.task, ref.output) not in self._fetching:
            self.fetch(job, ref, min(ranked)[2], now)
        return len(ranked) > 0

    def fetch(self, job: JobId, ref: InputRef, node: NodeId, now: float) -> None:
        """Have a node fetch an object, unless it was told so a moment ago."""
        key = (job, ref.task, ref.output)
        before = self._fetching.get(key, (b"", -math.inf))
        if before[0] != node or before[1] <= now:
            self._fetching[key] = (node, now + FETCH_S + ref.size / SLOWEST_BYTES_S)
            about = InputRef(
                ref.task, ref.output, ref.digest, ref.size, ref.encoding, None, self.holders(job, ref)
            )
            self._effects.append(Message(node, OBJECT_WANTED, [[[job, about.to_wire()]]]))

    def _wanted(self, ref: InputRef) -> int:
        if ref.task == ARCHIVE_TASK:
            return self._config.replicas
        return 1 if ref.size > self._config.result_copy_bytes_max else self._config.result_copies


def takes_replicas(worker: Worker) -> bool:
    """Return whether a node may be asked to keep objects of archived jobs."""
    return (
        worker.has_reported
        and worker.level >= LEVEL_0_2
        and not (worker.is_draining or worker.copies_nothing)
    )
