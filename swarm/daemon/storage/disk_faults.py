"""How often the disk of this node has damaged data lately. The count outlives restarts and is gossiped."""

from __future__ import annotations

import contextlib
import time
from typing import Final, Protocol, final

from swarm.core.effects import Persist
from swarm.core.errors import DecodeError
from swarm.daemon.storage.journal import Row, Write
from swarm.node.capacity import DISK_FAULTS
from swarm.node.restore import stored_row
from swarm.wire.codec import pack, unpack_body_untrusted

FORGIVEN_S: Final = 30 * 86400
"""After so long without another fault, the count begins anew."""
_KEY: Final = b"disk faults"


class Outlet(Protocol):
    """The methods of `swarm.daemon.driver.Driver` that take the count."""

    def persist(self, write: Write) -> None: ...

    def update_facts(self, changes: dict[str, object]) -> None: ...


@final
class DiskFaults:
    """See the module's text; `is_damaged` says that the journal was found damaged at this start."""

    def __init__(self, rows: list[Row], driver: Outlet, is_damaged: bool) -> None:
        self._driver = driver
        self._count = 0
        self._last_s = 0
        with contextlib.suppress(DecodeError):
            body = unpack_body_untrusted(stored_row(rows, _KEY))
            self._count, self._last_s = body.take_int(), body.take_int()
        if is_damaged:
            self._count_one()

    def add(self) -> None:
        """Count a fault and tell the mesh."""
        self._count_one()
        self.tell()

    def tell(self) -> None:
        """Tell the mesh the present count, if there has ever been a fault."""
        if self._count:
            self._driver.update_facts({DISK_FAULTS: self._recent() or None})

    def _recent(self) -> int:
        return self._count if time.time() < self._last_s + FORGIVEN_S else 0

    def _count_one(self) -> None:
        self._count = self._recent() + 1
        self._last_s = max(int(time.time()), 0)
        self._driver.persist(Persist("node", _KEY, pack([self._count, self._last_s]), False))
