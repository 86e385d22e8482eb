"""What performs the keyring of a node: keeps it on the disk, hands keys to the network, meets other members.

The exchange of keys is one message each way on a WebSocket at /keys, inside mutual TLS under some key that
both have: who dials tells first. Whom this node cannot dial is asked to dial, by an empty datagram. See
`swarm.gossip.keyring.core` for who is told and believed what.
"""

from __future__ import annotations

import functools
import os
import time
from collections.abc import Callable
from typing import Any, Final, final

import trio

from swarm.core.errors import ConfigError, LocalProtocolError, RemoteProtocolError, StorageError
from swarm.core.ids import EVERYWHERE, Address, NodeId, short
from swarm.core.rng import Rng
from swarm.daemon.discovery.device_rows import device_rows, with_absent
from swarm.gossip.keyring.config import KeyringConfig
from swarm.gossip.keyring.core import Keyring
from swarm.gossip.keyring.devices import PREFIX_SIZE, PRESENT
from swarm.gossip.keyring.effects import ExchangeKeys, KeepRing, SendBeacon, UseKeys
from swarm.gossip.keyring.keys import SECRET_SIZE
from swarm.gossip.table.members import Member
from swarm.home.clock import SystemClock
from swarm.home.directory import Home
from swarm.home.logs import Log
from swarm.home.mesh_file import keep_mesh, read_ring, write_ring
from swarm.home.rain_registry import is_loopback
from swarm.net.dial import DialError, race_tls, upgrade_stream
from swarm.net.security.identity import NodeKey
from swarm.net.security.invitation import Invitation
from swarm.net.security.keys import ALPN_SWARM, MeshKeys, fingerprint_of
from swarm.net.security.seal import Sealer
from swarm.net.security.tls_ring import TlsRing
from swarm.net.streams.websocket import LinkLost, WebSocket
from swarm.net.udp import UdpEndpoint
from swarm.node.restore import remembered_devices

EXCHANGE_TIMEOUT_S: Final = 10.0
EXCHANGE_COUNT_MAX: Final = 8
"""Exchanges that this node has begun and not ended; more are left to a later round."""
LOOK_INTERVAL_S: Final = 0.5
"""How often the members are looked at while a rotation is under way, and how soon after one has come."""


@final
class KeyService:
    """The keys of one daemon.

    Args:
        home: where they are kept.
        key: of the node.
        invitation: of the mesh, with the secret of this start.
        sealer: is told which keys to use.
        log: gets every change.

    Attributes:
        on_removed: is told all removed devices whenever those change, before any new key is used.
        removed_prefixes: how their ids begin, as datagrams name their senders.
    """

    def __init__(self, home: Home, key: NodeKey, invitation: Invitation, sealer: Sealer, log: Log) -> None:
        self._home = home
        self._key = key
        self._given = invitation.secret
        self._sealer = sealer
        self._log = log
        self._clock = SystemClock()
        self._keys_of: Callable[[bytes], MeshKeys] = functools.cache(MeshKeys)
        self._meeting: dict[NodeId, bool] = {}
        self._wake = trio.Event()
        self._pause = trio.CancelScope()
        self._lock = trio.Lock()
        self._nursery: trio.Nursery | None = None
        self._members: Callable[[], list[Member]] = list
        self._udp: UdpEndpoint | None = None
        self.on_removed: Callable[[list[NodeId]], object] = len
        self.removed_prefixes: set[bytes] = set()
        self.invitation: Invitation = invitation
        self.ring: Final = Keyring(
            key.node_id,
            invitation.secret,
            invitation.number,
            fingerprint_of,
            lambda: os.urandom(SECRET_SIZE),
            Rng(os.urandom(8).hex()),
            KeyringConfig(),
            read_ring(home),
            self._clock.now(),
        )
        self.tls: Final = TlsRing(self._keys_of(invitation.secret).node_credentials(key))
        for effect in self.ring.take_effects():
            if isinstance(effect, UseKeys):
                self._use(effect)
        if self.ring.damage:
            log.event("keys_damaged", {"damage": self.ring.damage})

    def attach(self, members: Callable[[], list[Member]], udp: UdpEndpoint) -> None:
        """From now on, look at these members and send from these sockets."""
        self._members = members
        self._udp = udp

    def inherit(self, rows: list[tuple[str, bytes, bytes]]) -> None:
        """Begin the list of devices, if the home has none, with the members in these rows of its journal."""
        if not self.ring.has_list:
            self.ring.inherit(remembered_devices(rows))

    def on_member_changed(self) -> None:
        """Take that a member has come or gone."""
        self._pause.deadline = min(self._pause.deadline, trio.current_time() + LOOK_INTERVAL_S)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Take the mesh's rotations along, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            if self.invitation.secret != self._given:
                await self._keep_mesh()  # a crash came between the two files
            task_status.started()
            while True:
                await self._perform()
                self._pause = trio.CancelScope()
                self._look()
                self.ring.handle_deadline(self._clock.now())
                await self._perform()
                wait_s = max(self.ring.next_deadline() - self._clock.now(), 0.0)
                if not self.ring.is_settled:
                    wait_s = min(wait_s, LOOK_INTERVAL_S)
                with self._pause, trio.move_on_after(wait_s):
                    await self._wake.wait()
                self._wake = trio.Event()

    async def serve(self, websocket: WebSocket, peer: NodeId) -> None:
        """Exchange keys with a node that has dialled."""
        try:
            with trio.move_on_after(EXCHANGE_TIMEOUT_S):
                via = websocket.key_fingerprint
                if not self.ring.is_welcome(peer, via):
                    return  # a stranger with an old key: nothing is read, nothing is told
                told = (await websocket.receive_messages())[0]
                if told and self.ring.receive_untrusted(peer, via, told, self._clock.now()):
                    await self._perform()
                await websocket.send_messages([self.ring.tell(peer, via)])
        except (LinkLost, RemoteProtocolError):
            pass  # it will come again
        finally:
            await websocket.aclose()
        self._wake.set()

    def may_serve(self, peer: NodeId, host: str, fingerprint: bytes) -> bool:
        """Return whether somebody at `host`, who has come under an open key, gets objects or a session."""
        if self.ring.may_serve(peer, fingerprint, is_at_member=False):
            return True
        present = [member for member in self._members() if member.state in PRESENT]
        hosts = {address[0].partition("%")[0] for member in present for address in member.addresses}
        is_at_member = host.partition("%")[0] in hosts or is_loopback(host)
        return self.ring.may_serve(peer, fingerprint, is_at_member)

    def tell_removed(self) -> None:
        """Call `on_removed` if the removed devices have changed."""
        removed = self.ring.devices.removed()
        if (prefixes := {node_id[:PREFIX_SIZE] for node_id in removed}) != self.removed_prefixes:
            self.removed_prefixes = prefixes
            self.on_removed(removed)

    def on_old_datagram(self, sender: bytes, source: Address, fingerprint: bytes) -> None:
        """Take that a genuine datagram under an old key came, an empty one, or one of a removed device."""
        self.ring.on_hint(sender, source, fingerprint, self._clock.now())
        self._wake.set()

    def on_admitted(self, peer: NodeId) -> None:
        """Take that a person has let a node in."""
        self.ring.on_admitted(peer, self._clock.now())

    async def rotate(self, without: list[str]) -> dict[str, object]:
        """Begin a rotation and say what it is called.

        Args:
            without: ids (or beginnings of ids) or names of devices to remove.

        Raises:
            ConfigError: no member, or several, are meant.
            LocalProtocolError: a rotation is under way.
        """
        self._look()
        members = self._devices()
        excluded: list[NodeId] = []
        for text in without:
            # A name may be the beginning of another member's id: then nobody is thrown out by mistake.
            found = [
                member
                for member in members
                if text and (member.is_called(text) or short(member.node_id).startswith(text.lower()))
            ]
            if len(found) != 1:
                raise ConfigError(
                    f"{text!r} means {len(found) or 'no'} members: give the id; `swarm nodes` lists them"
                )
            excluded.append(found[0].node_id)
        made = self.ring.rotate(excluded, self._clock.now())
        await self._perform()
        self._wake.set()
        return {"fingerprint": made.hex(), "excluded": [short(node_id) for node_id in excluded]}

    def rows(self) -> dict[str, object]:
        """Return the keys for `swarm key list`, and the absent devices that may still be given the newest."""
        self._look()  # at rest it is a long time until the next look
        self._wake.set()
        rows: list[dict[str, object]] = []
        for row in self.ring.rows():
            name, excluded = row["fingerprint"], row["excluded"]
            assert isinstance(name, bytes)
            assert isinstance(excluded, list)
            rows.append({**row, "fingerprint": name.hex(), "excluded": [short(node) for node in excluded]})
        listed = set(map(short, self.ring.devices.listed()))
        absent = [row for row in self.absent_rows() if row["id"] in listed]
        return {"keys": rows, "rotating": not self.ring.is_settled, "absent": absent}

    def with_absent(self, rows: list[Any]) -> list[Any]:
        """Return the rows of `swarm nodes` for all devices, given those of the members."""
        return device_rows(rows, self._devices(), self.ring.devices)

    def absent_rows(self) -> list[Any]:
        """Return those of the absent devices alone."""
        absent = [device for device in self._devices() if device.state not in PRESENT]
        return device_rows([], absent, self.ring.devices)

    def newcomers_invitation(self) -> Invitation:
        """Return the mesh's invitation for those who come now, without addresses.

        Raises:
            LocalProtocolError: the mesh is just going over to a new key.
        """
        if not self.ring.has_switched:
            raise LocalProtocolError("the mesh is just getting a new key; try again in a few seconds")
        return self.invitation

    def newest_invitation(self) -> Invitation:
        """Return the invitation under the newest key, which may not seal yet."""
        key = self.ring.newest()
        return self.invitation.renewed(key.secret, key.number)

    def statistics(self) -> dict[str, int]:
        """Return counts since the start."""
        return self.ring.statistics()

    def _devices(self) -> list[Member]:
        return with_absent(self._members(), self.ring.devices)

    def _look(self) -> None:
        others = [member for member in self._members() if member.node_id != self._key.node_id]
        self.ring.on_members(others, self._clock.now(), time.time())

    async def _perform(self) -> None:
        """Do what the ring wants, in order; when this returns all of it is done or begun.

        The ring believes that it is done, so it is, also when who caused it is cancelled: a node that never
        went over to the key that it says it has would be heard by nobody.
        """
        self.tell_removed()
        async with self._lock:
            with trio.CancelScope(shield=True):
                await self._perform_all()

    async def _perform_all(self) -> None:
        for effect in self.ring.take_effects():
            if isinstance(effect, KeepRing):
                await self._keep_ring(effect)
            elif isinstance(effect, UseKeys):
                self._use(effect)
                await self._keep_mesh()
            elif isinstance(effect, ExchangeKeys):
                self._begin(effect)
            elif isinstance(effect, SendBeacon):
                self._send_beacon(effect.via, effect.addresses, True)

    async def _keep_ring(self, effect: KeepRing) -> None:
        try:
            await trio.to_thread.run_sync(write_ring, self._home, effect.blob)
        except StorageError as error:
            if not effect.may_fail:
                raise
            self._log.event("devices_not_kept", {"error": str(error)})

    async def _keep_mesh(self) -> None:
        """Let the home's file of the mesh have the key that seals: clients of this home look there."""
        await trio.to_thread.run_sync(keep_mesh, self._home, self.invitation, self.invitation.addresses)

    def _use(self, effect: UseKeys) -> None:
        opening = [self._keys_of(secret) for secret in effect.opening]
        returning = [self._keys_of(secret) for secret in effect.returning]
        self._sealer.use_keys(opening, returning)
        self.tls.replace(
            [keys.node_credentials(self._key) for keys in opening],
            [keys.node_credentials(self._key) for keys in returning],
        )
        old = self.invitation
        self.invitation = old.renewed(effect.primary, effect.number)
        names = [keys.fingerprint.hex() for keys in opening]
        if len(names) > 1 or effect.returning or effect.primary != old.secret:
            returned = len(effect.returning)
            self._log.event("keys_used", {"primary": names[0], "open": names, "returning": returned})

    def _begin(self, effect: ExchangeKeys) -> None:
        if effect.peer in self._meeting or len(self._meeting) >= EXCHANGE_COUNT_MAX or self._nursery is None:
            return
        self._meeting[effect.peer] = True
        self._nursery.start_soon(self._meet, effect)

    async def _meet(self, effect: ExchangeKeys) -> None:
        try:
            with trio.fail_after(EXCHANGE_TIMEOUT_S):
                await self._exchange(effect)
        except (DialError, LinkLost, RemoteProtocolError, trio.TooSlowError) as error:
            self._log.event("keys_not_exchanged", {"peer": short(effect.peer), "error": str(error)})
            self._ask_to_dial(effect)
        finally:
            del self._meeting[effect.peer]
        self._wake.set()

    async def _exchange(self, effect: ExchangeKeys) -> None:
        contexts = self.tls.dial_contexts(ALPN_SWARM, effect.via)
        stream, peer = await race_tls(effect.addresses, contexts, effect.peer or None)
        websocket, _ = await upgrade_stream(stream, "/keys")
        try:
            via = websocket.key_fingerprint
            await websocket.send_messages([self.ring.tell(peer, via)])
            answer = (await websocket.receive_messages())[0]
        finally:
            await websocket.aclose()
        if answer:
            self.ring.receive_untrusted(peer, via, answer, self._clock.now())
        self.tell_removed()

    def _ask_to_dial(self, effect: ExchangeKeys) -> None:
        """Send a beacon to a member that could not be dialled: one behind a translator can dial this node.

        To that member alone: two that cannot dial each other would otherwise call the whole mesh in turn.
        """
        if effect.via:  # the answer to a hint, which came from there
            self._send_beacon(effect.via, effect.addresses, False)
            return
        places = [member.place for member in self._members() if member.node_id == effect.peer]
        for _, via in self.ring.orders():  # it may lack the newest key, or the oldest
            self._send_beacon(via, [place for place in places if place != EVERYWHERE], False)

    def _send_beacon(self, via: bytes, addresses: list[Address], is_for_all: bool) -> None:
        if self._udp is None:
            return
        try:
            if is_for_all:
                self._udp.send_everywhere_nowait(self._sealer.seal(b"", via))
            for address in addresses:
                self._udp.send_nowait(address, self._sealer.seal(b"", via))
        except KeyError:
            return  # the key was dropped meanwhile
