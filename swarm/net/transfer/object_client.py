"""Getting objects from other nodes and giving them, over HTTP; connections are kept for the next one."""

from __future__ import annotations

import contextlib
import json
import os
import socket
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from hashlib import blake2b
from pathlib import Path
from typing import BinaryIO, Final, cast

import h11
import trio

from swarm.core.effects import PushObject
from swarm.core.errors import ConnectionLost, RemoteProtocolError, StorageError, TransportError
from swarm.core.ids import DIGEST_SIZE, Address, NodeId, ObjectName, object_path
from swarm.net.dial import race_tls
from swarm.net.object_files import open_in_store, seal_file
from swarm.net.security.keys import ALPN_HTTP, Credentials
from swarm.net.security.tls_ring import TlsRing, ring_of
from swarm.net.streams.bulk import FilePiece
from swarm.net.streams.http_stream import SEND_SIZE, Headers, HttpStream, is_same_host, limit_on, note_bytes
from swarm.net.streams.rates import Pace, Rates
from swarm.net.streams.tls import TlsStream
from swarm.net.streams.websocket import message_in_untrusted
from swarm.net.transfer import batches, local_batches
from swarm.net.transfer.block_fetch import BlockFetch, FindAddresses
from swarm.net.transfer.hard_links import HEADER_FILE, is_object, link_untrusted
from swarm.net.transfer.partial_downloads import Drafts
from swarm.net.transfer.whole_fetch import WholeFetch
from swarm.wire.facts import digest_of

IDLE_COUNT_MAX: Final = 16
"""Connections kept for later; the one not used for longest is closed."""
IDLE_TIMEOUT_S: Final = 30.0
"""Half of what a server waits, so that a kept connection is still good."""
STALL_TIMEOUT_S: Final = 15.0
"""A transfer without a byte for so long goes on at another source. With `dial.DIAL_TIMEOUT_S` it bounds how
long a silent source can take; there is no bound on a transfer that moves."""
WRITE_SIZE: Final = 1024 * 1024
BLOCKS_MIN: Final = 8 * 1024 * 1024
"""Objects of so many bytes are fetched by blocks."""
LINKS_MIN: Final = 128 * 1024
"""Objects of so many bytes are linked within a host; smaller ones are copied as fast."""
_ANSWER_SIZE_MAX: Final = 4096
_BATCH_ANSWER_SIZE_MAX: Final = _ANSWER_SIZE_MAX + 40 * batches.BATCH_COUNT_MAX
_COUNTERS: Final = (
    "fetched",
    "put",
    "bytes_in",
    "bytes_out",
    "bytes_far",
    "reused",
    "source_failed",
    "bad_digest",
    "resumed",
    "linked",
)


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
        drafts: large objects that are being received; others can be served from them.
        rates: how fast objects may leave and come, any speed at first.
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
        self._idle: Final[list[tuple[tuple[Address, ...], float, HttpStream]]] = []
        self._counts: Final[dict[str, int]] = dict.fromkeys(_COUNTERS, 0)
        self._drafts = 0
        self._unbatched: Final[set[Address]] = set()
        self._stores: Final[dict[Address, Path | None]] = {}

    async def __aenter__(self) -> ObjectClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the connections that were kept."""
        while self._idle:
            await trio.aclose_forcefully(self._idle.pop()[2].stream)

    def statistics(self) -> dict[str, int]:
        """Return counts since the start."""
        return {**self._counts, "idle": len(self._idle)}

    async def fetch_object(
        self,
        name: ObjectName,
        digest: bytes,
        size: int,
        sources: Sequence[tuple[NodeId, Sequence[Address]]],
        store: Path,
    ) -> Path:
        """Copy an object into `store`, unless it is there, and return its path.

        Another attempt of its task may have left other bytes under its name; this object takes their place.
        A large one comes by blocks from several sources at once (`swarm.net.transfer.block_fetch`). Of others
        a transfer that breaks goes on at the next source where it stopped. A copy with a wrong digest is
        thrown away, and each source gets one chance to give all of it.

        Args:
            name, digest, size: of the object, size in bytes.
            sources: holders and their addresses, tried in this order; an id of b"" is any node.
            store: directory; made when it is not there.

        Raises:
            FetchFailed: no source gave it.
            OSError: the store cannot be written.
        """
        path = store / object_path(name)
        if _is_taken(path) and await trio.to_thread.run_sync(is_object, path, digest, size):
            return path
        has_blocks = size >= BLOCKS_MIN and sources and hasattr(os, "pwrite")  # Windows takes them whole
        is_here = size >= LINKS_MIN and await self._link(path, digest, size, sources)
        if is_here or (has_blocks and await self._fetch_blocks(path, digest, size, sources)):
            self._counts["fetched"] += 1
            return path
        self._drafts += 1
        draft = store / f".get-{id(self):x}-{self._drafts}-{path.name}"
        attempt = WholeFetch(path.name, digest, size, draft)
        try:
            for _ in range(2):
                for node, addresses in sources:
                    if await self._fetch_from(attempt, node, addresses):
                        seal_file(draft)
                        draft.replace(path)
                        self._counts["fetched"] += 1
                        return path
                if not attempt.is_mixed:
                    break
                attempt.is_resuming = False  # one of several gave wrong bytes: each must give all of it
        finally:
            draft.unlink(missing_ok=True)
        raise FetchFailed("; ".join(attempt.reasons) or "no node is known to hold the object", attempt.failed)

    async def _link(
        self, path: Path, digest: bytes, size: int, sources: Sequence[tuple[NodeId, Sequence[Address]]]
    ) -> bool:
        """Take an object from another node of this host without copying it; return whether that worked."""
        own = [host for host, _ in self._find_addresses(self._ring.identity)]
        for node, addresses in sources:
            if not any([host in own or host == "::1" or host.startswith("127.") for host, _ in addresses]):
                continue
            with contextlib.suppress(TransportError, RemoteProtocolError):
                async with self._request(node, addresses, b"HEAD", f"/objects/{path.name}", []) as http:
                    place = dict((await self._response(http)).headers).get(HEADER_FILE, b"")
                    await self._body(http)
                is_linked = await trio.to_thread.run_sync(link_untrusted, place, path, digest, size)
                if is_linked:
                    self._counts["linked"] += 1
                    return True
        return False

    async def _fetch_blocks(
        self, path: Path, digest: bytes, size: int, sources: Sequence[tuple[NodeId, Sequence[Address]]]
    ) -> bool:
        """Copy a large object; return False when what came has a wrong digest, or it is being copied already.

        Raises:
            FetchFailed: the sources did not give all of it.
            OSError: the store cannot be written.
        """
        if self.drafts.find(path.name) is not None:
            return False
        draft = self.drafts.open(path.parent, path.name, digest, size)
        self._counts["resumed"] += bool(draft.here)
        fetch = BlockFetch(
            self,
            self.drafts,
            draft,
            path.name,
            sources,
            self._find_addresses,
            STALL_TIMEOUT_S,
            self.rates.down,
        )
        try:
            is_right = await fetch.receive()
        finally:
            self._counts["bytes_in"] += fetch.counts["bytes_in"]
            self._counts["bytes_far"] += fetch.counts["bytes_far"]
            self._counts["source_failed"] += len(fetch.failed)
        if is_right is None:
            raise FetchFailed("; ".join(fetch.reasons), fetch.failed)
        self._counts["bad_digest"] += not is_right
        return is_right

    @asynccontextmanager
    async def lend(self, node: NodeId, addresses: Sequence[Address]) -> AsyncIterator[list[HttpStream]]:
        """Give a connection in a list; what is in the list in the end is kept for others.

        Raises:
            ConnectFailed, ConnectionLost, RemoteProtocolError: also for what the body of the `with` meets.
        """
        key = tuple(addresses)
        http = await self._connection(node, key)
        lent = [http]
        is_good = False
        try:
            with _as_transport_errors():
                yield lent
            is_good = bool(lent)
        finally:
            if not is_good:
                await trio.aclose_forcefully(http.stream)
        if is_good:
            await self._keep_idle(key, lent[0])

    async def put_object(
        self, address: Address, name: ObjectName, data: bytes | Path, encoding: int, digest: bytes = b""
    ) -> bytes:
        """Give an object to the node at `address`; return its digest.

        Args:
            address: of any node of the mesh.
            name: of the object.
            data: the bytes, or a file that holds them.
            encoding: an ``ENCODING_`` of `swarm.wire.messages`.
            digest: of `data`, if the caller knows it.

        Raises:
            ConnectFailed: the node cannot be reached.
            ConnectionLost: it went away on the way; the object may or may not have arrived.
            StorageError: the node refused it, with the node's reason.
        """
        headers = [(b"x-swarm-encoding", b"%d" % encoding)]
        source = [data] if isinstance(data, bytes) else data
        response, body = await self._put([address], f"/objects/{object_path(name)}", headers, source)
        if response.status_code != 201:
            raise StorageError(f"{address[0]} refused the object: {message_in_untrusted(body)}")
        self._counts["put"] += 1
        try:
            told = bytes.fromhex(json.loads(body)["digest"])
        except (ValueError, KeyError, TypeError, RecursionError):
            raise ConnectionLost(f"{address[0]} gave no usable answer to an object") from None
        if isinstance(data, bytes) and told != (digest or digest_of(data)):
            raise ConnectionLost(f"{address[0]} received other bytes than were sent")
        return told

    async def push_object(self, push: PushObject, store: Path) -> bool:
        """Copy an object of `store` into that of another node; return False if it has another digest.

        Raises:
            ConnectFailed, ConnectionLost, StorageError: as :meth:`put_object`.
            OSError: the file cannot be read.
        """
        name = object_path(push.name)
        headers = [(b"x-swarm-encoding", b"0"), (b"x-swarm-replica", push.digest.hex().encode())]
        response, body = await self._put(
            push.addresses, f"/objects/{name}", headers, store / name, push.target
        )
        if response.status_code not in (201, 422):
            raise StorageError(f"the node refused the object: {message_in_untrusted(body)}")
        return response.status_code == 201

    async def put_batch(self, address: Address, objects: Sequence[batches.Outgoing]) -> bool:
        """Give a node several objects in one request; return False when it wants them one by one.

        Args:
            address: of any node of the mesh.
            objects: within the bounds of `swarm.net.transfer.batches`.

        Raises:
            ConnectFailed, ConnectionLost: as :meth:`put_object`.
        """
        if address in self._unbatched:
            return False
        listed = [batches.Announced(item.name, len(item.data), item.encoding).to_header() for item in objects]
        headers = [(batches.HEADER_OBJECTS, b",".join(listed))]
        digests = [(item.digest or digest_of(item.data)).hex() for item in objects]
        if await self._put_drafts(address, objects, headers, digests):
            self._counts["put"] += len(objects)
            return True
        response, body = await self._put(
            [address], batches.BATCH_PATH, headers, [one.data for one in objects]
        )
        if response.status_code == 404:
            self._unbatched.add(address)
        if response.status_code != 201:
            return False
        with contextlib.suppress(ValueError, KeyError, TypeError, RecursionError):
            if json.loads(body)["digests"] == digests:
                self._counts["put"] += len(objects)
                return True
        raise ConnectionLost(f"{address[0]} received other bytes than were sent")

    async def _put_drafts(
        self, address: Address, objects: Sequence[batches.Outgoing], listed: Headers, digests: list[str]
    ) -> bool:
        """Write objects into the store of a node of this host; return whether it has taken them so."""
        store = await self._own_store(b"", address)
        if store is None:
            return False
        headers = [
            *listed,
            (b"content-length", b"0"),
            (local_batches.HEADER_DRAFTS, b"%d" % os.getpid()),
            (local_batches.HEADER_DIGESTS, ",".join(digests).encode()),
        ]
        try:
            await local_batches.write_drafts(store, objects)
            async with self._request(b"", [address], b"PUT", batches.BATCH_PATH, headers) as http:
                await self._send_body(http, [])
                response = await self._response(http)
                await self._body(http, _BATCH_ANSWER_SIZE_MAX)
            if response.status_code == 201:
                return True
        except OSError:
            pass
        finally:
            local_batches.remove_drafts(store, objects)
        self._stores[address] = None  # the node may see another folder under that path
        return False

    async def _put(
        self,
        addresses: Sequence[Address],
        target: str,
        headers: list[tuple[bytes, bytes]],
        data: list[bytes] | Path,
        node: NodeId = b"",
    ) -> tuple[h11.Response, bytes]:
        """Send a body if the node will have it; return the answer."""
        headers = [(b"content-length", b"%d" % _size_of(data)), *headers, (b"expect", b"100-continue")]
        async with self._request(node, addresses, b"PUT", target, headers) as http:
            event = await self._event(http)
            if isinstance(event, h11.InformationalResponse):
                with contextlib.suppress(trio.BrokenResourceError):  # there may be a refusal to read
                    await self._send_body(http, data)
                event = await self._response(http)
            if not isinstance(event, h11.Response):
                raise ConnectionLost("the node gave no answer")
            return event, await self._body(http, _BATCH_ANSWER_SIZE_MAX)

    async def _own_store(self, node: NodeId, address: Address) -> Path | None:
        """Return the store of a node of this host and user, None for any other; raises as a request."""
        if address not in self._stores:
            async with self._request(node, [address], b"HEAD", batches.BATCH_PATH, []) as http:
                told = dict((await self._response(http)).headers).get(local_batches.HEADER_STORE, b"")
                await self._body(http)
                store = local_batches.own_store_untrusted(told) if is_same_host(http.stream) else None
            self._stores[address] = store
        return self._stores[address]

    async def fetch_batch(
        self, node: NodeId, address: Address, wanted: Mapping[ObjectName, bytes]
    ) -> dict[ObjectName, bytes]:
        """Return the bytes of those objects that a node has and that fit into one answer, the first first.

        Args:
            node, address: whom to ask, and where.
            wanted: at most `batches.BATCH_COUNT_MAX` names with their digests; other bytes are left out.

        Raises:
            ConnectFailed, ConnectionLost, RemoteProtocolError: the node gave no proper answer.
        """
        if address in self._unbatched:
            return {}
        store = await self._own_store(node, address)
        if store and (found := await trio.to_thread.run_sync(local_batches.read_objects, store, wanted)):
            self._counts["fetched"] += len(found)
            return found
        headers = [(batches.HEADER_OBJECTS, ",".join([object_path(name) for name in wanted]).encode())]
        async with self._request(node, [address], b"GET", batches.BATCH_PATH, headers) as http:
            response = await self._response(http)
            if response.status_code == 404:
                self._unbatched.add(address)
            if response.status_code != 200:
                return {}
            try:
                sizes = batches.sizes_untrusted(
                    dict(response.headers).get(batches.HEADER_SIZES, b""), len(wanted)
                )
            except ValueError as error:
                raise RemoteProtocolError(f"no batch of objects: {error}") from None
            given = [size or 0 for size in sizes]
            parts: list[list[bytes]] = [[] for _ in sizes]
            cut = batches.cutter(given, lambda number, piece: parts[number].append(bytes(piece)))
            await http.receive_body(sum(given), cut, STALL_TIMEOUT_S, limit_on(http.stream, self.rates.down))
            note_bytes(self._counts, "bytes_in", sum(given), http.stream)
        found = {
            name: data
            for (name, digest), size, data in zip(wanted.items(), sizes, map(b"".join, parts), strict=True)
            if size is not None and digest_of(data) == digest
        }
        self._counts["fetched"] += len(found)
        return found

    async def get_chunks(
        self,
        node: NodeId,
        addresses: Sequence[Address],
        target: str,
        headers: Headers,
        take: Callable[[bytes], Awaitable[None]],
    ) -> None:
        """Hand `take` the body of an answer in pieces of about `SEND_SIZE`; raises as :meth:`get_json`."""
        async with self._request(node, addresses, b"GET", target, headers) as http:
            if (await self._response(http)).status_code != 200:
                raise ConnectionLost(f"the node answers: {message_in_untrusted(await self._body(http))}")
            gathered, pace = bytearray(), Pace(limit_on(http.stream, self.rates.down))
            while isinstance(event := await self._event(http), h11.Data):
                gathered += event.data
                pace.note(len(event.data))
                if pace.is_held(0):
                    await pace.wait(0)
                if len(gathered) >= SEND_SIZE:
                    note_bytes(self._counts, "bytes_in", len(gathered), http.stream)
                    await take(bytes(gathered))
                    gathered.clear()
            note_bytes(self._counts, "bytes_in", len(gathered), http.stream)
        await take(bytes(gathered))

    async def get_json(
        self, node: NodeId, addresses: Sequence[Address], target: str, size_max: int, wait_s: float = 0.0
    ) -> object:
        """Return the JSON that a node answers with.

        Args:
            node, addresses: whom to ask and where; an id of b"" is any node.
            target: what to get, percent-encoded.
            size_max: bytes that the answer may have.
            wait_s: how much longer than others the node may think about it.

        Raises:
            ConnectFailed: the node cannot be reached.
            ConnectionLost: it went away, was too slow, or has no such thing.
            RemoteProtocolError: its answer is no JSON, or too long.
        """
        async with self._request(node, addresses, b"GET", target, []) as http:
            response = await self._response(http, wait_s)
            body = await self._body(http, size_max + 1)
        if response.status_code != 200:
            raise ConnectionLost(f"the node answers: {message_in_untrusted(body)}")
        if len(body) > size_max:
            raise RemoteProtocolError(f"an answer of more than {size_max} bytes")
        try:
            return json.loads(body)
        except (ValueError, RecursionError):
            raise RemoteProtocolError("an answer that is no JSON") from None

    async def _fetch_from(self, attempt: WholeFetch, node: NodeId, addresses: Sequence[Address]) -> bool:
        """Take what is missing from one source; return whether the object is whole and right."""
        try:
            await self._fetch_rest(attempt, node, addresses)
        except (TransportError, RemoteProtocolError) as error:
            attempt.blame(node, str(error))
        else:
            if attempt.hash.digest() == attempt.digest:
                return True
            self._counts["bad_digest"] += 1
            attempt.is_mixed = attempt.is_mixed or attempt.givers > 1
            attempt.blame(node, "the bytes received do not have the object's digest")
            attempt.draft.unlink()
        self._counts["source_failed"] += 1
        return False

    async def _fetch_rest(self, attempt: WholeFetch, node: NodeId, addresses: Sequence[Address]) -> None:
        """Append to the draft what is missing of the object.

        Raises:
            TransportError, RemoteProtocolError: this source could not give (all of) it.
        """
        start = attempt.draft.stat().st_size if attempt.is_resuming and attempt.draft.exists() else 0
        headers = [(b"range", b"bytes=%d-" % start)] if start else []
        target = f"/objects/{attempt.file_name}"
        async with self._request(node, addresses, b"GET", target, headers) as http:
            response = await self._response(http)
            if response.status_code not in (200, 206):
                raise ConnectionLost(f"the holder answers: {message_in_untrusted(await self._body(http))}")
            if response.status_code == 200:
                start = 0
            self._counts["resumed"] += bool(start)
            attempt.givers = attempt.givers + 1 if start else 1
            if not start:
                attempt.hash = blake2b(digest_size=DIGEST_SIZE)
            with open_in_store(attempt.draft, "ab" if start else "wb") as file:
                await self._receive_file(http, attempt, file, attempt.size - start)

    async def _receive_file(self, http: HttpStream, attempt: WholeFetch, file: BinaryIO, size: int) -> None:
        """Write exactly `size` bytes of body to a file, in pieces."""
        gathered: list[bytes] = []
        gathered_bytes = received = 0
        pace = Pace(limit_on(http.stream, self.rates.down))
        try:
            while isinstance(event := await self._event(http), h11.Data):
                gathered.append(bytes(event.data))
                gathered_bytes += len(event.data)
                received += len(event.data)
                if received > size:
                    raise RemoteProtocolError("the holder gave more bytes than the object has")
                if gathered_bytes >= WRITE_SIZE:
                    piece, gathered, gathered_bytes = b"".join(gathered), [], 0
                    await trio.to_thread.run_sync(attempt.append, file, piece)
                pace.note(len(event.data))
                await pace.wait(0)
        finally:  # what came is good for resuming
            attempt.append(file, b"".join(gathered))
            note_bytes(self._counts, "bytes_in", received, http.stream)
        if received < size:
            raise ConnectionLost(f"the holder gave {received} of {size} bytes")

    async def _send_body(self, http: HttpStream, data: list[bytes] | Path) -> None:
        """Send the body of a PUT; a node that refuses it meanwhile may cut it short."""
        with contextlib.ExitStack() as stack:
            source = data if isinstance(data, list) else stack.enter_context(data.open("rb")).fileno()
            limit = limit_on(http.stream, self.rates.up)
            piece = FilePiece(source, 0, _size_of(data), STALL_TIMEOUT_S, limit)
            if len(piece):
                await http.send(h11.Data(data=cast(bytes, piece)))
                note_bytes(self._counts, "bytes_out", len(piece), http.stream)
        with trio.fail_after(STALL_TIMEOUT_S):
            await http.send(h11.EndOfMessage())

    async def _response(self, http: HttpStream, wait_s: float = 0.0) -> h11.Response:
        while isinstance(event := await self._event(http, wait_s), h11.InformationalResponse):
            continue
        if not isinstance(event, h11.Response):
            raise ConnectionLost("the node gave no answer")
        return event

    async def _body(self, http: HttpStream, size_max: int = _ANSWER_SIZE_MAX) -> bytes:
        """Return the body of a short answer; what is too long is cut and spoils the connection."""
        body = b""
        while len(body) < size_max and isinstance(event := await self._event(http), h11.Data):
            body += bytes(event.data)
        return body

    async def _event(self, http: HttpStream, wait_s: float = 0.0) -> object:
        with trio.fail_after(STALL_TIMEOUT_S + wait_s):
            return await http.next_event()

    @asynccontextmanager
    async def _request(
        self,
        node: NodeId,
        addresses: Sequence[Address],
        method: bytes,
        target: str,
        headers: Sequence[tuple[bytes, bytes]],
    ) -> AsyncIterator[HttpStream]:
        """Give a connection on which a request was sent; keep it afterwards if it is at a good place.

        Raises:
            ConnectFailed, ConnectionLost, RemoteProtocolError: also for what the body of the `with` meets.
        """
        key = tuple(addresses)
        http = await self._connection(node, key)
        is_good = False
        try:
            with _as_transport_errors():
                with trio.fail_after(STALL_TIMEOUT_S):
                    await http.send(
                        h11.Request(
                            method=method, target=target.encode(), headers=[(b"host", b"swarm"), *headers]
                        )
                    )
                    if method != b"PUT":
                        await http.send(h11.EndOfMessage())
                yield http
            is_good = http.connection.states == {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}
        finally:
            if not is_good:
                await trio.aclose_forcefully(http.stream)
        if is_good:
            http.connection.start_next_cycle()
            await self._keep_idle(key, http)

    async def _keep_idle(self, key: tuple[Address, ...], http: HttpStream) -> None:
        self._idle.append((key, time.time(), http))  # a clock that goes on while this host sleeps
        if len(self._idle) > IDLE_COUNT_MAX:
            await trio.aclose_forcefully(self._idle.pop(0)[2].stream)

    async def _connection(self, node: NodeId, addresses: tuple[Address, ...]) -> HttpStream:
        """Return a kept connection to these addresses, or a new one."""
        while (kept := self._take_idle(addresses)) is not None:
            since, http = kept
            if 0 <= time.time() - since < IDLE_TIMEOUT_S and _is_quiet(http.stream):
                self._counts["reused"] += 1
                return http
            await trio.aclose_forcefully(http.stream)
        stream, _ = await race_tls(addresses, self._ring.dial_contexts(ALPN_HTTP), node or None)
        return HttpStream(stream, h11.CLIENT)

    def _take_idle(self, addresses: tuple[Address, ...]) -> tuple[float, HttpStream] | None:
        """Take the connection to these addresses used last, and when; to be asked anew after every wait."""
        for number in range(len(self._idle) - 1, -1, -1):
            if self._idle[number][0] == addresses:
                _, since, http = self._idle.pop(number)
                return since, http
        return None


@contextlib.contextmanager
def _as_transport_errors() -> Iterator[None]:
    """Raise what goes wrong on a connection as ConnectionLost or RemoteProtocolError."""
    try:
        yield
    except h11.ProtocolError as error:
        raise RemoteProtocolError(f"no HTTP of a node: {error}") from None
    except (trio.BrokenResourceError, trio.ClosedResourceError):
        raise ConnectionLost("the connection to the node broke") from None
    except trio.TooSlowError:
        raise ConnectionLost(f"the node made no progress for {STALL_TIMEOUT_S:g} s") from None


def _is_taken(path: Path) -> bool:
    """Return whether something has a name in a store; make the store when it is not there."""
    path.parent.mkdir(parents=True, exist_ok=True)
    return path.exists()


def _size_of(data: list[bytes] | Path) -> int:
    return sum(map(len, data)) if isinstance(data, list) else data.stat().st_size


def _is_quiet(stream: TlsStream) -> bool:
    """Return whether an idle connection is still open: nothing came, not even its end."""
    try:
        stream.socket.recv(1, socket.MSG_PEEK)
    except BlockingIOError:
        return True
    except OSError:
        return False
    return False
