"""Frames over TLS on a non-blocking socket, each behind its length in 4 bytes, big endian.

The links of channels use this in place of a WebSocket. An actor's call and its reply each pass a node, and
there this costs one read and one write, with no task switch between them and no masking of bytes.
"""

from __future__ import annotations

import mmap
import socket
import ssl
from collections import deque
from collections.abc import Sequence
from typing import Final, final

from swarm.core.errors import ConnectionLost

FRAME_SIZE_MAX: Final = 64 * 1024 * 1024
RECEIVE_SIZE: Final = 256 * 1024
WRITE_SIZE: Final = 64 * 1024
"""Bytes encrypted at once, about: larger buffers are fresh memory each time, which costs more than TLS."""
_RECORD_SIZE: Final = 16 * 1024


def new_buffer() -> memoryview:
    """Return a buffer for `FramedTls`; its pages take memory only once they are used."""
    return memoryview(mmap.mmap(-1, RECEIVE_SIZE))


@final
class FramedTls:
    """One end of a link after its handshake. No method blocks; only one thread at a time may use it.

    Args:
        sock, tls, incoming, outgoing: the connection.
        buffer: to receive into; links that one thread reads may share it.

    Attributes:
        socket: for waiting until it is readable or writable.
        unsent_bytes: what the socket has not taken yet; see :meth:`flush`.
    """

    def __init__(
        self,
        sock: socket.socket,
        tls: ssl.SSLObject,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        buffer: memoryview,
    ) -> None:
        self.socket: Final = sock
        self.unsent_bytes = 0
        self._tls, self._incoming, self._outgoing = tls, incoming, outgoing
        self._unsent: deque[bytes | memoryview] = deque()
        self._buffer = buffer
        self._chunks: list[bytes] = []
        self._missing = 4

    def receive(self) -> list[bytes]:
        """Return the frames that what has arrived completes.

        Raises:
            ConnectionLost: the link has ended, or the other end sends no frames.
        """
        is_over = False
        try:
            count = self.socket.recv_into(self._buffer)
            is_over = not count
            self._incoming.write(self._buffer[:count])
        except (BlockingIOError, InterruptedError):
            pass  # the handshake may have read more than its own
        except OSError:
            is_over = True
        frames = self._frames()
        if is_over and not frames:
            raise ConnectionLost("the link has ended")
        return frames

    def send(self, parts: Sequence[bytes | memoryview]) -> None:
        """Encrypt bytes, among which the caller has put the lengths, and write as much as is possible now."""
        first, size = 0, 0
        for index, part in enumerate(parts, 1):
            size += len(part)
            if size >= WRITE_SIZE or index == len(parts):
                self._write(b"".join(parts[first:index]))
                first, size = index, 0

    def _write(self, plain: bytes) -> None:
        try:
            self._tls.write(plain)
        except ssl.SSLError:
            return  # reading tells that it has ended
        data = self._outgoing.read()
        self._unsent.append(data)
        self.unsent_bytes += len(data)
        if len(self._unsent) == 1:
            self.flush()

    def flush(self) -> None:
        """Write as much as is possible now."""
        unsent = self._unsent
        while unsent:
            try:
                count = self.socket.send(unsent[0])
            except (BlockingIOError, InterruptedError):
                return
            except OSError:  # reading tells that it has ended, behind all that the other end has sent
                count = len(unsent[0])
            self.unsent_bytes -= count
            if count < len(unsent[0]):
                unsent[0] = memoryview(unsent[0])[count:]
                return
            unsent.popleft()

    def _frames(self) -> list[bytes]:
        try:
            while self._incoming.pending and (chunk := self._tls.read(_RECORD_SIZE)):
                self._chunks.append(chunk)
                self._missing -= len(chunk)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            raise ConnectionLost(f"the link broke: {error}") from None
        if self._missing > 0:
            return []
        data = b"".join(self._chunks)
        frames: list[bytes] = []
        at, size = 0, len(data)
        while True:
            end = at + 4 + (int.from_bytes(data[at : at + 4]) if at + 4 <= size else 0)
            if end > size:
                break
            frames.append(data[at + 4 : end])
            at = end
        if end - at > FRAME_SIZE_MAX:
            raise ConnectionLost(f"the other end announced a frame of {end - at} bytes")
        self._chunks, self._missing = [data[at:]] if at < size else [], end - size
        return frames
