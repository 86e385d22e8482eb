"""Objects between nodes whose owners limit the rate: every byte is counted against the limit."""

from __future__ import annotations

import contextlib
import os
import socket
import time
from functools import partial
from pathlib import Path

import pytest
import trio

from swarm.core.errors import ConnectionLost, StorageError
from swarm.core.ids import JOB_ID_SIZE, ObjectName, object_path
from swarm.net import dial
from swarm.net.streams import bulk, http_stream
from swarm.net.streams.rates import SLICE_S, RateLimit
from swarm.net.transfer import batches, object_client
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.facts import digest_of
from tests.integration.net.mesh_sockets import OwnTime, Station, stations, until

NAME: ObjectName = (bytes(range(JOB_ID_SIZE)), 3, 0)
LARGE = os.urandom(1 << 20) * 9 + b"end"
SMALL = LARGE[: 1 << 20]
RATE = 20_000_000


class Taken:
    """How many bytes each limit has let pass."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.bytes: dict[RateLimit, int] = {}
        take = RateLimit.take

        def counted(limit: RateLimit, wanted: int, now: float) -> tuple[int, float]:
            size, delay_s = take(limit, wanted, now)
            self.bytes[limit] = self.bytes.get(limit, 0) + size
            return size, delay_s

        monkeypatch.setattr(RateLimit, "take", counted)


@pytest.fixture
def taken(monkeypatch: pytest.MonkeyPatch) -> Taken:
    """Count, and let nodes of one host behave like nodes of several."""
    monkeypatch.setattr(object_client, "link_untrusted", lambda *_: False)
    monkeypatch.setattr(http_stream, "is_same_host", lambda _: False)
    return Taken(monkeypatch)


async def fetch(client: ObjectClient, data: bytes, holder: Station, taker: Station) -> None:
    holder.store.mkdir(parents=True, exist_ok=True)
    (holder.store / object_path(NAME)).write_bytes(data)
    sources = [(holder.node_id, [holder.address])]
    found = await client.fetch_object(NAME, digest_of(data), len(data), sources, taker.store)
    assert found.read_bytes() == data


@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["small", "large"])
def test_no_byte_passes_a_limit_uncounted(tmp_path: Path, taken: Taken, data: bytes) -> None:
    async def main() -> None:
        async with stations(tmp_path, 2) as (a, b), ObjectClient(b.credentials) as client:
            for limit in (a.rates.up, client.rates.down):
                limit.change(RATE)
                began_s = trio.current_time()
                await fetch(client, data, a, b)
                assert taken.bytes == {limit: len(data)}
                assert len(data) <= RATE * (trio.current_time() - began_s + SLICE_S)
                limit.change(0)
                taken.bytes.clear()
                (b.store / object_path(NAME)).unlink()

    trio.run(main)


def test_transfers_under_way_feel_a_change(tmp_path: Path, taken: Taken) -> None:
    """At the first limit they would take a quarter of an hour."""

    async def main() -> None:
        async with stations(tmp_path, 2) as (a, b), ObjectClient(b.credentials) as client:
            for limit in (a.rates.up, client.rates.down):
                limit.change(10_000)
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(fetch, client, LARGE, a, b)
                    await until(partial(taken.bytes.get, limit))
                    limit.change(0)
                (b.store / object_path(NAME)).unlink()

    trio.run(main)


def test_a_closed_limit_breaks_transfers_off_and_refuses_what_is_put(tmp_path: Path, taken: Taken) -> None:
    async def fail(client: ObjectClient, holder: Station, taker: Station) -> None:
        with pytest.raises(object_client.FetchFailed):
            await fetch(client, LARGE, holder, taker)

    async def main() -> None:
        async with stations(tmp_path, 2) as (a, b), ObjectClient(b.credentials) as client:
            for limit in (a.rates.up, client.rates.down):
                limit.change(10_000)
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(fail, client, a, b)
                    await until(partial(taken.bytes.get, limit))
                    limit.is_closed = True
                    limit.change(0)
                limit.is_closed = False
            b.rates.down.is_closed = True
            with pytest.raises(StorageError):
                await client.put_object(b.address, NAME, SMALL, 0)

    trio.run(main)


def test_what_is_put_is_limited_and_its_giver_hears_of_it(
    tmp_path: Path, taken: Taken, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http_stream, "SIGN_OF_LIFE_S", 0.0)

    async def main() -> None:
        async with stations(tmp_path, 1) as (a,), ObjectClient(a.credentials) as client:
            a.rates.change(0, RATE)
            await client.put_object(a.address, NAME, SMALL, 0)
            assert (a.store / object_path(NAME)).read_bytes() == SMALL
            assert taken.bytes == {a.rates.down: len(SMALL)}

    trio.run(main)


def test_who_takes_what_is_put_slowly_has_not_stalled(
    tmp_path: Path, taken: Taken, monkeypatch: pytest.MonkeyPatch
) -> None:
    """As long as some bytes leave now and then; the node's own word is heard behind the last of them."""
    monkeypatch.setattr(http_stream, "SIGN_OF_LIFE_S", 0.0)
    monkeypatch.setattr(object_client, "STALL_TIMEOUT_S", 0.6)
    monkeypatch.setattr(bulk, "PATIENCE_S", 0.1)
    monkeypatch.setattr(dial, "keep_alive", make_buffer_small)
    monkeypatch.setattr(os, "fsync", lambda _: time.sleep(0.7))  # a busy disk must not decide this test

    async def main() -> None:
        async with stations(tmp_path, 1) as (a,), ObjectClient(a.credentials) as client:
            for sock in a.sockets.tcp:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16_384)
            a.rates.change(0, 300_000)
            data = SMALL[:400_000]
            await client.put_object(a.address, NAME, data, 0)
            assert (a.store / object_path(NAME)).read_bytes() == data

    trio.run(main, clock=OwnTime())


@pytest.mark.parametrize(("sync_s", "is_stuck"), [(0.8, False), (3.0, True)])
def test_a_slow_disk_is_waited_for_and_a_stuck_one_is_not(tmp_path, monkeypatch, sync_s, is_stuck):
    monkeypatch.setattr(http_stream, "SIGN_OF_LIFE_S", 0.05)
    monkeypatch.setattr(object_client, "STALL_TIMEOUT_S", 0.5)
    keep = batches.keep_together

    async def keep_slowly(*arguments):
        await keep(*arguments)
        await trio.sleep(sync_s)

    monkeypatch.setattr(batches, "keep_together", keep_slowly)

    async def main():
        async with stations(tmp_path, 1) as (a,), ObjectClient(a.credentials) as client:
            with pytest.raises(ConnectionLost) if is_stuck else contextlib.nullcontext():
                await client.put_object(a.address, NAME, b"data", 0)
            assert len(a.puts) == (not is_stuck)

    trio.run(main, clock=OwnTime())


def make_buffer_small(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16_384)


def test_nodes_of_one_host_are_not_limited(
    tmp_path: Path, taken: Taken, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(http_stream, "is_same_host", lambda _: True)

    async def main() -> None:
        async with stations(tmp_path, 2) as (a, b), ObjectClient(b.credentials) as client:
            a.rates.change(1, 1)
            client.rates.change(1, 1)
            await fetch(client, LARGE, a, b)
            assert taken.bytes == {}

    trio.run(main)
