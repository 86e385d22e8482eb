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
from swarm.net.streams import bulk, http_stream
from swarm.net.transfer import object_client
from swarm.net.transfer.object_client import FetchFailed, ObjectClient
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


async def _copy_in_a_row(path: Path, threads: list[int]) -> None:
    async with stations(path, 2) as (a, b), ObjectClient(b.credentials) as client:

        async def fetch(number):
            name = (NAME[0], number, 0)
            data = DATA[number:]
            found = await client.fetch_object(
                name, digest_of(data), len(data), [(a.node_id, [a.address])], b.store
            )
            assert found.read_bytes() == data

        a.store.mkdir()
        for number in range(8):
            (a.store / object_path((NAME[0], number, 0))).write_bytes(DATA[number:])
        for number in range(5):
            await fetch(number)
        assert len(threads) == 1
        await client.get_json(a.node_id, [a.address], "/health", 100)
        await fetch(5)
        with pytest.raises(FetchFailed, match="does not hold"):
            await fetch(9)
        await fetch(6)
        a.server.may_serve = lambda *_caller: False
        a.server.close_unwelcome()
        with pytest.raises(FetchFailed):
            await fetch(7)
        assert a.objects.statistics()["gets"] == 8


def test_one_thread_sends_objects_in_a_row_until_another_request_comes_or_the_taker_is_removed(
    tmp_path, monkeypatch
):
    threads = []
    send = bulk.send
    monkeypatch.setattr(bulk, "send", lambda *arguments: threads.append(1) or send(*arguments))
    monkeypatch.setattr(bulk, "NEXT_REQUEST_S", 60.0)
    trio.run(_copy_in_a_row, tmp_path, threads)


async def _close_between_copies(path: Path) -> None:
    async with stations(path, 2) as (a, b), ObjectClient(b.credentials) as client:
        a.store.mkdir()
        (a.store / FILE).write_bytes(DATA)
        a.objects.compression.is_cpu_taken = lambda: True
        wanted = (NAME, digest_of(DATA), len(DATA), [(a.node_id, [a.address])])
        await client.fetch_object(*wanted, path / "first")
        vars(a.objects)["_why_closed"] = lambda: "it is night"
        with pytest.raises(FetchFailed, match="it is night"):
            await client.fetch_object(*wanted, path / "second")


def test_a_waiting_thread_sends_nothing_that_the_owner_has_forbidden_meanwhile(tmp_path, monkeypatch):
    monkeypatch.setattr(http_stream, "is_same_host", lambda _stream: False)
    monkeypatch.setattr(bulk, "NEXT_REQUEST_S", 60.0)
    trio.run(_close_between_copies, tmp_path)
