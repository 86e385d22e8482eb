"""Large inputs that this client lends to the mesh: each is uploaded once, and again if it is lost.

`swarm.core.durability` says what may be lent, and to which nodes.
"""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, Final, final

import trio

from swarm.client.connection.own_store import OwnStore
from swarm.client.connection.session import Peer, Session
from swarm.client.connection.uploads import Batch, object_of, put_upload
from swarm.client.console.stderr import say
from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.specs.parts import Upload
from swarm.client.specs.source_files import PackedFiles, SourceFile
from swarm.core.durability import Durability, Targets, borrowers
from swarm.core.errors import ConfigError, ConnectionLost, SwarmError
from swarm.core.ids import Address, JobId, NodeId, short
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.messages import LEND

MEMORY_BYTES_MAX: Final = 128 * 1024 * 1024
"""Of lent inputs that are in no file, and of lent calls. Further arguments are replicated."""
SPREAD_BYTES: Final = 1024 * 1024
"""At most so much goes to one node in a row: one that waits for its turn would be given others' inputs."""
DEFERRED_BYTES_MIN: Final = 1024 * 1024
"""The uploads of a smaller part cross any link in a moment."""
ASK_S: Final = 1.0
REFUSED_S: Final = 12.0
"""Pause after a leader has not known the job: long enough for the engine to find out why."""


@final
class Loans:
    """Uploads what a client lends, and finds out what has to be uploaded again.

    Args:
        session: keeps the uploads.
        objects: moves them.
        ask: asks the mesh a question (`Engine.call`).

    Attributes:
        is_near: whether the connection to the attached node stays on this host.
        own_store: that node's, if so.
    """

    def __init__(
        self, session: Session, objects: ObjectClient, ask: Callable[[str, dict[str, object]], Awaitable[Any]]
    ) -> None:
        self.is_near = False
        self.own_store: OwnStore | None = None
        self._session = session
        self._objects = objects
        self._ask = ask
        self._targets: Final = Targets()
        self._local: tuple[list[Peer], list[NodeId]] = ([], [])
        self._lost: Final[dict[JobId, dict[int, str]]] = {}  # inputs of sessions, to be reported -> why
        self._told: Final[set[tuple[JobId, NodeId]]] = set()
        self._others: Final[dict[str, SourceFile]] = {}  # what was found in place of lent files

    def local_nodes(self) -> list[NodeId]:
        """Return the members that run on this host."""
        peers = self._session.peers
        if self._local[0] is not peers:
            self._local = (peers, [peer.node for peer in peers if is_own_address(peer.address)])
        return list(dict.fromkeys([*self._local[1], *([self._session.node] if self.is_near else [])]))

    def _borrowers(self, durability: Durability) -> dict[NodeId, float]:
        cores = {peer.node: peer.cores for peer in self._session.peers}
        return borrowers(durability, cores, self.local_nodes(), self._session.node)

    def choose(self, wanted: Durability, written: Path | None, uploads: list[Upload]) -> Durability:
        """Return `wanted` if the uploads of a part can be lent; files below `written` may be replaced.

        `LENT` becomes `DEFERRED` where this host's node can begin with them. Nothing replaces its copies.
        """
        is_deferred = wanted is Durability.LENT and self._may_defer(uploads)
        written = None if is_deferred else written
        session, size = self._session, sum([len(upload.data) for upload in uploads])
        lent = session.lent().values() if size else ()
        files = [Path(path) for one in uploads if one.file is not None for path in one.file.paths()]
        can_lend = (
            all([one.durability is not Durability.REPLICATED for one in uploads])
            and not (written and any([file.is_relative_to(written) for file in files]))
            and size + sum([len(one.data) for some in lent for one in some.values()]) <= MEMORY_BYTES_MAX
            and self._targets.usable(self._borrowers(wanted), session.node, trio.current_time())
        )
        if not can_lend:
            return Durability.REPLICATED
        return Durability.DEFERRED if is_deferred else wanted

    def _may_defer(self, uploads: list[Upload]) -> bool:
        session = self._session
        is_large = sum([upload.size for upload in uploads]) >= DEFERRED_BYTES_MIN
        runs_tasks = any([peer.cores for peer in session.peers if peer.node == session.node])
        return is_large and self.is_near and runs_tasks

    def may_lend_calls(self) -> bool:
        """Return whether a job with the durability `SESSION` may lend more calls."""
        size = sum([calls.size for calls in self._session.lent_calls.values()])
        return size <= MEMORY_BYTES_MAX

    async def put(self, attached: Address, batch: Batch) -> bool:
        """Give a node some lent uploads; return False if the attached one is to get them in the usual way.

        Args:
            attached: the address of that node.
            batch: of one job, within the bounds of a request.
        """
        session, size = self._session, sum([item[1].size for item in batch])
        durability = batch[0][1].durability
        assert durability is not None, "the part of an upload has been taken"
        while True:
            began_at, peers = trio.current_time(), {peer.node: peer for peer in session.peers}
            node = self._targets.choose(self._borrowers(durability), session.node, size, began_at)
            if not node:
                break
            try:
                await self._put(attached if node == session.node else peers[node].address, batch)
            except SwarmError as error:
                if node == session.node and durability is Durability.DEFERRED:  # its store may be full
                    durability = Durability.LENT
                    continue
                if node == session.node or isinstance(error, ConfigError):
                    break
                self._targets.note_failed(node, trio.current_time())
                continue
            ended_at, own = trio.current_time(), peers.get(session.node)
            self._targets.note_sent(node, session.node, size, ended_at - began_at, ended_at)
            if self.is_near and own is not None and own.cores and own.node != node:
                with contextlib.suppress(SwarmError):  # it only spares that node a download
                    await self._put(attached, batch)
            for _, upload in batch:
                upload.node = node
            return True
        return False

    async def _put(self, address: Address, batch: Batch) -> None:
        is_draft = batch[0][1].durability is Durability.SESSION
        if self.own_store and self.own_store.address == address and await self.own_store.put(batch, is_draft):
            return
        if len(batch) == 1:
            await put_upload(self._objects, address, *batch[0], is_draft)
        elif not await self._objects.put_batch(address, [object_of(*item) for item in batch], is_draft):
            raise ConnectionLost("the node has refused the batch")

    def note_unsent(self, job: JobId, upload: Upload, error: SwarmError) -> bool:
        """Handle an input that the mesh has lost and that cannot be sent again; False if its job must end.

        In a session, the tasks that need it fail. Those of another job wait, since a node has it on its disk.
        """
        node = self._session.name_of(upload.node)
        why, cure = f"{self._session.node_name} cannot keep an input ({error})", "make room"
        if isinstance(error, ConfigError) and upload.file is not None:
            paths = upload.file.paths()
            path = next((one for one in paths if repr(one) in str(error)), paths[0])
            why, cure = f"{path!r} has changed or is gone", "put the file back"
        why += f", and {node}, which has the only copy, is down"
        if upload.durability is Durability.SESSION:
            self._lost.setdefault(job, {})[upload.task] = why
            return True
        if (job, upload.node) not in self._told:
            self._told.add((job, upload.node))
            say(
                f"swarm: {why}; tasks with such inputs wait until you {cure}, start {node}, "
                f"or run `swarm cancel {short(job)}`\n"
            )
        return True

    async def keep_asking(self, wake: Callable[[], None]) -> None:
        """Show the leader that this client is there, and queue what it lacks; `wake` has that sent.

        Of an upload the leader has to say so twice, since a node's news of it may come after the part.
        """
        doubted: set[tuple[JobId, int]] = set()
        while True:
            await trio.sleep(ASK_S)
            lacking: set[tuple[JobId, int]] = set()
            with_calls = [job for job, calls in self._session.lent_calls.items() if calls.payloads]
            for job in dict.fromkeys([*self._session.lent(), *with_calls]):
                tasks = await self._lacking(job)
                lacking.update([(job, task) for task in tasks])
                if tasks and job in with_calls:
                    self._session.lend_calls(job, tasks)
                    wake()
            for job, task in sorted(lacking & doubted):
                upload = self._session.lent().get(job, {}).get(task)
                if upload is not None and upload.file is not None:
                    upload.file = await trio.to_thread.run_sync(
                        self._all_restored, upload.file, abandon_on_cancel=True
                    )
                self._session.upload_again(job, task)
                wake()
            doubted = lacking - doubted

    def _all_restored(self, source: SourceFile | PackedFiles) -> SourceFile | PackedFiles:
        if isinstance(source, SourceFile):
            return self._restored(source)
        return PackedFiles([self._restored(file) for file in source.files()])

    def _restored(self, file: SourceFile) -> SourceFile:
        """Return a file with its new date if only that has changed, as when it was copied back."""
        with contextlib.suppress(OSError):
            status, found = Path(file.path).stat(), self._others.get(file.path, file)
            if status.st_size == file.size and status.st_mtime_ns != file.mtime_ns:
                if status.st_mtime_ns != found.mtime_ns:
                    found = self._others[file.path] = SourceFile.at(Path(file.path))
                return found if found.digest == file.digest else file
        return file

    async def _lacking(self, job: JobId) -> list[int]:
        lost = [list(row) for row in self._lost.pop(job, {}).items()]
        try:
            answer = await self._ask(LEND, {"job": job, "lost": lost} if lost else {"job": job})
        except Refused as refusal:
            await trio.sleep(0.0 if refusal.code == CODE_NO_MESH else REFUSED_S)
            return []
        except SwarmError:  # too many questions are open
            return []
        return [task for task in answer if isinstance(task, int)] if isinstance(answer, list) else []


def is_own_address(address: Address) -> bool:
    """Return whether an address is one of this host, by the route to it. No packet is sent."""
    try:
        found = socket.getaddrinfo(*address, type=socket.SOCK_DGRAM, flags=socket.AI_NUMERICHOST)[0]
        with socket.socket(found[0], socket.SOCK_DGRAM) as probe:
            probe.connect(found[4])
            return probe.getsockname()[0] in (probe.getpeername()[0], "127.0.0.1")
    except (OSError, ValueError, OverflowError):
        return False
