"""HTTP/1.1 on a TLS stream: h11 does the protocol, this moves its bytes.

Between nodes and clients every body has a Content-Length. So h11 handles only the heads of an `Exchange`, and
bodies pass it by, uncopied and in worker threads (`swarm.net.streams.bulk`). A body may be compressed as a
whole if the other side has named `ACCEPTS_DEFLATE` in its request, or is known to read that. Its head then
has the plain size in `HEADER_PLAIN_SIZE`.
"""

from __future__ import annotations

import contextlib
import json
import time
import zlib
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final, TypeAlias, final

import h11
import trio

from swarm.core.errors import ConnectionLost
from swarm.net.streams import bulk
from swarm.net.streams.bulk import PIECE_SIZE, Further, Sink, Span, SpanReader
from swarm.net.streams.compression import (
    CREDIT_BYTES,
    MEASURED_BYTES_MIN,
    SAMPLE_SIZE,
    Compression,
    deflate,
)
from swarm.net.streams.rates import Rates
from swarm.net.streams.tls import TlsStream, is_same_host

HEADER_SIZE_MAX: Final = 16 * 1024
SEND_SIZE: Final = 256 * 1024
"""Bytes of a body that are sent at once; a connection that takes too long for them has stalled."""
SIGN_OF_LIFE_S: Final = 5.0
"""How often the sender of an object hears that it is still being stored, if a limit or a disk is slow."""
_SIGNS_MAX: Final = 24
"""While a disk works. An SD card writes a board's whole cache in that time; a slower disk is stuck."""
HEADER_PLAIN_SIZE: Final = b"x-swarm-plain-size"
ACCEPTS_DEFLATE: Final = (b"x-swarm-deflate", b"1")

Headers: TypeAlias = Sequence[tuple[bytes, bytes]]
Head: TypeAlias = h11.Request | h11.Response | h11.InformationalResponse


class HttpStream:
    """One HTTP connection, on either side."""

    def __init__(self, stream: TlsStream, role: type[h11.CLIENT] | type[h11.SERVER]) -> None:
        self.stream: Final = stream
        self.connection: Final = h11.Connection(role, max_incomplete_event_size=HEADER_SIZE_MAX)

    async def next_event(self) -> h11.Event | type[h11.NEED_DATA] | type[h11.PAUSED]:
        """Return the next event of the peer; never `h11.NEED_DATA`.

        Raises:
            h11.RemoteProtocolError: the peer does not speak HTTP/1.1.
            trio.BrokenResourceError: the connection broke.
        """
        while (event := self.parsed_event()) is h11.NEED_DATA:
            if self.connection.they_are_waiting_for_100_continue:
                await self.send(h11.InformationalResponse(status_code=100, headers=[]))
            self.connection.receive_data(await self.stream.receive_some())
        return event

    def parsed_event(self) -> h11.Event | type[h11.NEED_DATA] | type[h11.PAUSED]:
        """Return the next event among the bytes that h11 has; raises h11.RemoteProtocolError."""
        try:
            return self.connection.next_event()
        except ValueError as error:  # h11 before 0.15 reads a Content-Length of any number of digits
            raise h11.RemoteProtocolError(str(error)) from None

    async def send(self, event: h11.Event) -> None:
        """Send an event; bodies go out uncopied."""
        for part in self.connection.send_with_data_passthrough(event) or []:
            if part:
                await self.stream.send_all(part)


@final
class Exchange:
    """One request and its response, on either side.

    Its methods raise ConnectionLost, trio.BrokenResourceError, trio.TooSlowError or h11.ProtocolError.

    Args:
        http: a connection on which h11 has seen no message yet.
        stall_s: how long nothing may move.
        rates: how fast bodies may move between hosts.
        counts: gets the bytes of objects, under "bytes_in" or "bytes_out", and between hosts "bytes_far".

    Attributes:
        status: of the response that has come.
        headers: of the message that has come.
        size: of its body, bytes before any compression; None when it has no Content-Length.
        rest: what has been received behind all that was read.
    """

    def __init__(self, http: HttpStream, stall_s: float, rates: Rates, counts: dict[str, int]) -> None:
        self.stream: Final = http.stream
        self.is_near: Final = is_same_host(http.stream)
        self.rates: Final = Rates() if self.is_near else rates
        self._http = http
        self._stall_s = stall_s
        self._counts = counts
        self.status = 0
        self.headers: dict[bytes, bytes] = {}
        self.size: int | None = None
        self.rest = b""
        self._unread = 0
        self._is_head = self._is_last = self._is_deflated = False
        self._compression: Compression | None = None
        self._told_at = trio.current_time()

    def is_reusable(self) -> bool:
        """Return whether another request may follow on the connection."""
        return not self._unread and not self._is_last

    async def receive_head(self, wait_s: float = 0.0) -> Head:
        """Return the next head, which may take `wait_s` longer than other things."""
        with trio.fail_after(self._stall_s + wait_s):
            return self._note_head(await self._http.next_event())

    async def receive_object(self, write: Sink, size: int) -> None:
        """Receive the head of an answer and, if that is 200 with `size` bytes, its body; in one thread.

        Raises what `write` does, too.
        """
        inflater = _Inflater(write, size)
        taken = 0

        def take_head(data: bytes) -> tuple[bytes, int] | None:
            nonlocal taken
            self._http.connection.receive_data(data)
            if (event := self._http.parsed_event()) is h11.NEED_DATA:
                return None
            self._note_head(event)
            taken = self._unread if (self.status, self.size) == (200, size) else 0
            first, self.rest = self.rest[:taken], self.rest[taken:]
            return first, taken

        def take(piece: memoryview) -> None:
            (inflater.write if self._is_deflated else write)(piece)

        await bulk.receive(self.stream, take_head, size, take, self._stall_s, self.rates.down)
        self._unread -= taken
        self._count("bytes_in", taken)
        if taken and self._is_deflated:
            inflater.finish()

    def _note_head(self, head: object) -> Head:
        if not isinstance(head, (h11.Request, h11.Response, h11.InformationalResponse)):
            raise ConnectionLost("the node gave no answer")
        if isinstance(head, h11.Request):
            self._is_head = head.method == b"HEAD"
        else:
            self.status = head.status_code
        self.headers, self.rest = dict(head.headers), self._http.connection.trailing_data[0]
        is_chunked = b"transfer-encoding" in self.headers
        length = None if is_chunked else self.headers.get(b"content-length")
        self.size = None if length is None else int(length)  # h11 has checked that it is a number
        self._unread = 0 if self._is_head and self.status else self.size or 0
        self._is_deflated = HEADER_PLAIN_SIZE in self.headers
        if self._is_deflated:
            plain = self.headers[HEADER_PLAIN_SIZE]
            if not (plain.isdigit() and len(plain) < 20 and self._unread < int(plain) <= CREDIT_BYTES):
                raise h11.RemoteProtocolError("the plain size of a compressed body is wrong")
            self.size = int(plain)
        is_closing = self.headers.get(b"connection", b"").lower() == b"close" or head.http_version != b"1.1"
        self._is_last = self._is_last or is_chunked or is_closing
        return head

    async def send_head(self, head: h11.Request | h11.Response, short_body: bytes = b"") -> None:
        """Send a head, and a body that is no object."""
        self._is_head = self._is_head or (isinstance(head, h11.Request) and head.method == b"HEAD")
        await trio.lowlevel.checkpoint_if_cancelled()
        self.stream.write(self._http.connection.send(head) + short_body)
        if self.stream.unsent_bytes:
            with trio.fail_after(self._stall_s):
                await self.stream.drain()
        self.stream.check_sendable()

    async def prepare(
        self, spans: Sequence[Span], compression: Compression | None
    ) -> tuple[Headers, Sequence[Span]]:
        """Return the headers of a body and what is to be sent of it; `compression` is that of the link."""
        size = sum([span.size for span in spans])
        self._compression = None if self.is_near else compression
        if self._compression is not None and self._compression.may_want(size):
            packed = await trio.to_thread.run_sync(_deflated, spans, size, self._compression)
            if 0 < len(packed) < size:
                spans = [Span(packed, 0, len(packed))]
                return [length_header(spans), (HEADER_PLAIN_SIZE, b"%d" % size)], spans
        return [length_header(spans)], spans

    async def send_body(
        self,
        spans: Sequence[Span],
        note_silence: Callable[[bool], None] | None = None,
        further: Further = tuple,
    ) -> None:
        """Send the bytes of objects, as `swarm.net.streams.bulk.send`; `further` gives a head and a body."""
        size = sum([span.size for span in spans])
        began_s = time.monotonic()

        def go_on() -> Sequence[Span]:
            nonlocal size, began_s
            if self._compression is not None and size >= MEASURED_BYTES_MIN:
                self._compression.note_rate(size, time.monotonic() - began_s)
            self._count("bytes_out", size)
            answer = further()
            size = answer[-1].size if answer else 0
            began_s = time.monotonic()
            return answer

        await bulk.send(self.stream, spans, self._stall_s, self.rates.up, note_silence, go_on)

    async def receive_body(self, write: Sink, size: int) -> None:
        """Hand `write` the next `size` bytes of objects, in a thread; raises what it does, too."""
        if not self._is_deflated:
            await self._receive(write, size)
            return
        inflater = _Inflater(write, size)
        await self._receive(inflater.write, self._unread)
        inflater.finish()

    async def receive_pieces(self, write: Sink, size: int, further: Callable[[], int]) -> None:
        """Hand `write` what follows the response, in a thread: `size` bytes, then as `further` says."""

        def go_on() -> int:
            nonlocal size
            self._count("bytes_in", size)
            size = further()
            return size

        await bulk.receive(self.stream, b"", size, write, self._stall_s, self.rates.down, further=go_on)

    async def _receive(self, write: Sink, size: int) -> None:
        if size > self._unread:
            raise h11.RemoteProtocolError(f"the body has {self._unread} bytes, not {size}")
        if self._http.connection.they_are_waiting_for_100_continue:
            await self._inform(100)
        first, self.rest = self.rest[:size], self.rest[size:]
        await bulk.receive(self.stream, first, size, write, self._stall_s, self.rates.down, self._show_life)
        self._unread -= size
        self._count("bytes_in", size)

    async def receive_short(self, size_max: int) -> bytes:
        """Return a body that is no object; one of more than `size_max` bytes is cut."""
        size, data = min(self._unread, size_max), bytearray(self.rest)
        while len(data) < size:
            with trio.fail_after(self._stall_s):
                data += await self.stream.receive_some()
            if self.stream.is_over and len(data) < size:
                raise ConnectionLost("the node ended the connection in the middle of an answer")
        self.rest, self._unread = bytes(data[size:]), self._unread - size
        return bytes(data[:size])

    async def answer(
        self,
        status: int,
        headers: Headers,
        spans: Sequence[Span],
        note_silence: Callable[[bool], None] | None = None,
        compression: Compression | None = None,
        further: Further = tuple,
    ) -> None:
        """Answer the request with the bytes of objects, and later ones as :meth:`send_body` does."""
        about, spans = await self.prepare(spans, compression if ACCEPTS_DEFLATE[0] in self.headers else None)
        await self.send_head(h11.Response(status_code=status, headers=[*headers, *about]))
        if not self._is_head:
            await self.send_body(spans, note_silence, further)

    async def answer_json(self, status: int, value: object, extra: Headers = ()) -> None:
        """Answer the request with a JSON body."""
        body = json.dumps(value).encode()
        headers = [(b"content-type", b"application/json"), (b"content-length", b"%d" % len(body)), *extra]
        await self.send_head(
            h11.Response(status_code=status, headers=headers), b"" if self._is_head else body
        )

    async def wait_for_disk(self, work: Callable[[], Awaitable[None]]) -> None:
        """Await what has to precede the answer, and keep the other side waiting; raises what `work` does."""
        is_done, errors = trio.Event(), list[Exception]()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._show_life_until, is_done)
            try:
                await work()
            except Exception as error:  # noqa: BLE001 - the nursery would wrap it in a group
                errors.append(error)
            is_done.set()  # a cancellation could cut a message in two
        if errors:
            raise errors[0]

    async def _show_life_until(self, is_done: trio.Event) -> None:
        with contextlib.suppress(trio.BrokenResourceError, trio.TooSlowError):  # the answer meets it again
            for _ in range(_SIGNS_MAX):
                with trio.move_on_after(SIGN_OF_LIFE_S):
                    await is_done.wait()
                    return
                await self._inform(102)

    async def _show_life(self) -> None:
        if not self.status and trio.current_time() - self._told_at >= SIGN_OF_LIFE_S:
            await self._inform(102)

    async def _inform(self, status: int) -> None:
        self._told_at = trio.current_time()
        with trio.fail_after(self._stall_s):
            await self._http.send(h11.InformationalResponse(status_code=status, headers=[]))

    def _count(self, counter: str, size: int) -> None:
        self._counts[counter] += size
        self._counts["bytes_far"] += 0 if self.is_near else size


@final
class _Inflater:
    """Hands on a compressed body of a known plain size, piece by piece."""

    def __init__(self, write: Sink, size: int) -> None:
        self._write: Final = write
        self._unpacker: Final = zlib.decompressobj()
        self._left = size

    def finish(self) -> None:
        """Take that the body has ended; ConnectionLost if that is too early."""
        if self._left:
            raise ConnectionLost("a compressed body is shorter than its head says")

    def write(self, piece: memoryview) -> None:
        """Take the next compressed bytes; ConnectionLost if they are damaged, or stand for too many."""
        try:
            plain = self._unpacker.decompress(piece, PIECE_SIZE)
            while plain:
                if len(plain) > self._left:
                    raise ConnectionLost("a compressed body is longer than its head says")
                self._left -= len(plain)
                self._write(memoryview(plain))
                plain = self._unpacker.decompress(self._unpacker.unconsumed_tail, PIECE_SIZE)
        except zlib.error as error:
            raise ConnectionLost(f"a compressed body is damaged: {error}") from None


def _deflated(spans: Sequence[Span], size: int, compression: Compression) -> bytes:
    """Return a body compressed, b"" if that is not worth it; blocks."""
    source, start, length = max(spans, key=lambda span: span.size)
    skipped = max(0, length - SAMPLE_SIZE) // 2
    sample = SpanReader([Span(source, start + skipped, min(length, SAMPLE_SIZE))]).read()
    return deflate(_pieces(SpanReader(spans))) if compression.wants(size, sample) else b""


def _pieces(reader: SpanReader) -> Iterator[memoryview]:
    while reader.left:
        yield reader.read()


def length_header(spans: Sequence[Span]) -> tuple[bytes, bytes]:
    """Return the Content-Length of a body."""
    return b"content-length", b"%d" % sum([span.size for span in spans])
