"""The objects of a node over HTTP/1.1, for nodes and clients of the mesh.

``GET`` and ``HEAD /objects/<job>.<task>.<output>``, with one range, or with ``X-Swarm-Wanted`` for one of
several blocks (`swarm.net.transfer.block_sender`); ``PUT`` of the same with a length and ``X-Swarm-Encoding:
0|1|2|3``; ``GET /health``; and ``GET`` of what the daemon answers, such as ``/services/<name>``. Answers that
are no object are JSON, refusals with a "message". Files are read and written in worker threads, a piece at a
time. Objects of medium size also travel together (`swarm.net.transfer.batches`), and so do slices of
indexed objects (`swarm.net.transfer.slices`).
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, cast
from urllib.parse import unquote

import h11
import trio

from swarm.core.errors import ConnectionLost
from swarm.core.ids import ObjectName, object_path, original_name, parse_object_path
from swarm.exec.ipc.store_quota import bound_of, store_size
from swarm.net.object_files import IncomingObject, ObjectConflict, is_disk_full, open_in_store, parse_range
from swarm.net.security.keys import ROLE_NODE, peer_identity
from swarm.net.streams.bulk import FilePiece
from swarm.net.streams.http_stream import HttpStream, is_same_host, limit_on, note_bytes
from swarm.net.streams.rates import Pace, RateLimit, Rates
from swarm.net.streams.tls import TlsStream
from swarm.net.transfer import batches, local_batches, slices
from swarm.net.transfer.block_fetch import (
    HEADER_OTHERS,
    HEADER_RATE,
    HEADER_WANTED,
    STATUS_BLOCKS,
    STATUS_TURN,
)
from swarm.net.transfer.block_sender import BlockGiver, Gift, Wait, pack_if_worth
from swarm.net.transfer.hard_links import HEADER_FILE, write_place
from swarm.net.transfer.partial_downloads import Drafts
from swarm.wire.messages import ENCODINGS

IDLE_TIMEOUT_S: Final = 60.0
"""A connection without a request for so long is closed."""
STALL_TIMEOUT_S: Final = 60.0
"""A transfer without progress for so long is given up."""
SIGN_OF_LIFE_S: Final = 5.0
"""How often who gives an object hears that it is still being taken in, while the owner's limit slows that."""
LINGER_S: Final = 5.0
"""How long the rest of a refused body is taken in and thrown away."""
WRITE_SIZE: Final = 1024 * 1024
"""Bytes of a PUT gathered before they go to the disk."""
ROOMY_S: Final = 1.0
ROOMY_SHARE: Final = 0.01
"""For so long after a look at the store, this share of its free room is given out without another."""
_RATE_DIGITS_MAX: Final = 15
"""Of a rate in bytes per second; a taker that claims more is not believed."""
PACKED_RATE_MAX: Final = 50_000_000
"""Bytes/s of a connection that is fast enough for blocks as they are; slower ones are worth a sample."""

_PREFIX: Final = "/objects/"
_COUNTERS: Final = (
    "requests",
    "gets",
    "puts",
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
            rates: how fast objects may leave and come; None for any speed.
            free_bytes_min: a PUT that would leave less of the disk free is refused.
        """
        self._store: Final = store
        self._on_put: Final = on_put
        self._store_bytes_max: Final = store_bytes_max
        self._free_bytes_min: Final = free_bytes_min
        self._health: Final = health
        self._answers: Final = answers or {}
        self._why_closed: Final = why_closed
        self._giver: Final = BlockGiver(store, drafts or Drafts())
        self._make_room: Final = make_room
        self._rates: Final = rates or Rates()
        self._incoming_bytes = 0
        self._roomy_until_s, self._allowance = 0.0, 0
        self._put_count = 0
        self._counts: Final[dict[str, int]] = dict.fromkeys(_COUNTERS, 0)

    def statistics(self) -> dict[str, int]:
        """Return counts since the start."""
        return {**self._counts, **self._giver.counts}

    async def serve(self, stream: TlsStream) -> None:
        """Answer the requests of one connection until it ends."""
        http = HttpStream(stream, h11.SERVER)
        try:
            while await self._serve_request(http):
                http.connection.start_next_cycle()
        except (h11.RemoteProtocolError, h11.LocalProtocolError):
            self._counts["garbage"] += 1
        except (trio.BrokenResourceError, trio.ClosedResourceError, ConnectionLost):
            self._counts["broken"] += 1
        except trio.TooSlowError:
            self._counts["stalled"] += 1
        except OSError:  # the disk failed in the middle of an object
            self._counts["store_failed"] += 1

    async def _serve_request(self, http: HttpStream) -> bool:
        """Answer one request; return whether another may follow."""
        with trio.move_on_after(IDLE_TIMEOUT_S) as waiting:
            event = await http.next_event()
        if waiting.cancelled_caught or not isinstance(event, h11.Request):
            return False
        self._counts["requests"] += 1
        is_head = event.method == b"HEAD"
        try:
            await self._answer(http, event, is_head=is_head)
        except _Refused as refusal:
            self._counts[refusal.counter] += 1
            close = [(b"connection", b"close"), *refusal.headers]
            answer = {"message": str(refusal)}
            with trio.fail_after(STALL_TIMEOUT_S):
                await http.answer_json(refusal.status, answer, close, is_head=is_head)
            # Closing on a body that is still coming would reset the connection, and the answer with it.
            with trio.move_on_after(LINGER_S):
                while isinstance(await http.next_event(), h11.Data):
                    continue
            return False
        if http.connection.their_state is h11.SEND_BODY:  # else it is over, or must be
            with trio.fail_after(STALL_TIMEOUT_S):
                await http.next_event()
        return http.connection.states == {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}

    async def _answer(self, http: HttpStream, request: h11.Request, *, is_head: bool) -> None:
        path = request.target.decode("ascii", "replace")
        if path == "/health" and request.method in (b"GET", b"HEAD"):
            await http.answer_json(200, self._health(), is_head=is_head)
            return
        first, _, rest = path.removeprefix("/").partition("/")
        if first in self._answers and request.method in (b"GET", b"HEAD"):
            self._counts["questions"] += 1
            await http.answer_json(200, await self._answers[first](unquote(rest)), is_head=is_head)
            return
        batched = {b"GET": self._get_batch, b"PUT": self._put_batch, b"HEAD": self._tell_store}
        if path == batches.BATCH_PATH and request.method in batched:
            await batched[request.method](http, dict(request.headers))
            return
        if path.startswith(slices.SLICES_PATH) and request.method == b"GET":
            await self._get_slices(http, rest, dict(request.headers))
            return
        if not path.startswith(_PREFIX):
            raise _Refused(404, f"there is nothing at {path[:100]}", "not_found")
        try:
            name = parse_object_path(path.removeprefix(_PREFIX))
        except ValueError as error:
            raise _Refused(400, str(error)[:200], "bad_requests") from None
        if request.method in (b"GET", b"HEAD"):
            await self._get(http, request, object_path(original_name(name)), is_head=is_head)
        elif request.method == b"PUT":
            await self._put(http, request, name, path.removeprefix(_PREFIX).lower())
        else:
            allow = (b"allow", b"GET, HEAD, PUT")
            raise _Refused(405, "objects are read with GET and written with PUT", "bad_requests", allow)

    async def _get(self, http: HttpStream, request: h11.Request, file_name: str, *, is_head: bool) -> None:
        self._counts["gets"] += 1
        self._check_open(http)
        wanted = dict(request.headers).get(HEADER_WANTED)
        if wanted is not None and not is_head:
            await self._give_block(http, request, file_name, wanted)
            return
        try:
            file, size = await trio.to_thread.run_sync(_open, self._store / file_name)
        except OSError:
            raise _Refused(404, f"this node does not hold the object {file_name}", "not_found") from None
        try:
            await self._send_file(http, request, file, size, is_head=is_head)
        finally:
            file.close()

    def _check_open(self, http: HttpStream) -> None:
        refusal = self._why_closed()
        if refusal and not is_same_host(http.stream):
            raise _Refused(503, f"the owner of this node lets it send no objects now: {refusal}", "closed")

    async def _get_batch(self, http: HttpStream, headers: dict[bytes, bytes]) -> None:
        self._counts["gets"] += 1
        self._check_open(http)
        try:
            names = batches.names_untrusted(headers.get(batches.HEADER_OBJECTS, b""))
        except ValueError as error:
            raise _Refused(400, str(error)[:200], "bad_requests") from None
        sizes, body = await trio.to_thread.run_sync(batches.read_batch, self._store, names)
        size = sum(map(len, body))
        told = [(batches.HEADER_SIZES, sizes), (b"content-length", b"%d" % size)]
        piece = FilePiece(body, 0, size, STALL_TIMEOUT_S, limit_on(http.stream, self._rates.up))
        await self._send_range(http, h11.Response(status_code=200, headers=told), piece)

    async def _get_slices(self, http: HttpStream, number: str, headers: dict[bytes, bytes]) -> None:
        self._counts["gets"] += 1
        self._check_open(http)
        try:
            position, wanted = slices.request_untrusted(number, headers.get(batches.HEADER_OBJECTS, b""))
        except ValueError as error:
            raise _Refused(400, str(error)[:200], "bad_requests") from None
        pace = Pace(limit_on(http.stream, self._rates.up))

        async def send(chunk: bytes) -> None:
            await http.send_body(chunk, pace, STALL_TIMEOUT_S)
            note_bytes(self._counts, "bytes_out", len(chunk), http.stream)

        with trio.fail_after(STALL_TIMEOUT_S):
            await http.send(h11.Response(status_code=200, headers=[]))
        await slices.read_slices(self._store, wanted, position, send)
        with trio.fail_after(STALL_TIMEOUT_S):
            await http.send(h11.EndOfMessage())

    async def _put_batch(self, http: HttpStream, headers: dict[bytes, bytes]) -> None:
        self._counts["puts"] += 1
        limit = limit_on(http.stream, self._rates.down)
        if limit.bytes_s:  # the sender would hear nothing for too long, and batches gain nothing then
            raise _Refused(404, "this node takes objects one by one at present", "not_found")
        try:
            objects = batches.announced_untrusted(headers.get(batches.HEADER_OBJECTS, b""))
        except ValueError as error:
            raise _Refused(400, str(error)[:200], "bad_requests") from None
        is_local = local_batches.HEADER_DRAFTS in headers
        size = sum([item.size for item in objects])
        length = 0 if is_local else size
        if headers.get(b"content-length") != b"%d" % length:
            raise _Refused(400, f"the Content-Length of this batch has to be {length}", "bad_requests")
        await self._check_quota(size)
        with self._taking_in(size):
            if is_local:
                digests = await self._adopt_batch(http, objects, headers)
            else:
                digests = await self._receive_batch(http, objects, limit)
        for item, digest in zip(objects, digests, strict=True):
            self._on_put(item.name, digest, item.size, item.encoding)
        await http.answer_json(201, {"digests": [digest.hex() for digest in digests]})

    async def _receive_batch(
        self, http: HttpStream, objects: list[batches.Announced], limit: RateLimit
    ) -> list[bytes]:
        self._put_count += 1
        self._store.mkdir(parents=True, exist_ok=True)
        incoming = batches.IncomingBatch(self._store, objects, self._put_count)
        sizes = [item.size for item in objects]
        try:
            await http.receive_body(sum(sizes), batches.cutter(sizes, incoming.write), STALL_TIMEOUT_S, limit)
            note_bytes(self._counts, "bytes_in", sum(sizes), http.stream)
            return await incoming.finish()
        finally:
            incoming.abandon()

    async def _adopt_batch(
        self, http: HttpStream, objects: list[batches.Announced], headers: dict[bytes, bytes]
    ) -> list[bytes]:
        if not is_same_host(http.stream):
            raise _Refused(400, "only a client of this host can bring drafts", "bad_requests")
        try:
            process = int(headers[local_batches.HEADER_DRAFTS])
            listed = headers.get(local_batches.HEADER_DIGESTS, b"")
            digests = local_batches.digests_untrusted(listed, len(objects))
        except ValueError as error:
            raise _Refused(400, str(error)[:200], "bad_requests") from None
        await trio.to_thread.run_sync(local_batches.adopt_drafts, self._store, objects, digests, process)
        return digests

    async def _tell_store(self, http: HttpStream, _headers: dict[bytes, bytes]) -> None:
        told = [(local_batches.HEADER_STORE, write_place(self._store))] if is_same_host(http.stream) else []
        await http.answer_json(200, {}, told, is_head=True)

    async def _send_file(
        self, http: HttpStream, request: h11.Request, file: BinaryIO, size: int, *, is_head: bool
    ) -> None:
        start, end, status = 0, size, 200
        headers = [(b"content-type", b"application/octet-stream"), (b"accept-ranges", b"bytes")]
        asked = dict(request.headers)
        wanted = asked.get(b"range")
        # RFC 9110: ranges are for GET only, and no If-Range can match, since objects have no validators.
        if wanted is not None and not is_head and b"if-range" not in asked:
            try:
                found = parse_range(wanted, size)
            except ValueError as error:
                whole = (b"content-range", b"bytes */%d" % size)
                raise _Refused(416, f"{error} of {size} bytes", "bad_ranges", whole) from None
            if found is not None:
                start, end = found
                status = 206
                headers.append((b"content-range", b"bytes %d-%d/%d" % (start, end - 1, size)))
        headers.append((b"content-length", b"%d" % (end - start)))
        if is_head and is_same_host(http.stream):
            headers.append((HEADER_FILE, write_place(Path(file.name))))
        response = h11.Response(status_code=status, headers=headers)
        if is_head:
            with trio.fail_after(STALL_TIMEOUT_S):
                await http.send(response)
                await http.send(h11.EndOfMessage())
        else:
            limit = limit_on(http.stream, self._rates.up)
            piece = FilePiece(file.fileno(), start, end - start, STALL_TIMEOUT_S, limit)
            await self._send_range(http, response, piece)

    async def _send_range(self, http: HttpStream, response: h11.Response, piece: FilePiece) -> None:
        with trio.fail_after(STALL_TIMEOUT_S):
            await http.send(response)
        if len(piece):
            await http.send(h11.Data(data=cast(bytes, piece)))
            note_bytes(self._counts, "bytes_out", len(piece), http.stream)
        with trio.fail_after(STALL_TIMEOUT_S):
            await http.send(h11.EndOfMessage())

    async def _give_block(
        self, http: HttpStream, request: h11.Request, file_name: str, wanted: bytes
    ) -> None:
        """Give one block of those that are wanted, or say that there is none at present."""
        role, identity = peer_identity(http.stream.tls)
        taker = identity if role == ROLE_NODE else b""
        rate = dict(request.headers).get(HEADER_RATE, b"")
        rate_bytes_s = int(rate) if rate.isdigit() and len(rate) <= _RATE_DIGITS_MAX else 0
        is_fast = rate_bytes_s >= PACKED_RATE_MAX and not limit_on(http.stream, self._rates.up).bytes_s
        run_rate = rate_bytes_s if is_fast else 0
        try:
            async with self._giver.give(file_name, wanted, taker, run_rate) as gift:
                named = b",".join([node.hex().encode() for node in self._giver.others(file_name, taker)])
                others = [(HEADER_OTHERS, named)] if named else []
                if isinstance(gift, Wait):
                    status = STATUS_TURN if gift is Wait.TURN else STATUS_BLOCKS
                    message = "no block that you lack can be had here at present; ask again"
                    with trio.fail_after(STALL_TIMEOUT_S):
                        await http.answer_json(status, {"message": message}, others)
                else:
                    await self._send_gift(http, gift, others, rate_bytes_s)
        except FileNotFoundError:
            message = f"this node does not hold the object {file_name}"
            raise _Refused(404, message, "not_found") from None
        except ValueError as error:
            raise _Refused(416, str(error), "bad_ranges") from None

    async def _send_gift(
        self, http: HttpStream, gift: Gift, others: list[tuple[bytes, bytes]], rate_bytes_s: int
    ) -> None:
        start, end = gift.start, gift.end
        headers = [(b"content-range", b"bytes %d-%d/%d" % (start, end - 1, gift.size)), *others]
        limit = limit_on(http.stream, self._rates.up)
        packed: bytes | None = None
        if 0 < rate_bytes_s < PACKED_RATE_MAX:
            packed = await trio.to_thread.run_sync(pack_if_worth, gift.file, start, end, rate_bytes_s)
        if packed is not None:
            self._giver.counts["packed"] += 1
            headers += [(b"content-encoding", b"deflate"), (b"content-length", b"%d" % len(packed))]
            with trio.fail_after(STALL_TIMEOUT_S):
                await http.send(h11.Response(status_code=206, headers=headers))
            await http.send_body(packed, Pace(limit), STALL_TIMEOUT_S)
            with trio.fail_after(STALL_TIMEOUT_S):
                await http.send(h11.EndOfMessage())
            note_bytes(self._counts, "bytes_out", len(packed), http.stream)
            return
        headers.append((b"content-length", b"%d" % (end - start)))
        response = h11.Response(status_code=206, headers=headers)
        note_silence = partial(self._giver.note_silence, gift)
        piece = FilePiece(gift.file.fileno(), start, end - start, STALL_TIMEOUT_S, limit, note_silence)
        await self._send_range(http, response, piece)

    async def _put(self, http: HttpStream, request: h11.Request, name: ObjectName, file_name: str) -> None:
        self._counts["puts"] += 1
        headers = dict(request.headers)
        encoding = _ENCODINGS.get(headers.get(b"x-swarm-encoding", b""))
        if encoding is None:
            raise _Refused(400, "a PUT needs the header X-Swarm-Encoding: 0, 1, 2 or 3", "bad_requests")
        length = headers.get(b"content-length", b"")
        if not length:
            raise _Refused(411, "a PUT needs a Content-Length", "bad_requests")
        size = int(length)  # h11 has checked that it is a number
        await self._check_quota(size)
        with self._taking_in(size):
            digest = await self._receive_file(http, self._store / file_name, size)
        expected = headers.get(b"x-swarm-replica")
        if expected is None:  # else another node pushes it, and the leader tells this one to look for it
            self._on_put(name, digest, size, encoding)
        elif expected != digest.hex().encode():
            (self._store / file_name).unlink(missing_ok=True)
            raise _Refused(422, f"the object has the digest {digest.hex()}", "bad_requests")
        await http.answer_json(201, {"digest": digest.hex(), "size": size})

    @contextlib.contextmanager
    def _taking_in(self, size: int) -> Iterator[None]:
        """Count bytes as under way, and refuse the request if the store does not take them."""
        self._incoming_bytes += size
        try:
            yield
        except ObjectConflict as error:
            raise _Refused(409, str(error), "conflicts") from None
        except OSError as error:
            status = 507 if is_disk_full(error) else 500
            raise _Refused(
                status, f"the store cannot be written: {error.strerror}", "quota_reached"
            ) from None
        finally:
            self._incoming_bytes -= size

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
        return bound_of(self._store, self._store_bytes_max, used, self._free_bytes_min) - used

    async def _receive_file(self, http: HttpStream, path: Path, size: int) -> bytes:
        """Write the body of a PUT; return its digest."""
        self._put_count += 1
        self._store.mkdir(parents=True, exist_ok=True)
        incoming = IncomingObject(path, self._put_count)
        pace = Pace(limit_on(http.stream, self._rates.down))
        told_at = trio.current_time()
        try:
            gathered: list[bytes] = []
            gathered_bytes = received = 0
            while received < size:
                with trio.fail_after(STALL_TIMEOUT_S):
                    event = await http.next_event()
                if not isinstance(event, h11.Data):
                    break
                gathered.append(bytes(event.data))
                gathered_bytes += len(event.data)
                received += len(event.data)
                pace.note(len(event.data))
                if pace.is_held(0):
                    await pace.wait(0)
                    if trio.current_time() - told_at > SIGN_OF_LIFE_S:
                        told_at = trio.current_time()
                        await http.send(h11.InformationalResponse(status_code=102, headers=[]))
                if gathered_bytes >= WRITE_SIZE or received == size:
                    await trio.to_thread.run_sync(incoming.write, b"".join(gathered))
                    note_bytes(self._counts, "bytes_in", gathered_bytes, http.stream)
                    gathered, gathered_bytes = [], 0
            if received != size:  # sent in chunks, which need not add up
                raise _Refused(400, f"the object has {received} bytes, not {size}", "bad_requests")
            digest = incoming.digest()
            await trio.to_thread.run_sync(incoming.finish)
        except BaseException:
            incoming.abandon()
            raise
        return digest


def _open(path: Path) -> tuple[BinaryIO, int]:
    """Return an object's file and its size in bytes."""
    file = open_in_store(path)
    return file, os.fstat(file.fileno()).st_size
