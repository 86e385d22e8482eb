"""A task's request to another node for content that the client has already sent there."""

from __future__ import annotations

import contextlib

import trio

from swarm.client.connection.locate import find_reach
from swarm.core.errors import SwarmError
from swarm.net.transfer.chunk_logs import WAIT_S
from swarm.net.transfer.object_client import ObjectClient


def ask_peer(node: bytes, host: str, port: int, place: str, size: int) -> bytes:
    """Return a part of a node's log of chunks, b"" if it does not give that."""

    async def get() -> bytes:
        data, target = bytearray(), f"/chunks/{place}.{size}"
        async with (
            ObjectClient(find_reach().credentials) as client,
            client.request((node, [(host, port)]), "GET", target, [], wait_s=WAIT_S) as http,
        ):
            if (http.status, http.size) == (200, size):
                await http.receive_body(data.extend, size)
        return bytes(data)

    with contextlib.suppress(SwarmError):
        return trio.run(get)
    return b""
