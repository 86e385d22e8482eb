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
from swarm.workspace.packs import pack_start, record_of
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
