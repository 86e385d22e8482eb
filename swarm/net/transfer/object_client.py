"""Getting objects from other nodes and giving them, over HTTP; connections are kept for the next one."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import time
from collections.abc import AsyncIterator, Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import h11
import trio

from swarm.core.effects import PushObject
from swarm.core.errors import ConnectionLost, RemoteProtocolError, StorageError, TransportError
from swarm.core.ids import Address, NodeId, ObjectName, object_path
from swarm.exec.ipc.cached_files import BASE_BYTES_MIN
from swarm.formats.keyed_digests import MARK, has_digest
from swarm.net.dial import race_tls
from swarm.net.object_files import IncomingObject, open_in_store
from swarm.net.security.keys import ALPN_HTTP, Credentials
from swarm.net.security.tls_ring import TlsRing, ring_of
from swarm.net.streams.bulk import Sink, Span
from swarm.net.streams.compression import Compression
from swarm.net.streams.http_stream import ACCEPTS_DEFLATE, Exchange, Headers, HttpStream
from swarm.net.streams.rates import Rates
from swarm.net.streams.tls import TlsStream
from swarm.net.streams.websocket import message_in_untrusted
from swarm.net.transfer import batches, forwarding, pack_deltas
from swarm.net.transfer.block_fetch import ANSWER_SIZE_MAX, BlockFetch, FindAddresses, Source
from swarm.net.transfer.blocks import BLOCK_SIZE
from swarm.net.transfer.hard_links import HEADER_FILE, is_object, link_untrusted
from swarm.net.transfer.partial_downloads import Drafts
from swarm.net.transfer.shared_chunks import OBJECT_BYTES_MAX, SharedChunks
from swarm.wire.facts import digest_of

IDLE_COUNT_MAX: Final = 16
"""Connections kept for later; the one not used for longest is closed."""
IDLE_TIMEOUT_S: Final = 30.0
"""Half of what a server waits, so that a kept connection is still good."""
STALL_TIMEOUT_S: Final = 15.0
"""A transfer without a byte for so long goes on at another source. With `dial.DIAL_TIMEOUT_S` it bounds how
long a silent source can take; there is no bound on a transfer that moves."""
INDEX_TIMEOUT_S: Final = 10.0
"""After this, a pack travels whole (`swarm.net.transfer.pack_deltas`)."""
SHARED_INDEX_S: Final = 2.0
"""Likewise for a small object, whose other sources wait meanwhile."""
LINKS_MIN: Final = 128 * 1024
"""Objects of so many bytes are linked within a host; smaller ones are copied as fast."""
_WRONG_DIGEST: Final = "the bytes received do not have the object's digest"
_DRAFT: Final = [(batches.HEADER_DRAFT, b"1")]
_COUNTERS: Final = (
    "fetched",
    "put",
    "bytes_in",
    "bytes_out",
    "bytes_far",
    "reused",
    "bad_digest",
    "resumed",
    "linked",
)


class _Place(NamedTuple):
    """Who takes the bytes of an object, and how many it has."""

    write: Sink
    size: int


class NotFound(ConnectionLost):
    """A node answers that it has no such thing."""


class FetchFailed(TransportError):
    """No source gave the object; nothing of it is kept.

    Attributes:
        failed: the sources that were tried.
    """

    def __init__(self, message: str, failed: list[NodeId]) -> None:
        super().__init__(message)
        self.failed = failed


class ObjectClient:
    """The client's side of `swarm.net.transfer.object_server`.

    Args:
        credentials: of this node or client.
        find_addresses: of nodes that turn out to have an object, none for those not known here.
        drafts: see below; None for new ones.

    Attributes:
        drafts: objects that are being received; others can be served from them.
        rates: how fast objects may leave and come, any speed at first.
        idle_count_max: how many connections are kept.
        compression: of what is put; None unless all nodes are known to read compressed bodies.
    """

    def __init__(
        self,
        credentials: Credentials | TlsRing,
        find_addresses: FindAddresses = lambda _node: (),
        drafts: Drafts | None = None,
    ) -> None:
        self._ring: Final = ring_of(credentials)
        self.drafts: Final = drafts or Drafts()
        self._find_addresses: Final = find_addresses
        self.rates: Final = Rates()
        self.idle_count_max = IDLE_COUNT_MAX
        self.compression: Compression | None = None
        self._idle: Final[list[tuple[tuple[Address, ...], float, TlsStream]]] = []
        self._counts: Final[dict[str, int]] = dict.fromkeys(_COUNTERS, 0)
        self._shared: Final = SharedChunks()

    async def __aenter__(self) -> ObjectClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the connections that were kept."""
        while self._idle:
            await trio.aclose_forcefully(self._idle.pop()[2])

    def statistics(self) -> dict[str, int]:
        """Return counts since the start."""
        return {**self._counts, "idle": len(self._idle)}

    async def fetch_object(
        self,
        name: ObjectName,
        digest: bytes,
        size: int,
        sources: Sequence[Source],
        store: Path,
        may_share: bool = False,
    ) -> Path:
        """Copy an object into `store`, unless it is there, and return its path.

        Another attempt of its task may have left other bytes under its name; this object takes their place.
        It comes by blocks, from several sources at once (`swarm.net.transfer.block_fetch`). A copy with a
        wrong digest is thrown away, and each source gets one chance to give all of it.

        Args:
            name, digest, size: of the object, size in bytes.
            sources: holders, best first.
            store: directory; made when it is not there.
            may_share: it may have chunks in common with others that were fetched so.

        Raises:
            FetchFailed: no source gave it.
            OSError: the store cannot be written.
        """
        path = store / object_path(name)
        if _is_taken(path) and await trio.to_thread.run_sync(is_object, path, digest, size):
            return path
        if not size:  # it has no blocks
            path.unlink(missing_ok=True)
            open_in_store(path, "wb").close()
        elif size < LINKS_MIN or not await self._link(path, digest, size, sources):
            may_be_pack = size >= BASE_BYTES_MIN and not digest.startswith(MARK)
            if not (may_be_pack and await self._fetch_delta(path, digest, size, sources)):
                is_shared = may_share and sources and size <= OBJECT_BYTES_MAX
                await (self._fetch_shared if is_shared else self._copy)(path, digest, size, sources)
        self._counts["fetched"] += 1
        return path

    async def _link(self, path: Path, digest: bytes, size: int, sources: Sequence[Source]) -> bool:
        """Take an object from another node of this host without copying it; return whether that worked."""
        own = [host for host, _ in self._find_addresses(self._ring.identity)]
        for source in sources:
            if not any([host in own or host == "::1" or host.startswith("127.") for host, _ in source[1]]):
                continue
            with contextlib.suppress(TransportError, RemoteProtocolError):
                async with self.request(source, "HEAD", f"/objects/{path.name}", []) as http:
                    place = http.headers.get(HEADER_FILE, b"")
                if await trio.to_thread.run_sync(link_untrusted, place, path, digest, size):
                    self._counts["linked"] += 1
                    return True
        return False

    async def _fetch_delta(self, path: Path, digest: bytes, size: int, sources: Sequence[Source]) -> bool:
        """Make a pack from a cached one and what that lacks; return whether that worked."""
        if not sources or not (base := pack_deltas.base_for(path.parent, size)):
            return False
        with contextlib.suppress(TransportError, RemoteProtocolError, OSError):
            _, index = await self._index(sources[0], path.name)
            own = index and await trio.to_thread.run_sync(pack_deltas.index_at, path.with_name(base))
            delta = await trio.to_thread.run_sync(pack_deltas.delta_between, base, own, index, digest, size)
            return delta is not None and await self._apply(path, delta, sources[0])
        return False

    async def _fetch_shared(self, path: Path, digest: bytes, size: int, sources: Sequence[Source]) -> None:
        """Copy those chunks of an object that no other one here has."""
        index = b""
        with contextlib.suppress(TransportError, RemoteProtocolError), trio.move_on_after(SHARED_INDEX_S):
            _, index = await self._index(sources[0], path.name)
        async with self._shared.fetching(path, index) as parts:
            delta = pack_deltas.Delta(digest.hex(), size, "", [copy for _, copy in parts])
            is_useful = parts and all([count >= 0 for _, count in delta.gaps()])
            if not (is_useful and await self._apply(path, delta, sources[0], [base for base, _ in parts])):
                await self._copy(path, digest, size, sources)

    async def _apply(
        self, path: Path, delta: pack_deltas.Delta, source: Source, bases: Sequence[str] = ()
    ) -> bool:
        """Fetch the new bytes of a delta and make its object; return whether that worked."""
        file, new = IncomingObject(path, id(path), True, bytes.fromhex(delta.digest)), bytearray()
        with contextlib.suppress(TransportError, RemoteProtocolError, OSError), contextlib.ExitStack() as end:
            end.callback(file.abandon)
            for start, count in [gap for gap in delta.gaps() if gap[1]]:
                wanted = [(b"range", b"bytes=%d-%d" % (start, start + count - 1))]
                async with self.request(source, "GET", f"/objects/{path.name}", wanted) as http:
                    await http.receive_body(new.extend, count)
            await trio.to_thread.run_sync(delta.apply, path.parent, new, file.write, bases)
            if file.digest().hex() == delta.digest:
                file.place()
                return True
        return False

    async def _put_delta(
        self, node: Source, target: str, headers: Headers, span: Span, digest: bytes
    ) -> bool:
        """Give a node what it lacks of a pack; return whether it has the whole pack then."""
        if span.size < BASE_BYTES_MIN or not digest or isinstance(span.source, int):
            return False
        if not (index := await trio.to_thread.run_sync(pack_deltas.index_at, span.source)):
            return False
        delta = pack_deltas.delta_between(*await self._index(node, str(span.size)), index, digest, span.size)
        if delta is None:
            return False
        headers = [*headers, (pack_deltas.HEADER_DELTA, json.dumps(delta).encode())]
        spans = [Span(span.source, *gap) for gap in delta.gaps() if gap[1]]
        return (await self._put(node, target, headers, spans, span.size / pack_deltas.DISK_BYTES_S))[0] == 201

    async def _index(self, node: Source, subject: str) -> tuple[str, bytes]:
        """Return the name and the index of a node's pack, which are empty if it gives none."""
        index = bytearray()
        with trio.move_on_after(INDEX_TIMEOUT_S):
            async with self.request(node, "GET", f"/packs/{subject}", []) as http:
                if http.status == 200 and http.size and http.size <= pack_deltas.NEW_BYTES_MAX:
                    await http.receive_body(index.extend, http.size)
            return http.headers.get(pack_deltas.HEADER_BASE, b"").decode(errors="replace"), bytes(index)
        return "", b""

    async def _copy(self, path: Path, digest: bytes, size: int, sources: Sequence[Source]) -> None:
        """Copy an object; raises as :meth:`fetch_object`."""
        failed: list[tuple[NodeId, str]] = []
        copy = self._copy_whole if size <= BLOCK_SIZE else self._copy_blocks
        is_here = await copy(path, digest, size, sources, failed)
        if not is_here:
            reasons = "; ".join([reason for _, reason in failed])
            raise FetchFailed(reasons or "no node is known to hold the object", list(dict(failed)))

    async def _copy_whole(
        self,
        path: Path,
        digest: bytes,
        size: int,
        sources: Sequence[Source],
        failed: list[tuple[NodeId, str]],
    ) -> bool:
        """Ask one source after the other for all of it, so that it does not wait behind large objects."""
        for source in sources:
            file = IncomingObject(path, id(path), may_replace=True, like=digest)
            try:
                file.expect(size)
                target, into = f"/objects/{path.name}", _Place(file.write, size)
                async with self.request(source, "GET", target, [ACCEPTS_DEFLATE], into=into) as http:
                    if http.status not in (200, 206):
                        told = await http.receive_short(ANSWER_SIZE_MAX)
                        raise ConnectionLost(f"the holder answers: {message_in_untrusted(told)}")
                    if (http.status, http.size) != (200, size):
                        raise RemoteProtocolError(f"the holder gave {http.size} of {size} bytes")
                if file.digest() == digest:
                    file.place()
                    return True
                self._counts["bad_digest"] += 1
                failed.append((source[0], _WRONG_DIGEST))
            except (TransportError, RemoteProtocolError) as error:
                failed.append((source[0], str(error)))
            finally:
                file.abandon()
        return False

    async def _copy_blocks(
        self,
        path: Path,
        digest: bytes,
        size: int,
        sources: Sequence[Source],
        failed: list[tuple[NodeId, str]],
    ) -> bool:
        """Ask all sources together for its blocks, and after a wrong digest each alone."""
        for number, some in enumerate([sources, *[[source] for source in sources]]):
            if number and some[0][0] in dict(failed):
                continue
            while self.drafts.find(path.name) is not None:
                await self.drafts.wait_change()
            draft = self.drafts.open(path.parent, path.name, digest, size)
            self._counts["resumed"] += bool(draft.here)
            find: FindAddresses = (lambda _node: ()) if number else self._find_addresses
            fetch = BlockFetch(
                self.request, self.drafts, draft, path.name, some, find, STALL_TIMEOUT_S, self.rates.down
            )
            is_right = await fetch.receive()
            if is_right is False:
                self._counts["bad_digest"] += 1
                if len(fetch.givers) == 1 and (giver := fetch.givers.pop()) is not None:
                    fetch.failed.append((giver, _WRONG_DIGEST))
            failed += fetch.failed
            if is_right:
                return True
        return False

    async def fetch_batch(
        self, node: NodeId, address: Address, wanted: Mapping[ObjectName, bytes]
    ) -> dict[ObjectName, bytes]:
        """Return the bytes of those objects that a node has and that fit into one answer, the first first.

        Args:
            node, address: whom to ask, and where.
            wanted: at most `batches.BATCH_COUNT_MAX` names with their digests; other bytes are left out.

        Raises:
            ConnectFailed, ConnectionLost: the node gave no answer.
        """
        headers = [(batches.HEADER_OBJECTS, ",".join([object_path(name) for name in wanted]).encode())]
        headers.append(ACCEPTS_DEFLATE)
        parts: list[list[bytes]] = [[] for _ in wanted]
        try:
            async with self.request((node, [address]), "GET", batches.BATCH_PATH, headers) as http:
                sizes = batches.sizes_untrusted(http.headers.get(batches.HEADER_SIZES, b""), len(wanted))
                cut = batches.cutter(sizes, lambda number, piece: parts[number].append(bytes(piece)))
                await http.receive_body(cut, sum(sizes))
        except (ValueError, RemoteProtocolError):
            return {}
        brought = zip(wanted, map(b"".join, parts), strict=True)
        found = {name: data for name, data in brought if has_digest(data, wanted[name])}
        self._counts["fetched"] += len(found)
        return found

    async def put_object(
        self,
        address: Address,
        name: ObjectName,
        data: bytes | Span,
        encoding: int,
        digest: bytes = b"",
        is_draft: bool = False,
    ) -> None:
        """Give an object to the node at `address`.

        Args:
            address: of any node of the mesh.
            name: of the object.
            data: the bytes, or where they are; then `digest` is needed.
            encoding: an ``ENCODING_`` of `swarm.wire.messages`.
            digest: of `data`, if the caller knows it.
            is_draft: whether the node may lose it when it restarts, and so need not sync it.

        Raises:
            ConnectFailed: the node cannot be reached.
            ConnectionLost: it went away on the way; the object may or may not have arrived.
            StorageError: the node refused it, with the node's reason.
        """
        target, headers = f"/objects/{object_path(name)}", [(b"x-swarm-encoding", b"%d" % encoding)]
        span = data if isinstance(data, Span) else Span(data, 0, len(data))
        node, headers = (b"", [address]), headers + _DRAFT * is_draft
        if digest.startswith(MARK):
            headers.append((batches.HEADER_DIGEST, digest.hex().encode()))
        if await self._put_delta(node, target, headers, span, digest):
            return
        status, body = await self._put(node, target, headers, [span])
        if status != 201:
            raise StorageError(f"{address[0]} refused the object: {message_in_untrusted(body)}")
        expected = digest if isinstance(data, Span) else digest or digest_of(data)
        _check_receipt(address, body, "digest", expected.hex())

    async def put_batch(
        self, address: Address, objects: Sequence[batches.Outgoing], is_draft: bool = False
    ) -> bool:
        """Give a node several objects in one request; return False when it wants them one by one.

        Args:
            address: of any node of the mesh.
            objects: within the bounds of `swarm.net.transfer.batches`.
            is_draft: as for :meth:`put_object`.

        Raises:
            ConnectFailed, ConnectionLost: as :meth:`put_object`.
        """
        if any([item.digest.startswith(MARK) for item in objects]):
            return False
        listed = [f"{object_path(item.name)}:{len(item.data)}:{item.encoding}" for item in objects]
        headers = [(batches.HEADER_OBJECTS, ",".join(listed).encode())]
        spans = [Span(item.data, 0, len(item.data)) for item in objects]
        status, body = await self._put(
            (b"", [address]), batches.BATCH_PATH, headers + _DRAFT * is_draft, spans
        )
        if status == 201:
            digests = [(item.digest or digest_of(item.data)).hex() for item in objects]
            _check_receipt(address, body, "digests", digests)
        return status == 201

    async def put_placed(self, address: Address, objects: list[batches.Announced], is_draft: bool) -> bool:
        """Do as :meth:`put_batch` with objects that this process has copied into the node's store."""
        listed = [f"{object_path(one.name)}:{one.size}:{one.encoding}:{one.digest.hex()}" for one in objects]
        headers = [(batches.HEADER_OBJECTS, ",".join(listed).encode()), *_DRAFT * is_draft]
        status, _ = await self._put((b"", [address]), f"{batches.STORE_PATH}/{os.getpid()}", headers, [])
        return status == 201

    async def push_object(self, push: PushObject, store: Path) -> bool:
        """Copy an object of `store` into that of another node; return False if it has another digest.

        Raises:
            ConnectFailed, ConnectionLost, StorageError: as :meth:`put_object`.
            OSError: the file cannot be read.
        """
        name = object_path(push.name)
        headers = [(b"x-swarm-encoding", b"0"), (b"x-swarm-replica", push.digest.hex().encode())]
        with open_in_store(store / name) as file:
            spans = [Span(file.fileno(), 0, os.fstat(file.fileno()).st_size)]
            status, body = await self._put((push.target, push.addresses), f"/objects/{name}", headers, spans)
        if status not in (201, 422):
            raise StorageError(f"the node refused the object: {message_in_untrusted(body)}")
        return status == 201

    async def forward(self, outgoing: forwarding.Outgoing) -> None:
        """Send values to a node until none has come for a while.

        Raises:
            ConnectFailed, ConnectionLost, RemoteProtocolError: some of them may not have arrived.
            OSError: a file cannot be read.
        """
        async with self.request(
            (outgoing.last.target, outgoing.last.addresses), "PUT", forwarding.PATH, []
        ) as http:
            told = await http.receive_short(ANSWER_SIZE_MAX)
            if http.status != 200:
                raise ConnectionLost(f"the node answers: {message_in_untrusted(told)}")
            await outgoing.send(http)

    async def _put(
        self, node: Source, target: str, headers: Headers, spans: list[Span], wait_s: float = 0.0
    ) -> tuple[int, bytes]:
        """Send a body if the node will have it; return the status and the body of the answer."""
        headers = [*headers, (b"expect", b"100-continue")]
        async with self.request(node, "PUT", target, headers, spans, wait_s) as http:
            self._counts["put"] += len(spans) if http.status == 201 else 0
            return http.status, await http.receive_short(ANSWER_SIZE_MAX)

    async def get_json(
        self,
        node: NodeId,
        addresses: Sequence[Address],
        target: str,
        size_max: int,
        wait_s: float = 0.0,
        method: str = "GET",
    ) -> object:
        """Return the JSON that a node answers with.

        Args:
            node, addresses: whom to ask and where; an id of b"" is any node.
            target: what to get, percent-encoded.
            size_max: bytes that the answer may have.
            wait_s: how much longer than others the node may think about it.
            method: of the request, which has no body.

        Raises:
            ConnectFailed: the node cannot be reached.
            ConnectionLost: it went away, was too slow, or has no such thing.
            RemoteProtocolError: its answer is no JSON, or too long.
        """
        async with self.request((node, addresses), method, target, [], wait_s=wait_s) as http:
            body = await http.receive_short(size_max + 1)
        if http.status != 200:
            kind = NotFound if http.status == 404 else ConnectionLost
            raise kind(f"the node answers: {message_in_untrusted(body)}")
        if len(body) > size_max:
            raise RemoteProtocolError(f"an answer of more than {size_max} bytes")
        try:
            return json.loads(body)
        except (ValueError, RecursionError):
            raise RemoteProtocolError("an answer that is no JSON") from None

    @contextlib.asynccontextmanager
    async def request(
        self,
        source: Source,
        method: str,
        target: str,
        headers: Headers,
        body: Sequence[Span] = (),
        wait_s: float = 0.0,
        into: _Place | None = None,
    ) -> AsyncIterator[Exchange]:
        """Give the exchange of a request once the head of its answer has come; keep the connection after it.

        Args:
            source, method, target, headers: whom to ask, and what.
            body: is sent when the node says "100 Continue".
            wait_s: how much longer than others the node may think about it.
            into: has taken the body of the answer by then, if that is 200 with its size.

        Raises:
            ConnectFailed, ConnectionLost, RemoteProtocolError: also for what the body of the `with` meets.
        """
        key = tuple(source[1])
        stream = await self._connection(source[0], key)
        http = Exchange(HttpStream(stream, h11.CLIENT), STALL_TIMEOUT_S, self.rates, self._counts)
        is_good = False
        try:
            if body:
                about, body = await http.prepare(body, self.compression)
                headers = [*about, *headers]
            await http.send_head(
                h11.Request(method=method, target=target, headers=[(b"host", b"swarm"), *headers])
            )
            if into is not None:
                await http.receive_object(into.write, into.size)
            while into is None and isinstance(await http.receive_head(wait_s), h11.InformationalResponse):
                if body and http.status == 100:
                    with contextlib.suppress(ConnectionLost):  # there may be a refusal to read
                        await http.send_body(body)
                        body = ()
            yield http
            is_good = http.is_reusable() and not body and not http.rest
        except h11.ProtocolError as error:
            raise RemoteProtocolError(f"no HTTP of a node: {error}") from None
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            raise ConnectionLost("the connection to the node broke") from None
        except trio.TooSlowError:
            raise ConnectionLost(f"the node made no progress for {STALL_TIMEOUT_S:g} s") from None
        finally:
            if not is_good:
                await trio.aclose_forcefully(stream)
        if is_good:
            self._idle.append((key, time.time(), stream))  # a clock that goes on while this host sleeps
            if len(self._idle) > self.idle_count_max:
                await trio.aclose_forcefully(self._idle.pop(0)[2])

    async def _connection(self, node: NodeId, addresses: tuple[Address, ...]) -> TlsStream:
        """Return the kept connection to these addresses that was used last, or a new one."""
        while kept := [idle for idle in self._idle if idle[0] == addresses]:
            self._idle.remove(kept[-1])
            _, since, stream = kept[-1]
            if 0 <= time.time() - since < IDLE_TIMEOUT_S and _is_quiet(stream):
                self._counts["reused"] += 1
                return stream
            await trio.aclose_forcefully(stream)
        return (await race_tls(addresses, self._ring.dial_contexts(ALPN_HTTP), node or None))[0]


def _check_receipt(address: Address, answer: bytes, key: str, expected: object) -> None:
    """Raise ConnectionLost unless the answer to a PUT has the digests of what was sent."""
    with contextlib.suppress(ValueError, KeyError, TypeError, RecursionError):
        if json.loads(answer)[key] == expected:
            return
    raise ConnectionLost(f"{address[0]} received other bytes than were sent")


def _is_taken(path: Path) -> bool:
    """Return whether something has a name in a store; make the store when it is not there."""
    path.parent.mkdir(parents=True, exist_ok=True)
    return path.exists()


def _is_quiet(stream: TlsStream) -> bool:
    """Return whether an idle connection is still open: nothing came, not even its end."""
    try:
        stream.socket.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return True
    except OSError:
        return False
    return False
