"""Failure detection: one probe a period, with helpers on silence, and a short proof after a refusal.

A round probe: PING the best address; without an answer in the peer's own usual time, PING every address,
ask helpers (PING_REQ) and try the stream; at the end of the period, suspect. All times stretch with
`Awareness`. An extra probe is the same out of turn. A confirming probe follows hard evidence (a refused
port, a stream closed without a goodbye): some pings within a fraction of a second, the stream, and helpers if
the target never answered us. When nothing answers and the evidence is a refusal, or came twice, the member is
dead; else an extra probe follows.

Sources: SWIM (2002) sections 3 and 4; Lifeguard (2018) for nacks and local health; memberlist for the
parallel stream probe.
"""

from __future__ import annotations

from typing import Final

from swarm.core.effects import Message
from swarm.core.ids import EVERYWHERE, NO_NODE, NODE_ID_SIZE, Address, NodeId, is_address
from swarm.gossip.context import (
    PROBE_AGAIN,
    PROBE_DIRECT,
    PROBE_END,
    PROBE_TICK,
    RELAY_END,
    Context,
    sequence_subject,
)
from swarm.gossip.probe_order import ProbeOrder
from swarm.gossip.table.limits import choose_some
from swarm.gossip.table.membership import Membership
from swarm.gossip.table.round_trip import RoundTrip
from swarm.gossip.table.rumours import SUSPECT
from swarm.wire.codec import Body
from swarm.wire.messages import ACK, NACK, PING, PING_REQ, PUSH_PULL, RUMOURS

SPARED_COUNT_MAX: Final = 5
"""Probes of a member in a row, without an answer, that end well because packets of it arrived meanwhile."""
_RACED_ADDRESSES_MAX: Final = 4
_IDLE_ANSWER_S: Final = 0.02


class Probe:
    """A probe of our own under way; `is_proven` is whether silence at its end means death.

    That holds for the incarnation that the target had at its begin: a later one was told since.
    """

    def __init__(
        self, sequence: int, target: NodeId, incarnation: int, is_confirming: bool, now: float
    ) -> None:
        self.sequence: Final = sequence
        self.incarnation: Final = incarnation
        self.target: Final = target
        self.is_confirming: Final = is_confirming
        self.is_proven = False
        self.started: Final = now
        self.pinged_at = now
        self.ping_count = 0
        self.is_heard = False
        self.go_between: NodeId = b""  # the helper that was asked at the start
        self.helpers: list[NodeId] = []
        self.nacks: list[NodeId] = []


class Relay:
    """A probe under way on behalf of another member."""

    def __init__(self, target: NodeId, origin: NodeId, source: Address, sequence: int) -> None:
        self.target: Final = target
        self.origin: Final = origin
        self.source: Final = source
        self.sequence: Final = sequence


class FailureDetector:
    """Probes others and helps them probe; tells `Membership` the verdicts.

    Attributes:
        order, probes, relays: whom to probe next, and what is under way.
        nacked: the latest relays that ended with a nack, oldest first; a late answer is still forwarded.
    """

    def __init__(self, context: Context, membership: Membership) -> None:
        self._context = context
        self._membership = membership
        self._congestion: Final = membership.awareness.congestion
        self.order = ProbeOrder(context.rng)
        self.probes: dict[int, Probe] = {}
        self.relays: dict[int, Relay] = {}
        self.nacked: dict[int, Relay] = {}
        self._by_target: dict[NodeId, int] = {}
        self._confirmed_at: dict[NodeId, float] = {}
        self._spared: dict[NodeId, int] = {}
        self._failed: dict[NodeId, Probe] = {}
        self._stream_lost: dict[NodeId, bool] = {}  # and the member has not answered directly since
        self._last_helper: NodeId = NO_NODE
        self._timed_out = 0  # the latest probe or relay without an answer; answers up to it are late
        self._indirect: Final = RoundTrip()  # one for all targets, since each is probed only once a round

    def start(self, now: float) -> None:
        """Begin to probe, at a random moment of the first period."""
        first_s = self._context.rng.uniform(0.0, self._context.config.probe_interval_s)
        self._context.timers.set(PROBE_TICK, b"", now + first_s)

    def wake(self, now: float) -> None:
        """Forget all probes: their answers were lost while we slept. The next is due in a period."""
        for sequence in list(self.probes):
            self._forget(sequence)
        for sequence in list(self.relays):
            self._forget_relay(sequence)
        self._context.timers.set(PROBE_TICK, b"", now + self._context.config.probe_interval_s)

    # Causes

    def on_tick(self, now: float) -> None:
        """Probe the next member and set the timer for the one after it."""
        target = self.order.next()
        for _ in range(len(self._by_target)):
            if target is None or target not in self._by_target:
                break
            target = self.order.next()
        if target is not None:
            self._begin(target, False, now)
        self._congestion.relax()
        interval_s = self._membership.awareness.scale_s(self._context.config.probe_interval_s)
        self._context.timers.set(PROBE_TICK, b"", now + interval_s)

    def on_soft_evidence(self, target: NodeId, now: float) -> None:
        """Probe a member out of turn: something hints that it may be gone."""
        if not self._congestion.is_present():  # else the probe's own stream would time out, and hint again
            self._begin(target, False, now)

    def on_hard_evidence(self, target: NodeId, is_proof: bool, now: float) -> None:
        """Probe a member whose host said that its process is gone: silence for a moment means death.

        Where datagrams are lost, silence says little, and a host says that a stream was closed for other
        reasons, too. So the word has to be given twice, unless it was that nobody listens (`is_proof`): a
        process that is gone lets the pings of the probe come back, or its stream be refused.
        """
        entry = self._membership.table.get(target)
        if entry is None or not entry.is_listed() or target == self._context.node_id:
            return
        running = self.probes.get(self._by_target.get(target, 0))
        if running is not None and running.is_confirming:
            running.is_proven = True
            return
        interval_s = self._context.config.confirm_interval_min_s
        if now - self._confirmed_at.get(target, -interval_s) < interval_s:
            return
        if running is not None:
            self._forget(running.sequence)
        for earlier_target in list(self._confirmed_at):
            if now - self._confirmed_at[earlier_target] >= interval_s:
                del self._confirmed_at[earlier_target]
        self._confirmed_at[target] = now
        self._begin(target, True, now)
        confirming = self.probes.get(self._by_target.get(target, 0))
        if confirming is not None:
            confirming.is_proven = is_proof

    def on_stream_lost(self, target: NodeId) -> None:
        """Note that the stream to a member broke or could not be opened."""
        entry = self._membership.table.get(target)
        if entry is not None and entry.is_listed():
            self._stream_lost[target] = True

    def on_packet(self, sender: NodeId, source: Address, is_unicast: bool, now: float) -> None:
        """Take what a packet says, whatever is in it: `source` is its sender's, who is in reach if unicast.

        A process that has the address of a member under probe took the place of that member's.
        """
        if is_unicast:
            self._membership.suspicions.hear(sender)
        if not self._by_target or len(sender) != NODE_ID_SIZE or sender == self._context.node_id:
            return
        own = self._by_target.get(sender, 0)
        if own and is_unicast:
            self.probes[own].is_heard = True
        for target in list(self._by_target):
            if target != sender and not self.probes[self._by_target[target]].is_confirming:
                entry = self._membership.table.get(target)
                if entry is not None and entry.place() == source and not entry.is_translated():
                    self._context.count("addresses_taken_over")
                    self.on_hard_evidence(target, True, now)

    def on_suspected(self, target: NodeId, now: float) -> None:
        """Some members, few in the whole mesh, probe a new suspect at once to confirm or clear it."""
        healthy_count = self._membership.alive_count() - len(self._membership.suspicions) - 1
        share = self._context.config.extra_prober_count / max(1, healthy_count)
        if self._context.rng.unit() < share and not self._membership.awareness.is_overloaded():
            self._begin(target, False, now)

    def on_gone(self, target: NodeId) -> None:
        """Stop probing a member that is dead or left."""
        self.order.remove(target)
        self._spared.pop(target, 0)
        self._failed.pop(target, None)
        self._stream_lost.pop(target, False)
        self._context.go_betweens.pop(target, b"")
        sequence = self._by_target.get(target, 0)
        if sequence:
            self._forget(sequence)

    # Timers

    def on_direct_timeout(self, sequence: int, now: float) -> None:
        """No direct answer in time: go other ways, all at once."""
        probe = self.probes.get(sequence)
        if probe is None:
            return
        probe.pinged_at = now
        self._ping(probe)
        is_congested = self._congestion.is_present()
        helper_count = self._context.config.helper_count
        helpers = self._membership.choose_peers(
            min(helper_count, 1) if is_congested else helper_count, probe.target
        )
        # Who reached one that we do not reach may be the only one that reaches others, too.
        self._ask_helpers(probe, [*probe.helpers, self._last_helper, *helpers])
        if is_congested and self._membership.suspicions.get(probe.target) is None:
            return  # a TLS handshake costs as much as dozens of datagrams
        # One lost datagram is enough to have a go-between, so that alone says nothing about the stream.
        if probe.target not in self._context.go_betweens or probe.target not in self._stream_lost:
            self._context.emit(Message(probe.target, PUSH_PULL, [sequence, False, []]))

    def on_ping_again(self, sequence: int, now: float) -> None:
        """Repeat the ping of a confirming probe."""
        probe = self.probes.get(sequence)
        if probe is not None:
            self._ping(probe)
            self._plan_ping_again(probe, now)

    def on_probe_end(self, sequence: int, now: float) -> None:
        """Nobody heard of the target: judge it, and ourselves."""
        probe = self.probes.get(sequence)
        if probe is None:
            return
        self._forget(sequence)
        self._failed[probe.target] = probe
        self._timed_out = max(self._timed_out, sequence)
        if self._membership.awareness.is_starved():
            self._congestion.slow_down()
        self._context.count("probes_failed")
        target = self._membership.table.get(probe.target)
        is_news = target is not None and target.incarnation > probe.incarnation
        if probe.is_confirming and probe.is_proven and not is_news:
            self._membership.declare_dead(probe.target, now)
            return
        if probe.is_confirming:
            self._begin(probe.target, False, now)
            return
        has_doubt = len(probe.nacks) < len(probe.helpers) or not probe.helpers
        if has_doubt and not self._is_group_lost():
            # One step whatever the number of nacks that did not come.
            self._membership.awareness.change(1)
        spared = self._spared.get(probe.target, 0)
        if probe.is_heard and self._context.config.weighs_evidence and spared < SPARED_COUNT_MAX:
            # Its answer was lost or comes too late, but it is there; after some it may be recordings.
            self._spared[probe.target] = spared + 1
            self._context.count("accusations_spared")
            return
        self._membership.suspect(probe.target, now)
        self._look_for_a_group(now)
        entry = self._membership.table.get(probe.target)
        if entry is not None and entry.state == SUSPECT and entry.addresses:
            rumours = self._membership.packet_rumours(probe.target, 0)
            self._context.send(entry.place(), RUMOURS, [rumours])

    def on_relay_end(self, sequence: int) -> None:
        """Tell who asked us that we too heard nothing, which shows that at least we are well."""
        relay = self.relays.get(sequence)
        if relay is not None:
            self._forget_relay(sequence)
            self._timed_out = max(self._timed_out, sequence)
            self.nacked[sequence] = relay
            if len(self.nacked) > self._context.config.relays_max:
                del self.nacked[next(iter(self.nacked))]
            rumours = self._membership.packet_rumours(relay.origin, 0)
            self._context.send(relay.source, NACK, [relay.sequence, rumours])

    # Packets; rumours in them have been applied

    def answer_ping(self, sender: NodeId, sequence: int, source: Address) -> None:
        """Say that we are here, and no more than that to a place where the sender is not known to be.

        Whoever sends a recording of a ping from elsewhere is not answered with more than it sent, and takes
        no rumours away from those that they are for.
        """
        entry = self._membership.table.get(sender)
        is_proven = entry is not None and not self._membership.is_news(entry, source)
        rumours = self._membership.packet_rumours(sender, 0) if is_proven else []
        self._context.send(source, ACK, [sequence, self._membership.table.digest(), rumours])

    def on_ack(self, sender: NodeId, sequence: int, now: float) -> bool:
        """Somebody is there: the target itself, or a helper that heard from it.

        Returns:
            Whether it answers something that we asked the sender.
        """
        self._note_answer(sender, sequence, now)
        # It is the sender's own, however late: we reach it, and it reaches us.
        self._context.go_betweens.pop(sender, b"")
        self._stream_lost.pop(sender, False)
        relay = self.relays.get(sequence)
        if relay is not None:
            if relay.target == sender:
                self._forget_relay(sequence)
                self.answer_ping(relay.origin, relay.sequence, relay.source)
            return relay.target == sender
        relay = self.nacked.get(sequence)
        if relay is not None and relay.target == sender:
            # The origin may still be waiting. The answer may also be old, so it does not prove its source.
            del self.nacked[sequence]
            self.answer_ping(relay.origin, relay.sequence, relay.source)
            return False
        failed = self._failed.get(sender)
        if failed is not None and failed.sequence == sequence:
            # The next probe has to wait longer, or this member would be suspected for ever. But an answer
            # after minutes, for one of both slept, says nothing about the next one.
            del self._failed[sender]
            self._congestion.note_false_alarm()
            self._observe(failed, min(now - failed.started, 2 * self._context.config.probe_timeout_max_s))
            return True
        probe = self.probes.get(sequence)
        if probe is None or (sender != probe.target and sender not in probe.helpers):
            self._context.count("stale_acks")
            return False
        if sender == probe.target:
            self._observe(probe, now - probe.started)
        else:
            if sender == probe.go_between:
                self._indirect.observe(now - probe.started)
            self._context.go_betweens[probe.target] = sender
            self._last_helper = sender
        self._succeed(probe)
        return True

    def on_stream_answer(self, sender: NodeId, sequence: int) -> bool:
        """A reply over the stream; return whether it answers a probe."""
        self._stream_lost.pop(sender, False)
        probe = self.probes.get(sequence)
        if probe is None or probe.target != sender:
            return False
        self._succeed(probe)
        return True

    def on_nack(self, sender: NodeId, sequence: int, now: float) -> None:
        """A helper is well, and heard nothing either."""
        self._note_answer(sender, sequence, now)
        probe = self.probes.get(sequence)
        if probe is None or sender not in probe.helpers or sender in probe.nacks:
            self._context.count("stale_nacks")
            return
        probe.nacks.append(sender)

    def on_ping_req(
        self, sender: NodeId, sequence: int, target: NodeId, hint: Address, source: Address, now: float
    ) -> None:
        """Probe `target` for `sender`."""
        if target == self._context.node_id:
            self.answer_ping(sender, sequence, source)
            return
        if len(self.relays) >= self._context.config.relays_max:
            self._context.count("relays_refused")
            return
        mine = self._context.next_sequence()
        self.relays[mine] = Relay(target, sender, source, sequence)
        self._context.timers.set(RELAY_END, sequence_subject(mine), now + self._context.config.nack_after_s)
        entry = self._membership.table.get(target)
        places = entry.places()[:1] if entry is not None else []
        if hint not in places and is_address(hint[0], hint[1]):
            places.append(hint)
        for place in places:
            self._send_bare_ping(place, mine, target)

    # Inside

    def _begin(self, target: NodeId, is_confirming: bool, now: float) -> None:
        entry = self._membership.table.get(target)
        if entry is None or not entry.is_listed() or target == self._context.node_id:
            return
        if target in self._by_target:
            return
        if len(self.probes) >= self._context.config.probes_max:
            self._context.count("probes_refused")
            return
        config = self._context.config
        sequence = self._context.next_sequence()
        probe = Probe(sequence, target, entry.incarnation, is_confirming, now)
        self.probes[sequence] = probe
        self._by_target[target] = sequence
        subject = sequence_subject(sequence)
        self._ping(probe)
        known = self._context.go_betweens.get(target, b"")
        if known and not is_confirming:
            probe.go_between = known
            self._ask_helpers(probe, [known])
        if is_confirming:
            self._context.emit(Message(target, PUSH_PULL, [sequence, False, []]))
            if target not in self._membership.round_trips:
                # It never answered us: what refuses may be a neighbour with the same private address.
                helpers = self._membership.choose_peers(config.helper_count, target)
                self._ask_helpers(probe, [known or self._last_helper, *helpers])
            self._context.timers.set(PROBE_END, subject, now + config.confirm_timeout_s)
            self._plan_ping_again(probe, now)
            return
        round_trip = self._membership.round_trips.get(target)
        direct_s = config.probe_timeout_s if round_trip is None else round_trip.timeout_s(config)
        if known and self._indirect.mean_s >= 0:
            direct_s = max(direct_s, self._indirect.timeout_s(config))
        total_s = max(config.probe_share * config.probe_interval_s, 2 * direct_s)
        if not self._is_group_lost():
            direct_s = self._membership.awareness.scale_s(direct_s)
            total_s = self._membership.awareness.scale_s(total_s)
        self._context.timers.set(PROBE_DIRECT, subject, now + direct_s)
        self._context.timers.set(PROBE_END, subject, now + total_s)

    def _ping(self, probe: Probe) -> None:
        entry = self._membership.table.entry(probe.target)
        if probe.ping_count == 0 and not probe.is_confirming and entry.addresses:
            self._send_ping(entry.place(), probe.sequence, probe.target)
        else:
            for place in entry.places()[:_RACED_ADDRESSES_MAX]:
                self._send_bare_ping(place, probe.sequence, probe.target)
        probe.ping_count += 1

    def _plan_ping_again(self, probe: Probe, now: float) -> None:
        config = self._context.config
        if probe.ping_count < config.confirm_ping_count:
            pause_s = config.confirm_timeout_s / config.confirm_ping_count
            self._context.timers.set(PROBE_AGAIN, sequence_subject(probe.sequence), now + pause_s)

    def _send_ping(self, place: Address, sequence: int, target: NodeId) -> None:
        rumours = self._membership.packet_rumours(target, NODE_ID_SIZE)
        self._context.send(place, PING, [sequence, target, self._membership.table.digest(), rumours])

    def _send_bare_ping(self, place: Address, sequence: int, target: NodeId) -> None:
        # A target that may be gone is told only what is held against it.
        accusation = self._membership.accusation_of(target)
        rumours: list[object] = [] if accusation is None else [accusation]
        self._context.send(place, PING, [sequence, target, self._membership.table.digest(), rumours])

    def _ask_helpers(self, probe: Probe, helpers: list[NodeId]) -> None:
        entry = self._membership.table.entry(probe.target)
        # An address seen from here (loopback, scoped) may mean another host elsewhere: prefer what it tells.
        # Where none is known, a helper may have heard the target itself.
        places = entry.description.addresses or entry.addresses or [EVERYWHERE]
        for helper in dict.fromkeys(helpers):
            peer = self._membership.table.get(helper)
            if peer is None or helper == probe.target or not peer.is_listed() or not peer.addresses:
                continue
            if helper not in probe.helpers:
                probe.helpers.append(helper)
            host, port = places[0]
            rumours = self._membership.packet_rumours(helper, NODE_ID_SIZE + len(host) * 4)
            self._context.send(peer.place(), PING_REQ, [probe.sequence, probe.target, host, port, rumours])

    def _look_for_a_group(self, now: float) -> None:
        """Probe some more members out of turn when many are suspect at once: a switch may have failed."""
        suspicions = self._membership.suspicions
        if (
            not suspicions.is_many(self._membership.alive_count())
            or self._membership.awareness.is_overloaded()
        ):
            return
        peers = [peer for peer in self._membership.listed_peers() if suspicions.get(peer) is None]
        for target in choose_some(self._context.rng, peers, self._context.config.extra_prober_count):
            self._begin(target, False, now)

    def _is_group_lost(self) -> bool:
        return self._membership.suspicions.is_group_lost(self._membership.alive_count())

    def _note_answer(self, sender: NodeId, sequence: int, now: float) -> None:
        """Tell `Congestion` how soon an ack or a nack has come."""
        config = self._context.config
        probe = self.probes.get(sequence)
        if not config.weighs_evidence:
            return
        if probe is None:
            if sequence <= self._timed_out:
                self._congestion.note_answer(sender, True)
        elif sender == probe.target:
            # From the last ping, so that a lost packet does not look like a slow member.
            self._congestion.note_answer(sender, now - probe.pinged_at > config.nack_after_s)
            if now - probe.started < _IDLE_ANSWER_S:
                self._congestion.note_idle_member()

    def _observe(self, probe: Probe, sample_s: float) -> None:
        """Take how long the target of a probe took to answer."""
        round_trip = self._membership.round_trips.get(probe.target)
        if round_trip is None:
            round_trip = RoundTrip()
            # The table's own bytes, not those of the packet: everybody keeps a round trip of everybody.
            self._membership.round_trips[probe.target] = round_trip
        round_trip.observe(sample_s)

    def _succeed(self, probe: Probe) -> None:
        self._forget(probe.sequence)
        self._failed.pop(probe.target, None)
        self._spared.pop(probe.target, 0)
        self._context.count("probes_answered")
        if not probe.is_confirming:
            self._membership.awareness.change(-1)

    def _forget(self, sequence: int) -> None:
        probe = self.probes.pop(sequence)
        del self._by_target[probe.target]
        subject = sequence_subject(sequence)
        for kind in (PROBE_DIRECT, PROBE_END, PROBE_AGAIN):
            self._context.timers.cancel(kind, subject)

    def _forget_relay(self, sequence: int) -> None:
        del self.relays[sequence]
        self._context.timers.cancel(RELAY_END, sequence_subject(sequence))


def take_ping_req(body: Body) -> tuple[int, NodeId, Address, list[object]]:
    """Return (sequence, target, address, rumours) of a PING_REQ body.

    Raises:
        DecodeError: it is none.
    """
    sequence = body.take_int()
    target = body.take_id(NODE_ID_SIZE)
    host = body.take_text()
    port = body.take_int()
    return (sequence, target, (host, port), body.take_list())
