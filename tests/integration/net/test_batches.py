"""Several objects in one request: what arrives, what is left out, and what bad requests get."""

from __future__ import annotations

import os

import trio

from swarm.core.ids import object_path
from swarm.net.transfer.batches import BATCH_BYTES_MAX, Outgoing
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.facts import digest_of
from tests.integration.net.mesh_sockets import stations
from tests.integration.net.test_http import FILE, JOB, _request


def objects(*sizes, first=0):
    return [Outgoing((JOB, task, 0), os.urandom(size), 1, b"") for task, size in enumerate(sizes, first)]


def digests(items):
    return {item.name: digest_of(item.data) for item in items}


def run(body, path):
    async def main():
        async with stations(path, 1) as (node,), ObjectClient(node.keys.client_credentials()) as client:
            node.store.mkdir()
            await body(node, client)

    trio.run(main)


def test_a_batch_goes_there_and_back_on_one_connection(tmp_path):
    async def body(node, client):
        items = objects(100_000, 0, 65_536, 1, 131_071)
        assert await client.put_batch(node.address, items)
        assert node.puts == [(item.name, digest_of(item.data), len(item.data), 1) for item in items]
        assert sorted(file.name for file in node.store.iterdir()) == [
            object_path(item.name) for item in items
        ]
        for some in (items, items[1:2], items[2:3]):
            assert await client.fetch_batch(b"", node.address, digests(some)) == {
                item.name: item.data for item in some
            }
        assert client.statistics()["idle"] == 1

    run(body, tmp_path)


def test_what_is_missing_differs_or_does_not_fit_is_left_out(tmp_path):
    async def body(node, client):
        missing, other, good, large, beyond = items = objects(10, 10, 10, BATCH_BYTES_MAX - 20, 10)
        for item in items[1:]:
            await client.put_object(node.address, item.name, item.data, 1)
        found = await client.fetch_batch(b"", node.address, digests(items) | {other.name: bytes(16)})
        assert found == {good.name: good.data, large.name: large.data}
        assert not {missing.name, beyond.name} & set(found)

    run(body, tmp_path)


def test_a_batch_that_the_store_does_not_take_leaves_no_drafts(tmp_path):
    async def body(node, client):
        assert await client.put_batch(node.address, objects(4_000_000))
        assert not await client.put_batch(node.address, objects(10, 10)), "other bytes under the first name"
        assert await client.put_batch(node.address, objects(4_000_000, first=1))
        assert not await client.put_batch(node.address, objects(2_000_000, 2_000_000, first=2)), "no room"
        assert len(node.puts) == len(list(node.store.iterdir())) == 2

    run(body, tmp_path)


def test_a_client_of_0_2_is_offered_no_folder_and_its_drafts_are_not_taken(tmp_path):
    async def body(node, _client):
        assert b"x-swarm-store" not in (await _request(node, "HEAD", "/batch", []))[1]
        headers = [("x-swarm-objects", f"{FILE}:5:0"), ("x-swarm-drafts", "2"), ("content-length", "0")]
        assert (await _request(node, "PUT", "/batch", headers))[0] == 400
        assert node.puts == []

    run(body, tmp_path)


def test_bad_batches_are_refused(tmp_path):
    cases = [
        ("GET", "", 0),
        ("GET", "../secret", 0),
        ("GET", ",".join([FILE] * 201), 0),
        ("PUT", FILE, 0),
        ("PUT", f"{FILE}:-1:0", 0),
        ("PUT", f"{FILE}:1:9", 1),
        ("PUT", f"{FILE}:2:0", 1),
        ("PUT", f"{FILE}:{BATCH_BYTES_MAX + 1}:0", 1),
    ]

    async def body(node, _client):
        for method, listed, size in cases:
            headers = [("x-swarm-objects", listed), ("content-length", str(size))]
            assert (await _request(node, method, "/batch", headers, bytes(size)))[0] == 400, listed
        assert node.puts == []

    run(body, tmp_path)
