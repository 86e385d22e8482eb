"""The stable digests of many calls that differ only in atoms and in references, without a walk for each."""

from __future__ import annotations

import marshal
from typing import Any, Final, final

from swarm.serialization.caching.stable_digests import Fingerprints, digest_of_parts
from swarm.serialization.serialize import Reference

_NONE: Final = marshal.dumps(None, 2)
_EMPTY: Final = marshal.dumps((), 2)


@final
class SimilarDigests:
    """Gives what `Fingerprints.of` does for ``(args, tuple(kwargs.items()), *rest)``.

    Both `args` and `kwargs` have atoms first, and then references.

    Args:
        fingerprints: a fresh one.
        count: of the references in each call.
        names: of those among them that are in `kwargs`.
        rest: the same for each call.
    """

    def __init__(
        self, fingerprints: Fingerprints, count: int, names: tuple[str, ...], rest: tuple[object, ...]
    ) -> None:
        self._fingerprints: Final = fingerprints
        self._positional: Final = count - len(names)
        self._names: Final = [fingerprints.encode(name) for name in names]
        self._makers: Final[list[bytes]] = []
        for _ in range(count):
            fingerprints.number(object())
            self._makers.append(fingerprints.encode(Reference))
        self._rest: Final = rest
        self._encoded_rest: Final = [fingerprints.encode(item) for item in rest]
        self._is_flat: Final = not count and fingerprints.is_flat(rest)

    def of(self, args: tuple[Any, ...], kwargs: dict[str, Any], labels: list[bytes]) -> bytes:
        """Return the digest of a call, given its atoms, and the key by which each reference counts."""
        fingerprints, pairs = self._fingerprints, tuple(kwargs.items())
        if self._is_flat:
            return fingerprints.of((args, pairs, *self._rest))
        references = [
            digest_of_parts(["object", maker, marshal.dumps(((0, (label,)),), 2), _NONE, _EMPTY, _EMPTY])
            for maker, label in zip(self._makers, labels, strict=True)
        ]
        named = [
            digest_of_parts(["tuple", name, reference])
            for name, reference in zip(self._names, references[self._positional :], strict=True)
        ]
        parts = [self._tuple(args, references[: self._positional]), self._tuple(pairs, named)]
        return fingerprints.finish(digest_of_parts(["tuple", *parts, *self._encoded_rest]))

    def _tuple(self, first: tuple[Any, ...], encoded: list[bytes]) -> bytes:
        """Return the encoding of a tuple of some values, and of further ones that are encoded already."""
        encode = self._fingerprints.encode
        if encoded:
            return digest_of_parts(["tuple", *map(encode, first), *encoded])
        return encode(first) if first else _EMPTY
