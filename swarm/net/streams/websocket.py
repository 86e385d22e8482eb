"""WebSockets on TLS streams: trio-websocket speaks the protocol, this adapts it to links and sessions.

Links need three things that the library does not offer: to know how a connection ended, to go on receiving
after they began to close, and to outlive the task that opened them.

Two layouts of a binary message: one frame of our protocol (sessions of clients), or a *batch* of them,
each behind its length in 4 bytes, big endian (between nodes).
"""

from __future__ import annotations

import contextlib
import errno
import json
import socket
import struct
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Any, Final, TypeAlias, cast

import trio
from trio_websocket import (
    ConnectionClosed,
    ConnectionRejected,
    WebSocketConnection,
    WebSocketRequest,
    wrap_client_stream,
    wrap_server_stream,
)
from wsproto.connection import ConnectionState
from wsproto.events import CloseConnection
from wsproto.utilities import LocalProtocolError

from swarm.core.errors import ConnectionLost, DecodeError, RemoteProtocolError
from swarm.net.security.keys import key_of
from swarm.net.streams.direct_tls import RECEIVE_SIZE, direct

MESSAGE_SIZE_MAX: Final = 65 * 1024 * 1024
"""Bytes of a message: a job part of 64 MiB and what is around it."""
CORKED_SIZE_MAX: Final = 64 * 1024
"""Bytes of small messages that are gathered for one write."""
UNREAD_COUNT_MAX: Final = 64
"""Messages that wait for the receiver; it takes all of them each time."""
CLOSE_TIMEOUT_S: Final = 1.0
BOOT_HEADER: Final = b"swarm-boot"
"""Names one life of a process: a peer that comes back with another boot has lost its older links."""

CLOSE_NORMAL: Final = 1000
CLOSE_GOING_AWAY: Final = 1001
CLOSE_PROTOCOL_ERROR: Final = 1002
CLOSE_TRY_LATER: Final = 1013

_CLOSE_ABNORMAL: Final = 1006
_LENGTH: Final = struct.Struct(">I")
_END_ERRORS: Final = (errno.EPIPE,)
"""What a socket says after the other end was closed. A reset is none: it also comes from a process that is
well and gave up a connection on which nothing came, because our host slept or was cut off."""

_RESET: Final = struct.pack("ii", 1, 0)
"""SO_LINGER: do not wait for what is unsent, reset."""

TlsStream: TypeAlias = trio.SSLStream[trio.SocketStream]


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


class _Carrier:
    """What the library gets as its stream, and as the nursery of its reader task.

    Attributes:
        is_corked: small writes wait for a later one.
        is_broken: a write failed, or was cancelled and left half a frame behind.
        end: what ended the reading: an error of the stream or of the library, or LinkLost at its end.
        reading: cancelled to end the reader task.
        opening: the scope of the opening handshake; cancelled when the reader ends.
    """

    def __init__(self, stream: TlsStream) -> None:
        self.stream: Final = stream
        self.is_corked = False
        self.is_broken = False
        self.end: Exception | None = None
        self.reading: Final = trio.CancelScope()
        self.opening: Final = trio.CancelScope()
        self._direct: Final = direct(stream)
        self._unsent = bytearray()

    def start_soon(self, read: Callable[[], Awaitable[None]]) -> None:
        trio.lowlevel.spawn_system_task(self._read, read)

    async def _read(self, read: Callable[[], Awaitable[None]]) -> None:
        try:
            with self.reading:
                await read()
        except Exception as error:  # noqa: BLE001 - whatever a peer provokes ends its connection only
            self.end = error
        self.opening.cancel()  # the library would wait for the handshake for ever

    @contextlib.contextmanager
    def stopping_on_error(self) -> Iterator[None]:
        """End the reader task when the block fails or is cancelled from outside."""
        try:
            yield
        except BaseException:
            self.reading.cancel()
            raise

    async def receive_some(self, size: int) -> bytes | bytearray:
        try:
            data = await self._direct.receive_some(size)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            self.end = error
            raise
        if not data:
            self.end = LinkLost("the connection ended without a goodbye", was_closed=True)
        return data

    async def send_all(self, data: bytes) -> None:
        """Write, or set `is_broken`: after an error the library would not read the peer's goodbye."""
        if self.is_broken:
            return
        if self._unsent or self.is_corked:
            self._unsent += data
            if self.is_corked and len(self._unsent) < CORKED_SIZE_MAX:
                return
            data, self._unsent = bytes(self._unsent), bytearray()
        self.is_broken = True
        try:
            await self._direct.send_all(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            return
        self.is_broken = False

    async def aclose(self) -> None:
        """Leave the stream to its owner, who knows whether to close or to reset it."""


class _EagerLock:
    """The library's lock around writes, without a task switch when it is free."""

    def __init__(self, lock: trio.StrictFIFOLock) -> None:
        self._lock: Final = lock

    async def __aenter__(self) -> None:
        try:
            self._lock.acquire_nowait()
        except trio.WouldBlock:
            await self._lock.acquire()

    async def __aexit__(self, *_error: object) -> None:
        self._lock.release()


class _EagerChannel:
    """The library's queue of received messages, without a task switch while it has room."""

    def __init__(self, channel: trio.MemorySendChannel[bytes | str]) -> None:
        self._channel: Final = channel
        self.aclose: Final = channel.aclose

    async def send(self, message: bytes | str) -> None:
        try:
            self._channel.send_nowait(message)
        except trio.WouldBlock:
            await self._channel.send(message)


class WebSocket:
    """One end of an open WebSocket; it owns the stream. One task may receive while another sends."""

    def __init__(self, connection: WebSocketConnection, carrier: _Carrier) -> None:
        self._connection: Final = connection
        self._carrier: Final = carrier
        self._stream: Final = carrier.stream
        inside = cast(Any, connection)
        inside._stream_lock = _EagerLock(inside._stream_lock)  # noqa: SLF001
        inside._send_channel = _EagerChannel(inside._send_channel)  # noqa: SLF001
        self._unread: Final[trio.MemoryReceiveChannel[bytes | str]] = inside._recv_channel  # noqa: SLF001

    @property
    def transport(self) -> trio.SocketStream:
        """The connection below TLS, for setting its options."""
        return self._stream.transport_stream

    @property
    def key_fingerprint(self) -> bytes:
        """Name of the key of the mesh under which the stream was opened."""
        return key_of(self._stream).fingerprint

    async def send_messages(self, payloads: Sequence[bytes]) -> None:
        """Send each payload as a message of its own, all in as few writes as possible.

        Raises:
            LinkLost: it ended; how much arrived is not known.
        """
        await trio.lowlevel.checkpoint_if_cancelled()
        try:
            for number, payload in enumerate(payloads, 1):
                self._carrier.is_corked = number < len(payloads)
                await self._connection.send_message(payload)
                if self._carrier.is_broken:
                    raise LinkLost("the connection broke")
        except (ConnectionClosed, LocalProtocolError):
            raise LinkLost("the connection is closed") from None
        finally:
            self._carrier.is_corked = False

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
        try:
            messages = [await self._connection.get_message()]
        except ConnectionClosed as closed:
            reason = closed.reason
            if reason is None or reason.code == _CLOSE_ABNORMAL:
                raise _lost(self._carrier.end) from None
            if self._state() is not ConnectionState.CLOSED:  # the reason is the library's, not the peer's
                raise RemoteProtocolError(f"a WebSocket frame is wrong: {reason.reason}") from None
            raise LinkLost(f"the peer closed the connection ({reason.code})", reason.code) from None
        try:
            while True:
                messages.append(self._unread.receive_nowait())
        except (trio.WouldBlock, trio.EndOfChannel, trio.ClosedResourceError):
            pass
        if str in map(type, messages):
            raise RemoteProtocolError("a WebSocket message is text: only binary is spoken")
        return cast(list[bytes], messages)

    async def send_close(self, code: int = CLOSE_NORMAL) -> None:
        """Begin to close: nothing can be sent any more, the peer's messages are received to their end."""
        if self._state() is ConnectionState.OPEN:
            # The library's `aclose` discards the messages that are still on their way.
            await self._connection._send(CloseConnection(code))  # noqa: SLF001
        if self._carrier.is_broken:
            raise LinkLost("the connection broke")

    async def aclose(self, code: int = CLOSE_NORMAL) -> None:
        """Say goodbye if that is possible at once, and close the stream.

        Where it is not possible the stream is reset: to the other end, a stream that merely ends without a
        goodbye is evidence that this process has ended.
        """
        is_told = False
        with (
            trio.CancelScope(shield=True),
            trio.move_on_after(CLOSE_TIMEOUT_S),
            contextlib.suppress(LinkLost, trio.BrokenResourceError, trio.BusyResourceError),
        ):
            await self.send_close(code)
            await self._carrier.send_all(b"")  # an answer to the peer's goodbye may be corked
            is_told = not self._carrier.is_broken
            await self._stream.aclose()
        if not is_told:
            with contextlib.suppress(OSError):
                self.transport.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
        self._carrier.reading.cancel()
        await trio.aclose_forcefully(self._stream)

    def _state(self) -> ConnectionState:
        return self._connection._wsproto.state  # noqa: SLF001 - `closed` does not tell which end closed


class Upgrade:
    """A request for a WebSocket, not answered yet. Leaving its ``with`` block stops the reading.

    Attributes:
        path: what it wants to talk to.
        boot: which life of the other process asks, b"" when it does not say.
    """

    def __init__(self, request: WebSocketRequest, carrier: _Carrier) -> None:
        self.path: Final = request.path
        self.boot: Final = dict(request.headers).get(BOOT_HEADER, b"")
        self._request: Final = request
        self._carrier: Final = carrier

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_error: object) -> None:
        self._carrier.reading.cancel()

    async def accept(self, boot: bytes = b"") -> WebSocket:
        """Agree to the request and return the WebSocket; if the other side is gone, that tells."""
        return WebSocket(await self._request.accept(extra_headers=_headers(boot)), self._carrier)

    async def refuse(self, status: int, reason: str) -> None:
        """Refuse the request with a status of 400 or more and a reason for people, and close the stream."""
        await self._request.reject(status, body=json.dumps({"message": reason}).encode())
        await self._carrier.stream.aclose()


async def receive_upgrade_untrusted(stream: TlsStream, message_size_max: int = MESSAGE_SIZE_MAX) -> Upgrade:
    """Return the request that opens a connection for a WebSocket with messages of up to so many bytes.

    Raises:
        RemoteProtocolError: it is something else, or the connection ended before it was complete.
    """
    carrier = _Carrier(stream)
    with carrier.stopping_on_error(), carrier.opening:
        request = await wrap_server_stream(
            cast(Any, carrier),
            cast(Any, carrier),
            max_message_size=message_size_max,
            message_queue_size=UNREAD_COUNT_MAX,
            receive_buffer_size=RECEIVE_SIZE,
        )
        return Upgrade(request, carrier)
    raise RemoteProtocolError("no request for a WebSocket came")


async def request_upgrade(stream: TlsStream, path: str, boot: bytes = b"") -> tuple[WebSocket, bytes]:
    """Ask the server for a WebSocket at `path`; return it and the server's boot.

    Raises:
        RemoteProtocolError: the server refused, with its reason, or broke the protocol.
        trio.BrokenResourceError: the connection broke.
    """
    carrier = _Carrier(stream)
    with carrier.stopping_on_error(), carrier.opening:
        connection = await wrap_client_stream(
            cast(Any, carrier),
            cast(Any, carrier),
            "swarm",
            path,
            extra_headers=_headers(boot),
            max_message_size=MESSAGE_SIZE_MAX,
            message_queue_size=UNREAD_COUNT_MAX,
            receive_buffer_size=RECEIVE_SIZE,
        )
        return WebSocket(connection, carrier), dict(connection.handshake_headers).get(BOOT_HEADER, b"")
    end = carrier.end
    if isinstance(end, trio.BrokenResourceError):
        raise end
    if isinstance(end, ConnectionRejected):
        raise RemoteProtocolError(f"refused ({end.status_code}): {message_in_untrusted(end.body or b'')}")
    if isinstance(end, LinkLost):
        raise RemoteProtocolError(
            "the node closed the connection: it does not accept this invitation, or stops"
        )
    raise RemoteProtocolError("the answer to a WebSocket's request is wrong")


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
    return [(BOOT_HEADER, boot)] if boot else []


def _lost(error: BaseException | None) -> LinkLost:
    """Return what the end of a stream means; the reason is somewhere in the chain of causes."""
    if isinstance(error, LinkLost):
        return error
    cause = error
    while cause is not None:
        if isinstance(cause, OSError):
            is_end = cause.errno in _END_ERRORS
            return LinkLost(f"the connection broke: {cause.strerror or cause}", was_closed=is_end)
        cause = cause.__cause__ or cause.__context__
    return LinkLost(f"the connection broke: {error!r}" if error else "the connection is closed")
