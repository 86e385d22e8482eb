"""Frames on a TLS stream, each behind its length in 4 bytes, big endian.

The links of channels use this in place of a WebSocket. An actor's call and its reply each pass a node, and
there this costs one read and one write, with no task switch between them and no masking of bytes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

import trio

from swarm.core.errors import ConnectionLost
from swarm.net.streams.tls import BUFFER_SIZE, TlsStream

FRAME_SIZE_MAX: Final = 64 * 1024 * 1024


@final
class FramedStream:
    """One end of a link after its handshake. No method blocks; only one thread at a time may use it."""

    def __init__(self, stream: TlsStream) -> None:
        self.stream: Final = stream
        self._chunks: list[bytes] = []
        self._missing = 4

    def send(self, parts: Sequence[bytes | memoryview]) -> None:
        """Write bytes, among which the caller has put the lengths. A failure shows in :meth:`receive`."""
        first, size = 0, 0
        for index, part in enumerate(parts, 1):
            size += len(part)
            if size >= BUFFER_SIZE or index == len(parts):
                self.stream.write(b"".join(parts[first:index]))
                first, size = index, 0

    def receive(self) -> list[bytes]:
        """Return the frames that what has arrived completes.

        Raises:
            ConnectionLost: the link has ended, or the other end sends no frames.
        """
        try:
            chunk = self.stream.read()
        except trio.BrokenResourceError as error:
            raise ConnectionLost(f"the link broke: {error.__cause__}") from error.__cause__
        if not chunk and self.stream.is_over:
            raise ConnectionLost("the link has ended")
        self._chunks.append(chunk)
        self._missing -= len(chunk)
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
