"""A pack reaches a node that has a similar one as their difference."""

from __future__ import annotations

import json
import random

import pytest
import trio

from swarm.core.ids import JOB_ID_SIZE, object_path
from swarm.exec.ipc.cached_files import cache_if_pack
from swarm.net.streams.bulk import Span
from swarm.net.transfer.object_client import ObjectClient
from swarm.net.transfer.pack_deltas import delta_untrusted
from swarm.wire.facts import digest_of
from swarm.workspace.packs import pack_start, record_of, trailer_of
from tests.integration.net.mesh_sockets import stations

OLD, NEW = [(bytes([number]) * JOB_ID_SIZE, 0, 0) for number in (1, 2)]


def pack_of(seeds):
    chunks = [random.Random(seed).randbytes(50_000) for seed in seeds]
    return pack_start(bytes(seeds)) + b"".join(record_of(digest_of(one), one) for one in chunks)


@pytest.mark.parametrize("is_damaged", [False, True])
def test_only_new_chunks_travel_unless_the_base_is_damaged(tmp_path, is_damaged):
    old, new = pack_of(range(10)), pack_of([8, 9, 0, 1, 77, 3, 4, 5, 6])
    (tmp_path / "new").write_bytes(new)

    async def main():
        async with stations(tmp_path, 1) as (node,), ObjectClient(node.credentials) as client:
            stores = [node.store, tmp_path / "other/store"]
            for store in stores:
                store.mkdir(parents=True, exist_ok=True)
                (store / object_path(OLD)).write_bytes(old[:-9] + bytes(9) if is_damaged else old)
                cache_if_pack(store / object_path(OLD), digest_of(old))
            span = Span(str(tmp_path / "new"), 0, len(new))
            await client.put_object(node.address, NEW, span, 0, digest_of(new))
            sources = [(b"", [("localhost", node.address[1])])]  # by its number it would be linked
            await client.fetch_object(NEW, digest_of(new), len(new), sources, stores[1])
            assert [(store / object_path(NEW)).read_bytes() for store in stores] == [new, new]
            assert len(node.puts) == 1
            moved = [client.statistics()[way] // 50_000 for way in ("bytes_out", "bytes_in")]
            assert moved == [10 if is_damaged else 1] * 2

    trio.run(main)


@pytest.mark.parametrize(("harm", "moved"), [("none", 5), ("removed", 7), ("damaged", 10)])
def test_a_chunk_that_segments_share_travels_once(tmp_path, harm, moved):
    async def fetch(node, client, task, seeds):
        chunks, name = [random.Random(seed).randbytes(50_000) for seed in seeds], (NEW[0], task, 0)
        rows = [(digest_of(one), task + at * len(one), len(one)) for at, one in enumerate(chunks)]
        data = bytes(task) + b"".join(chunks) + trailer_of(rows)
        node.store.mkdir(parents=True, exist_ok=True)
        (node.store / object_path(name)).write_bytes(data)
        sources = [(b"", [("localhost", node.address[1])])]
        path = await client.fetch_object(name, digest_of(data), len(data), sources, tmp_path / "other", True)
        assert (path.read_bytes() == data) is True
        return path

    async def main():
        async with stations(tmp_path, 1) as (node,), ObjectClient(node.credentials) as client:
            first = await fetch(node, client, 1, [0, 1])
            if harm != "none":
                first.unlink()
            if harm == "damaged":
                first.write_bytes(bytes(200_000))
            await fetch(node, client, 2, [2, 3])
            await fetch(node, client, 3, [3, 0, 4, 1, 2])
            assert client.statistics()["bytes_in"] // 50_000 == moved

    trio.run(main)


@pytest.mark.parametrize(
    "fields",
    [
        [9, "../key", []],
        [9, 1, []],
        ["9", object_path(OLD), []],
        [2**40, object_path(OLD), []],
        *[[9, object_path(OLD), one] for one in (1, [[0, 0]], [[5, 0, 5]], [[0, -1, 5]], [[0, 0.5, 5]])],
    ],
)
def test_a_malformed_delta_is_refused(fields):
    with pytest.raises(ValueError, match="malformed"):
        delta_untrusted(json.dumps(["00", *fields]).encode())
