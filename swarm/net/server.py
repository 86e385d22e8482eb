"""The one TCP port of a node: mutual TLS for everybody, then by ALPN.

``swarm/1`` is a WebSocket, at /peer for nodes and at /client and /control for all; ``http/1.1`` is the
object server, and ``swarm-channel/1`` a link of channels (`swarm.net.channel_links`).
Whoever shows no certificate of this mesh is cut off in the handshake; whatever else goes
wrong on a connection ends that connection and is counted. Who has not shown a certificate yet waits in a
bounded room (`swarm.net.handshakes`), from which strangers cannot keep newcomers out.
"""

from __future__ import annotations

import resource
import socket
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final, NamedTuple

import trio

from swarm.core.errors import RemoteProtocolError
from swarm.core.ids import NodeId
from swarm.net.dial import keep_alive
from swarm.net.handshakes import Handshake, Handshakes
from swarm.net.peers import PeerLinks
from swarm.net.security.certificates import ROLE_NODE
from swarm.net.security.keys import ALPN_CHANNEL, ALPN_SWARM, Credentials, key_of, peer_identity
from swarm.net.security.tls_ring import TlsRing, ring_of
from swarm.net.session import Sessions
from swarm.net.sockets import BUSY_ERRORS, NodeSockets
from swarm.net.streams.tls import TlsStream
from swarm.net.streams.websocket import (
    MESSAGE_SIZE_MAX,
    Upgrade,
    WebSocket,
    receive_upgrade_untrusted,
)
from swarm.net.transfer.object_server import ObjectServer

if TYPE_CHECKING:
    from swarm.net.channel_links import ChannelLinks

UPGRADE_TIMEOUT_S: Final = 10.0
CONNECTION_COUNT_MAX: Final = 1024
"""Or half of the descriptors that this process may have, if that is less: the node needs others to go on."""
KEYS_SIZE_MAX: Final = 1024 * 1024
"""Bytes of a message under an old key, which opens only /keys: three keys with four lists of 4,096 ids."""
ACCEPT_PAUSE_S: Final = 0.1

_COUNTERS: Final = (
    "accepted",
    "accept_failed",
    "too_many",
    "tls_failed",
    "tls_timed_out",
    "tls_dropped",
    "bad_certificate",
    "bad_upgrade",
    "wrong_role",
    "old_key",
    "wrong_path",
)


class _Caller(NamedTuple):
    """Who is at the other end of a stream, and the fingerprint of the key that it has come under."""

    identity: bytes
    host: str
    key: bytes


class Server:
    """Accepts connections and hands them to whom they are for.

    Attributes:
        is_aside: the node's disk has failed, so only /control is served.
        may_serve: takes the identity and host of a caller under an open key, and the key's fingerprint.
    """

    def __init__(
        self,
        sockets: NodeSockets,
        credentials: Credentials | TlsRing,
        links: PeerLinks,
        sessions: Sessions,
        objects: ObjectServer,
        keys: Callable[[WebSocket, NodeId], Awaitable[None]] | None = None,
        channels: Callable[[], ChannelLinks] | None = None,
        control: Callable[[WebSocket, str, str], Awaitable[None]] | None = None,
    ) -> None:
        """Prepare to serve on the TCP sockets of `sockets`, which stay the caller's to close.

        Args:
            sockets: bound and listening.
            credentials: of this node.
            links: gets the WebSockets of nodes.
            sessions: gets those of clients.
            objects: gets HTTP.
            keys: gets the WebSockets of nodes that exchange keys, None when there is nothing to exchange.
            channels: returns who gets the links of channels, None when there are to be none.
            control: gets the WebSockets of /control, with the caller's role and host; None for no such path.
        """
        self._sockets: Final = sockets
        self._ring: Final = ring_of(credentials)
        self._ring.listen(self._close_under)
        self._scopes: Final[dict[trio.CancelScope, _Caller]] = {}
        self._keys: Final = keys
        self._channels: Final = channels
        self._control: Final = control
        self.is_aside = False
        self.may_serve: Callable[[bytes, str, bytes], bool] = lambda *_caller: True
        self._links: Final = links
        self._sessions: Final = sessions
        self._objects: Final = objects
        self._handshakes: Final = Handshakes()
        self._connections = 0
        descriptor_count = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        is_bounded = descriptor_count != resource.RLIM_INFINITY
        self._connections_max: Final = (
            min(CONNECTION_COUNT_MAX, descriptor_count // 2) if is_bounded else CONNECTION_COUNT_MAX
        )
        self._counts: Final[dict[str, int]] = dict.fromkeys(_COUNTERS, 0)

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Serve until cancelled."""
        listeners = [trio.socket.from_stdlib_socket(sock.dup()) for sock in self._sockets.tcp]
        try:
            async with trio.open_nursery() as nursery:
                for listener in listeners:
                    nursery.start_soon(self._accept, listener, nursery)
                task_status.started()
        finally:
            for listener in listeners:
                listener.close()

    def statistics(self) -> dict[str, int]:
        """Return counts since the start, and how many connections are open."""
        return {**self._counts, "connections": self._connections}

    def close_unwelcome(self) -> None:
        """End the sessions, channels and transfers of those whom `may_serve` refuses by now."""
        for scope, caller in self._scopes.items():
            if not self.may_serve(*caller):
                scope.cancel()

    async def _accept(self, listener: trio.socket.SocketType, nursery: trio.Nursery) -> None:
        while True:
            try:
                sock, source = await listener.accept()
            except OSError as error:
                self._counts["accept_failed"] += 1
                if error.errno in BUSY_ERRORS:
                    await trio.sleep(ACCEPT_PAUSE_S)
                continue
            if self._connections >= self._connections_max:
                self._counts["too_many"] += 1
                sock.close()
                continue
            self._counts["accepted"] += 1
            accepted = socket.socket(sock.family, sock.type, sock.proto, sock.detach())
            keep_alive(accepted)
            self._connections += 1
            nursery.start_soon(self._serve, accepted, source[0], self._handshakes.enter(source[0]))

    async def _serve(self, sock: socket.socket, host: str, handshake: Handshake) -> None:
        stream = TlsStream(sock, self._ring.server_context(), is_server=True)
        try:
            if not await self._handshake(stream, handshake):
                return
            role, identity = peer_identity(stream.tls)
            caller = _Caller(identity, host, key_of(stream.tls).fingerprint)
            if stream.tls.selected_alpn_protocol() == ALPN_SWARM:
                await self._serve_websocket(stream, role, caller)
            elif self.is_aside:
                return
            elif not self._is_open(stream, caller):
                self._counts["old_key"] += 1
            elif stream.tls.selected_alpn_protocol() == ALPN_CHANNEL and self._channels is not None:
                with self._closable(caller):
                    await self._channels().serve(stream, role, identity)
            else:
                with self._closable(caller):
                    await self._objects.serve(stream)
        except RemoteProtocolError:
            self._counts["bad_certificate"] += 1
        except (trio.BrokenResourceError, trio.ClosedResourceError):
            pass  # it went away in the middle of something, which is its right
        finally:
            self._connections -= 1
            await trio.aclose_forcefully(stream)

    async def _handshake(self, stream: TlsStream, handshake: Handshake) -> bool:
        try:
            with handshake.scope:
                await stream.do_handshake()
                return True
            self._counts["tls_dropped" if handshake.is_dropped else "tls_timed_out"] += 1
        except (trio.BrokenResourceError, trio.ClosedResourceError, OSError):
            self._counts["tls_failed"] += 1
        finally:
            self._handshakes.leave(handshake)
        return False

    async def _serve_websocket(self, stream: TlsStream, role: str, caller: _Caller) -> None:
        size_max = MESSAGE_SIZE_MAX if key_of(stream.tls).is_open else KEYS_SIZE_MAX
        try:
            with trio.fail_after(UPGRADE_TIMEOUT_S):
                upgrade = await receive_upgrade_untrusted(stream, size_max)
        except (RemoteProtocolError, trio.TooSlowError):
            self._counts["bad_upgrade"] += 1
            return
        if upgrade.path == "/control" and self._control is not None and self._is_open(stream, caller):
            # Not closed early: its one request may be the removal, whose answer has the new key.
            await self._control(await upgrade.accept(), role, caller.host)
        elif self.is_aside:
            await upgrade.refuse(503, "this node is out of service; `swarm doctor --on NAME` says why")
        else:
            await self._route(stream, upgrade, role, caller)

    async def _route(self, stream: TlsStream, upgrade: Upgrade, role: str, caller: _Caller) -> None:
        identity = caller.identity
        is_other_node = role == ROLE_NODE and identity != self._ring.identity
        if upgrade.path in ("/peer", "/keys") and not is_other_node:
            self._counts["wrong_role"] += 1
            await upgrade.refuse(403, f"only other nodes of the mesh may open {upgrade.path}")
        elif upgrade.path == "/keys" and self._keys is not None:
            websocket = await upgrade.accept()
            await self._keys(websocket, identity)
        elif not self._is_open(stream, caller):
            self._counts["old_key"] += 1
            await upgrade.refuse(
                403, "the mesh has a new key: ask for a new invitation (`swarm invite` on a node)"
            )
        elif upgrade.path == "/peer":
            websocket = await upgrade.accept(self._links.boot)
            await self._links.serve(websocket, identity, upgrade.boot)
        elif upgrade.path == "/client":
            websocket = await upgrade.accept()
            with self._closable(caller):
                await self._sessions.serve(websocket, role, identity)
        else:
            self._counts["wrong_path"] += 1
            await upgrade.refuse(404, "a node has WebSockets at /peer, /keys, /client and /control only")

    def _is_open(self, stream: TlsStream, caller: _Caller) -> bool:
        return key_of(stream.tls).is_open and self.may_serve(*caller)

    @contextmanager
    def _closable(self, caller: _Caller) -> Iterator[None]:
        """Let what happens on a stream end when its key does not open any more."""
        scope = trio.CancelScope()
        self._scopes[scope] = caller
        try:
            with scope:
                yield
        finally:
            del self._scopes[scope]

    def _close_under(self, fingerprint: bytes) -> None:
        for scope, caller in self._scopes.items():
            if caller.key == fingerprint:
                scope.cancel()
