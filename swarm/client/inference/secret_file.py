"""Gives the nodes of this computer the variables that must not leave it, through a private file."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import tempfile
import weakref
from pathlib import Path
from typing import Final, final

from swarm.core.errors import SwarmError
from swarm.home.directory import default_home, write_private


@final
class SecretFile:
    """Only this user can read it, and it goes with this object; raises OSError.

    Attributes:
        version: the :func:`version_of` its values.
    """

    def __init__(self, values: dict[str, str]) -> None:
        in_memory = os.environ.get("XDG_RUNTIME_DIR", "")
        folder = in_memory if os.access(in_memory, os.W_OK) else None
        descriptor, path = tempfile.mkstemp(prefix=".swarm-", dir=folder)
        weakref.finalize(self, _remove, path, os.getpid())
        with os.fdopen(descriptor, "w", encoding="ascii") as file:
            json.dump(values, file)
        self.path: Final = path
        self.version: Final = version_of(values)


def version_of(values: dict[str, str]) -> str:
    """Return a text that is equal for equal values on this computer, and tells others nothing about them."""
    data = json.dumps(values, sort_keys=True).encode()
    return hashlib.blake2b(data, digest_size=8, key=_own_key()).hexdigest() if values else ""


def _remove(path: str, owner: int) -> None:
    if os.getpid() == owner:
        Path(path).unlink(missing_ok=True)


def _own_key() -> bytes:
    key = os.urandom(16).hex()
    with contextlib.suppress(OSError, SwarmError):  # then no result that may depend on them is reused
        path = default_home() / "variables.key"
        if path.exists():
            return path.read_bytes()[: len(key)]
        write_private(path, key)
    return key.encode()
