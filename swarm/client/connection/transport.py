"""The network as a client's engine uses it: dial a node, move large objects, look for nodes nearby.

Tests give the engine a stand-in for :class:`NetTransport` that has no network.
"""

from __future__ import annotations

import random
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final, TypeAlias, final

import trio

from swarm.client.connection.locate import Reach
from swarm.core.ids import GATHERED, Address, NodeId, ObjectName
from swarm.exec.runtime.this_task import guest_home
from swarm.net.dial import KeyRetired, dial, has_retired
from swarm.net.security.keys import ALPN_SWARM
from swarm.net.security.tls_ring import TlsRing
from swarm.net.streams.websocket import WebSocket
from swarm.net.transfer.object_client import ObjectClient
from swarm.net.transfer.slices import fetch_slice

_CHECKED_MAX: Final = 16
_CHECK_CONNECT_S: Final = 0.3
"""What a host that is switched off adds to the start of a session."""
_CHECK_S: Final = 2.0
_IDLE_COUNT_MAX: Final = 256
"""Connections kept for later: a monitor polls every node of a large mesh."""


Sources: TypeAlias = list[tuple[NodeId, list[Address]]]
"""Nodes that have an object, each with where to reach it."""


@final
class NetTransport:
    """The real network, with the credentials of a :class:`Reach`.

    Attributes:
        reach: how the mesh is reached at present.
        objects: moves objects to and from nodes.
    """

    def __init__(self, reach: Reach) -> None:
        self.reach = reach
        self._ring = TlsRing(reach.credentials)
        self.objects: Final = ObjectClient(self._ring)
        self.objects.idle_count_max = _IDLE_COUNT_MAX
        is_retired = reach.known_nodes is not None and reach.known_nodes.is_retired()
        self._retired: Final = {reach.credentials.fingerprint} if is_retired else set()

    async def dial(self, address: Address) -> tuple[WebSocket, NodeId]:
        """Return a connection to the node at an address; ConnectFailed with the reason.

        It goes over to the mesh's new key, if there is one and the home of this client knows it.
        """
        reach = self.reach.renewed()
        if reach is not self.reach:
            self.reach = reach
            self._ring.replace([reach.credentials], [])
        self.refuse_retired_key()
        try:
            return await dial(address, self._ring.dial_contexts(ALPN_SWARM), "/client")
        except KeyRetired:
            self._retire(reach)
            raise

    async def check_key(self, attached: Address, members: Sequence[Address]) -> None:
        """Raise KeyRetired if other nodes know that the one at `attached` has a replaced key.

        An expelled node accepts the old key, and leads a mesh of its own. So the known nodes that are not
        among its `members` are asked, and one that is, since it takes a while to miss them.
        """
        reach = self.reach
        if attached in reach.node_addresses():
            return
        known = dict.fromkeys([*reach.addresses, *reach.remembered_addresses()])
        missing = [address for address in known if address != attached and address not in members]
        others = [address for address in members if address != attached]
        await self.ask_about_key(random.SystemRandom().sample(others, min(len(others), 1)) + missing)

    async def ask_about_key(self, addresses: Sequence[Address]) -> None:
        """Raise KeyRetired if one of these nodes says that the mesh has a new key, or any has said so."""
        reach, context = self.reach, self._ring.dial_contexts(ALPN_SWARM)[0]
        if guest_home() or (reach.file is None and reach.known_nodes is None):
            return  # a task, or `swarm.local()`: it belongs to its node

        async def ask(address: Address) -> None:
            if await has_retired(address, context, _CHECK_CONNECT_S):
                self._retire(reach)

        with trio.move_on_after(_CHECK_S):
            async with trio.open_nursery() as nursery:
                for address in addresses[:_CHECKED_MAX]:
                    nursery.start_soon(ask, address)
        self.refuse_retired_key()

    def refuse_retired_key(self) -> None:
        """Raise KeyRetired, with the fix, if a node has said that the mesh has a new key."""
        reach = self.reach
        if reach.credentials.fingerprint not in self._retired:
            return
        fix = "run `swarm invite --client` on a node, and then `swarm login INVITATION` here"
        if reach.file is None:
            fix += ", or give that invitation in place of this one"
        elif reach.known_nodes is None:
            fix = "start it with `swarm join`; if it was expelled, add a new invitation from `swarm invite`"
        raise KeyRetired(f"mesh {reach.mesh!r} has a new key, which {reach.origin} lacks: {fix}")

    def _retire(self, reach: Reach) -> None:
        self._retired.add(reach.credentials.fingerprint)
        if reach.known_nodes is not None:
            reach.known_nodes.retire()

    async def fetch(self, name: ObjectName, digest: bytes, size: int, sources: Sources) -> bytes:
        """Return an object, or a slice named as a gathered object is; TransportError when nobody gives it."""
        if name[2] >= GATHERED:
            return await fetch_slice(self.objects, name, digest, sources)
        with tempfile.TemporaryDirectory(prefix=".swarm-") as folder:
            path = await self.objects.fetch_object(name, digest, size, sources, Path(folder))
            return await trio.Path(path).read_bytes()

    async def download(
        self, name: ObjectName, digest: bytes, size: int, sources: Sources, path: Path
    ) -> None:
        """Make a new file of an object; TransportError when nobody gives it, and OSError."""
        with tempfile.TemporaryDirectory(prefix=".swarm-", dir=path.parent) as folder:
            fetched = await self.objects.fetch_object(name, digest, size, sources, Path(folder))
            await trio.Path(fetched).rename(path)

    async def discover(self) -> list[Address]:
        """Return addresses at which nodes answer a call; only a connection proves their mesh."""
        from swarm.client.connection.discovery import discover  # seldom needed

        return await discover(self.reach)
