"""What the machine can do at most: bytes from one process to another over plain TCP, and over one TLS stream.

Both ends use blocking sockets and do nothing else with the bytes: no file, no digest, no other connection.
`python -m tests.bench.transfer.raw HOST PORT` gives them to a taker on another host: over TLS, under the
invitation in `SWARM_MESH`, and over plain TCP on the port after that one.
"""

from __future__ import annotations

import multiprocessing
import os
import socket
import ssl
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from swarm.net.identity import NodeKey
from swarm.net.invitation import Invitation, new_secret
from swarm.net.keys import ALPN_HTTP, Credentials, MeshKeys

PIECE_SIZE: Final = 1024 * 1024


class RawCopy:
    """Takes bytes from a process that gives as many as it is asked for."""

    def __init__(
        self, name: str, credentials: Credentials | None, port: int, host: str = "127.0.0.1"
    ) -> None:
        self.name = name
        plain = socket.create_connection((host, port))
        self._sock: socket.socket = plain
        if credentials is not None:
            context = credentials.client_context(ALPN_HTTP)
            self._sock = context.wrap_socket(plain, server_hostname=context.server_name)

    def copy_s(self, size: int) -> float:
        """Return the seconds for `size` bytes."""
        space = memoryview(bytearray(PIECE_SIZE))
        began_s = time.perf_counter()
        self._sock.sendall(size.to_bytes(8, "big"))
        left = size
        while left:
            left -= self._sock.recv_into(space[: min(left, PIECE_SIZE)])
        return time.perf_counter() - began_s

    def close(self) -> None:
        """End the connection, and with it the giver."""
        self._sock.close()


def invited() -> Credentials:
    """Return credentials of a new node of the mesh in `SWARM_MESH`."""
    invitation = Invitation.from_text(os.environ["SWARM_MESH"])
    return MeshKeys(invitation.secret).node_credentials(NodeKey.generate())


@contextmanager
def raw_copies() -> Iterator[list[RawCopy]]:
    """Give a copy over TCP and one over TLS, each from a process of its own."""
    keys = MeshKeys(new_secret())
    credentials = [None, keys.node_credentials(NodeKey.generate())]
    spawn = multiprocessing.get_context("spawn")
    copies: list[RawCopy] = []
    givers = []
    try:
        for name, own in zip(("plain TCP", "one TLS stream"), credentials, strict=True):
            listener = socket.create_server(("127.0.0.1", 0))
            giver = spawn.Process(target=_give, args=(listener, own), daemon=True)
            giver.start()
            givers.append(giver)
            copies.append(RawCopy(name, own, listener.getsockname()[1]))
            listener.close()
        yield copies
    finally:
        for copy in copies:
            copy.close()
        for giver in givers:
            giver.join(10)


def _give(listener: socket.socket, credentials: Credentials | None) -> None:
    accepted, _ = listener.accept()
    sock: socket.socket = accepted
    if credentials is not None:
        sock = credentials.server_context().wrap_socket(accepted, server_side=True)
    data = memoryview(bytes(PIECE_SIZE))
    try:
        while wanted := sock.recv(8):
            left = int.from_bytes(wanted, "big")
            while left:
                sock.sendall(data[: min(left, PIECE_SIZE)])
                left -= min(left, PIECE_SIZE)
    except (ssl.SSLError, OSError):
        return  # the taker has all that it wanted


if __name__ == "__main__":
    with (
        socket.create_server((sys.argv[1], int(sys.argv[2]))) as tls_port,
        socket.create_server((sys.argv[1], int(sys.argv[2]) + 1)) as plain_port,
    ):
        print("listening", flush=True)
        threading.Thread(target=_give, args=(plain_port, None), daemon=True).start()
        _give(tls_port, invited())
