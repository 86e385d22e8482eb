"""A mesh of keyrings under a virtual clock: who hears whom follows from their keys, cuts and sleep.

A node hears another when both are awake on one side of the cut and it opens what the other one seals with,
unless it knows the other to be removed.
Who was heard within `SILENCE_S` is there, all others are gone: that is what a failure detector makes of it.
A restart forgets them all. Streams work under any key that both have. K1 and K2 of `sims.keys.trial` are
checked throughout.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from typing import Final, TypeAlias

from sims.keys.invariants import check_keyring
from swarm.core.ids import Address, NodeId
from swarm.core.rng import Rng
from swarm.gossip.keyring.config import KeyringConfig
from swarm.gossip.keyring.core import Keyring
from swarm.gossip.keyring.effects import ExchangeKeys, KeepRing, SendBeacon, UseKeys
from swarm.gossip.table.members import Member
from swarm.wire.levels import LEVEL

SILENCE_S: Final = 4.0
FOUNDING: Final = b"\x01" * 32

RingMaker: TypeAlias = Callable[..., Keyring]
"""Takes the arguments of `Keyring`."""


def fingerprint_of(secret: bytes) -> bytes:
    """Return the name of a secret."""
    return blake2b(secret, digest_size=8).digest()


class Host:
    """One node: its keyring, what its daemon was told to use, and what its disk holds.

    Attributes:
        release: makes its keyring if it runs an earlier release, else None.
        mesh_file: the secret and its number, as an invitation has them.
    """

    def __init__(self, mesh: KeyringMesh, release: RingMaker | None, mesh_file: tuple[bytes, int]) -> None:
        self.number = len(mesh.hosts)
        self.node_id, self.address = mesh.identity_of(self.number)
        self.mesh = mesh
        self.release = release
        self.side = 0
        self.is_asleep = False
        self.disk = b""
        self.mesh_file = mesh_file
        self.use = UseKeys(mesh_file[0], mesh_file[1], [mesh_file[0]], [])
        self.starts = 0
        self.start()

    def start(self) -> None:
        """Start, or start again from the disk."""
        self.starts += 1
        self.heard_at: dict[int, float] = {}
        self._told: dict[int, bool] = {}
        secret, number = self.mesh_file
        mesh = self.mesh
        rng = Rng(f"{mesh.seed}:{self.number}:{self.starts}")
        self.ring = (self.release or Keyring)(
            self.node_id,
            secret,
            number,
            fingerprint_of,
            self._new_secret,
            rng,
            mesh.config,
            self.disk,
            mesh.now,
        )
        assert self.ring.damage == ""
        self.perform()

    def opens(self) -> list[bytes]:
        """Return the fingerprints of the keys that open everything here."""
        return [fingerprint_of(secret) for secret in self.use.opening]

    def returning(self) -> list[bytes]:
        """Return those of the keys under which members may return."""
        return [fingerprint_of(secret) for secret in self.use.returning]

    def held(self) -> list[bytes]:
        """Return those of all its keys."""
        return self.opens() + self.returning()

    def seals(self) -> bytes:
        """Return that of the key that seals."""
        return fingerprint_of(self.use.primary)

    def step(self) -> None:
        """Look at the members if they have changed or something is due, as a daemon does."""
        now = self.mesh.now
        present = {number: now - at < SILENCE_S for number, at in self.heard_at.items()}
        if present != self._told or self.ring.next_deadline() <= now:
            self._told = present
            members = [self.mesh.hosts[number].as_member(is_there) for number, is_there in present.items()]
            self.ring.on_members(members, now, now)
            self.ring.handle_deadline(now)
        self.perform()

    def as_member(self, is_there: bool) -> Member:
        """Return it as gossip shows it."""
        facts: dict[str, object] = {"level": 8 if self.release else LEVEL}
        state = "alive" if is_there else "dead"
        return Member(self.node_id, self.address[0], [self.address], self.starts, state, facts, 0.0)

    def tell(self, peer: Host, via: bytes) -> bytes:
        """Return what it tells a peer under a key."""
        told = self.ring.tell(peer.node_id, via)
        if told and self.release is None and via != self.ring.orders()[-1][1]:
            is_listed = peer.node_id in self.ring.devices.listed()
            assert is_listed, (
                f"K2: host {self.number} gives keys to host {peer.number}, which it does not list"
            )
        return told

    def perform(self) -> None:
        """Perform what the ring wants, in order."""
        while effects := self.ring.take_effects():
            for effect in effects:
                if isinstance(effect, KeepRing):
                    self.disk = effect.blob
                elif isinstance(effect, UseKeys):
                    self._use(effect)
                elif isinstance(effect, ExchangeKeys):
                    self.mesh.exchange(self, effect)
                else:
                    self.mesh.beacon(self, effect)
            if self.release is None:
                check_keyring(self.ring)

    def _use(self, effect: UseKeys) -> None:
        assert effect.primary == effect.opening[0]
        self.use = effect
        self.mesh_file = (effect.primary, effect.number)
        later = set(self.held()) & self.mesh.removed.get(self.node_id, set())
        assert not later, f"K1: the removed host {self.number} has got a later key"

    def _new_secret(self) -> bytes:
        mesh = self.mesh
        mesh.key_count += 1
        secret = blake2b(f"{mesh.seed}:{mesh.key_count}".encode(), digest_size=32).digest()
        for node_id in [] if self.release else self.ring.devices.removed():
            if node_id in mesh.removed:
                mesh.removed[node_id].add(fingerprint_of(secret))
        return secret


class KeyringMesh:
    """Hosts that know each other from the start.

    Args:
        count: how many.
        seed: of all choices.
        loss: share of exchanges that break.
        config: times of the keyrings.
        step_s: how far the clock moves at a time.

    Attributes:
        removed: the devices that were removed and not invited again, each with the keys that came later.
        rotation_count, key_count: rotations that were asked for, and keys that were made.
    """

    def __init__(
        self,
        count: int,
        seed: str = "0",
        loss: float = 0.0,
        config: KeyringConfig | None = None,
        step_s: float = 0.5,
    ) -> None:
        self.seed = seed
        self.rng = Rng(f"{seed}:mesh")
        self.loss = loss
        self.config = config or KeyringConfig()
        self.step_s = step_s
        self.now = 1000.0
        self.rotation_count = 0
        self.key_count = 0
        self.removed: dict[NodeId, set[bytes]] = {}
        self.hosts: list[Host] = []
        for _ in range(count):
            self.add()
        self.run(step_s)

    def add(self, release: RingMaker | None = None, inviter: Host | None = None) -> Host:
        """Start another host, with the key of `inviter` and on its side, or with the founding key."""
        host = Host(self, release, inviter.mesh_file if inviter else (FOUNDING, 0))
        host.side = inviter.side if inviter else 0
        self.hosts.append(host)
        return host

    def identity_of(self, number: int) -> tuple[NodeId, Address]:
        """Return the id and the address of a host."""
        return number.to_bytes(2, "big") * 8, (f"host{number}", 7117)

    def invite_again(self, number: int, inviter: int) -> None:
        """Start a host anew with the key of another."""
        host = self.hosts[number]
        self.removed.pop(host.node_id, None)
        host.mesh_file = self.hosts[inviter].mesh_file
        host.start()

    def rotate(self, number: int, *excluded: int) -> bytes:
        """Start a rotation on a host and return the fingerprint of the new key."""
        host = self.hosts[number]
        node_ids = [self.hosts[other].node_id for other in excluded]
        made = host.ring.rotate(node_ids, self.now)
        self.rotation_count += 1
        for node_id in node_ids:
            self.removed.setdefault(node_id, set()).add(made)
        host.perform()
        return made

    def run(self, seconds: float) -> None:
        """Let time pass."""
        until = self.now + seconds
        while self.now < until:
            self.now += self.step_s
            awake = [(host, host.seals()) for host in self.hosts if not host.is_asleep]
            for host, _ in awake:
                opens, returning = host.opens(), host.returning()
                for other, seal in awake:
                    if other is host or other.side != host.side:
                        continue
                    is_shut_out = host.release is None and host.ring.devices.is_removed(other.node_id)
                    if seal in opens and not is_shut_out:
                        host.heard_at[other.number] = self.now
                    elif seal in opens + returning:
                        host.ring.on_hint(other.node_id[:8], other.address, seal, self.now)
            for host, _ in awake:
                host.step()

    def exchange(self, host: Host, effect: ExchangeKeys) -> None:
        """Let a host meet a peer over a stream, under the first key that both have."""
        peer = next(other for other in self.hosts if other.address == effect.addresses[0])
        is_broken = peer.is_asleep or peer.side != host.side or self.rng.unit() < self.loss
        tried = [effect.via] if effect.via else host.opens()
        common = [via for via in tried if via in peer.held() and via in host.held()]
        if is_broken or not common or not peer.ring.is_welcome(host.node_id, common[0]):
            return
        via = common[0]
        if told := host.tell(peer, via):
            peer.ring.receive_untrusted(host.node_id, via, told, self.now)
        answer = peer.tell(host, via)
        if answer and self.rng.unit() >= self.loss:
            host.ring.receive_untrusted(peer.node_id, via, answer, self.now)
        peer.perform()

    def beacon(self, host: Host, effect: SendBeacon) -> None:
        """Let everybody on the same side who has the key hear a beacon."""
        for other in self.hosts:
            is_near = other is not host and other.side == host.side and not other.is_asleep
            if is_near and effect.via in other.held():
                other.ring.on_hint(host.node_id[:8], host.address, effect.via, self.now)

    def seals(self) -> list[bytes]:
        """Return what each host seals with."""
        return [host.seals() for host in self.hosts]

    def is_done(self) -> bool:
        """Return whether all hosts seal with one key and no rotation is under way."""
        return len(set(self.seals())) == 1 and all(host.ring.is_settled for host in self.hosts)

    def is_whole(self) -> bool:
        """Return whether everybody hears everybody."""
        return all(
            self.now - host.heard_at.get(other.number, -1e9) < SILENCE_S
            for host in self.hosts
            for other in self.hosts
            if other is not host
        )

    def run_until_done(self, seconds: float = 900.0) -> float:
        """Let time pass until :meth:`is_done` and :meth:`is_whole`; return how long that took."""
        began = self.now
        while not (self.is_done() and self.is_whole()):
            assert self.now - began < seconds, f"not done after {seconds:g} s: {self.state()}"
            self.run(self.step_s)
        return self.now - began

    def state(self) -> list[object]:
        """Return who seals with what and how far it is, for messages."""
        return [(host.number, host.seals().hex()[:6], host.ring.is_settled) for host in self.hosts]
