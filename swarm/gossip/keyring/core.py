"""The keyring of one node: which keys it has, which one seals, and how the mesh goes over to a new one.

Theory of operation. A ring holds at most three keys, ordered by (number, fingerprint); the highest is the
*newest*, one is the *primary*, which seals. Every other key is *open* (it opens datagrams and streams like
the primary) or *returning* (under it nothing is done but the exchange of keys). A rotation is a new key
with the next number and runs in three steps, each decided by every node for itself from facts that only
grow:

1. *Spread.* Whoever has the newest key and is not done tells it to members over streams, a few each round,
   in both directions. The old primary goes on sealing.
2. *Switch.* When all members that are there hold the newest key, or `patience_s` after this node got it, it
   becomes the primary.
3. *Settle.* When all members that are there have switched and `grace_s` is over, or `overlap_max_s` after
   the switch, all other keys become returning; after `return_s` they are dropped.

Nobody leads a rotation: it goes on when its starter dies, and a node that restarts goes on where its disk
says. Of two rotations started at once the higher key wins everywhere; the other one is carried along as an
open key.

Who is away in the meantime (asleep, cut off) comes back under an old key. Its datagrams are not opened,
they are a *hint*: whoever hears one opens a stream to the sender under that key. The sender's certificate
proves its identity, and only identities on the newest key's *roster* are given it: everybody that the
starter knew, and whom each node knew when it went over. So the holder of a stolen old secret, who has no
such identity, is not let in, whether members are away or not; neither is who was *excluded* by any key newer
than the one it comes under. Two sides of a
cut that both rotated and settled have an old key in common: beacons under it make them hear each other.

Trust follows the list of devices (`swarm.gossip.keyring.devices`). A rotation can *remove* devices, and every
later key excludes them too. A key that was made without knowing of a removal, beyond a cut or by a release
before 0.9, may be in the removed device's hands. A node that knows of both never opens that key, and at once
rotates again. So a removed device can have the newest key only from a new invitation, and is *readmitted*
when it shows that key and none older; its datagrams are hints. While an old key is still open, the daemon
keeps a removed device out by its identity (:meth:`Keyring.may_serve`, `swarm.node.Node.shut_out`).

Timers: one tick, every `round_s` while a rotation is under way, else every `beacon_s`; a write of the list
when it has changed; and after such a change, an exchange with `fanout` members, one every `beacon_s`.

Invariants:
    1. A ring has 1 to 3 keys with different fingerprints, the primary among them.
    2. The newest key is open, and so is the primary; no key is newer than the newest.
    3. The primary's order never falls.
    4. A settled ring has the newest key as primary and no other open key.
    5. The newest key shuts out every removed device.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import Final, final

from swarm.core.errors import DecodeError, LocalProtocolError
from swarm.core.ids import Address, NodeId
from swarm.core.rng import Rng
from swarm.gossip.keyring.config import KEY_COUNT_MAX, KNOWN_COUNT_MAX, NUMBER_JUMP_MAX, KeyringConfig
from swarm.gossip.keyring.devices import PRESENT, Device, Devices, pack_devices, take_devices
from swarm.gossip.keyring.effects import ExchangeKeys, KeepRing, KeyEffect, SendBeacon
from swarm.gossip.keyring.kept import FORMAT, KeptRing, unpack_ring_untrusted
from swarm.gossip.keyring.keys import SECRET_SIZE, KeyOrder, MeshKey, take_key
from swarm.gossip.keyring.ring import Ring
from swarm.gossip.table.members import Member
from swarm.wire.codec import pack, unpack_body_untrusted

BEACON_ADDRESS_COUNT: Final = 8

_COUNTERS: Final = ("repeated", "hints", "hints_ignored", "refused", "garbage")


@final
class Keyring:
    """The keys of one node.

    Args:
        me: the node.
        secret: the mesh's secret that the node was given.
        number: of that key, as far as its invitation says.
        fingerprint_of: names a secret.
        new_secret: returns 32 new random bytes.
        rng: draws whom to tell.
        config: times.
        blob: what `KeepRing` kept, b"" for nothing. It counts only if the secret is in it.
        now: the time, seconds.

    Attributes:
        devices: the list of devices.
        has_list: False for a home that has no list yet, such as one of a release before 0.9.
    """

    def __init__(
        self,
        me: NodeId,
        secret: bytes,
        number: int,
        fingerprint_of: Callable[[bytes], bytes],
        new_secret: Callable[[], bytes],
        rng: Rng,
        config: KeyringConfig,
        blob: bytes,
        now: float,
    ) -> None:
        self._me: Final = me
        self._fingerprint_of: Final = fingerprint_of
        self._new_secret: Final = new_secret
        self._rng: Final = rng
        self._config: Final = config
        first = MeshKey(number, secret, fingerprint_of(secret))
        self._ring: Final = Ring(first)
        self.devices: Final = Devices(me, config, now)
        self.has_list = False
        self._there: dict[NodeId, Member] = {}
        self._answered: dict[NodeId, tuple[float, float]] = {}
        self._unsynced: list[NodeId] = []
        self._sync_at = now
        self.is_settled = True
        """Whether no rotation is under way here."""
        self._got_at = now
        self._switched_at = now
        self._ticked_at = now
        self._tick_at = now
        self._kept_at = -math.inf
        self._keep_at = math.inf
        self._effects: list[KeyEffect] = []
        self._counts = dict.fromkeys(_COUNTERS, 0)
        self.damage: str = ""
        if blob:
            self._restore(blob, first)
        self._mark_self()
        self._use()

    # Inputs

    def rotate(self, excluded: list[NodeId], now: float) -> bytes:
        """Begin to go over to a new key; return its fingerprint.

        Args:
            excluded: devices to remove.
            now: the time.

        Raises:
            LocalProtocolError: a rotation is under way, or this node would exclude itself; nothing changed.
        """
        if not self.is_settled:
            raise LocalProtocolError("a rotation is under way; `swarm key list` shows how far it is")
        if self._me in excluded:
            raise LocalProtocolError("a node cannot exclude itself; rotate on another one")
        for node_id in excluded:
            self.devices.merge(node_id, Device(removed=self._ring.newest().number + 1))
        self._adopt(self._new_key(), now)
        self._commit(now)
        self._advance(now)
        return self._ring.newest().fingerprint

    def on_members(self, members: list[Member], now: float, wall_s: float) -> None:
        """Take the members as gossip has them now, without this node; `wall_s` is the Unix time."""
        there = {member.node_id: member for member in members if member.state in PRESENT}
        has_arrival = not there.keys() <= self._there.keys()
        self._there = there
        if has_arrival:  # who comes back may know of others
            self._plan_sync()
        self.devices.see(members, now, wall_s)
        self._advance(now)

    def inherit(self, remembered: dict[NodeId, tuple[str, list[Address]]]) -> None:
        """List the members that a release before 0.9 remembered elsewhere, unless a key excludes them."""
        for node_id, (name, addresses) in remembered.items():
            if node_id in self.devices.by_id or not any(node_id in key.excluded for key in self._ring.keys):
                self.devices.inherit(node_id, name, addresses)

    def on_admitted(self, node_id: NodeId, now: float) -> None:
        """Take that a person let somebody in."""
        self.devices.merge(node_id, Device())
        self._advance(now)

    def on_hint(self, prefix: bytes, source: Address, via: bytes, now: float) -> None:
        """Take that a datagram came that the node does not take, which proves its sender holds that key.

        Args:
            prefix: the first 8 bytes of the sender's id, as far as it says.
            source: where it came from.
            via: fingerprint of the key.
            now: the time.
        """
        peer = self.devices.named(prefix)
        # A stranger is met under the newest key: a device that was invited again knows nobody yet.
        if not self._may_meet(peer, via) or not self._may_answer(peer, now):
            self._counts["hints_ignored"] += 1
            return
        self._counts["hints"] += 1
        self._effects.append(ExchangeKeys(peer, [source], via))

    def is_welcome(self, peer: NodeId, via: bytes) -> bool:
        """Return whether anything is taken from a peer that comes under the key `via`; counts who is not."""
        if self._may_meet(peer, via):
            return True
        self._counts["refused"] += 1
        return False

    def may_serve(self, peer: NodeId, via: bytes, is_at_member: bool) -> bool:
        """Return whether somebody gets objects or a session under an open key.

        Clients make up their identities. So a key that a removed device has serves only the listed devices,
        and the clients that are at a member's address.
        """
        if peer in self.devices.by_id:
            return not self.devices.is_removed(peer)
        key = self._ring.find(via)
        return is_at_member or (key is not None and self._is_safe(key))

    def tell(self, peer: NodeId, via: bytes) -> bytes:
        """Return what a member may be told over a stream under the key `via`; b"" when nothing."""
        newest = self._ring.newest()
        may_know = via == newest.fingerprint or peer in newest.roster
        if not may_know or not self._may_meet(peer, via) or self.devices.is_removed(peer):
            self._counts["refused"] += 1
            return b""
        return pack([FORMAT, [key.to_fields() for key in self._ring.keys], pack_devices(self.devices.by_id)])

    def receive_untrusted(self, peer: NodeId, via: bytes, payload: bytes, now: float) -> bool:
        """Take what a member has told over a stream under the key `via`; return whether it was believed."""
        if not self.is_welcome(peer, via):
            return False
        try:
            keys, devices = _take_message(payload, self._fingerprint_of)
        except DecodeError:
            self._counts["garbage"] += 1
            return False
        before = self._ring.keys[:]
        if via == self._ring.newest().fingerprint:
            self._meet_holder(peer, keys)
        if not self.devices.is_removed(peer):
            self._learn(keys, devices, peer in self.devices.by_id, now)
        self._shut_out_removed(before, now)
        if self._ring.keys != before:
            self._commit(now)
        self._answered.pop(peer, None)
        self._advance(now)
        return True

    def handle_deadline(self, now: float) -> None:
        """Do what is due."""
        if now >= self._tick_at:
            self._tick(now)
        if self._unsynced and now >= self._sync_at:
            self._sync_at = now + self._config.beacon_s
            if member := self._there.get(self._unsynced.pop()):
                self._effects.append(ExchangeKeys(member.node_id, member.addresses, b""))
        if now >= self._keep_at:
            self._keep(now, may_fail=True)

    def next_deadline(self) -> float:
        """Return when `handle_deadline` wants to be called."""
        return min(self._tick_at, self._keep_at, self._sync_at if self._unsynced else math.inf)

    def take_effects(self) -> list[KeyEffect]:
        """Return what is to be done, oldest first."""
        effects, self._effects = self._effects, []
        return effects

    # Views

    @property
    def has_switched(self) -> bool:
        """Whether the newest key seals here."""
        return self._ring.has_switched()

    def rows(self) -> list[dict[str, object]]:
        """Return one row for each key, the newest first, for `swarm key list`."""
        return self._ring.rows([self._me, *self._there], self.is_settled)

    def statistics(self) -> dict[str, int]:
        """Return counts since the start."""
        return {**self._counts, "returning": len(self._ring.ages_s), "known": len(self.devices.listed())}

    def newest(self) -> MeshKey:
        """Return the newest key."""
        return self._ring.newest()

    def orders(self) -> list[KeyOrder]:
        """Return the order of each key, the oldest first."""
        return self._ring.orders()

    # Trust

    def _may_meet(self, peer: NodeId, via: bytes) -> bool:
        if via == self._ring.newest().fingerprint:
            return True
        is_listed = peer in self.devices.by_id and not self.devices.is_removed(peer)
        return is_listed and self._ring.find(via) is not None and not self._ring.is_out(peer, via)

    def _may_answer(self, peer: NodeId, now: float) -> bool:
        """Return whether a sign of somebody is answered now; the gap to the next answer doubles."""
        after, gap_s = self._answered.get(peer, (now, 0.0))
        if now < after:
            return False
        gap_s = min(max(gap_s * 2, self._config.hint_gap_s), self._config.hint_gap_max_s)
        if peer not in self._answered and len(self._answered) >= KNOWN_COUNT_MAX:
            self._answered.clear()
        self._answered[peer] = (now + gap_s, gap_s)
        return True

    def _meet_holder(self, peer: NodeId, keys: list[MeshKey]) -> None:
        """Take that a peer has shown the newest key, and has told of these keys."""
        newest = self._ring.newest()
        if not self.devices.is_removed(peer):
            if len(newest.holders) < KNOWN_COUNT_MAX:
                newest.holders[peer] = True
        elif keys and keys[0].fingerprint == newest.fingerprint:
            self.devices.merge(peer, Device(readmitted=self.devices.by_id[peer].removed))
        else:
            newest.excluded.pop(peer, False)  # it was given the key after all, so the key must be replaced

    def _is_safe(self, key: MeshKey) -> bool:
        return all(map(key.shuts_out, self.devices.removed()))

    def _shut_out_removed(self, before: list[MeshKey], now: float) -> None:
        """Replace a newest key that a removed device may have, and open no new key of that kind."""
        if not self._is_safe(self._ring.newest()):
            self._counts["repeated"] += 1
            self._adopt(self._new_key(), now, is_repeat=True)
        for key in self._ring.keys:
            if key not in before and not self._is_safe(key):
                self._ring.ages_s[key.fingerprint] = 0.0

    def _note_removals(self, key: MeshKey, removed: Iterable[NodeId]) -> None:
        for node_id in removed:
            self.devices.merge(node_id, Device(removed=key.number))

    # Steps

    def _learn(
        self, keys: list[MeshKey], devices: dict[NodeId, Device] | None, is_known: bool, now: float
    ) -> None:
        """Take over a member's keys and devices; new ones are believed from listed members only."""
        for key in keys:
            self._merge(key, is_known, now)
        if not is_known:
            return
        # Only now: a key that was adopted above is not for devices that others met after they had switched.
        for node_id, device in (devices or {}).items():
            self.devices.merge(node_id, device)
        if devices is None:
            self._inherit_from(self._ring.newest())

    def _inherit_from(self, key: MeshKey) -> None:
        """List the devices to which a release before 0.9 gives a key, and note those that it has removed."""
        self._note_removals(key, filter(key.shuts_out, key.excluded))
        for node_id in key.roster:
            if node_id not in self.devices.by_id:
                self.devices.inherit(node_id, "", [])

    def _merge(self, heard: MeshKey, is_known: bool, now: float) -> None:
        """Take over what was said about one key."""
        mine = self._ring.find(heard.fingerprint)
        newest = self._ring.newest()
        is_near = heard.number <= newest.number + NUMBER_JUMP_MAX
        if mine is not None:
            # Who was invited with a number that is too low learns it; that of an older key decides nothing.
            is_number = mine is newest and is_near
            if is_number and heard.number > mine.number:
                self._keep_within(self._config.keep_s)
            mine.merge(heard, is_number)
        elif is_known and is_near and self._me not in heard.excluded:
            # A key that is not the newest is of the other side of a cut, or was made at the same time.
            if heard.order() > self._ring.keys[0].order():
                self._note_removals(heard, heard.excluded)
            if heard.order() > newest.order():
                self._adopt(heard, now)

    def _new_key(self) -> MeshKey:
        secret = self._new_secret()
        assert len(secret) == SECRET_SIZE, "a secret has 32 bytes"
        key = MeshKey(self._ring.newest().number + 1, secret, self._fingerprint_of(secret))
        self.devices.drop_expired()
        key.excluded = dict.fromkeys(self.devices.removed(), True)
        return key

    def _adopt(self, key: MeshKey, now: float, is_repeat: bool = False) -> None:
        self._ring.add(key, is_repeat)
        self.is_settled = False
        self._got_at = now
        self._tick_at = now
        self._mark_self()
        self._vouch([*self._there, *self.devices.listed()])

    def _tick(self, now: float) -> None:
        # A host that sleeps lets nobody in meanwhile, so only its running time counts.
        self._grow_old(min(max(now - self._ticked_at, 0.0), 2 * self._config.beacon_s))
        self._ticked_at = now
        self._drop_expired()
        self._advance(now)
        if self.is_settled:
            self._send_beacons()
            self._tick_at = now + self._config.beacon_s
        else:
            self._tell_some()
            self._tick_at = now + self._config.round_s * self._rng.uniform(0.75, 1.25)

    def _drop_expired(self) -> None:
        if not self.devices.drop_expired():
            return
        self._keep_within(self._config.round_s)
        newest = self._ring.newest()
        for ids in (newest.roster, newest.holders, newest.switched):
            for node_id in ids.keys() - {self._me, *self.devices.by_id}:  # the order does not matter
                del ids[node_id]

    def _plan_sync(self) -> None:
        """Choose the members with whose lists this one is compared next."""
        peers = list(self._there)
        self._unsynced = self._rng.sample(peers, self._config.fanout)

    def _advance(self, now: float) -> None:
        """Take every step that can be taken now."""
        self.devices.age(self._there, now)
        if self.devices.has_loss:
            self.devices.has_loss = False
            self._keep_within(self._config.beacon_s)
        if self.devices.has_news:
            self.devices.has_news = False
            self._keep_at = now
            self._plan_sync()
        if self.is_settled:
            return
        newest = self._ring.newest()
        if not self._ring.has_switched():
            self._vouch(self._there)
            is_patient = now - self._got_at < self._config.patience_s
            if is_patient and not self._have_all(newest.holders, newest):
                return
            self._ring.primary = newest.fingerprint
            self._switched_at = now
            self._mark_self()
            self._commit(now)
        since_s = now - self._switched_at
        if since_s < self._config.grace_s:
            return
        if self._have_all(newest.switched, newest) or since_s >= self._config.overlap_max_s:
            self.is_settled = True
            self._tick_at = now
            self._ring.retire()
            self._commit(now)

    def _have_all(self, ids: dict[NodeId, bool], newest: MeshKey) -> bool:
        """Return whether everybody who is waited for is among `ids`."""
        for node_id in self._there:
            if node_id not in ids and node_id in newest.roster and not self._is_excluded(node_id):
                return False
        return True

    def _tell_some(self) -> None:
        newest = self._ring.newest()
        without: list[NodeId] = []
        behind: list[NodeId] = []
        for node_id in sorted(self._there):
            if self._is_excluded(node_id) or node_id not in newest.roster:
                continue
            if node_id not in newest.holders:
                without.append(node_id)
            elif node_id not in newest.switched:
                behind.append(node_id)
        chosen = self._rng.sample(without, self._config.fanout)
        if len(chosen) < self._config.fanout:
            chosen += self._rng.sample(behind, self._config.fanout - len(chosen))
        for node_id in chosen:
            self._effects.append(ExchangeKeys(node_id, self._there[node_id].addresses, b""))

    def _send_beacons(self) -> None:
        if not self._ring.ages_s:
            return
        away: list[Address] = []
        for node_id in self.devices.listed():
            if node_id not in self._there:
                away.extend(self.devices.by_id[node_id].addresses)
        for via in sorted(self._ring.ages_s):
            self._effects.append(SendBeacon(via, self._rng.sample(away, BEACON_ADDRESS_COUNT)))

    def _grow_old(self, passed_s: float) -> None:
        if not self._ring.ages_s:
            return
        self._keep_within(self._config.keep_s)
        if self._ring.grow_old(passed_s, self._config.return_s):
            self._commit(self._ticked_at)

    def _vouch(self, devices: Iterable[NodeId]) -> None:
        """Let devices be given the newest key; only before this node seals with it."""
        key = self._ring.newest()
        for node_id in devices:
            is_out = node_id in key.excluded or self.devices.is_removed(node_id)
            if not is_out and len(key.roster) < KNOWN_COUNT_MAX:
                key.roster[node_id] = True

    def _mark_self(self) -> None:
        newest = self._ring.newest()
        newest.roster[self._me] = True
        newest.holders[self._me] = True
        if self._ring.has_switched():
            newest.switched[self._me] = True

    def _is_excluded(self, node_id: NodeId) -> bool:
        return node_id in self._ring.newest().excluded

    def _use(self) -> None:
        self._effects.append(self._ring.to_effect())

    # The disk

    def _commit(self, now: float) -> None:
        """Have changed keys written, and then used."""
        self._keep(now)
        self._use()

    def _keep_within(self, gap_s: float) -> None:
        self._keep_at = min(self._keep_at, self._kept_at + gap_s)

    def _keep(self, now: float, may_fail: bool = False) -> None:
        self._kept_at = now
        self._keep_at = now + self._config.refresh_s
        self.devices.drop_expired()
        known: dict[NodeId, list[Address]] = {node_id: [] for node_id in self.devices.listed()}
        ring = self._ring
        kept = KeptRing(ring.keys, ring.primary, self.is_settled, ring.ages_s, known, self.devices.by_id)
        self._effects.append(KeepRing(kept.to_bytes(), may_fail))

    def _restore(self, blob: bytes, first: MeshKey) -> None:
        """Take over what was kept, if the secret that the node was given belongs to it."""
        try:
            kept = unpack_ring_untrusted(blob, self._fingerprint_of)
        except DecodeError as error:
            self.damage = f"the kept keys are damaged ({error}); only the mesh's secret is left of them"
            return
        if first.fingerprint not in [key.fingerprint for key in kept.keys]:
            self.has_list = True  # the home was invited anew, and members will tell it theirs
            return
        self._ring.keys = kept.keys
        self._ring.primary = kept.primary
        self._ring.ages_s = kept.ages_s
        self.is_settled = kept.is_settled
        if kept.devices is not None:
            self.has_list = True
            self.devices.by_id.update(kept.devices)
            return
        for node_id, addresses in kept.known.items():
            self.devices.inherit(node_id, "", addresses)
        self._inherit_from(self._ring.newest())


def _take_message(
    payload: bytes, fingerprint_of: Callable[[bytes], bytes]
) -> tuple[list[MeshKey], dict[NodeId, Device] | None]:
    """Return the keys, the oldest first, and the devices, which a release before 0.9 does not tell."""
    body = unpack_body_untrusted(payload)
    if body.take_int() != FORMAT:
        raise DecodeError("another format")
    keys = [take_key(item, fingerprint_of) for item in body.take_list()[:KEY_COUNT_MAX]]
    keys.sort(key=MeshKey.order)
    return keys, take_devices(body.take_list()) if body.has_more() else None
