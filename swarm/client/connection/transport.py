"""The network as a client's engine uses it: dial a node, move large objects, look for nodes nearby.

The engine knows only :class:`Transport`; tests give it one without a network.
"""

from __future__ import annotations

import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, Protocol, TypeAlias, final

import trio

from swarm.client.connection.locate import Reach
from swarm.core.errors import ConnectFailed, DecodeError
from swarm.core.ids import NO_BALLOT, Address, NodeId, ObjectName
from swarm.net.dial import dial
from swarm.net.security.keys import ALPN_SWARM, MeshKeys
from swarm.net.security.seal import BadSeal, Sealer
from swarm.net.security.tls_ring import TlsRing
from swarm.net.sockets import open_sockets
from swarm.net.streams.activity import Activity
from swarm.net.transfer.batches import Outgoing
from swarm.net.transfer.object_client import ObjectClient
from swarm.net.transfer.slices import fetch_slice
from swarm.net.udp import UdpEndpoint
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.messages import CLIENT_HELLO, HELLO

DISCOVERY_TIMEOUT_S: Final = 2.0
_HELLO_TIMES_S: Final = (0.0, 0.2, 0.4, 0.6)
_ANSWER_GRACE_S: Final = 0.05
_FOUND_MAX: Final = 32


Sources: TypeAlias = list[tuple[NodeId, list[Address]]]
"""Nodes that have an object, each with where to reach it."""


class Link(Protocol):
    """A connection to the session service of a node."""

    async def send_messages(self, payloads: Sequence[bytes]) -> None:
        """Send frames in order; ConnectionLost when that is over."""

    async def receive_messages(self) -> list[bytes]:
        """Return the next frames, at least one; ConnectionLost when there are no more."""
        ...

    def ping(self) -> None:
        """Ask the node for a sign of life, which :meth:`take_activity` shows."""

    def take_activity(self) -> Activity:
        """Return what the node has done since the last call."""
        ...

    async def aclose(self) -> None:
        """End the connection."""


class Transport(Protocol):
    """What an engine needs of the network."""

    async def dial(self, address: Address) -> tuple[Link, NodeId]:
        """Return a connection to the node at an address; ConnectFailed with the reason."""
        ...

    async def put(self, address: Address, item: Outgoing) -> None:
        """Put bytes into a node's store."""

    async def fetch(self, name: ObjectName, digest: bytes, size: int, sources: Sources) -> bytes:
        """Return the bytes of an object in the stores of some nodes; TransportError when none gives them."""
        ...

    async def put_batch(self, address: Address, objects: Sequence[Outgoing]) -> bool:
        """Put objects into a node's store at once; False when it takes them only one by one."""
        ...

    async def fetch_slice(self, name: ObjectName, digest: bytes, sources: Sources) -> bytes:
        """Return a slice, named as a gathered object is; TransportError when no source gives it."""
        ...

    async def fetch_batch(
        self, node: NodeId, address: Address, wanted: Mapping[ObjectName, bytes]
    ) -> dict[ObjectName, bytes]:
        """Return some of the objects with these digests from one node; TransportError when it is silent."""
        ...

    async def get_json(self, node: NodeId, address: Address, target: str, size_max: int) -> object:
        """Return the JSON that a node answers a GET with; TransportError when it does not."""
        ...

    def node_addresses(self) -> list[Address]:
        """Return where the node of this client's own home listens now, none when there is none."""
        ...

    async def remember(self, addresses: Sequence[Address]) -> None:
        """Keep the addresses of members for later clients."""

    async def why_own_node_is_away(self) -> str:
        """Return why the node of this client's own home is out of its mesh; "" when it says nothing."""
        ...

    async def discover(self) -> list[Address]:
        """Return addresses of nodes that answer a call, none when nobody does; ConnectFailed if none can."""
        ...

    async def aclose(self) -> None:
        """Close what is kept open."""


@final
class NetTransport:
    """The real network, with the credentials of a :class:`Reach`."""

    def __init__(self, reach: Reach) -> None:
        self._reach = reach
        self._ring = TlsRing(reach.credentials)
        self._objects = ObjectClient(self._ring)
        self._asked: dict[NodeId, ObjectClient] = {}

    @property
    def reach(self) -> Reach:
        """How the mesh is reached at present."""
        return self._reach

    async def dial(self, address: Address) -> tuple[Link, NodeId]:
        """See :class:`Transport`."""
        self._renew()
        return await dial(address, self._ring.dial_contexts(ALPN_SWARM), "/client")

    def _renew(self) -> None:
        """Go over to the mesh's new key, if it has one and the home of this client knows it."""
        reach = self._reach.renewed()
        if reach is not self._reach:
            self._reach = reach
            self._ring.replace([reach.credentials], [])

    async def put(self, address: Address, item: Outgoing) -> None:
        """See :class:`Transport`."""
        await self._objects.put_object(address, *item)

    async def fetch(self, name: ObjectName, digest: bytes, size: int, sources: Sources) -> bytes:
        """See :class:`Transport`."""
        with tempfile.TemporaryDirectory(prefix="swarm-") as folder:
            path = await self._objects.fetch_object(name, digest, size, sources, Path(folder))
            return await trio.Path(path).read_bytes()

    async def fetch_slice(self, name: ObjectName, digest: bytes, sources: Sources) -> bytes:
        """See :class:`Transport`."""
        return await fetch_slice(self._objects, name, digest, sources)

    async def put_batch(self, address: Address, objects: Sequence[Outgoing]) -> bool:
        """See :class:`Transport`."""
        return await self._objects.put_batch(address, objects)

    async def fetch_batch(
        self, node: NodeId, address: Address, wanted: Mapping[ObjectName, bytes]
    ) -> dict[ObjectName, bytes]:
        """See :class:`Transport`."""
        return await self._objects.fetch_batch(node, address, wanted)

    async def get_json(self, node: NodeId, address: Address, target: str, size_max: int) -> object:
        """See :class:`Transport`."""
        if node not in self._asked:  # one client keeps too few connections to poll a large mesh
            self._asked[node] = ObjectClient(self._ring)
        return await self._asked[node].get_json(node, [address], target, size_max)

    def node_addresses(self) -> list[Address]:
        """See :class:`Transport`."""
        return self._reach.node_addresses()

    async def remember(self, addresses: Sequence[Address]) -> None:
        """See :class:`Transport`."""
        if self._reach.known_nodes is not None:
            await trio.to_thread.run_sync(self._reach.known_nodes.add, addresses)

    async def why_own_node_is_away(self) -> str:
        """See :class:`Transport`."""
        return await trio.to_thread.run_sync(self._reach.why_own_node_is_away, abandon_on_cancel=True)

    async def discover(self) -> list[Address]:
        """See :class:`Transport`."""
        if self._reach.keys is None:
            raise ConnectFailed(
                "a client's invitation only says where nodes were: a newer one comes from"
                " `swarm invite --client`"
            )
        remembered = self._reach.remembered_addresses()
        return await _discover(self._reach.keys, self._reach.credentials.identity, remembered)

    async def aclose(self) -> None:
        """See :class:`Transport`."""
        for client in [self._objects, *self._asked.values()]:
            await client.aclose()


async def _discover(keys: MeshKeys, identity: NodeId, remembered: list[Address]) -> list[Address]:
    """Call everybody nearby and remembered members at once, so that those who are gone cost no time."""
    sealer = Sealer(keys, identity)
    found: dict[Address, None] = {}
    heard = trio.Event()

    def on_packet(datagram: bytes, source: Address) -> None:
        try:
            frame = unpack_frame_untrusted(sealer.open_untrusted(datagram, source))
        except (BadSeal, DecodeError):
            return
        if frame.kind == HELLO and len(found) < _FOUND_MAX:
            found[source] = None
            heard.set()

    sockets = open_sockets(0)
    hello = pack_frame(CLIENT_HELLO, Stamp(identity, NO_BALLOT, 0), [])
    try:
        endpoint = UdpEndpoint(sockets, on_packet, lambda _address: None)
        async with trio.open_nursery() as nursery:
            await nursery.start(endpoint.run)
            with trio.move_on_after(DISCOVERY_TIMEOUT_S):
                for wait_s in _HELLO_TIMES_S:
                    with trio.move_on_after(wait_s):
                        await heard.wait()
                    if heard.is_set():
                        break
                    endpoint.send_everywhere_nowait(sealer.seal(hello))
                    for address in remembered:
                        endpoint.send_nowait(address, sealer.seal(hello))
                await heard.wait()
                await trio.sleep(_ANSWER_GRACE_S)
            nursery.cancel_scope.cancel()
    finally:
        sockets.close()
    return list(found)
