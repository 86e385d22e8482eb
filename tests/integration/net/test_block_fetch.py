"""Large objects come by blocks: from several holders, past dead ones, on from where they were, to many."""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path

import pytest
import trio

from swarm.core.errors import RemoteProtocolError
from swarm.core.ids import JOB_ID_SIZE, Address, NodeId, ObjectName, object_path
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.net.security.keys import ALPN_HTTP
from swarm.net.streams import http_stream
from swarm.net.transfer import block_fetch, block_sender, object_client
from swarm.net.transfer.block_sender import BlockGiver, Gift
from swarm.net.transfer.blocks import BLOCK_SIZE
from swarm.net.transfer.object_client import FetchFailed, ObjectClient
from swarm.net.transfer.partial_downloads import Draft, Drafts
from swarm.wire.facts import digest_of
from swarm.wire.messages import ENCODING_RAW
from tests.integration.net.mesh_sockets import Station, raw_tls, stations, until

NAME: ObjectName = (bytes(range(JOB_ID_SIZE)), 3, 0)
FILE = object_path(NAME)
DATA = os.urandom(1 << 20) * 21 + b"end"
BLOCK_COUNT = 6
DIGEST = digest_of(DATA)

Sources = list[tuple[NodeId, Sequence[Address]]]


@pytest.fixture
def far(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let nodes of one host behave like nodes of several."""
    monkeypatch.setattr(object_client, "link_untrusted", lambda *_: False)
    monkeypatch.setattr(http_stream, "is_same_host", lambda _: False)


def hold(station: Station, data: bytes = DATA) -> None:
    station.store.mkdir(parents=True, exist_ok=True)
    (station.store / FILE).write_bytes(data)


def sources_of(*holders: Station) -> Sources:
    return [(holder.node_id, [holder.address]) for holder in holders]


def given(station: Station) -> int:
    return station.objects.statistics()["blocks"]


async def _from_several(path: Path) -> None:
    async with stations(path, 3) as (a, b, taker), ObjectClient(taker.credentials) as client:
        hold(a)
        hold(b)
        found = await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(a, b), taker.store)
        assert found.read_bytes() == DATA
        assert [file.name for file in taker.store.iterdir()] == [FILE]
        assert given(a) + given(b) == BLOCK_COUNT
        assert min(given(a), given(b)) > 0
        assert client.statistics()["bytes_in"] == client.statistics()["bytes_far"] == len(DATA)


def test_several_holders_share_the_work(tmp_path: Path, far: None) -> None:
    trio.run(_from_several, tmp_path)


async def _holder_dies(path: Path) -> None:
    async with stations(path, 3) as (dying, staying, taker), ObjectClient(taker.credentials) as client:
        hold(dying)
        hold(staying)

        async def stop_soon() -> None:
            await until(lambda: given(dying) >= 1)
            dying.stop()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(stop_soon)
            await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(dying, staying), taker.store)
        assert (taker.store / FILE).read_bytes() == DATA


def test_the_death_of_a_holder_does_not_stop_a_transfer(tmp_path: Path, far: None) -> None:
    trio.run(_holder_dies, tmp_path)


async def _taker_dies(path: Path) -> None:
    async with stations(path, 2) as (holder, taker):
        hold(holder)
        async with ObjectClient(taker.credentials) as client:
            with trio.CancelScope() as life:

                async def end_it() -> None:
                    await until(lambda: (draft := client.drafts.find(FILE)) is not None and draft.here)
                    life.cancel()

                async with trio.open_nursery() as nursery:
                    nursery.start_soon(end_it)
                    await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(holder), taker.store)
        if life.cancelled_caught:  # else it was faster than we
            assert not (taker.store / FILE).exists()
        async with ObjectClient(taker.credentials) as client:
            await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(holder), taker.store)
            if life.cancelled_caught:
                assert client.statistics()["resumed"] == 1
                assert client.statistics()["bytes_in"] <= len(DATA) - BLOCK_SIZE
        assert (taker.store / FILE).read_bytes() == DATA
        assert [file.name for file in taker.store.iterdir()] == [FILE]


def test_a_transfer_goes_on_after_the_death_of_its_taker(tmp_path: Path, far: None) -> None:
    trio.run(_taker_dies, tmp_path)


async def _wrong_bytes(path: Path) -> None:
    async with stations(path, 3) as (wrong, right, taker), ObjectClient(taker.credentials) as client:
        hold(wrong, bytes(len(DATA)))
        hold(right)
        await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(wrong, right), taker.store)
        assert (taker.store / FILE).read_bytes() == DATA
        (taker.store / FILE).unlink()
        with pytest.raises(FetchFailed, match="digest") as caught:
            await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(wrong), taker.store)
        assert caught.value.failed == [wrong.node_id]
        assert list(taker.store.iterdir()) == []


def test_wrong_bytes_are_found_and_replaced(tmp_path: Path, far: None) -> None:
    trio.run(_wrong_bytes, tmp_path)


async def _nobody(path: Path) -> None:
    async with stations(path, 3) as (empty, short, taker), ObjectClient(taker.credentials) as client:
        hold(short, DATA[:-5])
        dead = (bytes(16), [("127.0.0.1", 1)])
        with pytest.raises(FetchFailed, match="does not hold") as caught:
            await client.fetch_object(NAME, DIGEST, len(DATA), [dead, *sources_of(empty, short)], taker.store)
        assert sorted(caught.value.failed) == sorted([dead[0], empty.node_id, short.node_id])
        assert list(taker.store.iterdir()) == []


def test_who_does_not_have_it_is_named(tmp_path: Path, far: None) -> None:
    trio.run(_nobody, tmp_path)


async def _left_alone(path: Path) -> None:
    """Two takers have the same blocks, and their holder is dead."""
    async with stations(path, 2) as (one, other):
        ends: list[list[NodeId]] = []

        async def take(taker: Station, source: Station) -> None:
            taker.store.mkdir()
            draft = Draft(taker.store, FILE, DIGEST, len(DATA))
            draft.write(DATA[:BLOCK_SIZE], 0)
            draft.add(1)
            draft.close(keep=True)
            async with ObjectClient(taker.credentials, drafts=taker.drafts) as client:
                with pytest.raises(FetchFailed) as caught:
                    await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(source), taker.store)
            ends.append(caught.value.failed)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(take, one, other)
            nursery.start_soon(take, other, one)
        assert sorted(ends) == sorted([[one.node_id], [other.node_id]])


def test_takers_without_a_holder_do_not_wait_for_each_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, far: None
) -> None:
    monkeypatch.setattr(block_fetch, "HOPELESS_STALLS", 0.05)
    trio.run(_left_alone, tmp_path)


async def _stubborn(path: Path) -> None:
    async with stations(path, 2) as (holder, taker), ObjectClient(taker.credentials) as client:
        hold(holder)
        with pytest.raises(FetchFailed, match="not asked for"):
            await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(holder), taker.store)


def test_who_gives_the_same_block_again_and_again_is_left_out(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, far: None
) -> None:
    monkeypatch.setattr(block_sender, "choose_block", lambda *_: 0)
    trio.run(_stubborn, tmp_path)


async def _given_and_published(store: Path) -> None:
    drafts = Drafts()
    draft = drafts.open(store, FILE, digest_of(b"good"), 4)
    draft.write(b"good", 0)
    draft.add(1)
    async with BlockGiver(store, drafts).give(FILE, b"1", b"") as gift:
        assert draft.publish()
        drafts.close(FILE, keep=False)
        (store / FILE).unlink()
        assert isinstance(gift, Gift)
        assert gift.file.read() == b"good"


def test_a_block_on_its_way_survives_the_end_of_its_draft(tmp_path: Path) -> None:
    trio.run(_given_and_published, tmp_path)


async def _just_published(store: Path) -> None:
    drafts = Drafts()
    draft = drafts.open(store, FILE, digest_of(b"good"), 4)
    draft.write(b"good", 0)
    draft.add(1)
    assert draft.publish(), "in a thread: the draft is closed a moment later"
    async with BlockGiver(store, drafts).give(FILE, b"1", b"") as gift:
        assert isinstance(gift, Gift)
        assert gift.file.read() == b"good"
    drafts.close(FILE, keep=False)


def test_an_object_is_given_in_the_moment_in_which_it_is_complete(tmp_path: Path) -> None:
    trio.run(_just_published, tmp_path)


def test_a_range_of_thousands_of_digits_is_refused() -> None:
    span = b"bytes 0-" + b"9" * 5000 + b"/4"
    headers = [(b"content-range", span), (b"content-length", b"4")]
    with pytest.raises(RemoteProtocolError, match="a part of something else"):
        block_fetch._range_untrusted(206, dict(headers), 4)


async def _other_version(path: Path, data: bytes) -> None:
    async with stations(path, 2) as (holder, taker), ObjectClient(taker.credentials) as client:
        hold(holder, data)
        hold(taker, data[::-1])
        for _ in range(2):
            await client.fetch_object(NAME, digest_of(data), len(data), sources_of(holder), taker.store)
            assert (taker.store / FILE).read_bytes() == data
        assert client.statistics()["fetched"] == 1


@pytest.mark.parametrize("data", [DATA, DATA[:100_000]])
def test_what_another_attempt_has_left_under_the_name_is_replaced(tmp_path: Path, data: bytes) -> None:
    trio.run(_other_version, tmp_path, data)


async def _broadcast(path: Path, count: int) -> None:
    async with stations(path, count + 1) as (holder, *takers):
        hold(holder)
        addresses = {station.node_id: [station.address] for station in takers}

        async def take(taker: Station, find: Callable[[NodeId], Sequence[Address]]) -> None:
            async with ObjectClient(taker.credentials, find, taker.drafts) as client:
                await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(holder), taker.store)
                await until(lambda: all((other.store / FILE).exists() for other in takers))

        async with trio.open_nursery() as nursery:
            for taker in takers:
                nursery.start_soon(take, taker, lambda node: addresses.get(node, []))
        for taker in takers:
            assert (taker.store / FILE).read_bytes() == DATA
        assert sum(given(taker) for taker in takers) > 0, "takers give to each other"


def test_many_takers_pass_blocks_on(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, far: None) -> None:
    monkeypatch.setattr(block_sender, "SERVED_MAX", 2)
    trio.run(partial(_broadcast, tmp_path, 4))


async def _silent(path: Path) -> None:
    async with (
        stations(path, 2) as (holder, taker),
        ObjectClient(taker.credentials) as client,
        AsyncExitStack() as silent,
    ):
        hold(holder)
        question = f"GET /objects/{FILE} HTTP/1.1\r\nHost: swarm\r\nX-Swarm-Wanted: 3f\r\n\r\n"
        for _ in range(block_sender.SERVED_MAX):
            stream = await raw_tls(holder.address, taker.credentials.client_context(ALPN_HTTP))
            await silent.enter_async_context(stream)
            await stream.send_all(question.encode())
        await until(lambda: given(holder) == block_sender.SERVED_MAX)
        await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(holder), taker.store)
        assert (taker.store / FILE).read_bytes() == DATA


def test_takers_that_take_nothing_do_not_keep_others_waiting(tmp_path: Path, far: None) -> None:
    trio.run(_silent, tmp_path)


async def _fast_link(path: Path) -> None:
    async with stations(path, 2) as (holder, taker), ObjectClient(taker.credentials) as client:
        hold(holder)
        await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(holder), taker.store)
        assert (taker.store / FILE).read_bytes() == DATA
        assert given(holder) == 2, "one to see how fast it is, then the rest in a row"


def test_who_is_alone_gets_many_blocks_at_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, far: None
) -> None:
    monkeypatch.setattr("swarm.net.transfer.object_server.PACKED_RATE_MAX", 1)
    monkeypatch.setattr(block_sender, "RUN_S", 1e9)
    trio.run(_fast_link, tmp_path)


async def _slow_link(path: Path) -> None:
    async with stations(path, 2) as (holder, taker), ObjectClient(taker.credentials) as client:
        text = b"the same words again and again\n" * 700_000
        hold(holder, text)
        await client.fetch_object(NAME, digest_of(text), len(text), sources_of(holder), taker.store)
        assert (taker.store / FILE).read_bytes() == text
        assert holder.objects.statistics()["packed"] > 0
        assert client.statistics()["bytes_in"] < len(text)


def test_blocks_are_packed_where_that_is_faster(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, far: None
) -> None:
    monkeypatch.setattr("swarm.net.transfer.object_server.PACKED_RATE_MAX", 1e12)
    monkeypatch.setattr(block_sender, "is_worth_it", lambda *_: True)
    trio.run(_slow_link, tmp_path)


async def _same_host(path: Path) -> None:
    async with stations(path, 3) as (wrong, right, taker), ObjectClient(taker.credentials) as client:
        hold(wrong, bytes(len(DATA)))
        hold(right)
        found = await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(wrong, right), taker.store)
        assert found.stat().st_ino == (right.store / FILE).stat().st_ino
        assert [file.name for file in taker.store.iterdir()] == [FILE]
        assert (client.statistics()["linked"], client.statistics()["bytes_in"]) == (1, 0)
        (right.store / FILE).unlink()
        assert found.read_bytes() == DATA
        # Another attempt may leave other bytes under the name, with a digest of their own.
        found.unlink()
        writer = OutputWriter(right.store, FILE.rpartition(".")[0])
        writer.keep(NAME[2], ENCODING_RAW, DATA[::-1])
        with pytest.raises(FetchFailed, match="digest"):
            await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(right), taker.store)
        writer.keep(NAME[2], ENCODING_RAW, DATA)
        await client.fetch_object(NAME, DIGEST, len(DATA), sources_of(right), taker.store)
        assert client.statistics()["linked"] == 2


def test_nodes_of_one_host_share_files(tmp_path: Path) -> None:
    trio.run(_same_host, tmp_path)


def test_a_medium_file_is_shared_only_if_its_bytes_are_right(tmp_path):
    data = DATA[:200_000]

    async def main():
        async with stations(tmp_path, 3) as (rotten, right, taker), ObjectClient(taker.credentials) as client:
            for station in (rotten, right):
                station.store.mkdir()
                writer = OutputWriter(station.store, FILE.rpartition(".")[0])
                output = writer.keep(NAME[2], ENCODING_RAW, data)
            (rotten.store / FILE).chmod(0o644)
            (rotten.store / FILE).write_bytes(data[::-1])
            sources = sources_of(rotten, right)
            found = await client.fetch_object(NAME, output.digest, len(data), sources, taker.store)
            assert found.samefile(right.store / FILE)

    trio.run(main)
