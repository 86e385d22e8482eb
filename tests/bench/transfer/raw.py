"""What the machine can do at most: bytes from one process to another, and nothing else done with them.

There is no file, no digest and no other connection. Three ways: plain TCP and TLS on blocking sockets, and a
TLS stream of trio, which is what a daemon has. `python -m tests.bench.transfer.raw HOST PORT` gives bytes to
a taker on another host, one way on each port from that one on, under the invitation in `SWARM_MESH`.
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

import trio

from swarm.net.security.identity import NodeKey
from swarm.net.security.invitation import Invitation, new_secret
from swarm.net.security.keys import ALPN_HTTP, Credentials, MeshKeys

PIECE_SIZE: Final = 1024 * 1024
PLAIN: Final = "plain TCP"
BLOCKING_TLS: Final = "TLS, blocking"
TRIO_TLS: Final = "TLS of trio"
WAYS: Final = (PLAIN, BLOCKING_TLS, TRIO_TLS)


class RawCopy:
    """Takes bytes in one of the `WAYS`, its `name`, from a process that gives as many as it is asked for."""

    def __init__(self, name: str, credentials: Credentials, port: int, host: str = "127.0.0.1") -> None:
        self.name = name
        self._sock = socket.create_connection((host, port))
        self._stream: trio.abc.Stream | None = None
        context = credentials.client_context(ALPN_HTTP)
        if name == BLOCKING_TLS:
            self._sock = context.wrap_socket(self._sock, server_hostname=context.server_name)
        elif name == TRIO_TLS:
            self._stream = trio.SSLStream(
                _stream_of(self._sock), context, server_hostname=context.server_name
            )
            trio.run(self._stream.do_handshake)

    def copy_s(self, size: int) -> float:
        """Return the seconds for `size` bytes."""
        if self._stream is not None:
            return trio.run(_copy_by_trio_s, self._stream, size)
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
    return _credentials_of(_secret())


@contextmanager
def raw_copies() -> Iterator[list[RawCopy]]:
    """Give a copy for each of the `WAYS`, each from a process of its own."""
    secret = new_secret()
    spawn = multiprocessing.get_context("spawn")
    copies: list[RawCopy] = []
    givers = []
    try:
        for way in WAYS:
            listener = socket.create_server(("127.0.0.1", 0))
            giver = spawn.Process(target=_give, args=(listener, way, secret), daemon=True)
            giver.start()
            givers.append(giver)
            copies.append(RawCopy(way, _credentials_of(secret), listener.getsockname()[1]))
            listener.close()
        yield copies
    finally:
        for copy in copies:
            copy.close()
        for giver in givers:
            giver.join(10)


def _secret() -> bytes:
    return Invitation.from_text(os.environ["SWARM_MESH"]).secret


def _credentials_of(secret: bytes) -> Credentials:
    return MeshKeys(secret).node_credentials(NodeKey.generate())


def _stream_of(sock: socket.socket) -> trio.SocketStream:
    return trio.SocketStream(trio.socket.from_stdlib_socket(sock))


async def _copy_by_trio_s(stream: trio.abc.Stream, size: int) -> float:
    began_s = time.perf_counter()
    await stream.send_all(size.to_bytes(8, "big"))
    left = size
    while left:
        left -= len(await stream.receive_some(PIECE_SIZE))
    return time.perf_counter() - began_s


def _give(listener: socket.socket, way: str, secret: bytes) -> None:
    credentials = _credentials_of(secret)  # here, as those of the compiled build cannot be pickled
    sock, _ = listener.accept()
    data = memoryview(bytes(PIECE_SIZE))
    try:
        if way == TRIO_TLS:
            stream = trio.SSLStream(_stream_of(sock), credentials.server_context(), server_side=True)
            trio.run(_give_by_trio, stream, data)
            return
        if way == BLOCKING_TLS:
            sock = credentials.server_context().wrap_socket(sock, server_side=True)
        while wanted := sock.recv(8):
            for size in _piece_sizes(wanted):
                sock.sendall(data[:size])
    except (ssl.SSLError, OSError, trio.BrokenResourceError):
        return  # the taker has all that it wanted


async def _give_by_trio(stream: trio.abc.Stream, data: memoryview) -> None:
    while wanted := await stream.receive_some(8):
        for size in _piece_sizes(wanted):
            await stream.send_all(data[:size])


def _piece_sizes(wanted: bytes | bytearray) -> list[int]:
    size = int.from_bytes(wanted, "big")
    return [min(size - start, PIECE_SIZE) for start in range(0, size, PIECE_SIZE)]


if __name__ == "__main__":
    for number, way in enumerate(WAYS):
        port = socket.create_server((sys.argv[1], int(sys.argv[2]) + number))
        threading.Thread(target=_give, args=(port, way, _secret())).start()
    print("listening", flush=True)
