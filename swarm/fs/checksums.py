"""Content in a block: each 64 KiB are followed by their CRC-32, so that any range is checked."""

from __future__ import annotations

from swarm.net.transfer.chunks import CHUNK_BYTES, SUM_BYTES, checksum

__all__ = ["CHUNK_BYTES", "stored_size", "with_sums"]


def stored_size(size: int) -> int:
    """Return how many bytes `size` bytes of content take."""
    return size + SUM_BYTES * -(-size // CHUNK_BYTES)


def with_sums(content: bytes | bytearray) -> bytes:
    """Return content as it is stored."""
    view = memoryview(content)
    pieces: list[bytes | memoryview] = []
    for start in range(0, len(view), CHUNK_BYTES):
        chunk = view[start : start + CHUNK_BYTES]
        pieces += (chunk, checksum(chunk))
    return b"".join(pieces)
