"""Large arguments that this client *lends* to the mesh: each is uploaded once, and again if it is lost.

On a shared radio channel, two replicas triple the time that arguments take. A client that stays until its
job has ended is a replica itself. Its uploads go straight to the nodes that run tasks, in proportion to their
cores, and placement puts the tasks there. `swarm.scheduler.replication.loans` is the leader's side.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any, Final, final

import trio

from swarm.client.connection.session import Peer, Session
from swarm.client.connection.uploads import Batch, object_of, put_upload
from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.specs.parts import Upload
from swarm.client.stderr import say
from swarm.core.errors import ConfigError, ConnectionLost, SwarmError
from swarm.core.ids import Address, JobId, NodeId
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.levels import LEVEL_0_4
from swarm.wire.messages import LEND

MEMORY_BYTES_MAX: Final = 128 * 1024 * 1024
"""Of lent bytes that are in no file. Further arguments are replicated, and forgotten here."""
SPREAD_BYTES: Final = 1024 * 1024
"""At most so much goes to one node in a row: one that waits for its turn would be given others' inputs."""
ASK_S: Final = 1.0
REFUSED_S: Final = 12.0
"""Pause after a leader has not known the job: long enough for the engine to find out why."""
AVOID_S: Final = 60.0
SLOW_SHARE: Final = 0.2
SLOW_S_MIN: Final = 2.0
"""A node is avoided that took so long for an upload, at less than this share of another's rate."""
FAILURES_MAX: Final = 2
"""After so many failures in a row, the other nodes are taken to be out of this client's reach."""


@final
class Targets:
    """Chooses the node for each lent upload."""

    def __init__(self) -> None:
        self._loads: Final[dict[NodeId, float]] = {}  # bytes for each core
        self._avoided: Final[dict[NodeId, float]] = {}  # until when
        self._best_bytes_s = 0.0
        self._failures, self._apart_until = 0, -math.inf

    def choose(self, peers: Sequence[Peer], attached: NodeId, size: int, now: float) -> Peer | None:
        """Return the node that is to get so many bytes; None for the attached one."""
        able = [peer for peer in peers if peer.cores > 0 and self._avoided.get(peer.node, now) <= now]
        if not able or now < self._apart_until:
            return None
        least = min([self._loads[peer.node] for peer in able if peer.node in self._loads], default=0.0)
        for peer in peers:  # one that is new or was avoided does not get everything from now on
            if peer in able:
                self._loads.setdefault(peer.node, least)
            else:
                self._loads.pop(peer.node, None)
        best = min(able, key=lambda peer: (self._loads[peer.node] + size / peer.cores, peer.node != attached))
        self._loads[best.node] += size / best.cores
        return None if best.node == attached else best

    def note_sent(self, peer: Peer | None, size: int, seconds: float, now: float) -> None:
        """Take that a node has taken an upload; None is the attached one."""
        bytes_s = size / max(seconds, 1e-6)
        self._best_bytes_s = max(self._best_bytes_s, bytes_s)
        if peer is not None:
            self._failures = 0
            if seconds >= SLOW_S_MIN and bytes_s < SLOW_SHARE * self._best_bytes_s:
                self._avoided[peer.node] = now + AVOID_S
                self._best_bytes_s /= 2  # the whole network may have become slower

    def note_failed(self, peer: Peer, now: float) -> None:
        """Take that a node has not taken an upload."""
        self._avoided[peer.node] = now + AVOID_S
        self._failures += 1
        if self._failures >= FAILURES_MAX:
            self._apart_until = now + AVOID_S * self._failures


@final
class Loans:
    """Uploads what a client lends, and finds out what has to be uploaded again.

    Args:
        session: keeps the uploads.
        objects: moves them.
        ask: asks the mesh a question (`Engine.call`).
    """

    def __init__(
        self, session: Session, objects: ObjectClient, ask: Callable[[str, dict[str, object]], Awaitable[Any]]
    ) -> None:
        self._session = session
        self._objects = objects
        self._ask = ask
        self._targets: Final = Targets()

    def may_lend(self, written: Path | None, uploads: list[Upload]) -> bool:
        """Return whether uploads can be kept for later; files in the folder `written` may be replaced."""
        if self._session.mesh_level < LEVEL_0_4 or not all([one.may_stay for one in uploads]):
            return False
        if written is not None:
            if any([Path(one.file.path).is_relative_to(written) for one in uploads if one.file is not None]):
                return False
        size = sum([len(upload.data) for upload in uploads])
        lent = self._session.lent().values() if size else ()
        return size + sum([len(one.data) for some in lent for one in some.values()]) <= MEMORY_BYTES_MAX

    async def put(self, batch: Batch, attached: Address, is_near: bool, is_draft: bool) -> bool:
        """Give a node some lent uploads; return False if the attached one is to get them in the usual way.

        Args:
            batch: within the bounds of a request.
            attached: the address of that node.
            is_near: whether it is on this host, where an upload costs nothing.
            is_draft: whether they are of no use without this client, and need not be synced.
        """
        session, size, began_at = self._session, sum([item[1].size for item in batch]), trio.current_time()
        if session.mesh_level < LEVEL_0_4:
            return False
        peer = None if is_near else self._targets.choose(session.peers, session.node, size, began_at)
        node, address = (session.node, attached) if peer is None else (peer.node, peer.address)
        try:
            if len(batch) == 1:
                await put_upload(self._objects, address, *batch[0], is_draft)
            elif not await self._objects.put_batch(address, [object_of(*item) for item in batch], is_draft):
                raise ConnectionLost("the node has refused the batch")
        except SwarmError as error:
            if peer is not None and not isinstance(error, ConfigError):
                self._targets.note_failed(peer, trio.current_time())
            return False
        self._targets.note_sent(peer, size, trio.current_time() - began_at, trio.current_time())
        for _, upload in batch:
            upload.node = node
        return True

    def give_up(self, job: JobId, upload: Upload, path: str) -> None:
        """Say that a lent file cannot be sent again. Its tasks wait for the node that has it on its disk."""
        self._session.lent().get(job, {}).pop(upload.task, None)
        node = self._session.name_of(upload.node)
        say(
            f"swarm: {path!r} has changed or is gone, and {node}, which has the only copy, is down; "
            f"its task waits until {node} is back, or until you cancel the job\n"
        )

    async def keep_asking(self, wake: Callable[[], None]) -> None:
        """Show the leader that this client is there, and queue what it lacks; `wake` has that sent.

        The leader has to say so twice, since a node's news of an upload may reach it after the part.
        """
        doubted: set[tuple[JobId, int]] = set()
        while True:
            await trio.sleep(ASK_S)
            lacking = {(job, task) for job in self._session.lent() for task in await self._lacking(job)}
            for job, task in sorted(lacking & doubted):
                self._session.upload_again(job, task)
                wake()
            doubted = lacking - doubted

    async def _lacking(self, job: JobId) -> list[int]:
        session = self._session
        if 0 < session.leader_level < LEVEL_0_4:  # it has joined since, and cannot tell
            nodes = {peer.node for peer in session.peers}
            return [task for task, upload in session.lent().get(job, {}).items() if upload.node not in nodes]
        try:
            answer = await self._ask(LEND, {"job": job})
        except Refused as refusal:
            await trio.sleep(0.0 if refusal.code == CODE_NO_MESH else REFUSED_S)
            return []
        except SwarmError:  # too many questions are open
            return []
        return [task for task in answer if isinstance(task, int)] if isinstance(answer, list) else []
