"""The addresses of the members that a client without a node has seen, so that any of them can let it in.

They are kept in one file for all meshes that the client uses. The file is a hint: when it is missing, damaged
or cannot be written, the client still has the addresses of its invitation.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from typing import Any, Final, final

from swarm.core.errors import StorageError
from swarm.core.ids import Address
from swarm.home.directory import MODE_DIRECTORY, Home, read_json_file, write_private

ADDRESS_COUNT_MAX: Final = 128
MESH_COUNT_MAX: Final = 16
_RETIRED: Final = "retired"
"""In place of the addresses under a key that the mesh has replaced."""


@final
class KnownNodes:
    """The addresses of one mesh, which is named by the fingerprint of its key. Methods block."""

    def __init__(self, home: Home, fingerprint: bytes) -> None:
        self._home: Final = home
        self._mesh: Final = fingerprint.hex()

    def read(self) -> list[Address]:
        """Return the addresses, those seen last first."""
        rows = self._meshes().get(self._mesh)
        found: list[Address] = []
        for row in rows[:ADDRESS_COUNT_MAX] if isinstance(rows, list) else []:
            match row:
                case [str(host), int(port)] if host.isprintable() and 0 < port < 65536:
                    found.append((host, port))
        return found

    def add(self, addresses: Sequence[Address]) -> None:
        """Remember addresses; the file is written only when one of them is new."""
        known, seen = self.read(), sorted(set(addresses))[:ADDRESS_COUNT_MAX]
        if not set(seen) <= set(known) and not self.is_retired():
            self._write(list(dict.fromkeys([*seen, *known]))[:ADDRESS_COUNT_MAX])

    def is_retired(self) -> bool:
        """Return whether a node has ever said that the mesh has replaced this key."""
        return self._meshes().get(self._mesh) == _RETIRED

    def retire(self) -> None:
        """Remember that, for the times when only an expelled node answers."""
        self._write(_RETIRED)

    def _meshes(self) -> dict[str, Any]:
        return read_json_file(self._home.known_nodes) or {}

    def _write(self, entry: list[Address] | str) -> None:
        meshes = self._meshes()
        meshes.pop(self._mesh, None)
        meshes[self._mesh] = entry
        with contextlib.suppress(OSError, StorageError):
            self._home.root.mkdir(MODE_DIRECTORY, parents=True, exist_ok=True)
            write_private(self._home.known_nodes, json.dumps(dict(list(meshes.items())[-MESH_COUNT_MAX:])))
