"""Real listeners of the network layer on loopback, with lists of what they were told."""

from __future__ import annotations

import ssl
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import trio

from swarm.core.ids import Address, NodeId, ObjectName
from swarm.net.peers import PeerLinks
from swarm.net.security.identity import NodeKey
from swarm.net.security.invitation import new_secret
from swarm.net.security.keys import Credentials, KeyContext, MeshKeys
from swarm.net.server import Server
from swarm.net.session import Sessions
from swarm.net.sockets import open_sockets
from swarm.net.streams import bulk
from swarm.net.streams.rates import Rates
from swarm.net.transfer.object_server import ObjectServer
from swarm.net.transfer.partial_downloads import Drafts

SECRET = new_secret()
PATIENCE_S = 60.0
"""How long anything may take on a machine that is busy with other tests."""
LATE_S = 0.001
"""What counts of the time for which the loop was busy, or kept from being so, in each of its turns."""


class WatchedLinks(PeerLinks):
    """Links that tell with whom they are open.

    Attributes:
        first_links: a peer for each time that a link to it opened while there was none.
    """

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.first_links: list[NodeId] = []

    def connected(self) -> list[NodeId]:
        """Return the peers with an open link, sorted."""
        return sorted([peer for peer, state in self._peers.items() if state.links])

    async def _use(self, websocket: Any, peer: NodeId, boot: bytes, *, was_dialled: bool) -> None:
        if peer not in self.connected() or self._peers[peer].boot != boot:
            self.first_links.append(peer)
        await super()._use(websocket, peer, boot, was_dialled=was_dialled)


class OwnTime(trio.abc.Clock):
    """A clock that stands still while others have the processor, for deadlines of tenths of a second.

    All sides of a test that uses it are in this process. No more time passes than the loop wanted to wait: no
    deadline comes before what would have happened until then. Nor does any pass while a worker thread runs,
    which may wait seconds for a busy disk.
    """

    def __init__(self) -> None:
        self._now = self._wanted_s = 0.0
        self._looked_at = time.monotonic()

    def start_clock(self) -> None:
        """It runs already."""

    def current_time(self) -> float:
        looked_at = time.monotonic()
        self._now += min(looked_at - self._looked_at, self._wanted_s + LATE_S)
        self._looked_at, self._wanted_s = looked_at, 0.0
        return self._now

    def deadline_to_sleep_time(self, deadline: float) -> float:
        wanted_s = max(0.0, deadline - self.current_time())
        limiters = trio.to_thread.current_default_thread_limiter(), bulk._threads
        self._wanted_s = 0.0 if any(one.borrowed_tokens for one in limiters) else wanted_s
        return wanted_s


class Station:
    """One node's side of the network: a server, its links and sessions, and everything they said."""

    def __init__(self, store: Path, secret: bytes = SECRET, key: NodeKey | None = None) -> None:
        self.keys = MeshKeys(secret)
        self.key = key or NodeKey.generate()
        self.credentials: Credentials = self.keys.node_credentials(self.key)
        self.node_id: NodeId = self.key.node_id
        self.store = store
        self.messages: list[tuple[NodeId, bytes]] = []
        self.lost: list[tuple[NodeId, bool]] = []
        self.sessions_opened: list[tuple[int, str, bytes]] = []
        self.frames: list[tuple[int, bytes]] = []
        self.sessions_closed: list[int] = []
        self.puts: list[tuple[ObjectName, bytes, int, int]] = []
        self.replicas: list[ObjectName] = []
        self.sockets = open_sockets(0, "127.0.0.1")
        self.links = WatchedLinks(
            self.credentials,
            lambda peer, payload: self.messages.append((peer, payload)),
            lambda peer, was_refused: self.lost.append((peer, was_refused)),
        )
        self.connected = self.links.first_links
        self.sessions = Sessions(
            lambda session, role, identity: self.sessions_opened.append((session, role, identity)),
            lambda session, payload: self.frames.append((session, payload)),
            self.sessions_closed.append,
        )
        self.drafts = Drafts()
        self.spare: list[Path] = []
        self.rates = Rates()
        self.forwarded = []
        self.objects = ObjectServer(
            store,
            lambda name, digest, size, encoding: self.puts.append((name, digest, size, encoding)),
            10_000_000,
            lambda: {"status": "ok"},
            drafts=self.drafts,
            make_room=self._make_room,
            rates=self.rates,
            on_replica=self.replicas.append,
            on_forwarded=lambda *value: self.forwarded.append(value),
        )
        self.server = Server(self.sockets, self.credentials, self.links, self.sessions, self.objects)
        self.scope = trio.CancelScope()

    @property
    def address(self) -> Address:
        return ("127.0.0.1", self.sockets.port)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        try:
            with self.scope:
                async with trio.open_nursery() as nursery:
                    await nursery.start(self.links.run)
                    await nursery.start(self.server.run)
                    task_status.started()
        finally:
            self.sockets.close()

    async def _make_room(self, size: int) -> bool:
        """Delete what a test has declared spare; return whether there was anything."""
        found, self.spare = self.spare, []
        for path in found:
            path.unlink()
        return bool(found)

    def send(self, other: Station, payload: bytes) -> None:
        self.links.send_nowait(other.node_id, [other.address], payload)

    def stop(self) -> None:
        self.scope.cancel()


@asynccontextmanager
async def stations(path: Path, count: int, secret: bytes = SECRET) -> AsyncIterator[list[Station]]:
    """Give `count` running stations of one mesh; all are stopped afterwards."""
    made = [Station(path / f"store{number}", secret) for number in range(count)]
    with trio.fail_after(2 * PATIENCE_S):
        async with trio.open_nursery() as nursery:
            for station in made:
                await nursery.start(station.run)
            yield made
            nursery.cancel_scope.cancel()


async def until(condition: object, timeout_s: float = PATIENCE_S) -> None:
    """Wait until a callable returns something true."""
    assert callable(condition)
    with trio.fail_after(timeout_s):
        while not condition():  # noqa: ASYNC110 - what is waited for is anything that can be looked at
            await trio.sleep(0.005)


async def raw_tls(address: Address, context: ssl.SSLContext) -> trio.SSLStream[trio.SocketStream]:
    """Return a TLS stream after its handshake, without any check of who answers."""
    name = context.server_name if isinstance(context, KeyContext) else None
    transport = await trio.open_tcp_stream(*address)
    stream = trio.SSLStream(transport, context, server_hostname=name, https_compatible=True)
    await stream.do_handshake()
    return stream
