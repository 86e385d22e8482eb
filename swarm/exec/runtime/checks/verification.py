"""Verifying signed work before any of it is unpickled, unpacked or run; loaded only on nodes that list keys.

The executor does it, not the daemon: it sees the very bytes that it will use, and may take its time.
"""

from __future__ import annotations

import functools
from collections.abc import Sequence
from pathlib import Path
from typing import Final, final

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from swarm.core.errors import DecodeError
from swarm.core.machines import key_id, why_refused
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed, missing_object
from swarm.wire.codec import unpack_body_untrusted
from swarm.wire.facts import WORK_REFUSED, Failure, digest_of, digest_of_file
from swarm.wire.messages import ERROR_NODE, KIND_COMPARISON
from swarm.wire.signed_work import Content, signature_untrusted, statement
from swarm.wire.stacks import OF_STACKS

_FILES_MAX: Final = 256


@final
class Verifier:
    """Admits the work that one of some public keys, given in hexadecimal, has signed."""

    def __init__(self, keys: Sequence[str]) -> None:
        self._keys = {raw: Ed25519PublicKey.from_public_bytes(raw) for raw in map(bytes.fromhex, keys)}

    def verify(self, attempt: Attempt, inputs: list[TaskInput]) -> None:
        """Return if an attempt may run with these inputs.

        Raises:
            AttemptFailed: it is refused, or the store has lost an input; another node is tried.
        """
        if attempt.signature is None:
            raise _refusal(why_refused("", []))
        try:
            self._verify(attempt, attempt.signature, inputs)
        except (DecodeError, InvalidSignature):
            raise _refusal("bad signature: the task is not what was signed") from None

    def _verify(self, attempt: Attempt, signed: bytes, inputs: list[TaskInput]) -> None:
        signature = signature_untrusted(signed)
        if signature.key not in self._keys:
            raise _refusal(why_refused(key_id(signature.key.hex()), []))
        payload = attempt.payload
        output_count = attempt.output_count
        proof, submitted = signature.of_task, signature.submitted
        if attempt.kind == KIND_COMPARISON:
            order = unpack_body_untrusted(payload)
            payload, output_count = order.take_bytes(), order.take_index()
            inputs = inputs[2 * output_count :]  # those in front are the two results
            proof, submitted = signature.of_comparison, submitted if attempt.environment else b""
        # The leader appends the layers of a task's ancestors. Like their results, these are not signed.
        if not all(submitted) and all([given.encoding in OF_STACKS for given in inputs[len(submitted) :]]):
            inputs = inputs[: len(submitted)]
        if len(submitted) != len(inputs):
            raise InvalidSignature
        contents = [
            _content(one) if is_data else None for one, is_data in zip(inputs, submitted, strict=True)
        ]
        code = None if attempt.function is None else _content(attempt.function)
        self._keys[signature.key].verify(
            proof, statement(attempt.kind, code, payload, contents, output_count, attempt.environment)
        )


def _refusal(reason: str) -> AttemptFailed:
    return AttemptFailed(Failure(ERROR_NODE, WORK_REFUSED, reason))


def _content(given: TaskInput) -> Content:
    """Return the digest and encoding of an input. Its bytes have to match: caches go by the stated digest."""
    if given.data is not None or given.path is None:
        digest = digest_of(given.data or b"")
    else:
        try:
            about = given.path.stat()
            digest = _file_digest(given.path, (about.st_ino, about.st_size, about.st_mtime_ns))
        except FileNotFoundError:
            raise AttemptFailed(missing_object(given.path)) from None
    if digest != given.digest:
        raise InvalidSignature
    return (digest, given.encoding)


@functools.lru_cache(_FILES_MAX)
def _file_digest(path: Path, _version: tuple[int, int, int]) -> bytes:
    with path.open("rb") as file:
        return digest_of_file(file)
