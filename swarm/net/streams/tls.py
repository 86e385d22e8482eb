"""A TLS connection on a non-blocking socket, for trio tasks and for threads.

`trio.SSLStream` takes a lock and passes two checkpoints for each read and write, returns one record of 16 KiB
at a time, and cannot be lent to a thread. That is half the cost of a small message, and most of a large one.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import struct
import sys
from collections import deque
from typing import Final, cast, final

import trio

BUFFER_SIZE: Final = 112 * 1024
"""Bytes received or encrypted at once. OpenSSL's buffers never shrink, and from 128 KiB on the C library maps
fresh memory for each buffer, which costs more than the encryption."""
FLUSH_SIZE_MAX: Final = 1024 * 1024
"""Bytes written by one `flush`, so that a large message does not hold up an event loop."""

_RECORD_SIZE: Final = 16 * 1024
_SO_NWRITE: Final = 0x1024
_TCP_OPTIONS: Final = (("TCP_NODELAY", 1), ("TCP_NOTSENT_LOWAT", _RECORD_SIZE))


@final
class TlsStream(trio.abc.AsyncResource):
    """One end of a TLS connection; it owns the socket.

    The synchronous methods never block, and one thread at a time may use them. The asynchronous ones add the
    waiting, and switch tasks only to wait: one task may receive while others send. A broken connection raises
    `trio.BrokenResourceError`, whose cause says how it broke. No close_notify is sent or expected, because
    every protocol on top marks its own end.

    Args:
        sock: connected.
        context: of this end.
        server_name: the name that a client asks for.
        is_server: whether this end has accepted the connection.

    Attributes:
        socket: for waiting and for options.
        tls: for the certificate, the protocol and the context.
        unsent_bytes: written, but not yet taken by the socket; see :meth:`flush`.
        sent_bytes, received_bytes: that have passed the socket.
        is_over: whether the other end has closed the connection.
    """

    def __init__(
        self,
        sock: socket.socket,
        context: ssl.SSLContext,
        server_name: str | None = None,
        *,
        is_server: bool = False,
    ) -> None:
        sock.setblocking(False)
        for name, value in _TCP_OPTIONS:
            with contextlib.suppress(AttributeError, OSError):
                sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        self.socket: Final = sock
        self._incoming: Final = ssl.MemoryBIO()
        self._outgoing: Final = ssl.MemoryBIO()
        self.tls: Final = context.wrap_bio(self._incoming, self._outgoing, is_server, server_name)
        self.unsent_bytes = self.sent_bytes = self.received_bytes = 0
        self.is_over = False
        self._plain: Final[deque[memoryview]] = deque()
        self._encrypted = memoryview(b"")
        self._failure: OSError | None = None
        self._draining: Final = trio.Lock()

    # Without blocking

    def advance_handshake(self) -> bool:
        """Return whether the handshake is complete. If not, flush, wait until readable and call it again."""
        while True:
            is_complete = True
            try:
                self.tls.do_handshake()
            except ssl.SSLWantReadError:
                is_complete = False
            except OSError as error:
                raise trio.BrokenResourceError from error
            self._encrypted = memoryview(bytes(self._encrypted) + self._outgoing.read())
            self.unsent_bytes = len(self._encrypted)
            self.flush()
            if is_complete or not (self._fill() or self.is_over):
                return is_complete
            if self.is_over:
                self._incoming.write_eof()

    def write(self, data: bytes | memoryview) -> None:
        """Queue bytes and :meth:`flush`. They must not change while there are `unsent_bytes`."""
        if self._failure is None and data:
            self._plain.append(memoryview(data))
            self.unsent_bytes += len(data)
            self.flush()

    def flush(self) -> None:
        """Send some of what is queued. After a failure all is dropped; :meth:`check_sendable` tells."""
        limit = self.sent_bytes + FLUSH_SIZE_MAX
        try:
            while self.unsent_bytes and self.sent_bytes < limit:
                if not self._encrypted:
                    self._encrypt()
                count = self.socket.send(self._encrypted)
                self._encrypted = self._encrypted[count:]
                self.unsent_bytes -= count
                self.sent_bytes += count
        except BlockingIOError:
            pass
        except OSError as error:
            self._failure, self.unsent_bytes, self._encrypted = error, 0, memoryview(b"")
            self._plain.clear()

    def _encrypt(self) -> None:
        piece = self._plain.popleft()
        if len(piece) > BUFFER_SIZE:
            self._plain.appendleft(piece[BUFFER_SIZE:])
            piece = piece[:BUFFER_SIZE]
        self.tls.write(piece)
        self._encrypted = memoryview(self._outgoing.read())
        self.unsent_bytes += len(self._encrypted) - len(piece)

    def check_sendable(self) -> None:
        """Raise `trio.BrokenResourceError` if a write has failed."""
        if self._failure is not None:
            raise trio.BrokenResourceError from self._failure

    def read(self) -> bytes:
        """Return some of what has arrived; b"" when nothing has, or it `is_over`."""
        if not self._has_buffered():
            self._fill()
        chunks: list[bytes] = []
        try:
            while self._has_buffered() and not self.is_over:
                chunks.append(self.tls.read(_RECORD_SIZE))
                self.is_over = not chunks[-1]
        except ssl.SSLWantReadError:
            pass
        except OSError as error:
            raise trio.BrokenResourceError from error
        return b"".join(chunks)

    def read_into(self, space: memoryview) -> int:
        """Like :meth:`read`, but fill the beginning of `space` and return how much of it."""
        while not self.is_over:
            try:
                count = cast(int, self.tls.read(len(space), space))
            except ssl.SSLWantReadError:
                if not self._fill():
                    break
            except OSError as error:
                raise trio.BrokenResourceError from error
            else:
                self.is_over = not count
                return count
        return 0

    def _has_buffered(self) -> bool:
        return bool(self._incoming.pending or self.tls.pending())

    def _fill(self) -> bool:
        """Move bytes from the socket to OpenSSL; return whether there were any."""
        try:
            data = self.socket.recv(BUFFER_SIZE)
        except BlockingIOError:
            return False
        except OSError as error:
            raise trio.BrokenResourceError from error
        if not data:
            self.check_sendable()  # a socket reports a reset once, and then seems closed
            self.is_over = True
            return False
        self.received_bytes += self._incoming.write(data)
        return True

    # In trio

    async def do_handshake(self) -> None:
        """Complete the handshake."""
        while not self.advance_handshake():
            await self.drain()
            await trio.lowlevel.wait_readable(self.socket)
        await self.drain()

    async def receive_some(self) -> bytes:
        """Return what has arrived, b"" at the end; `trio.ClosedResourceError` if it was closed here."""
        while not self.is_over:
            self._check_open()
            if not self._has_buffered():
                await trio.lowlevel.wait_readable(self.socket)
            if data := self.read():
                return data
        return b""

    async def send_all(self, data: bytes | memoryview) -> None:
        """Send bytes. If this is cancelled, either none of them is sent or the rest stays queued."""
        if len(data) > BUFFER_SIZE:
            await trio.lowlevel.checkpoint()
        else:
            await trio.lowlevel.checkpoint_if_cancelled()
        self._check_open()
        self.write(data)
        await self.drain()

    async def drain(self) -> None:
        """Wait until the socket has taken all that is queued."""
        if self.unsent_bytes:
            async with self._draining:
                while self.unsent_bytes:
                    self._check_open()
                    await trio.lowlevel.wait_writable(self.socket)
                    self.flush()
        self.check_sendable()

    async def aclose(self) -> None:
        """Close the socket at once, and wake the tasks that wait for it."""
        if self.socket.fileno() >= 0:
            trio.lowlevel.notify_closing(self.socket)
            self.socket.close()
        await trio.lowlevel.checkpoint()

    def reset_on_close(self) -> None:
        """Make the other end see a reset in place of an orderly end."""
        with contextlib.suppress(OSError):
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    def _check_open(self) -> None:
        if self.socket.fileno() < 0:
            raise trio.ClosedResourceError


def is_same_host(stream: TlsStream) -> bool:
    """Return whether both ends of a connection are on this host."""
    sock = stream.socket
    try:
        return bool(sock.getpeername()[0] == sock.getsockname()[0])
    except OSError:  # it is gone
        return False


def count_unacknowledged(sock: socket.socket) -> int:
    """Return the bytes in the send buffer of a socket, 0 where the system does not tell."""
    try:
        if sys.platform == "darwin":  # its TIOCOUTQ is for terminals only
            return sock.getsockopt(socket.SOL_SOCKET, _SO_NWRITE)
        import fcntl
        import termios

        return int.from_bytes(fcntl.ioctl(sock.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    except (OSError, ImportError, ValueError):
        return 0
