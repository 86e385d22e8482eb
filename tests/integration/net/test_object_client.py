"""Who gets and gives objects: connections over a sleep of the host, long searches, a disk that is full."""

from __future__ import annotations

import os
import resource
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from swarm.core.effects import PushObject
from swarm.core.errors import ConnectionLost
from swarm.core.ids import JOB_ID_SIZE, ObjectName, object_path
from swarm.net.object_files import IncomingObject
from swarm.net.transfer import object_client
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.facts import digest_of
from tests.integration.net.mesh_sockets import OwnTime, stations

NAME: ObjectName = (bytes(range(JOB_ID_SIZE)), 3, 0)
FILE = object_path(NAME)
DATA = os.urandom(100_000)


async def _host_sleeps(path: Path, clock: SimpleNamespace) -> None:
    async with stations(path, 2) as (a, b), ObjectClient(b.credentials) as client:
        a.store.mkdir()
        (a.store / FILE).write_bytes(DATA)
        for number, slept_s in enumerate((0, 1, 3600, -7200)):
            now_s = clock.time() + slept_s
            clock.time = lambda now_s=now_s: now_s
            store = path / str(number)
            await client.fetch_object(NAME, digest_of(DATA), len(DATA), [(a.node_id, [a.address])], store)
        assert client.statistics()["reused"] == 1


def test_no_connection_is_kept_over_a_sleep_of_the_host(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The other side has given it up meanwhile, and would be taken for one that lost the object."""
    clock = SimpleNamespace(time=lambda: 1e9)
    monkeypatch.setattr(object_client, "time", clock)
    trio.run(_host_sleeps, tmp_path, clock)


async def _push(path: Path) -> None:
    async with stations(path, 2) as (a, b), ObjectClient(a.credentials) as client:
        a.store.mkdir()
        (a.store / FILE).write_bytes(DATA)
        assert not await client.push_object(PushObject(NAME, bytes(16), b.node_id, [b.address]), a.store)
        assert b.replicas == []
        assert await client.push_object(PushObject(NAME, digest_of(DATA), b.node_id, [b.address]), a.store)
        assert (b.replicas, b.puts, (b.store / FILE).read_bytes()) == ([NAME], [], DATA)


def test_a_node_is_told_of_a_replica_that_was_pushed_to_it(tmp_path: Path) -> None:
    trio.run(_push, tmp_path)


async def _long_search(path: Path) -> None:
    async def search(_text: str) -> object:
        await trio.sleep(0.5)
        return ["found"]

    async with stations(path, 1) as (a,), ObjectClient(a.credentials) as client:
        vars(a.objects)["_answers"] = {"search": search}
        with pytest.raises(ConnectionLost, match="no progress"):
            await client.get_json(b"", [a.address], "/search/x", 100)
        assert await client.get_json(b"", [a.address], "/search/x", 100, 20.0) == ["found"]


def test_a_search_may_take_as_long_as_was_wished(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(object_client, "STALL_TIMEOUT_S", 0.3)
    trio.run(_long_search, tmp_path, clock=OwnTime())


def test_nothing_is_left_of_an_object_whose_last_bytes_find_no_room(tmp_path: Path) -> None:
    incoming = IncomingObject(tmp_path / FILE, 1)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (2, limits[1]))
    try:
        with pytest.raises(OSError, match="too large"):
            incoming.write(b"end")
        incoming.abandon()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert list(tmp_path.iterdir()) == []
