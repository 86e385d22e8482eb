"""A fast digest for the large values of functions (docs/internals/decisions/0043-keyed-digests.md).

Such an object begins with a *head*, which holds a key, and its digest begins with `MARK`. The rest of the
digest is the BLAKE2b of the head, the size, and the Poly1305 tag of all other bytes. So whoever has the
object can check it, also after the mesh has changed its keys. Any other object has the BLAKE2b of its bytes.
"""

from __future__ import annotations

import functools
from hashlib import blake2b
from typing import TYPE_CHECKING, Final, final

from swarm.core.ids import DIGEST_SIZE, KEYED_HEAD_SIZE, KEYED_HEAD_START

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.poly1305 import Poly1305

MARK: Final = b"\xf1p13"
SIZE_MIN: Final = 128 * 1024
"""Bytes of a value that gets a head."""
_KEY_SIZE: Final = 32
_POP: Final = b"0"
"""That code of `pickle`, which the daemon does not load."""


@functools.cache
def load_poly1305() -> type[Poly1305]:
    """Import it. An executor does so before it enters an environment, which may have another version."""
    from cryptography.hazmat.primitives.poly1305 import Poly1305

    Poly1305(bytes(_KEY_SIZE)).finalize()  # some versions import more at the first use
    return Poly1305


def head_for(secret: bytes) -> bytes:
    """Return the first bytes of the objects that are digested under a secret. A pickle may follow them."""
    key = blake2b(secret, digest_size=_KEY_SIZE).digest()
    return (KEYED_HEAD_START + key).ljust(KEYED_HEAD_SIZE - 1, b"\0") + _POP


@final
class ObjectHash:
    """Digests the bytes of an object in order.

    Args:
        like: the digest that the object is said to have, or `MARK`. Only that makes a head count, since a
            file from anywhere may begin with one, and whoever knows a key can make its digests collide.
    """

    def __init__(self, like: bytes = b"") -> None:
        self._head_left = KEYED_HEAD_SIZE if like.startswith(MARK) else 0
        self._head = b""
        self._hash: Final = blake2b(digest_size=DIGEST_SIZE)
        self._mac: Poly1305 | None = None
        self._size = 0
        self._digest = b""

    def update(self, data: bytes | bytearray | memoryview) -> None:
        """Take more bytes."""
        self._size += len(data)
        if self._head_left:
            data = self._take_head(memoryview(data))
        if data:
            (self._mac or self._hash).update(data)

    def _take_head(self, data: memoryview) -> memoryview:
        """Take what some bytes have of the head, and return the others."""
        start = data[: self._head_left]
        self._hash.update(start)
        self._head += start
        self._head_left -= len(start)
        if not self._head_left and self._head.startswith(KEYED_HEAD_START):
            self._mac = load_poly1305()(self._head[len(KEYED_HEAD_START) :][:_KEY_SIZE])
        return data[len(start) :]

    def digest(self) -> bytes:
        """Return the digest. No more bytes may follow."""
        if self._mac is None:
            return self._hash.digest()
        if not self._digest:
            parts = (self._head, self._size.to_bytes(8, "little"), self._mac.finalize())
            self._digest = MARK + blake2b(b"".join(parts), digest_size=DIGEST_SIZE - len(MARK)).digest()
        return self._digest


def has_digest(data: bytes, digest: bytes) -> bool:
    """Return whether the bytes of an object have a digest of either kind."""
    found = ObjectHash(digest)
    found.update(data)
    return found.digest() == digest
