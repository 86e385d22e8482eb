"""Digests of values and code that are equal in every attempt of a submitted script. It loads no client."""

from __future__ import annotations

from swarm.serialization.caching.stable_digests import (
    BY_NAME,
    DIGEST_BYTES,
    WITH_GLOBALS,
    WITHOUT_GLOBALS,
    Fingerprints,
    is_of_python,
    main_as_one,
)

__all__ = [
    "BY_NAME",
    "DIGEST_BYTES",
    "WITHOUT_GLOBALS",
    "WITH_GLOBALS",
    "Fingerprints",
    "is_of_python",
    "main_as_one",
]
