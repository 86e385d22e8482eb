"""A TLS stream that switches tasks only when it has to wait for its socket.

`trio.SSLStream` takes a lock and passes two checkpoints for each read and write, tries to read before it
waits, and returns one record of 16 KiB at a time. That was half the cost of a small message.
"""

from __future__ import annotations

import socket
import ssl
from typing import Any, Final, final

import trio

RECEIVE_SIZE: Final = 64 * 1024
WRITE_SIZE: Final = 64 * 1024
"""Bytes encrypted at once: OpenSSL's buffers never shrink, and larger ones are fresh memory each time."""
_RECORD_SIZE: Final = 16 * 1024


@final
class DirectTls:
    """Reads and writes in place of a stream whose handshake is over; that stream is still the one to close.

    One task may receive while another sends. A send that is cancelled leaves the stream unusable. A server
    must issue no session tickets, which trio would hold back for its own first write.
    """

    def __init__(self, stream: Any) -> None:
        self._socket: Final[socket.socket] = stream.transport_stream.socket._sock  # noqa: SLF001
        self._tls: Final[ssl.SSLObject] = stream._ssl_object  # noqa: SLF001
        self._incoming: Final[ssl.MemoryBIO] = stream._incoming  # noqa: SLF001
        self._outgoing: Final[ssl.MemoryBIO] = stream._outgoing  # noqa: SLF001
        self._is_over = False
        self._failure: OSError | None = None

    async def receive_some(self, _size: int) -> bytes:
        """Return what has arrived, b"" at the end.

        Raises:
            trio.BrokenResourceError: the connection broke; the cause says how.
            trio.ClosedResourceError: it was closed here.
        """
        try:
            while not (data := self._decrypt()) and not self._is_over:
                self._check_open()
                await trio.lowlevel.wait_readable(self._socket)
                self._receive()
        except OSError as error:
            self._check_open()
            raise trio.BrokenResourceError from error
        if not data and self._failure is not None:  # a socket reports a reset once, and then seems closed
            raise trio.BrokenResourceError from self._failure
        return data

    async def send_all(self, data: bytes) -> None:
        """Send bytes; raises what :meth:`receive_some` does."""
        view = memoryview(data)
        try:
            for start in range(0, len(view), WRITE_SIZE):
                if start:
                    await trio.lowlevel.checkpoint()
                self._tls.write(view[start : start + WRITE_SIZE])
                unsent = memoryview(self._outgoing.read())
                while unsent := unsent[self._send(unsent) :]:
                    await trio.lowlevel.wait_writable(self._socket)
        except OSError as error:
            self._check_open()
            self._failure = self._failure or error
            raise trio.BrokenResourceError from error

    def _check_open(self) -> None:
        if self._socket.fileno() < 0:
            raise trio.ClosedResourceError from None

    def _send(self, data: memoryview) -> int:
        try:
            return self._socket.send(data)
        except BlockingIOError:
            return 0

    def _receive(self) -> None:
        try:
            data = self._socket.recv(RECEIVE_SIZE)
        except BlockingIOError:
            return
        self._incoming.write(data)
        self._is_over = not data

    def _decrypt(self) -> bytes:
        chunks: list[bytes] = []
        try:
            while self._incoming.pending:
                chunk = self._tls.read(_RECORD_SIZE)
                if not chunk:  # the peer has ended TLS
                    self._is_over = True
                    break
                chunks.append(chunk)
        except ssl.SSLWantReadError:
            pass
        return b"".join(chunks)


def direct(stream: Any) -> DirectTls | trio.abc.Stream:
    """Return the fastest way to use a stream: itself, if a version of trio has other private parts."""
    try:
        return DirectTls(stream)
    except AttributeError:
        plain: trio.abc.Stream = stream
        return plain
