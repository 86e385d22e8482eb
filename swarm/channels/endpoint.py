"""One end of all channels of a process or program: who its peers are, where, and what became of them.

Endpoints talk through the switches of nodes, which may drop frames when a link breaks; the streams between
them repair that (`swarm.channels.streams`). The leader is asked only where a peer is: first, and whenever it
is silent or absent. So a change of leader disturbs no channel that is in use.

A peer has one timer. When it fires the peer is probed, and if the probe before went unanswered the leader is
asked. A peer's end is taken from its BYE, or from the leader once the peer's node has said that it is absent:
either is behind all its messages on the same way. Of a node that is silent for `SILENT_S` nothing is awaited.

A *run* tells the lives of a peer apart: its upper bits count the starts of a process, 0 for a program, and
its lower bits change when the peer has forgotten this endpoint. Streams begin anew with each run.

Invariants:
    C1  Messages of one run of a peer on one port are delivered in order, each at most once.
    C2  A peer is reported as ended only behind all messages of it that are ever delivered, unless it is lost
        and heard again.
    C3  On each stream acknowledged <= sent <= reached <= end.
"""

from __future__ import annotations

import math
from typing import Final, TypeAlias, final

from swarm.channels.streams import PIECE_COST, Bytes, Incoming, Outgoing
from swarm.core.errors import DecodeError
from swarm.core.ids import NO_NODE, NodeId
from swarm.core.timers import Timers
from swarm.wire.channel_frames import (
    ABSENT,
    ACK,
    BYE,
    DATA,
    HEADER_SIZE,
    PORT_COUNT,
    PROBE,
    REPLIES,
    Header,
    header_untrusted,
    pack_header,
)
from swarm.wire.processes import EXITED, LIVING, LOST, RUNNING, UNKNOWN

PROBE_S: Final = 1.0
"""Between probes of a peer that is watched, or has not acknowledged everything."""
IDLE_S: Final = 60.0
"""Between probes of any other."""
PAUSE_FIRST_S: Final = 0.005
"""Before the leader is asked again about a peer that is absent; grows by half each time, up to `PROBE_S`."""
PAUSE_STARTING_S: Final = 0.1
"""The same at most while the leader says that it runs: it is about to be heard."""
SILENT_S: Final = 2.0
UNKNOWN_S: Final = 8.0
"""How long a program may be absent, or unknown to the leader, before it is given up: it may be moving."""
RETURN_S: Final = 5.0
"""Between probes of a peer that was given up, and may only be cut off."""
FORGET_S: Final = 600.0
"""How long a peer that has ended is remembered; one that was only cut off goes on where it was until then."""
START_SHIFT: Final = 42
"""Bits of a run below the count of starts: 20 random ones, then 22 that count peers forgotten."""
FORGOTTEN_BITS: Final = 22

DELIVERED: Final = 1
ENDED: Final = 2
RESTARTED: Final = 3

Send: TypeAlias = tuple[NodeId, bytes, Bytes]
"""The node to hand a frame to, its header, and the rest."""

TIMER_PEER: Final = 1
_EVERY_RUN: Final = -1


@final
class Peer:
    """What an endpoint knows of another one.

    Attributes:
        node: where it is believed to be, NO_NODE before that is known.
        run: its run that was heard last, 0 for none.
        own_run: this endpoint's run as the peer sees it.
        is_present: whether it was heard since its node last said that it is absent; nothing is sent else.
        watched: a bit for each port on which somebody waits for it, so that its end has to be noticed soon.
        fate: how it has ended, as a state of `swarm.wire.processes`; "" while it has not.
        verdict: the same, as the leader says it while messages may be on their way.
        killed_run: the run that was killed from here and may still answer; 0 for none, -1 for every run.
        silent_since: when the oldest probe left that is not answered; infinity for none.
    """

    def __init__(self, pid: bytes, own_run: int) -> None:
        self.pid: Final = pid
        self.own_run: Final = own_run
        self.node: NodeId = NO_NODE
        self.run, self.killed_run = 0, 0
        self.outgoing: Final = [Outgoing() for _ in range(PORT_COUNT)]
        self.incoming = [Incoming() for _ in range(PORT_COUNT)]
        self.is_present, self.is_asked_for, self.is_idle = False, False, False
        self.watched = 0
        self.fate, self.verdict = "", ""
        self.silent_since, self.unknown_since = math.inf, math.inf
        self.pause_s, self.ended_at = PAUSE_FIRST_S, 0.0

    def has_unacknowledged(self) -> bool:
        """Return whether something that was queued for it may not have arrived."""
        return any([stream.acknowledged < stream.end for stream in self.outgoing])


@final
class Event:
    """What an endpoint tells its owner.

    Attributes:
        kind: DELIVERED: a message; ENDED: see the peer's `fate`; RESTARTED: the peer is in another run, and
            what was queued for the earlier one is dropped.
        port, tag, number, size, parts: of the message.
        reached: of RESTARTED: by port, the offset below which messages may have arrived.
        was_forgotten: of RESTARTED: it is the same life of the peer, which had given up this endpoint.
    """

    def __init__(self, kind: int, peer: Peer, header: Header | None, parts: list[Bytes]) -> None:
        self.kind: Final = kind
        self.peer: Final = peer
        self.port: Final = 0 if header is None else header.port
        self.tag: Final = 0 if header is None else header.tag
        self.number: Final = 0 if header is None else header.number
        self.size: Final = 0 if header is None else header.size
        self.parts: Final = parts
        self.reached: list[int] = []
        self.was_forgotten = False


@final
class Endpoint:
    """See the module's text.

    Args:
        pid: its own.
        run: its own, above 0, with `FORGOTTEN_BITS` zeros at the end.

    Attributes:
        sends, events, questions: its outputs, for the driver to take and clear. A question holds the
            arguments of FIND about a peer; :meth:`on_located` has to follow each.
    """

    def __init__(self, pid: bytes, run: int) -> None:
        self.pid: Final = pid
        self.run = run
        self.peers: Final[dict[bytes, Peer]] = {}
        self.sends: Final[list[Send]] = []
        self.events: Final[list[Event]] = []
        self.questions: Final[list[dict[str, bytes]]] = []
        self.counts: Final[dict[str, int]] = {"malformed": 0, "stale": 0}
        self._home: NodeId = NO_NODE
        self._links: list[NodeId] = []
        self._timers: Final = Timers()

    # The owner

    def set_links(self, links: list[NodeId], now: float) -> None:
        """Take the nodes that it is attached to; the first carries what is for other nodes."""
        gone = [node for node in self._links if node not in links]
        self._links, self._home = links, links[0] if links else NO_NODE
        for peer in self.peers.values():
            if peer.node in gone:
                self._look_again(peer, now)
            if not peer.fate:
                self._probe(peer, now)  # frames may have gone with a link, or be overtaken on a new one

    def peer(self, pid: bytes, now: float) -> Peer:
        """Return a peer, and begin to look for it if it is new."""
        peer = self.peers.get(pid)
        if peer is None:
            peer = self.peers[pid] = Peer(pid, self.run)
            self._ask(peer)
            self._set_timer(peer, now + PROBE_S)
        return peer

    def send(self, peer: Peer, port: int, tag: int, number: int, parts: list[Bytes], now: float) -> int:
        """Queue a message, whose parts must not change until it is acknowledged; return its end's offset."""
        stream = peer.outgoing[port]
        stream.add(tag, number, parts)
        self._pump(peer, port)
        self._rouse(peer, now)
        return stream.end

    def watch(self, peer: Peer, port: int, is_watched: bool, now: float) -> None:
        """Take whether somebody waits for a peer because of a port."""
        peer.watched = peer.watched | 1 << port if is_watched else peer.watched & ~(1 << port)
        self._rouse(peer, now)

    def consume(self, peer: Peer, port: int, size: int) -> None:
        """Take that a message was read, which makes room for more. Replies need none of this."""
        peer.incoming[port].consume(size)
        if peer.incoming[port].is_ack_due and not peer.fate:
            self._acknowledge(peer, port, 0, 0)

    def flush(self, now: float) -> None:
        """Ask all peers to acknowledge what they have now."""
        for peer in self.peers.values():
            if not peer.fate and peer.has_unacknowledged():
                self._probe(peer, now)

    def is_flushed(self) -> bool:
        """Return whether every peer has all that was queued for it, or has ended."""
        return all([bool(peer.fate) or not peer.has_unacknowledged() for peer in self.peers.values()])

    def say_goodbye(self) -> None:
        """Tell all peers that this endpoint has exited for good."""
        for peer in self.peers.values():
            if peer.run and not peer.fate:
                self._put(peer, BYE, 0, 0, 0, 0)

    def on_killed(self, peer: Peer, may_restart: bool, now: float) -> None:
        """Take that a peer is being killed. Until it dies it answers, but gets no more messages or calls."""
        if peer.killed_run != _EVERY_RUN:
            peer.killed_run = peer.run if may_restart else _EVERY_RUN
        self._look_again(peer, now)

    # The network

    def receive(self, frame: bytes, now: float) -> None:
        """Take a frame from a switch."""
        try:
            header = header_untrusted(frame)
        except DecodeError:
            self.counts["malformed"] += 1
            return
        peer = self.peers.get(header.source)
        if header.kind == ABSENT:
            if peer is not None and peer.node == header.source_node and not peer.fate:
                self._on_absent(peer, now)
            return
        if peer is None:
            peer = self.peers[header.source] = Peer(header.source, self.run)
            self._set_timer(peer, now + PROBE_S)
        if not self._hear(peer, header, now):
            self.counts["stale"] += 1
        elif header.kind == DATA:
            self._take_data(peer, header, memoryview(frame)[HEADER_SIZE:])
        elif header.kind == ACK:
            peer.outgoing[header.port].on_ack(header)
            self._pump(peer, header.port)
        elif header.kind == PROBE:
            peer.incoming[header.port].join(header.offset)
            self._acknowledge(peer, header.port, header.number, header.size)
        elif header.kind == BYE:
            self._end(peer, EXITED, now)

    def on_located(self, pid: bytes, state: str, node: NodeId, now: float) -> None:
        """Take what the leader says of a peer.

        Args:
            pid: of the peer.
            state: one of `swarm.wire.processes`; "" when the leader did not answer.
            node: where it runs, or ran last; NO_NODE when that is not known. With UNKNOWN it is where a
                program may be: where it announced itself, or was heard last if that node lives.
            now: seconds.
        """
        peer = self.peers.get(pid)
        if peer is None:
            return
        peer.is_asked_for = False
        if peer.fate or (peer.is_present and peer.silent_since == math.inf):
            return  # it was heard meanwhile
        peer.unknown_since = min(peer.unknown_since, now) if state == UNKNOWN else math.inf
        is_over = state != "" and state not in LIVING
        if state == UNKNOWN and now < peer.unknown_since + UNKNOWN_S:
            is_over = False
        peer.verdict = state if is_over else ""
        is_silent = now >= peer.silent_since + SILENT_S  # a program may be so while its node lives
        if node and node != peer.node:
            peer.node, peer.is_present, peer.silent_since = node, False, math.inf
            self._probe(peer, now)
        elif is_over and (not peer.node or (is_silent and not (state == UNKNOWN and node))):
            self._end(peer, state, now)
            return
        elif is_over:
            self._probe(peer, now)
        if not peer.is_present:
            self._set_timer(peer, now + peer.pause_s)
            peer.pause_s = min(1.5 * peer.pause_s, PAUSE_STARTING_S if state == RUNNING else PROBE_S)

    # Time

    def handle_deadline(self, now: float) -> None:
        """Probe the peers whose time has come, and forget those that ended long ago."""
        due = self._timers.pop_due(now)
        while due is not None:
            peer = self.peers[due[1]]
            if peer.fate in (LOST, UNKNOWN) and now < peer.ended_at + FORGET_S:
                self._probe(peer, now)
                self._set_timer(peer, now + RETURN_S)
            elif peer.fate:
                del self.peers[peer.pid]
                self.run += 1  # should it come back, it learns that its streams are gone
            else:
                self._look(peer, now)
            due = self._timers.pop_due(now)

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next, `math.inf` for never."""
        return self._timers.next_deadline()

    def _set_timer(self, peer: Peer, due: float) -> None:
        self._timers.set(TIMER_PEER, peer.pid, due)

    def _look(self, peer: Peer, now: float) -> None:
        is_doubted = not peer.is_present or peer.silent_since < math.inf
        if is_doubted:
            self._ask(peer)
        is_wanted = is_doubted or peer.watched > 0 or peer.has_unacknowledged()
        if is_wanted or peer.is_idle:
            self._probe(peer, now)
        peer.is_idle = not is_wanted
        self._set_timer(peer, now + (PROBE_S if is_wanted else IDLE_S))

    def _look_again(self, peer: Peer, now: float) -> None:
        """Take that a peer is probably not where it was; nothing is sent to it until it is heard again."""
        if peer.is_present:
            peer.is_present, peer.pause_s = False, PAUSE_FIRST_S
            self._ask(peer)
            self._rouse(peer, now)

    def _rouse(self, peer: Peer, now: float) -> None:
        if peer.is_idle and not peer.fate:
            peer.is_idle = False
            self._set_timer(peer, now + PROBE_S)

    # Peers

    def _hear(self, peer: Peer, header: Header, now: float) -> bool:
        """Take that a frame came from a peer; return whether it belongs to the present runs of both."""
        is_moved = header.source_node != peer.node
        is_new_run = header.source_run != peer.run
        # An earlier run counts only where the leader has said that the peer is: a partition has healed.
        if (header.source_run < peer.run and is_moved) or peer.fate not in ("", LOST, UNKNOWN):
            return False
        if is_new_run and peer.run:
            self._restart(peer, header)
        peer.silent_since, peer.unknown_since, peer.verdict = math.inf, math.inf, ""
        if is_moved or is_new_run or not peer.is_present:
            peer.run, peer.node, peer.is_present = header.source_run, header.source_node, True
            peer.fate, peer.is_idle = "", False
            self._set_timer(peer, now + PROBE_S)
            if peer.has_unacknowledged() or is_new_run:
                self._probe(peer, now)
            for port in range(PORT_COUNT):
                self._pump(peer, port)
        if header.target_run == peer.own_run or (header.target_run == 0 and header.kind == PROBE):
            return True
        if header.kind == PROBE:
            self._probe(peer, now)  # which tells it this run
        return False

    def _restart(self, peer: Peer, header: Header) -> None:
        event = Event(RESTARTED, peer, None, [])
        event.reached = [stream.reached for stream in peer.outgoing]
        event.was_forgotten = header.source_run >> FORGOTTEN_BITS == peer.run >> FORGOTTEN_BITS
        self.events.append(event)
        peer.incoming = [Incoming() for _ in range(PORT_COUNT)]
        for stream in peer.outgoing:
            stream.skip()

    def _on_absent(self, peer: Peer, now: float) -> None:
        peer.silent_since = math.inf
        if peer.verdict:
            self._end(peer, peer.verdict, now)
        else:
            self._look_again(peer, now)

    def _end(self, peer: Peer, fate: str, now: float) -> None:
        peer.fate, peer.verdict, peer.is_present = fate, "", False
        self.events.append(Event(ENDED, peer, None, []))
        peer.ended_at = now
        self._set_timer(peer, now + (RETURN_S if fate in (LOST, UNKNOWN) else FORGET_S))

    def _ask(self, peer: Peer) -> None:
        if not peer.is_asked_for:
            peer.is_asked_for = True
            self.questions.append({"pid": peer.pid, "node": peer.node})

    # Frames

    def _take_data(self, peer: Peer, header: Header, data: Bytes) -> None:
        stream = peer.incoming[header.port]
        parts = stream.take(header, data)
        if parts is not None:
            self.events.append(Event(DELIVERED, peer, header, parts))
            if header.port != REPLIES:
                stream.unread += header.size + PIECE_COST
        if stream.is_ack_due:
            self._acknowledge(peer, header.port, 0, 0)

    def _pump(self, peer: Peer, port: int) -> None:
        if port != REPLIES and peer.killed_run in (peer.run, _EVERY_RUN):
            return  # the order to crash travels on REPLIES
        stream = peer.outgoing[port]
        piece = stream.take_piece() if peer.is_present else None
        while piece is not None:
            route = self._route(peer)
            header = pack_header(
                DATA, port, piece.tag, route, piece.number, piece.offset, piece.size, piece.position
            )
            self.sends.append((route[3], header, piece.data))
            piece = stream.take_piece()

    def _probe(self, peer: Peer, now: float) -> None:
        if not peer.node:
            return
        peer.silent_since = min(peer.silent_since, now)
        for port, stream in enumerate(peer.outgoing):
            if port == 0 or stream.acknowledged < stream.end or stream.limit <= stream.end:
                self._put(peer, PROBE, port, stream.round, stream.acknowledged, stream.sent)

    def _acknowledge(self, peer: Peer, port: int, number: int, probed: int) -> None:
        stream = peer.incoming[port]
        self._put(peer, ACK, port, number, stream.received, stream.grant(), probed)

    def _put(
        self, peer: Peer, kind: int, port: int, number: int, offset: int, size: int, position: int = 0
    ) -> None:
        route = self._route(peer)
        header = pack_header(kind, port, 0, route, number, offset, size, position)
        self.sends.append((route[3], header, b""))

    def _route(self, peer: Peer) -> tuple[bytes, NodeId, bytes, NodeId, int, int]:
        """Return the ids for a header.

        Only a process is reached by a link to its own node: it never moves, whereas two programs that
        followed each other from link to link would not come to rest.
        """
        is_direct = peer.run >> START_SHIFT > 0 and peer.node in self._links
        return peer.pid, peer.node, self.pid, peer.node if is_direct else self._home, peer.own_run, peer.run
