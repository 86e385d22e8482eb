"""The objects of a node over HTTP/1.1, for nodes and clients of the mesh.

``GET`` and ``HEAD /objects/<job>.<task>.<output>``, with one range, or with ``X-Swarm-Wanted`` for one of
several blocks (`swarm.net.transfer.block_sender`); ``PUT`` of the same with a length and ``X-Swarm-Encoding:
0|1|2|3``; ``GET /health``; and ``GET`` of what the daemon answers, such as ``/services/<name>``. Answers that
are no object are JSON, refusals with a "message". Files are read and written in worker threads, a piece at a
time; a thread that has sent a whole object answers the next request itself if that is for another.
Objects of medium size also travel together (`swarm.net.transfer.batches`), and so do slices of
indexed objects (`swarm.net.transfer.slices`). For workspaces, see `pack_deltas` and `chunk_logs`.
Values that come unasked have a stream of their own (`forwarding`).
``GET /cached/<job>.<digest>`` gives an entry of `swarm.exec.ipc.result_cache`.
"""

from __future__ import annotations

import binascii
import contextlib
import os
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final, TypeVar
from urllib.parse import unquote

import h11
import trio

from swarm.core.errors import ConnectionLost
from swarm.core.ids import ObjectName, object_path, original_name, parse_object_path
from swarm.exec.ipc.result_cache import CACHE_FOLDER, ENTRY_NAME, cache_size
from swarm.exec.ipc.store_quota import bound_of, store_size
from swarm.net.object_files import IncomingObject, ObjectConflict, is_disk_full, open_in_store, parse_range
from swarm.net.security.certificates import ROLE_NODE
from swarm.net.security.keys import peer_identity
from swarm.net.streams.bulk import Span, read_next_request
from swarm.net.streams.compression import Compression
from swarm.net.streams.http_stream import ACCEPTS_DEFLATE, Exchange, HttpStream
from swarm.net.streams.rates import Rates
from swarm.net.streams.tls import TlsStream
from swarm.net.transfer import batches, chunk_logs, forwarding, pack_deltas, slices
from swarm.net.transfer.batches import HEADER_DIGEST
from swarm.net.transfer.block_fetch import (
    HEADER_OTHERS,
    HEADER_RATE,
    HEADER_WANTED,
    STATUS_BLOCKS,
    STATUS_TURN,
)
from swarm.net.transfer.block_sender import BlockGiver, Wait, pack_if_worth
from swarm.net.transfer.hard_links import HEADER_FILE, write_place
from swarm.net.transfer.partial_downloads import Drafts
from swarm.wire.files import is_block
from swarm.wire.messages import ENCODINGS

S = TypeVar("S")
T = TypeVar("T")

STALL_TIMEOUT_S: Final = 60.0
"""A connection without a request, or a transfer without progress, for so long is given up."""
LINGER_S: Final = 5.0
"""How long the rest of a refused body is taken in and thrown away."""
ROOMY_S: Final = 1.0
ROOMY_SHARE: Final = 0.01
"""For so long after a look at the store, this share of its free room is given out without another."""
_RATE_DIGITS_MAX: Final = 15
"""Of a rate in bytes per second; a taker that claims more is not believed."""
PACKED_RATE_MAX: Final = 50_000_000
"""Bytes/s of a connection that is fast enough for blocks as they are; slower ones are worth a sample."""

_PREFIX: Final = "/objects/"
_WHOLE_OBJECT: Final = re.compile(
    rb"GET /objects/([\w.]+) HTTP/1\.1\r\nhost: swarm\r\nx-swarm-deflate: 1\r\n\r\n"
)
"""The request with which `ObjectClient` copies an object of one block."""
_COUNTERS: Final = (
    "requests",
    "gets",
    "questions",
    "bytes_in",
    "bytes_out",
    "bytes_far",
    "not_found",
    "closed",
    "bad_requests",
    "bad_ranges",
    "quota_reached",
    "conflicts",
    "garbage",
    "broken",
    "stalled",
    "store_failed",
)
_ENCODINGS: Final = {b"%d" % encoding: encoding for encoding in ENCODINGS}


class _Refused(Exception):
    def __init__(self, status: int, message: str, counter: str, *headers: tuple[bytes, bytes]) -> None:
        super().__init__(message)
        self.headers = headers
        self.status = status
        self.counter = counter


class ObjectServer:
    """Serves the object store of one node."""

    def __init__(
        self,
        store: Path,
        on_put: Callable[[ObjectName, bytes, int, int], None],
        store_bytes_max: int,
        health: Callable[[], dict[str, object]],
        answers: Mapping[str, Callable[[str], Awaitable[object]]] | None = None,
        why_closed: Callable[[], str] = str,
        drafts: Drafts | None = None,
        make_room: Callable[[int], Awaitable[bool]] | None = None,
        rates: Rates | None = None,
        free_bytes_min: int = 0,
        control: Callable[[str], Awaitable[str]] | None = None,
        on_draft: Callable[[ObjectName, bytes, int, int], None] | None = None,
        on_replica: Callable[[ObjectName], None] = lambda _: None,
        on_forwarded: forwarding.OnValue = lambda *_: None,
    ) -> None:
        """Prepare.

        Args:
            store: directory of the objects.
            on_put: gets name, digest, size in bytes and encoding of an object that was put here.
            store_bytes_max: a PUT that would make the store bigger is refused; or
                `swarm.exec.ipc.store_quota.HALF`.
            health: gives the answer to ``GET /health``, JSON values.
            why_closed: gives why other hosts get no objects now, "" when they do.
            answers: what answers ``GET /<first>/<rest>`` with JSON values, by first; gets the rest decoded.
            drafts: objects that this node is receiving, given to others as far as they have come.
            make_room: drops copies that others have until so many bytes fit; returns whether they do. None:
                nothing can be dropped.
            control: performs ``PUT /control/<word>``; returns why it refuses, "" when it is done.
            rates: how fast objects may leave and come; None for any speed.
            free_bytes_min: a PUT that would leave less of the disk free is refused.
            on_draft: in place of `on_put`, for an object that was not synced; None syncs all.
            on_replica: in place of `on_put`, for an object that another node has pushed.
            on_forwarded: likewise, for a value that another node has forwarded.
        """
        self._store: Final = store
        self._on_put: Final = on_put
        self._on_draft: Final = on_draft
        self._on_replica: Final = on_replica
        self._on_forwarded: Final = on_forwarded
        self._store_bytes_max: Final = store_bytes_max
        self._free_bytes_min: Final = free_bytes_min
        self._health: Final = health
        self._answers: Final = answers or {}
        self._control: Final = control
        self._why_closed: Final = why_closed
        self._giver: Final = BlockGiver(store, drafts or Drafts())
        self._make_room: Final = make_room
        self._rates: Final = rates or Rates()
        self.compression: Final = Compression()
        self._incoming_bytes = 0
        self._roomy_until_s, self._allowance = 0.0, 0
        self._put_count = 0
        self._counts: Final[dict[str, int]] = dict.fromkeys(_COUNTERS, 0)

    def statistics(self) -> dict[str, int]:
        """Return counts since the start."""
        return {**self._counts, **self._giver.counts}

    async def serve(self, stream: TlsStream) -> None:
        """Answer the requests of one connection until it ends."""
        rest: bytes | None = b""
        try:
            while rest is not None:
                http = HttpStream(stream, h11.SERVER)
                if rest:
                    http.connection.receive_data(rest)
                rest = await self._serve_request(Exchange(http, STALL_TIMEOUT_S, self._rates, self._counts))
        except (h11.RemoteProtocolError, h11.LocalProtocolError):
            self._counts["garbage"] += 1
        except (trio.BrokenResourceError, trio.ClosedResourceError, ConnectionLost):
            self._counts["broken"] += 1
        except trio.TooSlowError:
            self._counts["stalled"] += 1
        except OSError:  # the disk failed in the middle of an object
            self._counts["store_failed"] += 1

    async def _serve_request(self, http: Exchange) -> bytes | None:
        """Answer one request; return what has come of the next one, None when none may follow."""
        try:
            request = await http.receive_head()
        except (ConnectionLost, trio.TooSlowError):
            return None
        assert isinstance(request, h11.Request), "a server receives requests"
        self._counts["requests"] += 1
        try:
            if (request.method, request.target) == (b"PUT", forwarding.PATH.encode()):
                await self._take_forwarded(http)
            else:
                await self._answer(http, request.method, request.target.decode("ascii", "replace"))
        except _Refused as refusal:
            self._counts[refusal.counter] += 1
            close = [(b"connection", b"close"), *refusal.headers]
            await http.answer_json(refusal.status, {"message": str(refusal)}, close)
            # Closing on a body that is still coming would reset the connection, and the answer with it.
            with trio.move_on_after(LINGER_S):
                while not http.is_reusable() and await http.stream.receive_some():
                    continue
            return None
        return http.rest if http.is_reusable() else None

    async def _answer(self, http: Exchange, method: bytes, path: str) -> None:
        first, _, rest = path.removeprefix("/").partition("/")
        is_reading, listed = method in (b"GET", b"HEAD"), http.headers.get(batches.HEADER_OBJECTS, b"")
        if path == "/health" and is_reading:
            await http.answer_json(200, self._health())
        elif first in self._answers and is_reading:
            self._counts["questions"] += 1
            await http.answer_json(200, await self._answers[first](unquote(rest)))
        elif first == "control" and method == b"PUT" and self._control is not None:
            await http.answer_json(200, {"refusal": await self._control(rest)})
        elif path == batches.BATCH_PATH and method == b"GET":
            names = _parsed(batches.names_untrusted, listed)
            await self._get_batch(
                http, batches.HEADER_SIZES, partial(batches.locate_batch, self._store, names)
            )
        elif path.startswith(slices.SLICES_PATH) and method == b"GET":
            wanted = _parsed(partial(slices.request_untrusted, rest), listed)
            await self._get_batch(http, slices.HEADER_ENTRIES, partial(slices.locate, self._store, *wanted))
        elif path == batches.BATCH_PATH and method == b"PUT":
            digests = await self._put(http, _parsed(batches.announced_untrusted, listed))
            await http.answer_json(201, {"digests": digests})
        elif f"/{first}" == batches.STORE_PATH and http.is_near:
            await self._answer_near(http, method, rest, listed)
        elif first in ("packs", "chunks", "cached") and method == b"GET":
            await self._get_cached(http, first, rest)
        elif not path.startswith(_PREFIX):
            raise _Refused(404, f"there is nothing at {path[:100]}", "not_found")
        elif is_reading:
            name = original_name(_parsed(parse_object_path, rest))
            await self._get(http, object_path(name), is_head=method == b"HEAD")
        elif method == b"PUT":
            await self._put_one(http, _parsed(parse_object_path, rest))
        else:
            allow = (b"allow", b"GET, HEAD, PUT")
            raise _Refused(405, "objects are read with GET and written with PUT", "bad_requests", allow)

    async def _take_forwarded(self, http: Exchange) -> None:
        """Take values until the sender closes the connection; raises ConnectionLost then."""
        if http.rates.down.is_closed:
            raise _Refused(503, f"this node takes no objects now: {self._why_closed()}", "closed")
        await self._check_quota(forwarding.RESERVED_BYTES)
        token = trio.lowlevel.current_trio_token()

        def reserve(size: int) -> None:
            try:
                trio.from_thread.run(self._check_quota, size, trio_token=token)
            except _Refused as refusal:
                raise ConnectionLost(str(refusal)) from None

        def tell(name: ObjectName, digest: bytes, size: int, encoding: int) -> None:
            token.run_sync_soon(self._on_forwarded, name, digest, size, encoding)

        incoming = forwarding.Incoming(self._store, reserve, tell)
        await http.answer_json(200, {}, [(b"connection", b"close")])
        await incoming.receive(http)

    async def _answer_near(self, http: Exchange, method: bytes, pid: str, listed: bytes) -> None:
        if method == b"PUT":
            objects = _parsed(partial(batches.announced_untrusted, is_placed=True), listed)
            await http.answer_json(201, {"digests": await self._put(http, objects, None, _parsed(int, pid))})
        else:
            await http.answer_json(200, str(self._store.absolute()))

    def _begin_get(self, http: Exchange) -> None:
        self._counts["gets"] += 1
        if not http.is_near and (refusal := self._why_closed()):
            raise _Refused(503, f"the owner of this node lets it send no objects now: {refusal}", "closed")

    async def _get_cached(self, http: Exchange, kind: str, name: str) -> None:
        if kind == "cached":
            if not ENTRY_NAME.fullmatch(name):
                raise _Refused(404, f"{name[:100]} is no entry of the cache", "not_found")
            await self._get(http, f"{CACHE_FOLDER}/{name}", is_head=False)
            return
        self._begin_get(http)
        if kind == "chunks":
            data, name = await chunk_logs.part_of_log(self._store, name), ""
        else:
            if name.isdigit():
                name = await trio.to_thread.run_sync(pack_deltas.base_for, self._store, _parsed(int, name))
            else:
                name = object_path(_parsed(parse_object_path, name))
            data = await trio.to_thread.run_sync(pack_deltas.index_at, self._store / name) if name else b""
        await http.answer(200, [(pack_deltas.HEADER_BASE, name.encode())], [Span(data, 0, len(data))])

    async def _get_batch(
        self, http: Exchange, header: bytes, locate: Callable[[], tuple[bytes, list[Span]]]
    ) -> None:
        self._begin_get(http)
        listed, spans = await trio.to_thread.run_sync(locate)
        await http.answer(200, [(header, listed)], spans, compression=self.compression)

    async def _get(self, http: Exchange, file_name: str, *, is_head: bool) -> None:
        self._begin_get(http)
        missing = _Refused(404, f"this node does not hold the object {file_name}", "not_found")
        if HEADER_WANTED in http.headers and not is_head:
            try:
                return await self._give_block(http, file_name)
            except FileNotFoundError:
                raise missing from None
            except ValueError as error:
                raise _Refused(416, str(error), "bad_ranges") from None
        try:
            file = open_in_store(self._store / file_name)
        except OSError:
            raise missing from None
        with contextlib.ExitStack() as files:
            files.enter_context(file)
            size = os.fstat(file.fileno()).st_size
            headers = [(b"content-type", b"application/octet-stream"), (b"accept-ranges", b"bytes")]
            if is_head and http.is_near:
                headers.append((HEADER_FILE, write_place(self._store / file_name)))
            if wanted := http.headers.get(HEADER_DIGEST):
                path = str(self._store / file_name)
                digest = await trio.to_thread.run_sync(
                    slices.digest_of_object, path, file.fileno(), _from_hex(wanted)
                )
                if digest.hex().encode() != wanted:
                    raise missing
                headers.append((HEADER_DIGEST, wanted))
            # RFC 9110: ranges are for GET only, and no If-Range can match, since objects have no validators.
            asked = b"" if is_head or b"if-range" in http.headers else http.headers.get(b"range", b"")
            try:
                found = parse_range(asked, size)
            except ValueError as error:
                whole = (b"content-range", b"bytes */%d" % size)
                raise _Refused(416, f"{error} of {size} bytes", "bad_ranges", whole) from None
            start, end = found or (0, size)
            if found:
                headers.append((b"content-range", b"bytes %d-%d/%d" % (start, end - 1, size)))
            spans = [Span(file.fileno(), start, end - start)]
            compression = None if is_head else self.compression
            further = partial(self._next_answer, http, files) if ACCEPTS_DEFLATE[0] in http.headers else tuple
            return await http.answer(206 if found else 200, headers, spans, None, compression, further)

    def _next_answer(self, http: Exchange, files: contextlib.ExitStack) -> Sequence[Span]:
        """Return the head and the body for a request that follows at once; blocks, for the sending thread.

        What is not simply a whole object as it is stays in `Exchange.rest`, for :meth:`serve`.
        """
        files.close()  # an open file cannot become a spare
        if http.rest or not http.is_reusable():
            return ()
        http.rest = read_next_request(http.stream)
        asked = _WHOLE_OBJECT.fullmatch(http.rest)
        if asked is None or (not http.is_near and self._why_closed()):
            return ()
        try:
            name = original_name(parse_object_path(asked[1].decode()))
            descriptor = files.enter_context(open_in_store(self._store / object_path(name))).fileno()
        except (OSError, ValueError):
            return ()
        size = os.fstat(descriptor).st_size
        if not http.is_near and self.compression.may_want(size):
            return ()
        http.rest = b""
        self._counts["requests"] += 1
        self._counts["gets"] += 1
        head = b"HTTP/1.1 200 \r\ncontent-length: %d\r\n\r\n" % size
        return [Span(head, 0, len(head)), Span(descriptor, 0, size)]

    async def _give_block(self, http: Exchange, file_name: str) -> None:
        """Give one block of those that are wanted, or say that there is none at present."""
        role, identity = peer_identity(http.stream.tls)
        taker = identity if role == ROLE_NODE else b""
        rate = http.headers.get(HEADER_RATE, b"")
        rate_bytes_s = int(rate) if rate.isdigit() and len(rate) <= _RATE_DIGITS_MAX else 0
        run_rate = rate_bytes_s if rate_bytes_s >= PACKED_RATE_MAX and not http.rates.up.bytes_s else 0
        async with self._giver.give(file_name, http.headers[HEADER_WANTED], taker, run_rate) as gift:
            named = b",".join([node.hex().encode() for node in self._giver.others(file_name, taker)])
            headers = [(HEADER_OTHERS, named)] if named else []
            if isinstance(gift, Wait):
                message = "no block that you lack can be had here at present; ask again"
                status = STATUS_TURN if gift is Wait.TURN else STATUS_BLOCKS
                await http.answer_json(status, {"message": message}, headers)
                return
            start, end = gift.start, gift.end
            headers.append((b"content-range", b"bytes %d-%d/%d" % (start, end - 1, gift.size)))
            span = Span(gift.file.fileno(), start, end - start)
            if 0 < rate_bytes_s < PACKED_RATE_MAX:
                if packed := await trio.to_thread.run_sync(
                    pack_if_worth, gift.file, start, end, rate_bytes_s
                ):
                    self._giver.counts["packed"] += 1
                    headers.append((b"content-encoding", b"deflate"))
                    span = Span(packed, 0, len(packed))
            await http.answer(206, headers, [span], partial(self._giver.note_silence, gift))

    async def _put_one(self, http: Exchange, name: ObjectName) -> None:
        encoding = _ENCODINGS.get(http.headers.get(b"x-swarm-encoding", b""))
        if encoding is None:
            raise _Refused(400, "a PUT needs the header X-Swarm-Encoding: 0, 1, 2 or 3", "bad_requests")
        if http.size is None:
            raise _Refused(411, "a PUT needs a Content-Length", "bad_requests")
        described = http.headers.get(pack_deltas.HEADER_DELTA)
        delta = _parsed(pack_deltas.delta_untrusted, described) if described else None
        size = delta.size if delta else http.size
        (digest,) = await self._put(http, [batches.Announced(name, size, encoding)], delta)
        await http.answer_json(201, {"digest": digest, "size": size})

    async def _put(
        self,
        http: Exchange,
        objects: list[batches.Announced],
        delta: pack_deltas.Delta | None = None,
        pid: int = 0,
    ) -> list[str]:
        """Bring objects from the body, or from process `pid`, onto the disk; return hex digests."""
        if http.rates.down.is_closed:
            raise _Refused(503, f"this node takes no objects now: {self._why_closed()}", "closed")
        sizes = [item.size for item in objects]
        size = sum(sizes)
        if not pid and http.size != (length := delta.new_bytes() if delta else size):
            raise _Refused(400, f"the Content-Length of this batch has to be {length}", "bad_requests")
        await self._check_quota(size)
        self._put_count += 1
        # Another node pushes a replica, and the leader tells this one to look for it.
        replica = http.headers.get(b"x-swarm-replica")
        is_repair = replica is not None and len(objects) == 1 and is_block(objects[0].name[0])
        on_draft = self._on_draft if batches.HEADER_DRAFT in http.headers else None
        paths = [self._store / object_path(item.name) for item in objects]
        like = _from_hex(replica or http.headers.get(HEADER_DIGEST, b""))
        files = [IncomingObject(path, self._put_count, is_repair, like) for path in paths]
        self._incoming_bytes += size
        try:
            self._store.mkdir(parents=True, exist_ok=True)
            if delta:
                await http.receive_body((new := bytearray()).extend, length)
                await trio.to_thread.run_sync(delta.apply, self._store, new, files[0].write)
            elif pid:
                for item, file in zip(objects, files, strict=True):
                    file.adopt(pid, item.size, item.digest)
            else:
                await http.receive_body(batches.cutter(sizes, lambda at, piece: files[at].write(piece)), size)
            digests = [file.digest().hex() for file in files]
            if replica not in (None, digests[0].encode()) or (delta and delta.digest != digests[0]):
                raise _Refused(422, f"the object has the digest {digests[0]}", "bad_requests")
            await http.wait_for_disk(lambda: batches.keep_together(self._store, files, on_draft is not None))
        except ObjectConflict as error:
            raise _Refused(409, str(error), "conflicts") from None
        except OSError as error:
            message = f"the store cannot be written: {error.strerror}"
            raise _Refused(507 if is_disk_full(error) else 500, message, "quota_reached") from None
        finally:
            self._incoming_bytes -= size
            for file in files:
                file.abandon()
        for item, file in zip(objects, files, strict=True):
            if replica is None:
                (on_draft or self._on_put)(item.name, file.digest(), item.size, item.encoding)
            else:
                self._on_replica(item.name)
        return digests

    async def _check_quota(self, size: int) -> None:
        """Refuse what does not fit; PUTs under way count in full, and what they wrote a second time."""
        if trio.current_time() < self._roomy_until_s and size <= self._allowance:
            self._allowance -= size  # a look at every file for each of many PUTs would be quadratic
            return
        free = await trio.to_thread.run_sync(self._free_bytes) - self._incoming_bytes
        self._roomy_until_s, self._allowance = trio.current_time() + ROOMY_S, int(ROOMY_SHARE * (free - size))
        if size > free and (
            self._make_room is None or not await self._make_room(size + self._incoming_bytes)
        ):
            message = f"the object has {size} bytes and the store room for {max(free, 0)}"
            raise _Refused(507, message, "quota_reached")

    def _free_bytes(self) -> int:
        used = store_size(self._store)
        return (
            bound_of(self._store, self._store_bytes_max, used, self._free_bytes_min)
            - used
            - cache_size(self._store)
        )


def _from_hex(header: bytes) -> bytes:
    return _parsed(binascii.unhexlify, header)


def _parsed(parse: Callable[[S], T], text: S) -> T:
    """Return what a part of a request says, or refuse the request."""
    try:
        return parse(text)
    except ValueError as error:
        raise _Refused(400, str(error)[:200], "bad_requests") from None
