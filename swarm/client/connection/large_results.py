"""Brings large results to the client: from the nodes that hold them, else through the attached one.

Who holds a result can give it at once, and several holders give the pieces of a very large one. The attached
node would have to copy it into its own store first, which may be full; it is asked when no holder can be
reached from here. A node of this host is also asked for a result that lacks its second copy, which then
crosses the network only once. A result of medium size brings along others that are likely to be read next.
"""

from __future__ import annotations

import contextlib
import io
import math
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from types import NoneType
from typing import IO, Any, Final, NamedTuple, TypeAlias, final

import trio

from swarm.client.connection.own_store import OwnStore
from swarm.client.connection.session import Session
from swarm.client.connection.transport import NetTransport, Sources
from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.jobs.futures import Future
from swarm.core.errors import ConnectionLost, ProtocolError, TransportError
from swarm.core.ids import DIGEST_SIZE, GATHERED, Address, JobId, NodeId, ObjectName, short
from swarm.formats.keyed_digests import ObjectHash
from swarm.net.transfer.batches import BATCH_BYTES_MAX, BATCH_COUNT_MAX, MEDIUM_BYTES_MAX
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_SLICE
from swarm.wire.snapshots import is_segment

PAUSE_S: Final = 1.0
PATIENCE_S: Final = 10.0
TRIES_MIN: Final = 4
"""So long and so often a result of a job that has ended is asked for, while nobody gives it."""
APART_FIRST_S: Final = 60.0
APART_MAX_S: Final = 3600.0
"""So long no holder is asked after none was reached, for that may cost seconds each time: doubles up to the
second."""

Ask: TypeAlias = Callable[[str, dict[str, object]], Awaitable[object]]


class _Found(NamedTuple):
    """What the mesh tells of a result; small ones come along."""

    size: int
    digest: bytes
    encoding: int
    data: bytes | None
    holders: list[NodeId]
    lacks_copy: bool
    is_freed: bool


class _Request(NamedTuple):
    """A result that is wanted.

    Attributes:
        nearby: futures of its job whose results may come along.
        path: the file that it is to become, if it is too large for a batch; None to have it in memory.
    """

    name: ObjectName
    nearby: Sequence[Future[Any]] = ()
    path: Path | None = None


_Fetched: TypeAlias = tuple[bytes | None, int]
"""The bytes of a result, or None if they are in the file of the request, and its encoding."""


@final
class LargeResults:
    """Fetches results for one client.

    Args:
        session: knows the nodes.
        transport: the network.
        ask: asks the mesh a question (`Engine.call`).
        attached: returns the address of the attached node.
        is_coming: returns whether a job that this client follows goes on, so that its results may still come.

    Attributes:
        own_store: that of the attached node, if that runs on this host.
    """

    def __init__(
        self,
        session: Session,
        transport: NetTransport,
        ask: Ask,
        attached: Callable[[], Address],
        is_coming: Callable[[JobId], bool],
    ) -> None:
        self.own_store: OwnStore | None = None
        self._session = session
        self._transport = transport
        self._ask = ask
        self._attached = attached
        self._is_coming = is_coming
        self._apart_s = APART_FIRST_S
        self._apart_until_s = -math.inf

    async def fetch(
        self, job: JobId, task: int, output: int, nearby: Sequence[Future[Any]] = ()
    ) -> tuple[bytes, int]:
        """Return (bytes, encoding) of a large result, and supply those of some `nearby` futures of the job.

        Where the node that had it is gone while its job goes on, it is made again, and waited for. An output
        from `GATHERED` on is a slice of the task's indexed object.

        Raises:
            Refused: the mesh does not have it, or it cannot be brought here.
            ConnectionLost: the session has ended.
        """
        data, encoding = await self._fetch(_Request((job, task, output), nearby))
        assert data is not None, "it was not asked for as a file"
        return data, encoding

    async def download(self, job: JobId, task: int, output: int, path: Path) -> None:
        """Make a new file of a result, which need not fit in memory; raises as :meth:`fetch`, and OSError."""
        data, _ = await self._fetch(_Request((job, task, output), path=path))
        if data is not None:
            await trio.Path(path).write_bytes(data)

    async def _fetch(self, request: _Request) -> _Fetched:
        job, task, _ = request.name
        give_up_at = trio.current_time() + PATIENCE_S
        tries = 0
        while True:
            tries += 1
            try:
                return await self._fetch_direct(request) or await self._fetch_attached(request)
            except Refused as error:
                is_late = trio.current_time() >= give_up_at and tries >= TRIES_MIN
                if error.code != CODE_NO_MESH or (is_late and (is_segment(task) or not self._is_coming(job))):
                    raise
            await trio.sleep(PAUSE_S)

    async def _fetch_direct(self, request: _Request) -> _Fetched | None:
        """Return a result from the nodes that have it, None when none of them gives it to this client."""
        if trio.current_time() < self._apart_until_s:
            return None
        name = request.name
        found = await self._ask_for("locate", name)
        if found.data is not None:
            return found.data, found.encoding
        if found.is_freed and name[2] < GATHERED:
            return await self._fetch_cached(request, found)
        if self.own_store is not None and found.lacks_copy and self._session.node not in found.holders:
            with contextlib.suppress(Refused):  # its store may be full
                return await self._fetch_attached(request)
        places = self._addresses()
        holders = sorted(found.holders, key=lambda node: node != self._session.node)
        sources = [(node, [places[node]]) for node in holders if node in places]
        if not sources:
            return None
        is_here = False
        try:
            data = await self._fetch_from(sources, request, found)
            is_here = True
        except TransportError:
            return None
        finally:  # who gives up waiting has not reached them either
            self._note_reach(is_here)
        return data, found.encoding

    def _addresses(self) -> dict[NodeId, Address]:
        """Return where this client reaches each node."""
        addresses = {peer.node: peer.address for peer in self._session.peers}
        addresses[self._session.node] = self._attached()
        return addresses

    async def _fetch_cached(self, request: _Request, found: _Found) -> _Fetched | None:
        """Return a result that its job has freed, if some node's cache has it; the leader does not know."""
        target = f"/cached/{short(request.name[0])}.{found.digest.hex()}"
        for node, address in self._addresses().items():
            with io.BytesIO() if request.path is None else request.path.open("wb") as file:
                if await self._copy_cached(node, address, target, found, file):
                    return (file.getvalue() if isinstance(file, io.BytesIO) else None), found.encoding
            if request.path is not None:
                request.path.unlink()
        return None

    async def _copy_cached(
        self, node: NodeId, address: Address, target: str, found: _Found, file: IO[bytes]
    ) -> bool:
        """Write what a node has cached into a file, and return whether that is the result."""
        digest = ObjectHash(found.digest)

        def write(piece: memoryview) -> None:
            digest.update(piece)
            file.write(piece)

        with contextlib.suppress(TransportError, ProtocolError):
            async with self._transport.objects.request((node, [address]), "GET", target, []) as http:
                if http.status == 200:
                    await http.receive_body(write, found.size)
        return digest.digest() == found.digest

    async def _fetch_from(self, sources: Sources, request: _Request, found: _Found) -> bytes | None:
        """Return a result from its holders, as in `_Fetched`; TransportError when none gives it."""
        name, nearby, path = request
        own_store = self.own_store if sources[0][0] == self._session.node and name[2] < GATHERED else None
        if path is not None and found.size > MEDIUM_BYTES_MAX:
            if own_store is None or not await own_store.download(name, found.digest, found.size, path):
                await self._transport.download(name, found.digest, found.size, sources, path)
            return None
        if (
            own_store is not None
            and (data := await own_store.get(name, found.digest, found.size)) is not None
        ):
            return data
        if found.size <= MEDIUM_BYTES_MAX and name[2] < GATHERED:
            others = self._chosen(name, nearby)
            wanted = {name: found.digest} | {other: output.digest for other, _, output in others}
            node, (address,) = sources[0]
            try:
                brought = await self._transport.objects.fetch_batch(node, address, wanted)
            except TransportError:
                if len(sources) == 1:
                    raise
                brought, sources = {}, sources[1:]
            for other, future, output in others:
                if other in brought:
                    future.supply(output, brought[other])
            if name in brought:
                return brought[name]
        return await self._transport.fetch(name, found.digest, found.size, sources)

    def _chosen(
        self, name: ObjectName, nearby: Sequence[Future[Any]]
    ) -> list[tuple[ObjectName, Future[Any], Output]]:
        """Return the medium results to ask for with one: a batch for each node, since each has a share."""
        chosen = []
        room = BATCH_BYTES_MAX * max(len(self._session.peers), 1)
        for future in nearby:
            other, output = (name[0], future.task, future.output), future.unfetched()
            if (
                other != name
                and output
                and output.encoding != ENCODING_SLICE
                and output.size <= MEDIUM_BYTES_MAX
            ):
                chosen.append((other, future, output))
                room -= output.size
                if room <= 0 or len(chosen) == BATCH_COUNT_MAX - 1:
                    break
        return chosen

    def _note_reach(self, is_here: bool) -> None:
        """Take whether holders can be reached from here."""
        if is_here:
            self._apart_s = APART_FIRST_S
        else:
            self._apart_until_s = trio.current_time() + self._apart_s
            self._apart_s = min(2 * self._apart_s, APART_MAX_S)

    async def _fetch_attached(self, request: _Request) -> _Fetched:
        """Return a result that the attached node has brought into its store."""
        name = request.name
        try:
            found = await self._ask_for("fetch", name)
        except Refused:
            self._apart_until_s = -math.inf  # it may have no room
            raise
        if found.data is not None:
            return found.data, found.encoding
        sources = [(self._session.node, [self._attached()])]
        try:
            return await self._fetch_from(sources, request._replace(nearby=()), found), found.encoding
        except TransportError as error:
            raise Refused(f"the result of task {name[1]} cannot be fetched: {error}", CODE_NO_MESH) from error

    async def _ask_for(self, question: str, name: ObjectName) -> _Found:
        job, task, output = name
        is_slice = output >= GATHERED
        args = {"job": job, "task": task, "output": 0 if is_slice else output, "cached": question == "locate"}
        found = _found(await self._ask(question, args))
        if found.data is not None and job in self._session.lent_calls:
            self._session.lent_calls[job].take_fetched(task, found.data)
        return found._replace(encoding=ENCODING_SLICE) if is_slice else found


def _found(answer: object) -> _Found:
    fields = answer if isinstance(answer, dict) else {}
    size, digest, encoding = fields.get("size"), fields.get("digest"), fields.get("encoding")
    data, holders = fields.get("data"), fields.get("holders") or []
    if isinstance(size, int) and isinstance(encoding, int) and isinstance(digest, bytes):
        if len(digest) == DIGEST_SIZE and isinstance(holders, list) and isinstance(data, (bytes, NoneType)):
            nodes = [node for node in holders if isinstance(node, bytes)]
            lacks_copy = fields.get("lacks_copy") is True
            return _Found(size, digest, encoding, data, nodes, lacks_copy, fields.get("is_freed") is True)
    raise ConnectionLost(f"the attached node describes a result as {answer!r}")
