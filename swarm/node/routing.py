"""Ways to others: streams, what is done when one breaks, and relays for messages and datagrams.

Messages go around a stream that broke (`swarm.node.relays`). Datagrams of the election go both directly and
through the helper by whom alone gossip reached a member when it last probed it: losses make that happen
too, and what comes twice does no harm.
"""

from __future__ import annotations

import math
from typing import Final

from swarm.core.effects import Effect, MemberChanged, Message, Packet, SendMessage, SendPacket
from swarm.core.errors import DecodeError
from swarm.core.ids import EVERYWHERE, NO_NODE, NODE_ID_SIZE, NodeId
from swarm.election.base import ElectionBase
from swarm.gossip.core import Gossip
from swarm.node.capacity import METERED
from swarm.node.config import NodeConfig
from swarm.node.leader_stream import LeaderStream
from swarm.node.relays import Relays, relay_order
from swarm.scheduler.gateway.core import Gateway
from swarm.scheduler.leader.core import Scheduler
from swarm.wire.codec import Body, Frame, Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.messages import (
    HELLO,
    RECORD_STORE,
    RELAY,
    RELAY_LOST,
    RELAY_PACKET,
    RELAYED,
    RELAYED_PACKET,
    REPORTS_LOST,
    STAND,
    VOTE_REQUEST,
)

_HELLO_HEAD: Final = bytes([0x96, HELLO])
LOSS_PAUSE_S: Final = 0.3
"""Pause between two words to the leader that reports may be lost."""


class Router:
    """Packs a node's frames and chooses their route: direct, or through a relay.

    Args:
        config: the node's identity and settings.
        gossip: knows addresses, and who is reached through whom.
        election: stamps every frame.
        scheduler: is told of lost links.
        gateway: is told of lost links.
        counts: the node's counters.
        own: the node's list of effects that are still to be routed.
    """

    def __init__(
        self,
        config: NodeConfig,
        gossip: Gossip,
        election: ElectionBase,
        scheduler: Scheduler,
        gateway: Gateway,
        counts: dict[str, int],
        own: list[Effect],
    ) -> None:
        self._me: Final = config.node_id
        self._interner: Final = config.interner
        self.gossip: Final = gossip
        self.election: Final = election
        self.scheduler = scheduler
        self.gateway: Final = gateway
        self.counts: Final = counts
        self._own: Final = own
        self.relays: Final = Relays(config.node_id)
        self.leader_stream: Final = LeaderStream(config.node_id)
        self._untold: NodeId = NO_NODE
        self._told_at = -math.inf
        self._tell_at = math.inf

    def decode_untrusted(self, payload: bytes) -> Frame | None:
        """Return the frame in what a peer sent, unless a removed device made it; what is none is counted."""
        try:
            # A hello goes to everybody: it begins as an array of six whose first item is its kind.
            if self._interner is not None and payload[:2] == _HELLO_HEAD:
                frame = self._interner.frame(payload)
            else:
                frame = unpack_frame_untrusted(payload)
        except DecodeError:
            self.counts["malformed"] += 1
            return None
        return None if self.gossip.is_removed(frame.stamp.sender) else frame

    def pack(self, kind: int, body: list[object]) -> bytes:
        """Return a frame with this node's stamp."""
        ballot, beat = self.election.stamp()
        if self._interner is not None:
            return self._interner.packer.pack(kind, self._me, ballot, beat, body)
        return pack_frame(kind, Stamp(self._me, ballot, beat), body)

    def handle_deadline(self, now: float) -> None:
        """Say to the leader what is due."""
        if self.leader_stream.opens_at <= now:
            self._own.append(self.leader_stream.open())
        if self._tell_at <= now:
            self._tell_of_loss(self.election.ballot()[1], now)

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next, `math.inf` for never."""
        return min(self.leader_stream.opens_at, self._tell_at)

    def message_to(self, peer: NodeId, kind: int, body: list[object], now: float) -> SendMessage:
        """Return the effect that sends a message to another node, through a third one where it must be.

        What gossip says on streams is to find out whether the peer is reached, so it goes directly.
        """
        payload = self.pack(kind, body)
        if self.relays.detours and kind >= RECORD_STORE:
            way = self.relays.way(peer, now)
            if way != peer and not self.gossip.is_removed(way):
                payload = self.pack(RELAY, [peer, payload])
                return SendMessage(way, self.gossip.addresses_of(way), payload)
        return SendMessage(peer, self.gossip.addresses_of(peer), payload)

    def lose_peer(self, peer: NodeId, was_refused: bool, now: float) -> None:
        """Take that the stream to a peer broke or could not be opened."""
        self.leader_stream.on_lost(peer, now)
        self.gossip.on_peer_lost(peer, was_refused, now)
        is_gone = was_refused or not self.is_listed(peer)
        lost = self.relays.on_lost(peer, is_gone, self._relays_for(peer), now)
        self._note_instance(peer)
        for origin in self.relays.take_origins(peer):
            self._own.append(Message(origin, RELAY_LOST, [peer]))
        for node in lost:
            self._lose_link(node, is_reached=node != peer, now=now)

    def note_way(self, change: MemberChanged) -> None:
        """Take that a member has changed: it may be gone, or another run of its process."""
        entry = self.gossip.entry(change.member)
        if entry is None or not entry.is_listed():
            self.relays.forget(change.member)
        else:
            self._note_instance(change.member)

    def _note_instance(self, peer: NodeId) -> None:
        """Say which run of its process a peer is that is reached through others."""
        if peer in self.relays.detours:
            entry = self.gossip.entry(peer)
            if entry is not None:
                self.relays.on_instance(peer, entry.description.facts.get("instance"))

    def is_listed(self, peer: NodeId) -> bool:
        """Return whether a node is a member that is not believed dead."""
        entry = self.gossip.entry(peer)
        return entry is not None and entry.is_listed()

    def hear(self, peer: NodeId, now: float) -> None:
        """Take that a message came from a peer, on whatever way."""
        self.leader_stream.on_message(peer, now)
        if peer == self._untold:
            self._tell_of_loss(peer, now)

    def _tell_of_loss(self, leader: NodeId, now: float) -> None:
        """Say that reports may be lost; seldom, for these words may be lost at one relay after the other."""
        self._untold = NO_NODE
        may_tell_at = self._told_at + LOSS_PAUSE_S
        if now < may_tell_at:
            self._tell_at = may_tell_at
            return
        self._told_at, self._tell_at = now, math.inf
        self._own.append(Message(leader, REPORTS_LOST, []))

    def _lose_link(self, peer: NodeId, is_reached: bool, now: float) -> None:
        """Take that what was said to a peer may be lost; the leader is told so, as soon as there is a way.

        Its own stream to this node may be sound, or there may be none: then it notices nothing.

        Args:
            peer: who.
            is_reached: whether the way that failed is not the one that is taken now.
            now: the time.
        """
        if peer == self.election.ballot()[1]:  # it may lead on, although it is out of sight just now
            if is_reached or self.relays.way(peer, now) != peer:
                self._tell_of_loss(peer, now)
            else:
                self._untold = peer
        self.scheduler.on_link_lost(peer, now)
        self.gateway.on_link_lost(peer, now)

    def take_relaying(self, peer: NodeId, frame: Frame, now: float) -> Frame | None:
        """Take what is about relays; return the frame that a relay brought for this node."""
        body = Body(frame.body)
        try:
            if frame.kind == RELAYED:
                return self._take_relayed(peer, body, now)
            if frame.kind == RELAY:
                self._own.append(self._pass_on(peer, body, now))
            else:
                target = body.take_id(NODE_ID_SIZE)
                self.relays.on_relay_lost(target, peer, self._relays_for(target))
                self._lose_link(target, is_reached=True, now=now)
        except DecodeError:
            self.counts["malformed"] += 1
        return None

    def _take_relayed(self, relay: NodeId, body: Body, now: float) -> Frame | None:
        frame = self.decode_untrusted(body.take_bytes())
        if frame is None:
            return None
        origin = frame.stamp.sender
        if frame.kind < RECORD_STORE or origin in (relay, self._me):
            self.counts["wrong_sender"] += 1
            return None
        # What is kept of a detour is forgotten when gossip declares its end dead: nobody else gets one.
        if self.is_listed(origin):
            self.relays.on_relayed(origin, relay, now)
            self._note_instance(origin)
        self.election.on_stamp(frame.stamp, now)
        if origin == self._untold:
            self._tell_of_loss(origin, now)
        return frame

    def _pass_on(self, origin: NodeId, body: Body, now: float) -> Effect:
        target, payload = body.take_id(NODE_ID_SIZE), body.take_bytes()
        addresses = self.gossip.addresses_of(target)
        if not addresses or not self._is_free(self._me) or not self.relays.pass_on(origin, target, now):
            return Message(origin, RELAY_LOST, [target])
        return Message(target, RELAYED, [payload])

    def _relays_for(self, peer: NodeId) -> list[NodeId]:
        known = [self.gossip.go_betweens().get(peer, b""), self.election.leader()]
        return relay_order([node for node in self.gossip.alive_ids() if self._is_free(node)], known, peer)

    def _is_free(self, node: NodeId) -> bool:
        """Return whether what passes through a member costs its owner nothing."""
        entry = self.gossip.entry(node)
        return entry is not None and METERED not in entry.description.facts

    # Datagrams

    def packets_for(self, packet: Packet) -> list[Effect]:
        """Return the effects that send a datagram of the election."""
        payload = self.pack(packet.kind, packet.body)
        effects: list[Effect] = [SendPacket(packet.destination, payload)]
        for target, helper in self.gossip.go_betweens().items():
            place = self.gossip.place_of(helper)
            if place != EVERYWHERE and self.gossip.place_of(target) == packet.destination:
                effects.append(SendPacket(place, self.pack(RELAY_PACKET, [target, payload])))
        return effects

    def take_relay_packet(self, frame: Frame, now: float) -> None:
        """Pass on a datagram, or take the one that was passed on to this node."""
        body = Body(frame.body)
        try:
            if frame.kind == RELAY_PACKET:
                target, payload = body.take_id(NODE_ID_SIZE), body.take_bytes()
                place = self.gossip.place_of(target)
                if place != EVERYWHERE and target != self._me:
                    self._own.append(Packet(place, RELAYED_PACKET, [payload]))
            else:
                self._take_relayed_packet(frame.stamp.sender, body, now)
        except DecodeError:
            self.counts["malformed"] += 1

    def _take_relayed_packet(self, relay: NodeId, body: Body, now: float) -> None:
        frame = self.decode_untrusted(body.take_bytes())
        if frame is None:
            return
        origin = frame.stamp.sender
        place = self.gossip.place_of(origin)
        if VOTE_REQUEST <= frame.kind <= STAND and place != EVERYWHERE and origin != self._me:
            # It may be that the origin reaches us directly, and we not it: the answer goes both ways, too.
            self.gossip.go_betweens().setdefault(origin, relay)
            self.election.on_stamp(frame.stamp, now)
            self.election.receive_packet(frame.stamp, frame.kind, frame.body, place, now)
        else:
            self.counts["wrong_sender"] += 1
