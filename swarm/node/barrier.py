"""The effects that wait behind a durable write, and the datagrams that need not.

A sync takes seconds on a worn SD card. If heartbeats and probes waited for it, every write would look like a
failure of the node. The election depends only on its own rows, and gossip on none. Both drivers use this.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Notify, Persist, SendHello, SendPacket
from swarm.core.ids import NO_BALLOT
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.messages import BEAT_REPLY, HELLO, RELAY_PACKET, RELAYED_PACKET, RUMOURS, VOTE_REQUEST

HANG_S: Final = 10.0
"""A write that takes longer hangs, and its node falls silent so that others take over."""
_ELECTION_TABLE: Final = "node"


@final
class Barrier:
    """Sorts the effects of a node while one of its rows is being synced.

    Attributes:
        is_closed: whether a durable row is on its way to the disk.
        waiting: the effects behind it, oldest first.
    """

    def __init__(self) -> None:
        self.is_closed = False
        self.waiting: list[Effect] = []
        self._holds_election = False

    def hold(self, effects: list[Effect]) -> list[Effect]:
        """Queue effects, the durable row first, and return the datagrams and log events that pass."""
        self.is_closed = True
        passing: list[Effect] = []
        for effect in effects:
            if isinstance(effect, SendHello) and HELLO <= _kind_of(effect.payload) <= RUMOURS:
                passing.append(SendHello(self._gossip(effect.payload)))
            elif isinstance(effect, SendPacket) and HELLO <= _kind_of(effect.payload) <= RUMOURS:
                passing.append(SendPacket(effect.destination, self._gossip(effect.payload)))
            elif isinstance(effect, Notify) or (
                isinstance(effect, SendPacket) and not self._holds_election and _is_election(effect.payload)
            ):
                passing.append(effect)
            else:
                if isinstance(effect, Persist) and effect.durable and effect.table == _ELECTION_TABLE:
                    self._holds_election = True
                self.waiting.append(effect)
        return passing

    def take_waiting(self) -> list[Effect]:
        """Return and clear what waits; the barrier stays closed."""
        waiting, self.waiting = self.waiting, []
        return waiting

    def open(self) -> list[Effect]:
        """Return what waits, once the sync has ended. A durable row in it must close the barrier again."""
        self.is_closed = self._holds_election = False
        return self.take_waiting()

    def _gossip(self, payload: bytes) -> bytes:
        """Return a frame of gossip, without its ballot if a power cut could still undo that."""
        if not self._holds_election:
            return payload
        frame = unpack_frame_untrusted(payload)
        return pack_frame(frame.kind, Stamp(frame.stamp.sender, NO_BALLOT, 0), frame.body)


def _kind_of(payload: bytes) -> int:
    """Return the kind of a datagram: one byte, after the header of the array."""
    return payload[1] if len(payload) > 1 else 0


def _is_election(payload: bytes) -> bool:
    """Return whether a datagram is a vote or a heartbeat. A handover must follow the leader's last orders."""
    kind = _kind_of(payload)
    if kind == RELAY_PACKET:
        inner = unpack_frame_untrusted(payload).body[1]
        return isinstance(inner, bytes) and _is_election(inner)
    return VOTE_REQUEST <= kind <= BEAT_REPLY or kind == RELAYED_PACKET
