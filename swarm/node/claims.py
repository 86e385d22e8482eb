"""The blocks that this node has confirmed for a file.

A leader that knows no file of a block cannot tell whether its upload was abandoned or its name record is out
of reach. Its holders can: a write is acknowledged only after they have confirmed it, and they remember that.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Erase, Persist
from swarm.core.ids import ObjectName
from swarm.wire.files import is_block

TABLE: Final = "claims"


@final
class Claims:
    """See the module's text; `rows` are those that an earlier run persisted."""

    def __init__(self, rows: list[tuple[str, bytes, bytes]]) -> None:
        self._keys: Final = {key: True for table, key, _ in rows if table == TABLE}

    def has(self, name: ObjectName) -> bool:
        """Return whether a block is claimed."""
        return _key(name) in self._keys

    def add(self, name: ObjectName) -> list[Effect]:
        """Claim an object if it is a block; return what has to come before its confirmation."""
        if not is_block(name[0]) or self.has(name):
            return []
        self._keys[_key(name)] = True
        return [claim_row(name)]

    def remove(self, name: ObjectName) -> list[Effect]:
        """Forget an object that is deleted."""
        return [Erase(TABLE, _key(name))] if self._keys and self._keys.pop(_key(name), False) else []


def claim_row(name: ObjectName) -> Persist:
    """Return the row that claims a block."""
    return Persist(TABLE, _key(name), b"", True)


def _key(name: ObjectName) -> bytes:
    return name[0] + name[1].to_bytes(4, "big") + name[2].to_bytes(4, "big")
