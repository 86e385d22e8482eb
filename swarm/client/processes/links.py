"""Dialling the link of an endpoint to a node; see `swarm.net.streams.framed_tls`."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Sequence

from swarm.core.errors import ConnectFailed, RemoteProtocolError
from swarm.core.ids import Address, NodeId
from swarm.net.dial import DIAL_TIMEOUT_S, keep_socket_alive
from swarm.net.security.certificates import ROLE_NODE, identity_in_untrusted
from swarm.net.security.keys import ALPN_CHANNEL, KeyContext
from swarm.net.streams.framed_tls import FramedTls, new_buffer


def dial_any(addresses: Sequence[Address], context: KeyContext) -> tuple[NodeId, FramedTls]:
    """Return a link to the first node that answers, and the node's id; blocks.

    Raises:
        ConnectFailed: none does; says why.
    """
    reasons: list[str] = []
    for host, port in dict.fromkeys(addresses):
        try:
            sock = socket.create_connection((host, port), DIAL_TIMEOUT_S)
        except (OSError, UnicodeError) as error:
            reasons.append(f"{host} port {port}: {error}")
            continue
        try:
            return _shake_hands(sock, context)
        except (OSError, RemoteProtocolError) as error:
            sock.close()
            reasons.append(f"{host} port {port}: {error}")
    raise ConnectFailed(f"no node takes a link for channels: {'; '.join(reasons) or 'no address is known'}")


def _shake_hands(sock: socket.socket, context: KeyContext) -> tuple[NodeId, FramedTls]:
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    keep_socket_alive(sock)
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_hostname=context.server_name)
    while True:
        try:
            tls.do_handshake()
            break
        except ssl.SSLWantReadError:
            sock.sendall(outgoing.read())
        if not incoming.write(sock.recv(65_536)):
            raise RemoteProtocolError("it closed the connection")
    sock.sendall(outgoing.read())
    role, node = identity_in_untrusted(tls.getpeercert(binary_form=True) or b"")
    if role != ROLE_NODE or tls.selected_alpn_protocol() != ALPN_CHANNEL:
        raise RemoteProtocolError("it runs a release without processes and actors; upgrade it")
    sock.setblocking(False)
    return node, FramedTls(sock, tls, incoming, outgoing, new_buffer())
