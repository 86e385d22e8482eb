"""Addresses kept on disk, for a start at which nobody answers a multicast.

A start asks a bounded number of remembered addresses, so no more members' are kept: a mesh of a thousand
writes no thousand rows to each SD card. Who is there comes first. A member that died, left or was met in an
earlier life keeps its place until one that is there needs it, however long ago the table has forgotten it.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Erase, Persist
from swarm.core.ids import Address, NodeId
from swarm.gossip.context import Context
from swarm.gossip.table.interning import Interner
from swarm.gossip.table.members import MemberEntry, MemberTable
from swarm.wire.codec import pack

_TABLE: Final = "members"


@final
class Remembered:
    """Which members' addresses are in the journal: rows ("members", node id) of [name, addresses].

    Args:
        context: of the node.
        interner: shared by nodes of one process.
        earlier: members whose rows an earlier life has left.
    """

    def __init__(self, context: Context, interner: Interner | None, earlier: list[NodeId]) -> None:
        self._context: Final = context
        self._interner: Final = interner
        self._kept: dict[NodeId, bool] = dict.fromkeys(earlier, True)
        self._spare: dict[NodeId, bool] = dict.fromkeys(earlier, True)

    def note(self, entry: MemberEntry) -> None:
        """Take that a member is reached elsewhere than before, or for the first time."""
        self._spare.pop(entry.node_id, False)
        count_max = self._context.config.contacts_max
        if entry.node_id not in self._kept:
            while len(self._kept) >= count_max and self._spare:
                self._drop(next(iter(self._spare)))
            if len(self._kept) >= count_max:
                return
        self._keep(entry)

    def on_change(self, entry: MemberEntry, table: MemberTable) -> None:
        """Take that a member is gone, or there again."""
        if not entry.is_listed():
            self.forget(entry.node_id, table)
        elif entry.addresses and (entry.node_id in self._spare or entry.node_id not in self._kept):
            self.note(entry)

    def forget(self, node_id: NodeId, table: MemberTable) -> None:
        """Take that a member is gone; one that is there and has no place gets its place."""
        if node_id not in self._kept:
            return
        self._spare[node_id] = True
        for other in table.listed():
            if other not in self._kept and other != self._context.node_id:
                entry = table.entry(other)
                if entry.addresses:
                    self._drop(node_id)
                    self._keep(entry)
                    return

    def _drop(self, node_id: NodeId) -> None:
        del self._kept[node_id]
        del self._spare[node_id]
        self._context.emit(Erase(_TABLE, node_id))

    def _keep(self, entry: MemberEntry) -> None:
        self._kept[entry.node_id] = True
        places = [[host, port] for host, port in entry.addresses]
        value = pack([entry.description.name, places])
        if self._interner is not None:
            value = self._interner.row(value)
        self._context.emit(Persist(_TABLE, entry.node_id, value, False))


def places_in_turn(members: dict[NodeId, list[Address]]) -> list[Address]:
    """Return all addresses of members, the best one of each before the second of any."""
    longest = max([len(places) for places in members.values()], default=0)
    return [places[rank] for rank in range(longest) for places in members.values() if rank < len(places)]
