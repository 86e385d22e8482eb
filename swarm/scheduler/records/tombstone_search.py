"""Before a leader calls a job unknown, it asks the other nodes for a tombstone.

Tombstones go to the nodes that are present when a job expires. A node that was away has none, and may lead
later. Users name a job by a prefix of its id, so a search covers a range of ids.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import JobId, NodeId
from swarm.wire.messages import RECORD_HISTORY

SEARCH: Final = 3
SEARCHED: Final = 4
"""Kinds of RECORD_HISTORY; their jobs are the first and the last id of a range."""
FOUND_MAX: Final = 2
"""Tombstones in one answer. Two show that a prefix is ambiguous."""
KEPT_S: Final = 10.0
"""Longer than a request waits for a search."""


@final
class TombstoneSearch:
    """The recent searches of one leader; `effects` takes their messages."""

    def __init__(self, effects: list[Effect]) -> None:
        self._effects: Final = effects
        self._searches: dict[tuple[JobId, JobId], tuple[float, list[NodeId]]] = {}  # start, who has to answer

    def is_pending(self, first: JobId, last: JobId, nodes: list[NodeId], since: float, now: float) -> bool:
        """Return whether one of `nodes` has yet to answer for a range; ask again if older than `since`."""
        search = self._searches.get((first, last))
        if search is None or search[0] < since:
            self._searches = {key: one for key, one in self._searches.items() if now < one[0] + KEPT_S}
            search = self._searches[first, last] = (now, list(nodes))
            self._effects.extend([Message(node, RECORD_HISTORY, [SEARCH, [first, last]]) for node in nodes])
        return any([node in nodes for node in search[1]])

    def on_searched(self, node: NodeId, first: JobId, last: JobId) -> None:
        """Note that a node has sent what it has in a range."""
        search = self._searches.get((first, last))
        if search is not None and node in search[1]:
            search[1].remove(node)
