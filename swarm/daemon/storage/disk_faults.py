"""How often the disk of this node has damaged data lately. The count outlives restarts and is gossiped."""

from __future__ import annotations

import contextlib
import time
from typing import Final, Protocol, final

from swarm.core.effects import Persist
from swarm.core.errors import DecodeError
from swarm.daemon.storage.journal import Row, Write
from swarm.gossip.table.members import Member
from swarm.node.capacity import DISK_FAULTS, SLOW_SYNC
from swarm.node.restore import stored_row
from swarm.wire.codec import Body, pack, unpack_untrusted

FORGIVEN_S: Final = 30 * 86400
"""After so long without another fault, the count begins anew."""
NOTICES_MAX: Final = 10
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
        self._count, self._last_s = 0, 0
        with contextlib.suppress(DecodeError):
            body = Body([unpack_untrusted(stored_row(rows, _KEY))]).take_body()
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
        self._count, self._last_s = self._recent() + 1, max(int(time.time()), 0)
        self._driver.persist(Persist("node", _KEY, pack([self._count, self._last_s]), False))


def disk_notices(members: list[Member]) -> list[dict[str, str]]:
    """Return what `swarm status` and `swarm doctor` say about the disks of members: [{code, text, cure}]."""
    found: list[dict[str, str]] = []
    for member in members:
        count = member.facts.get(DISK_FAULTS)
        if member.state != "left" and isinstance(count, int):
            text = f"the disk of {member.name} has damaged data {'once' if count == 1 else f'{count} times'}"
            cure = "run `swarm fs check`, and replace that card or disk if it happens again"
            found.append({"code": "disk_failing", "text": text, "cure": cure})
        sync_ms = member.facts.get(SLOW_SYNC)
        if member.state == "alive" and isinstance(sync_ms, int):
            text = (
                f"the disk of {member.name} is slow: a sync takes {sync_ms / 1000:.1f} s, which delays writes"
            )
            cure = "stop other programs that write to it, or use a faster card or disk"
            found.append({"code": "disk_slow", "text": text, "cure": cure})
    return found[:NOTICES_MAX]
