"""The file ``members.json``: the addresses that a node remembers, for clients of its home when it is down.

It repeats the journal's rows of members, so that no client opens the journal: even a reader of SQLite takes
locks and writes files beside it. It is written only when it would say something else. It is a hint: never
synced, no failure of it stops the node, and each start makes it right again.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final, final

from swarm.core.effects import Erase, Persist
from swarm.gossip.table.remembered import places_in_turn
from swarm.home.directory import MODE_FILE
from swarm.home.member_addresses import ADDRESS_COUNT_MAX, read_members_file
from swarm.node.restore import remembered_members

_TABLE: Final = "members"


@final
class MembersFile:
    """Keeps the file like the journal; blocks.

    Args:
        path: of the file.
        rows: of the journal at the start.
    """

    def __init__(self, path: Path, rows: list[tuple[str, bytes, bytes]]) -> None:
        self._path: Final = path
        self._members = remembered_members(rows)
        self._write()

    def on_committed(self, writes: Sequence[Persist | Erase]) -> None:
        """Take what was written to the journal."""
        changes = [write for write in writes if write.table == _TABLE]
        for write in changes:
            if isinstance(write, Persist):
                self._members.update(remembered_members([(write.table, write.key, write.value)]))
            else:
                kept = self._members.items()
                self._members = {node: places for node, places in kept if not node.startswith(write.prefix)}
        if changes:
            self._write()

    def _write(self) -> None:
        addresses = places_in_turn(dict(sorted(self._members.items())))[:ADDRESS_COUNT_MAX]
        if addresses == read_members_file(self._path):
            return
        draft = self._path.with_name(f".{self._path.name}.new")
        with contextlib.suppress(OSError):
            draft.touch(MODE_FILE)
            draft.write_text(json.dumps({"addresses": addresses}) + "\n", encoding="ascii")
            draft.replace(self._path)
