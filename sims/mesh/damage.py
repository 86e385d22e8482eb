"""Flipped bits in the blocks of files. A simulated copy has no bytes, so its digest stands for its damage."""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, final

CHUNK_COUNT: Final = 3
"""Of each block, whatever its size."""


@final
class Damage:
    """Which chunks are bad in the copies of a mesh, as bit masks."""

    def __init__(self) -> None:
        self._known: Final[dict[bytes, tuple[bytes, int]]] = {}  # digest -> the intact one, and the mask

    def bad_chunks(self, digest: bytes) -> int:
        """Return the mask of a copy, 0 for an intact one."""
        return self._known.get(digest, (digest, 0))[1]

    def with_bad_chunks(self, digest: bytes, mask: int) -> bytes:
        """Return the digest of a copy of the same block in which exactly these chunks are bad."""
        intact = self._known.get(digest, (digest, 0))[0]
        if not mask:
            return intact
        damaged = blake2b(intact + bytes([mask]), digest_size=len(intact)).digest()
        self._known[damaged] = (intact, mask)
        return damaged

    def merged(self, digests: list[bytes]) -> bytes:
        """Return the digest of a copy that takes each chunk from whichever of these has it."""
        mask = self.bad_chunks(digests[0])
        for digest in digests:
            mask &= self.bad_chunks(digest)
        return self.with_bad_chunks(digests[0], mask)
