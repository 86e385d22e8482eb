"""Dialling and watching the link of an endpoint to a node; see `swarm.net.streams.frames`."""

from __future__ import annotations

import socket
from collections.abc import Sequence
from typing import final

import trio

from swarm.core.errors import ConnectFailed, RemoteProtocolError
from swarm.core.ids import Address, NodeId
from swarm.net.dial import DIAL_TIMEOUT_S, keep_alive
from swarm.net.security.certificates import ROLE_NODE
from swarm.net.security.keys import ALPN_CHANNEL, KeyContext, peer_identity
from swarm.net.sockets import limit_segments
from swarm.net.streams.activity import Activity, ActivityMeter
from swarm.net.streams.frames import FramedStream
from swarm.net.streams.tls import TlsStream


@final
class Silence:
    """How long the node of a link has not answered.

    Attributes:
        looks: in a row that found something sent, and no sign of life since.
    """

    def __init__(self, stream: TlsStream) -> None:
        self._stream, self._meter = stream, ActivityMeter(stream)
        self._answered_bytes = self.looks = 0

    def look(self) -> bool:
        """Look once more; return whether the link is in use."""
        if self._meter.take() is not Activity.SILENT:
            self._answered_bytes, self.looks = self._stream.sent_bytes, 0
            return True
        if self._stream.sent_bytes > self._answered_bytes or self._stream.unsent_bytes:
            self.looks += 1
        return self.looks > 0


def dial_any(addresses: Sequence[Address], context: KeyContext) -> tuple[NodeId, FramedStream]:
    """Return a link to the first node that answers, and the node's id; blocks.

    Raises:
        ConnectFailed: none does; says why.
    """
    reasons: list[str] = []
    for host, port in dict.fromkeys(addresses):
        try:
            sock = _connect(host, port)
        except (OSError, UnicodeError) as error:
            reasons.append(f"{host} port {port}: {error}")
            continue
        try:
            return _shake_hands(sock, context)
        except (OSError, RemoteProtocolError, trio.BrokenResourceError) as error:
            sock.close()
            reasons.append(f"{host} port {port}: {error.__cause__ or error}")
    raise ConnectFailed(f"no node takes a link for channels: {'; '.join(reasons) or 'no address is known'}")


def _connect(host: str, port: int) -> socket.socket:
    """Return what `socket.create_connection` does, which cannot set an option before it connects."""
    failure = OSError("the host has no address")
    for family, kind, _, _, sockaddr in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM):
        try:
            with socket.socket(family, kind) as sock:
                limit_segments(sock, str(sockaddr[0]))
                sock.settimeout(DIAL_TIMEOUT_S)
                sock.connect(sockaddr)
                return sock.dup()
        except OSError as error:
            failure = error
    raise failure


def _shake_hands(sock: socket.socket, context: KeyContext) -> tuple[NodeId, FramedStream]:
    keep_alive(sock)
    stream = TlsStream(sock, context, context.server_name)
    sock.settimeout(DIAL_TIMEOUT_S)  # so that one call completes the handshake
    stream.advance_handshake()
    role, node = peer_identity(stream.tls)
    if role != ROLE_NODE or stream.tls.selected_alpn_protocol() != ALPN_CHANNEL:
        raise RemoteProtocolError("it is no node that takes channels")
    sock.setblocking(False)
    return node, FramedStream(stream)
