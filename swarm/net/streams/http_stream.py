"""HTTP/1.1 on a TLS stream: h11 does the protocol, this moves its bytes."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any, Final, TypeAlias, cast

import h11
import trio

from swarm.net.streams.bulk import FilePiece, Sink, receive
from swarm.net.streams.rates import Pace, RateLimit
from swarm.net.streams.tls import TlsStream

HEADER_SIZE_MAX: Final = 16 * 1024
RECEIVE_SIZE: Final = 64 * 1024
SEND_SIZE: Final = 256 * 1024
"""Bytes of a body that are sent at once; a connection that takes too long for them has stalled."""

NO_LIMIT: Final = RateLimit()
Headers: TypeAlias = Sequence[tuple[bytes, bytes]]


def is_same_host(stream: TlsStream) -> bool:
    """Return whether both ends of a connection are on this host."""
    sock = stream.socket
    try:
        return bool(sock.getpeername()[0] == sock.getsockname()[0])
    except OSError:  # it is gone
        return False


def note_bytes(counts: dict[str, int], counter: str, size: int, stream: TlsStream) -> None:
    """Count bytes of an object that were sent or received; under "bytes_far", too, where hosts differ."""
    counts[counter] += size
    if not is_same_host(stream):
        counts["bytes_far"] += size


def limit_on(stream: TlsStream, limit: RateLimit) -> RateLimit:
    """Return the limit that holds for a connection: none within a host."""
    return NO_LIMIT if is_same_host(stream) else limit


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
        while True:
            try:
                event = self.connection.next_event()
            except ValueError as error:  # h11 before 0.15 reads a Content-Length of any number of digits
                raise h11.RemoteProtocolError(str(error)) from None
            if event is not h11.NEED_DATA:
                return event
            if self.connection.they_are_waiting_for_100_continue:
                await self.send(h11.InformationalResponse(status_code=100, headers=[]))
            self.connection.receive_data(await self.stream.receive_some())

    async def receive_body(self, size: int, write: Sink, stall_s: float, limit: RateLimit) -> None:
        """Hand to `write` the whole body of a message whose head has just come with this Content-Length.

        Raises:
            ConnectionLost: the connection ended, or no byte came for `stall_s`.
            h11.RemoteProtocolError: the body has another length.
        """
        if self.connection.they_are_waiting_for_100_continue:
            await self.send(h11.InformationalResponse(status_code=100, headers=[]))
        first = self.connection.trailing_data[0][:size]
        if size:
            await receive(self.stream, first, size, write, stall_s, limit)
        filler = bytes(RECEIVE_SIZE)  # h11 only counts; it copies small pieces fastest
        for start in range(len(first), size + 1, RECEIVE_SIZE):
            if start < size:
                self.connection.receive_data(filler[: size - start])
            while isinstance(event := self.connection.next_event(), h11.Data):
                continue
            if isinstance(event, h11.EndOfMessage):
                return
        raise h11.RemoteProtocolError(f"the body does not have {size} bytes")

    async def send(self, event: h11.Event) -> None:
        """Send an event; bodies go out uncopied."""
        parts: list[Any] = self.connection.send_with_data_passthrough(event) or []
        for part in parts:
            if isinstance(part, FilePiece):
                await part.send(self.stream)
            elif len(part):
                await self.stream.send_all(part)

    async def send_body(self, data: bytes, pace: Pace, stall_s: float) -> None:
        """Send bytes of a body.

        Args:
            data: the bytes.
            pace: how fast.
            stall_s: how long `SEND_SIZE` of them may take, without the time for which `pace` holds them back.

        Raises:
            trio.TooSlowError: they take longer.
            trio.BrokenResourceError: the connection broke.
        """
        at = 0
        while at < len(data):
            await pace.wait(len(data) - at)
            piece = memoryview(data)[at : at + pace.room(SEND_SIZE)]
            with trio.fail_after(stall_s):
                await self.send(h11.Data(data=cast(bytes, piece)))
            pace.note(len(piece))
            at += len(piece)

    async def answer_json(
        self, status: int, value: object, extra: Headers = (), *, is_head: bool = False
    ) -> None:
        """Answer the request with a JSON body."""
        body = json.dumps(value).encode()
        headers = [(b"content-type", b"application/json"), (b"content-length", b"%d" % len(body)), *extra]
        await self.send(h11.Response(status_code=status, headers=headers))
        if not is_head:
            await self.send(h11.Data(data=body))
        await self.send(h11.EndOfMessage())
