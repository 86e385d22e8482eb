"""The stream on which a node forwards stored values to another one."""

import os

import pytest
import trio

from swarm.core.effects import ForwardObject
from swarm.core.errors import ConnectionLost
from swarm.core.ids import JOB_ID_SIZE, object_path
from swarm.net.transfer import forwarding
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.facts import digest_of
from tests.integration.net.mesh_sockets import stations

JOB = bytes(range(JOB_ID_SIZE))


def stored(sender, target, task, data, digest=b""):
    for station in (sender, target):
        station.store.mkdir(exist_ok=True)
    (sender.store / object_path((JOB, task, 0))).write_bytes(data)
    return ForwardObject(
        (JOB, task, 0), digest or digest_of(data), len(data), 1, target.node_id, [target.address]
    )


def files_in(store):
    return {int(path.name.split(".")[-2]): path.read_bytes() for path in store.iterdir()}


async def until(condition):
    with trio.fail_after(30):
        while not condition():  # noqa: ASYNC110 - the server tells only its list
            await trio.sleep(0.01)


async def _values_arrive(path):
    values = {
        task: os.urandom(size) for task, size in enumerate([1, 60_000, 3_000_000, 17, 229_376, 500_000])
    }
    async with (
        stations(path, 2) as (a, b),
        ObjectClient(a.credentials) as client,
        trio.open_nursery() as nursery,
    ):
        orders = [stored(a, b, task, data) for task, data in values.items()]
        gone = stored(a, b, 9, b"its reader was cancelled")
        (a.store / object_path(gone.name)).unlink()
        (b.store / object_path(orders[3].name)).write_bytes(b"of another attempt")
        outgoing = forwarding.Outgoing(a.store, gone)
        for order in orders[:-1]:
            outgoing.put(order)
        nursery.start_soon(client.forward, outgoing)
        await until(lambda: len(b.forwarded) == 4)
        await trio.sleep(1.5)  # both threads have ended
        outgoing.put(orders[-1])
        await until(lambda: len(b.forwarded) == 5)
        nursery.cancel_scope.cancel()
    assert b.forwarded == [(one.name, one.digest, one.size, 1) for one in orders if one is not orders[3]]
    assert files_in(b.store) == values | {3: b"of another attempt"}
    assert b.objects.statistics()["requests"] == 1


def test_values_share_one_stream_and_replace_no_file(tmp_path):
    trio.run(_values_arrive, tmp_path)


async def _refused(path, data, digest):
    async with stations(path, 2) as (a, b), ObjectClient(a.credentials) as client:
        outgoing = forwarding.Outgoing(a.store, stored(a, b, 0, data, digest))

        async def go_on():
            while True:
                await trio.sleep(0.05)
                outgoing.put(stored(a, b, 1, b"next"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(go_on)
            with trio.fail_after(30), pytest.raises(ConnectionLost):
                await client.forward(outgoing)
            nursery.cancel_scope.cancel()
        assert (b.forwarded, files_in(b.store)) == ([], {})


@pytest.mark.parametrize(
    ("size", "digest"), [(100_000, bytes(16)), (12_000_000, b"")], ids=["a wrong digest", "no room"]
)
def test_a_value_that_is_refused_ends_the_stream_and_leaves_no_file(tmp_path, size, digest):
    trio.run(_refused, tmp_path, os.urandom(size), digest)
