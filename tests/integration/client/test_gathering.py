"""A taker that lets bytes gather in its socket still takes few and last ones, and leaves it as it was."""

from __future__ import annotations

import os
import socket

import pytest
import trio

from swarm.core.errors import ConnectionLost
from swarm.net.security.identity import NodeKey
from swarm.net.security.invitation import new_secret
from swarm.net.security.keys import ALPN_HTTP, MeshKeys
from swarm.net.streams import bulk
from swarm.net.streams.rates import RateLimit
from swarm.net.streams.tls import TlsStream

DATA = os.urandom(3 * bulk.GATHER_SIZE + 5)
LONG_S = 20.0


async def receive(stream: TlsStream, stall_s: float) -> bytearray:
    data = bytearray()
    await bulk.receive(stream, b"", len(DATA), data.extend, stall_s, RateLimit())
    return data


async def connected() -> tuple[TlsStream, TlsStream]:
    """Return the giving and the taking end of a connection."""
    credentials = MeshKeys(new_secret()).node_credentials(NodeKey.generate())
    with socket.create_server(("127.0.0.1", 0)) as listener:
        far = socket.create_connection(listener.getsockname())
        near = listener.accept()[0]
    context = credentials.client_context(ALPN_HTTP)
    giving = TlsStream(near, credentials.server_context(), is_server=True)
    taking = TlsStream(far, context, context.server_name)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(giving.do_handshake)
        await taking.do_handshake()
    return giving, taking


@pytest.mark.parametrize("tail_size", [1, 10_000, 20_000, 300_000])
def test_nobody_waits_for_more_than_is_left(monkeypatch: pytest.MonkeyPatch, tail_size: int) -> None:
    monkeypatch.setattr(bulk, "GATHER_S", LONG_S)

    async def give(stream: TlsStream) -> None:
        await stream.send_all(DATA[:-tail_size])
        await trio.sleep(0.02)  # so that the taker has run dry, and gathers, when the tail comes
        await stream.send_all(DATA[-tail_size:])

    async def main() -> None:
        giving, taking = await connected()
        async with giving, taking, trio.open_nursery() as nursery:
            nursery.start_soon(give, giving)
            with trio.fail_after(LONG_S / 2):
                assert await receive(taking, LONG_S) == DATA
            assert taking.socket.getsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT) == 1

    trio.run(main)


def test_a_taker_that_waits_asks_to_be_woken_for_many_bytes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bulk, "GATHER_S", LONG_S)

    async def give(giving: TlsStream, taking: TlsStream) -> None:
        option = taking.socket.getsockopt
        with trio.fail_after(LONG_S / 2):
            while option(socket.SOL_SOCKET, socket.SO_RCVLOWAT) == 1:  # noqa: ASYNC110 - a thread sets it
                await trio.sleep(0.01)
        await giving.send_all(DATA)

    async def main() -> None:
        giving, taking = await connected()
        async with giving, taking, trio.open_nursery() as nursery:
            nursery.start_soon(give, giving, taking)
            assert await receive(taking, LONG_S) == DATA

    trio.run(main)


def test_a_trickle_is_no_silence_and_silence_is_noticed() -> None:
    """The trickle lasts longer than a stall may, and never fills what the taker would like to gather."""
    stall_s, drop_count = 1.0, 13
    dropped = []

    async def give(stream: TlsStream) -> None:
        for number in range(drop_count):
            await trio.sleep(stall_s / 10)  # the trickle
            await stream.send_all(b"drop")
            dropped.append(number)

    async def main() -> None:
        giving, taking = await connected()
        async with giving, taking, trio.open_nursery() as nursery:
            nursery.start_soon(give, giving)
            with pytest.raises(ConnectionLost, match="no progress"):
                await receive(taking, stall_s)
            assert len(dropped) == drop_count

    trio.run(main)
