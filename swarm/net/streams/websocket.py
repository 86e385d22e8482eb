"""WebSockets on TLS streams: trio-websocket does the opening handshake, wsproto the frames after it.

Links need three things that trio-websocket's connections do not offer: to know how a connection ended, to go
on receiving after they began to close, and to outlive the task that opened them.

Two layouts of a binary message: one frame of our protocol (sessions of clients), or a *batch* of them,
each behind its length in 4 bytes, big endian (between nodes). Towards another host that has said in the
handshake that it can read them, a message may also be `DEFLATED` and one of these in the zlib format.
"""

from __future__ import annotations

import contextlib
import copy
import errno
import functools
import json
import logging
import re
import struct
from collections.abc import Awaitable, Callable, Sequence
from contextvars import ContextVar
from typing import Any, Final, TypeVar, final

import trio
from trio_websocket import (
    ConnectionRejected,
    WebSocketRequest,
    wrap_client_stream,
    wrap_server_stream,
)
from wsproto.connection import Connection, ConnectionState, ConnectionType
from wsproto.events import BytesMessage, CloseConnection, Event, Ping, TextMessage

from swarm.core.errors import ConnectionLost, DecodeError, RemoteProtocolError
from swarm.net.security.keys import key_of
from swarm.net.streams.activity import Activity, ActivityMeter
from swarm.net.streams.compression import SIZE_MIN, Compression, deflate, inflate_untrusted
from swarm.net.streams.http_stream import Headers
from swarm.net.streams.tls import TlsStream, is_same_host

T = TypeVar("T")

MESSAGE_SIZE_MAX: Final = 65 * 1024 * 1024
"""Bytes of a message: a job part of 64 MiB and what is around it."""
GATHERED_SIZE_MAX: Final = 64 * 1024
"""Bytes of small messages that are gathered for one write."""
CLOSE_TIMEOUT_S: Final = 1.0
BOOT_HEADER: Final = b"swarm-boot"
"""Names one life of a process: a peer that comes back with another boot has lost its older links."""
DEFLATE_HEADER: Final = b"swarm-deflate"
DEFLATED: Final = b"\xff"
"""Neither a frame nor a batch begins so."""
THREAD_SIZE_MIN: Final = 128 * 1024
"""A message of so many bytes is compressed outside the event loop."""

CLOSE_NORMAL: Final = 1000
CLOSE_GOING_AWAY: Final = 1001
CLOSE_PROTOCOL_ERROR: Final = 1002
CLOSE_TOO_BIG: Final = 1009
CLOSE_TRY_LATER: Final = 1013

_LENGTH: Final = struct.Struct(">I")
_HEAD_END: Final = re.compile(rb"\n\r?\n")
_REFUSAL: Final = re.compile(rb"HTTP/\S+ (?!101)")
_RECEIVING: Final = (ConnectionState.OPEN, ConnectionState.LOCAL_CLOSING)


class UpgradeRefused(RemoteProtocolError):
    """A server has answered the request for a WebSocket with the HTTP status `status`."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(f"refused ({status}): {reason}")
        self.status = status


class LinkLost(ConnectionLost):
    """A WebSocket ended.

    Attributes:
        code: the close code that the peer sent, None when it ended without.
        was_closed: the peer's host closed it without a goodbye: the process ended.
    """

    def __init__(self, message: str, code: int | None = None, *, was_closed: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.was_closed = was_closed


@final
class WebSocket:
    """One end of an open WebSocket; it owns the stream. One task may receive while others send.

    Pings and the peer's goodbye are answered while a task receives.
    """

    def __init__(
        self, stream: TlsStream, connection: Connection, message_size_max: int, may_deflate: bool = False
    ) -> None:
        self.stream: Final = stream
        self._may_deflate: Final = may_deflate
        self._compression: Final = Compression() if may_deflate and not is_same_host(stream) else None
        self._connection: Final = connection
        self._message_size_max: Final = message_size_max
        self._parts: list[bytes | bytearray] = []
        self._size = 0
        self._end: LinkLost | RemoteProtocolError | None = None
        self._is_torn = False
        self._is_parsed = False  # frames may have come with the handshake
        self._meter: Final = ActivityMeter(stream)

    @property
    def key_fingerprint(self) -> bytes:
        """Name of the key of the mesh under which the stream was opened."""
        return key_of(self.stream.tls).fingerprint

    def ping(self) -> None:
        """Ask the peer for a sign of life, which :meth:`take_activity` shows."""
        if self._connection.state is ConnectionState.OPEN:
            self._write_unless_stuck(Ping())

    def take_activity(self) -> Activity:
        """Return what the peer has done since the last call. Some task has to be receiving."""
        return self._meter.take(bool(self._parts))

    async def send_messages(self, payloads: Sequence[bytes]) -> None:
        """Send each payload as a message of its own, all in as few writes as possible.

        Raises:
            LinkLost: it ended; how much arrived is not known.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        frames: list[bytes] = []
        size = 0
        for number, payload in enumerate(payloads, 1):
            message = payload
            if self._compression is not None and len(payload) >= SIZE_MIN:
                message = await self._deflated(self._compression, payload)
            if self._connection.state is not ConnectionState.OPEN:
                raise LinkLost("the connection is closed")
            frames.append(self._connection.send(BytesMessage(message)))
            size += len(frames[-1])
            if size >= GATHERED_SIZE_MAX or number == len(payloads):
                await self._send(b"".join(frames))
                frames, size = [], 0

    async def _deflated(self, compression: Compression, payload: bytes) -> bytes:
        """Return a message compressed if that is worth it, else as it is."""
        compression.look(self.stream)
        if not compression.wants(len(payload), payload):
            return payload
        is_large = len(payload) >= THREAD_SIZE_MIN
        packed = await trio.to_thread.run_sync(deflate, [payload]) if is_large else deflate([payload])
        return DEFLATED + packed if len(packed) < len(payload) else payload

    async def _send(self, data: bytes) -> None:
        if self._is_torn:
            raise LinkLost("the connection broke")
        self.stream.write(data)
        measuring = self._compression if len(data) >= SIZE_MIN else None
        if measuring is not None:
            measuring.look(self.stream)
        must_wait = self.stream.unsent_bytes > 0
        try:
            await self.stream.drain()
        except BaseException as error:
            self._is_torn = True  # the caller may send the message again elsewhere: it must not be completed
            if isinstance(error, (trio.BrokenResourceError, trio.ClosedResourceError)):
                raise LinkLost("the connection broke") from None
            raise
        if measuring is not None and must_wait:
            measuring.look(self.stream, was_waiting=True)

    async def send_batch(self, payloads: Sequence[bytes]) -> None:
        """Send all payloads as one message; see `split_batch_untrusted`.

        Raises:
            LinkLost: it ended; how much arrived is not known.
        """
        parts = [part for payload in payloads for part in (_LENGTH.pack(len(payload)), payload)]
        await self.send_messages([b"".join(parts)])

    async def receive_messages(self) -> list[bytes]:
        """Return the next messages, at least one, in order.

        Raises:
            LinkLost: it ended.
            RemoteProtocolError: the peer broke the protocol; close the WebSocket to tell it so.
        """
        messages: list[bytes] = []
        while self._end is None:
            if self._is_parsed:
                await self._receive()
                continue
            for event in self._connection.events():
                if isinstance(event, BytesMessage):
                    self._on_bytes(event, messages)
                else:
                    await self._on_event(event)
                if self._end is not None:
                    break  # type: ignore[unreachable]  # the handlers set it
            self._is_parsed = True
            if messages:
                return messages
        # A copy: its traceback holds this object, and a cycle would keep the TLS buffers until a full pass.
        raise copy.copy(self._end)

    async def _receive(self) -> None:
        try:
            data = await self.stream.receive_some()
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            self._end = _lost(error.__cause__)
            return
        if data:
            self._connection.receive_data(data)
            self._is_parsed = False
        else:
            self._end = LinkLost("the connection ended without a goodbye", was_closed=True)

    def _on_bytes(self, event: BytesMessage, messages: list[bytes]) -> None:
        self._parts.append(event.data)
        self._size += len(event.data)
        if self._size > self._message_size_max:
            self._parts = []
            self._end = RemoteProtocolError(f"the size of a message exceeds {self._message_size_max} bytes")
            self._write_close(CLOSE_TOO_BIG)
        elif event.message_finished:
            message = b"".join(self._parts)
            self._parts, self._size = [], 0
            try:
                if self._may_deflate and message[:1] == DEFLATED:
                    message = inflate_untrusted(memoryview(message)[1:], self._message_size_max)
            except DecodeError as error:
                self._end = RemoteProtocolError(str(error))
            else:
                messages.append(message)

    async def _on_event(self, event: Event) -> None:
        state = self._connection.state
        if isinstance(event, TextMessage):
            self._end = RemoteProtocolError("a WebSocket message is text: only binary is spoken")
        elif isinstance(event, Ping) and state is ConnectionState.OPEN:
            self._write_unless_stuck(event.response())
        elif isinstance(event, CloseConnection) and state in _RECEIVING:  # wsproto's verdict, not the peer's
            self._end = RemoteProtocolError(f"a WebSocket frame is wrong: {event.reason}")
        elif isinstance(event, CloseConnection):
            self._end = LinkLost(f"the peer closed the connection ({int(event.code)})", event.code)
            self._write_close(event.code)
            with contextlib.suppress(LinkLost):  # a message that is being sent is completed
                await self._send(b"")

    def _write_unless_stuck(self, event: Event) -> None:
        """Write a ping or a pong. Behind unsent bytes it would say nothing new, and could pile up."""
        if not self._is_torn:
            self.stream.flush()
            if not self.stream.unsent_bytes:
                self.stream.write(self._connection.send(event))

    def _write_close(self, code: int) -> None:
        is_due = self._connection.state in (ConnectionState.OPEN, ConnectionState.REMOTE_CLOSING)
        if is_due and not self._is_torn:
            self.stream.write(self._connection.send(CloseConnection(code)))

    async def send_close(self, code: int = CLOSE_NORMAL) -> None:
        """Begin to close: nothing can be sent any more, the peer's messages are received to their end."""
        self._write_close(code)
        await self._send(b"")

    async def aclose(self, code: int = CLOSE_NORMAL) -> None:
        """Say goodbye if that is possible at once, and close the stream.

        Where it is not possible the stream is reset: to the other end, a stream that merely ends without a
        goodbye is evidence that this process has ended.
        """
        with (
            trio.CancelScope(shield=True),
            trio.move_on_after(CLOSE_TIMEOUT_S),
            contextlib.suppress(LinkLost),
        ):
            await self.send_close(code)
        if self._is_torn:
            self.stream.reset_on_close()
        await trio.aclose_forcefully(self.stream)


# In a program that logs at DEBUG, the library would describe our handshakes. The program's own stay logged.
_is_own_handshake: Final = ContextVar("is_own_handshake", default=False)
logging.getLogger("trio-websocket").addFilter(lambda _record: not _is_own_handshake.get())


@final
class _Handshake:
    """The stream that trio-websocket gets: it stops at the end of the HTTP head.

    Attributes:
        rest: what came behind the head, the beginning of the frames.
    """

    def __init__(self, stream: TlsStream) -> None:
        self.stream: Final = stream
        self.rest = b""
        self._head = bytearray()
        self._is_complete = False
        self._scope: Final = trio.CancelScope()
        self._failure: Exception = RemoteProtocolError("the WebSocket handshake is wrong")

    async def run(self, wrap: Callable[[trio.Nursery, Any], Awaitable[T]]) -> T:
        """Return what one of the library's `wrap_*_stream` does, and stop its reader task."""
        done: list[T] = []
        _is_own_handshake.set(True)
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    done.append(await wrap(nursery, self))
                    nursery.cancel_scope.cancel()
        except* Exception as group:  # noqa: BLE001 - whatever a peer provokes ends its connection only
            if isinstance(error := group.exceptions[0], ConnectionRejected):
                reason = message_in_untrusted(error.body or b"")
                self._failure = UpgradeRefused(error.status_code, reason)
        finally:
            _is_own_handshake.set(False)
        if not done:
            raise self._failure
        return done[0]

    async def receive_some(self, _size: int | None = None) -> bytes:
        """Return more of the head, or of the body of a refusal."""
        if self._is_complete:
            await trio.sleep_forever()
        try:
            data = await self.stream.receive_some()
        except trio.BrokenResourceError as error:
            self._failure = error
            data = b""
        if not data:
            if self.stream.is_over:
                self._failure = RemoteProtocolError(
                    "the node closed the connection: it does not accept this invitation, or stops"
                )
            await self.aclose()
        known = len(self._head)
        self._head += data
        end = _HEAD_END.search(self._head, max(known - 2, 0))
        if end is None or _REFUSAL.match(self._head):
            return data
        self._is_complete, self.rest = True, bytes(self._head[end.end() :])
        return data[: end.end() - known]

    async def send_all(self, data: bytes) -> None:
        """Send bytes; a failure shows when the stream is read."""
        with contextlib.suppress(trio.BrokenResourceError, trio.ClosedResourceError):
            await self.stream.send_all(data)

    async def aclose(self) -> None:
        """Give up, or the library would wait for the handshake for ever. The stream stays its owner's."""
        self._scope.cancel()
        await trio.lowlevel.checkpoint()

    def open(self, side: ConnectionType, message_size_max: int, theirs: Headers) -> WebSocket:
        """Return the WebSocket that the handshake has opened, given the headers of the other side."""
        connection = Connection(side, trailing_data=self.rest)
        return WebSocket(self.stream, connection, message_size_max, DEFLATE_HEADER in dict(theirs))


@final
class Upgrade:
    """A request for a WebSocket, not answered yet.

    Attributes:
        path: what it wants to talk to.
        boot: which life of the other process asks, b"" when it does not say.
    """

    def __init__(self, request: WebSocketRequest, handshake: _Handshake, message_size_max: int) -> None:
        self.path: Final = request.path
        self.boot: Final = dict(request.headers).get(BOOT_HEADER, b"")
        self._request: Final = request
        self._handshake: Final = handshake
        self._message_size_max: Final = message_size_max

    async def accept(self, boot: bytes = b"") -> WebSocket:
        """Agree to the request and return the WebSocket; if the other side is gone, that tells."""
        await self._request.accept(extra_headers=_headers(boot))
        return self._handshake.open(ConnectionType.SERVER, self._message_size_max, self._request.headers)

    async def refuse(self, status: int, reason: str) -> None:
        """Refuse the request with a status of 400 or more and a reason for people."""
        await self._request.reject(status, body=json.dumps({"message": reason}).encode())


async def receive_upgrade_untrusted(stream: TlsStream, message_size_max: int = MESSAGE_SIZE_MAX) -> Upgrade:
    """Return the request that opens a connection for a WebSocket with messages of up to so many bytes.

    Raises:
        RemoteProtocolError: it is something else, or the connection ended before it was complete.
    """
    handshake = _Handshake(stream)
    try:
        return Upgrade(await handshake.run(wrap_server_stream), handshake, message_size_max)
    except (RemoteProtocolError, trio.BrokenResourceError):
        raise RemoteProtocolError("no request for a WebSocket came") from None


async def request_upgrade(stream: TlsStream, path: str, boot: bytes = b"") -> tuple[WebSocket, bytes]:
    """Ask the server for a WebSocket at `path`; return it and the server's boot.

    Raises:
        RemoteProtocolError: the server refused, with its reason, or broke the protocol.
        trio.BrokenResourceError: the connection broke.
    """
    handshake = _Handshake(stream)
    opened = await handshake.run(
        functools.partial(wrap_client_stream, host="swarm", resource=path, extra_headers=_headers(boot))
    )
    websocket = handshake.open(ConnectionType.CLIENT, MESSAGE_SIZE_MAX, opened.handshake_headers)
    return websocket, dict(opened.handshake_headers).get(BOOT_HEADER, b"")


def split_batch_untrusted(message: bytes) -> list[bytes]:
    """Return the payloads of a batch (each behind its length in 4 bytes).

    Raises:
        DecodeError: the lengths do not add up.
    """
    payloads: list[bytes] = []
    position, size = 0, len(message)
    while position < size:
        start = position + _LENGTH.size
        if start > size:
            raise DecodeError("a batch ends inside a length")
        position = start + int.from_bytes(message[position:start], "big")
        if position > size:
            raise DecodeError("a batch ends inside a payload")
        payloads.append(message[start:position])
    return payloads


def message_in_untrusted(answer: bytes) -> str:
    """Return the reason in the JSON body of a refusal, whatever it is."""
    try:
        return str(json.loads(answer)["message"])[:300]
    except (ValueError, KeyError, TypeError, RecursionError):
        return "no reason given"


def _headers(boot: bytes) -> list[tuple[bytes, bytes]]:
    return [(DEFLATE_HEADER, b"1"), *([(BOOT_HEADER, boot)] if boot else [])]


def _lost(cause: BaseException | None) -> LinkLost:
    """Return what the failure of a stream means.

    A reset does not show that the peer's process has ended: it also comes from one that is well and gave up
    a connection on which nothing came, because our host slept or was cut off.
    """
    if not isinstance(cause, OSError):
        return LinkLost("the connection is closed")
    return LinkLost(f"the connection broke: {cause.strerror or cause}", was_closed=cause.errno == errno.EPIPE)
