"""What a submitter signs, and the layout of a task's signature: ``[key, submitted, of_task, of_comparison]``.

`key` is an Ed25519 public key. `submitted` has one byte for each input: 1 for data that the client brought,
which is signed, and 0 for the result of another task, which nobody knows in advance. `of_task` signs the
:func:`statement` of the task, and `of_comparison` (b"" without a quorum) that of comparing its results.

A statement names no job and no task number, so `swarm retry` can reuse the signature in another job.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, NamedTuple, TypeAlias

from swarm.wire.codec import pack, unpack_body_untrusted

KEY_SIZE: Final = 32
_DOMAIN: Final = b"swarm signed work 1\0"

Content: TypeAlias = tuple[bytes, int]
"""The digest and the encoding of an object."""


class Signature(NamedTuple):
    """A decoded signature; see the module's text."""

    key: bytes
    submitted: bytes
    of_task: bytes
    of_comparison: bytes

    def to_wire(self) -> bytes:
        """Return the bytes that travel with the task."""
        return pack([self.key, self.submitted, self.of_task, self.of_comparison])


def signature_untrusted(blob: bytes) -> Signature:
    """Return the signature in `blob`, not verified; raises DecodeError."""
    body = unpack_body_untrusted(blob)
    return Signature(body.take_id(KEY_SIZE), body.take_bytes(), body.take_bytes(), body.take_bytes())


def statement(
    kind: int,
    function: Content | None,
    payload: bytes,
    inputs: list[Content | None],
    output_count: int,
    environment: bytes,
) -> bytes:
    """Return the message that is signed; an input is None where it is a result.

    For a comparison, `payload` is the comparer, and `inputs` are those of the task if it has an environment.
    """
    return _DOMAIN + blake2b(pack([kind, function, payload, inputs, output_count, environment])).digest()
