"""Frames between an executor and an external executor, defined in docs/internals/executor-protocol.md.

A frame is a u32 size (little-endian, of what follows), a u8 kind, and fields up to its end, each a u32 size
and its bytes. Numbers are decimal text. An argument or an output is a field that begins with ``d`` and has
the data behind it, or with ``p`` and has the path of a file there.
"""

from __future__ import annotations

from typing import Final

from swarm.core.errors import DecodeError

HELLO: Final = 1
"""[version] from the own executor, once, before anything else"""
RESULT: Final = 2
"""[output, …] from it"""
FAILED: Final = 3
"""[message, details] from it"""
PROGRESS: Final = 4
"""[fraction, text] from it, while it works"""
CALL: Final = 16
"""[method, number of outputs, folder, argument, …] to it"""

VERSION: Final = b"1"
FRAME_SIZE_MAX: Final = 256 * 1024 * 1024
_SIZE: Final = 4


def pack_own_frame(kind: int, fields: list[bytes]) -> bytes:
    """Return a frame."""
    parts = [bytes([kind])]
    for field in fields:
        parts += (len(field).to_bytes(_SIZE, "little"), field)
    body = b"".join(parts)
    return len(body).to_bytes(_SIZE, "little") + body


class OwnFrameReader:
    """Cuts a stream of bytes into frames."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> list[tuple[int, list[bytes]]]:
        """Return (kind, fields) of the frames that `data` completes, oldest first.

        Raises:
            DecodeError: these are no frames; the stream is of no further use.
        """
        self._buffer += data
        frames: list[tuple[int, list[bytes]]] = []
        while len(self._buffer) >= _SIZE:
            size = int.from_bytes(self._buffer[:_SIZE], "little")
            if not 0 < size <= FRAME_SIZE_MAX:
                raise DecodeError(f"a frame of {size} bytes")
            if len(self._buffer) < _SIZE + size:
                break
            frames.append(_frame_untrusted(bytes(self._buffer[_SIZE : _SIZE + size])))
            del self._buffer[: _SIZE + size]
        return frames


def _frame_untrusted(body: bytes) -> tuple[int, list[bytes]]:
    fields: list[bytes] = []
    at = 1
    while at < len(body):
        start = at + _SIZE
        at = start + int.from_bytes(body[at:start], "little")
        if start > len(body) or at > len(body):
            raise DecodeError("a field is longer than its frame")
        fields.append(body[start:at])
    return (body[0], fields)
