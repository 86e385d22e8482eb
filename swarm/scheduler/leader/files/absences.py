"""Which members of earlier runs have not come back. They may have names that no present node has.

Gossip starts empty, so after a power cut nobody would miss them. Each node therefore persists how it last saw
the others. One that was up then may have outlived this node, and have taken changes that this one has missed
(Skeen, "Determining the last process to fail", 1985).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Erase, Persist
from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.wire.codec import pack, unpack_body_untrusted

TABLE: Final = "seen"
UP: Final = 0
DEAD: Final = 1
STOPPED: Final = 2
LOST: Final = 3
OWN_PAST: Final = b"own past"
"""Stands for the rows that this node has `LOST`. It is missed like a member, also after a restart."""
AMNESIAC: Final = "amnesiac"
"""Fact: true while a node misses its `OWN_PAST`, so that its word makes up for nobody's loss."""
MEMBERS_MAX: Final = 32
HOUR_S: Final = 3600.0
HOURS_MAX: Final = 7 * 24
"""A member is missed until this node has run for so long without it; wall clocks cannot be trusted."""


@final
class Absences:
    """See the module's text; `rows` are those that an earlier run persisted.

    Attributes:
        is_recent: whether this run is in its first hour.
        is_amnesiac: whether this node has lost rows, and no other has made up for that yet.
    """

    def __init__(self, rows: list[tuple[str, bytes, bytes]], is_amnesiac: bool = False) -> None:
        self._seen: Final[dict[NodeId, tuple[str, int, int]]] = {}  # name, state, hours of absence
        self._heard: Final[dict[NodeId, bool]] = {}  # of in this run
        self._age_at = math.inf
        self._has_none_stopped = False  # spares a search for each member of a large mesh
        self.is_recent = True
        for _, node, value in [row for row in rows if row[0] == TABLE]:
            try:
                body = unpack_body_untrusted(value)
                self._seen[node] = (body.take_text(), body.take_int(), body.take_int())
            except DecodeError:
                continue
        self.is_amnesiac = is_amnesiac or OWN_PAST in self._seen

    def note(self, node: NodeId, name: str, state: int) -> list[Effect]:
        """Take what gossip says of another member."""
        known = self._seen.get(node)
        effects: list[Effect] = []
        if known is None and len(self._seen) >= MEMBERS_MAX:
            if state != UP or self._has_none_stopped:
                return []
            stopped = self.last_seen(STOPPED)
            if not stopped:
                self._has_none_stopped = True
                return []
            effects = self.forget(stopped[0])
        self._heard[node] = True
        if known is None or known[:2] != (name, state) or (state == UP and known[2]):
            effects.append(self._keep(node, name, state, 0))
        return effects

    def forget(self, node: NodeId) -> list[Effect]:
        """Take that a member has handed on what it had, and left; or that `OWN_PAST` is made up for."""
        self.is_amnesiac = self.is_amnesiac and node != OWN_PAST
        self._heard.pop(node, None)
        return [] if self._seen.pop(node, None) is None else [Erase(TABLE, node)]

    def age(self, effects: list[Effect], now: float) -> float:
        """Count the hours of those that are absent; return the seconds until that is due again."""
        if now >= self._age_at:
            self.is_recent = False
            self._age_at = math.inf
            for node, (name, state, hours) in list(self._seen.items()):
                if hours >= HOURS_MAX:
                    effects.extend(self.forget(node))
                elif state != UP or node not in self._heard:
                    effects.append(self._keep(node, name, state, hours + 1))
        self._age_at = min(self._age_at, now + HOUR_S)
        return self._age_at - now

    def last_seen(self, state: int) -> list[NodeId]:
        """Return the members that were in a state when they were last heard of."""
        return [node for node, seen in self._seen.items() if seen[1] == state]

    def stopped_lately(self) -> list[NodeId]:
        """Return the members that have stopped in the last hour or two that this node has run."""
        return [node for node in self.last_seen(STOPPED) if self._seen[node][2] <= 1]

    def unheard(self, state: int) -> list[NodeId]:
        """Return those of :meth:`last_seen` of which this run has heard nothing."""
        return [node for node in self.last_seen(state) if node not in self._heard]

    def name_of(self, node: NodeId) -> str:
        """Return the name of a member, "" if it is unknown."""
        return self._seen[node][0] if node in self._seen else ""

    def _keep(self, node: NodeId, name: str, state: int, hours: int) -> Effect:
        self._seen[node] = (name, state, hours)
        self._has_none_stopped = False
        return Persist(TABLE, node, pack([name, state, hours]), False)


def amnesia_row() -> Persist:
    """Return the row that a node writes when it finds its journal damaged."""
    return Persist(TABLE, OWN_PAST, pack(["", LOST, 0]), True)
