"""Between hosts, messages and bodies travel compressed where that is worth it, and arrive as they were."""

from __future__ import annotations

import os
import zlib

import pytest

from swarm.core.errors import DecodeError, RemoteProtocolError
from swarm.net.dial import dial
from swarm.net.security.keys import ALPN_SWARM
from swarm.net.streams import compression, http_stream, websocket
from swarm.net.streams.bulk import Span
from swarm.net.streams.compression import RATES_KEPT, Compression, deflate, inflate_untrusted
from swarm.net.transfer.batches import Outgoing
from swarm.wire.facts import digest_of
from tests.integration.net.mesh_sockets import until
from tests.integration.net.test_batches import digests, run
from tests.integration.net.test_http import FILE, JOB

TEXT = b"".join(b"line %d of a table\n" % number for number in range(50_000))


@pytest.fixture
def far(monkeypatch):
    """Let loopback be a slow link between hosts."""
    monkeypatch.setattr(http_stream, "is_same_host", lambda _: False)
    monkeypatch.setattr(websocket, "is_same_host", lambda _: False)
    monkeypatch.setattr(compression, "ASSUMED_BYTES_S", 1.0)
    monkeypatch.setattr(Compression, "note_rate", lambda *_: None)


def test_messages(tmp_path, far):
    async def body(node, _client):
        link, _ = await dial(
            node.address, node.keys.client_credentials().client_context(ALPN_SWARM), "/client"
        )
        messages = [b"short", TEXT, TEXT[:5000], b"\x90" + os.urandom(5000)]
        await link.send_messages(messages)
        await until(lambda: len(node.frames) == len(messages))
        assert [frame for _, frame in node.frames] == messages
        node.sessions.send_nowait(1, TEXT)
        assert await link.receive_messages() == [TEXT]
        assert max(link.stream.sent_bytes, link.stream.received_bytes) < len(TEXT) / 2
        await link.send_messages([websocket.DEFLATED + b"no zlib"])
        await until(lambda: node.sessions.statistics()["garbage"] == 1)
        await link.aclose()

    run(body, tmp_path)


def test_objects(tmp_path, far):
    async def body(node, client):
        items = [Outgoing((JOB, task, 0), TEXT[task:], 1, b"") for task in range(3)]
        await client.put_object(node.address, *items[0])
        assert client.statistics()["bytes_out"] == len(TEXT), "a node may be too old for it"
        client.compression = Compression()
        assert await client.put_batch(node.address, items[1:])
        assert [put[1] for put in node.puts] == list(digests(items).values())
        assert await client.fetch_batch(b"", node.address, digests(items)) == {
            one.name: one.data for one in items
        }
        assert client.statistics()["bytes_out"] < 2 * len(TEXT)
        source = (b"", [node.address])
        path = await client.fetch_object(
            items[0].name, digest_of(TEXT), len(TEXT), [source], tmp_path / "mine"
        )
        assert path.read_bytes() == TEXT
        assert client.statistics()["bytes_in"] < len(TEXT)

    run(body, tmp_path)


@pytest.mark.parametrize("claimed", [len(TEXT) - 1, len(TEXT) + 1])
def test_a_body_of_another_size_than_its_head_says_is_not_kept(tmp_path, claimed):
    async def body(node, client):
        packed = deflate([TEXT])
        headers = [(b"x-swarm-encoding", b"0"), (http_stream.HEADER_PLAIN_SIZE, b"%d" % claimed)]
        with pytest.raises(RemoteProtocolError):
            await client._put(
                (b"", [node.address]), f"/objects/{FILE}", headers, [Span(packed, 0, len(packed))]
            )
        await until(lambda: not list(node.store.iterdir()))
        assert not node.puts

    run(body, tmp_path)


@pytest.mark.parametrize(
    "data", [zlib.compress(bytes(101)), zlib.compress(b"a")[:-1], zlib.compress(b"a") + b"a"]
)
def test_too_much_or_too_little_is_refused(data):
    with pytest.raises(DecodeError):
        inflate_untrusted(data, 100)


def test_nothing_is_compressed_that_is_random_or_for_a_fast_link():
    assert not Compression().wants(100_000, os.urandom(100_000))
    link = Compression()
    link.note_rate(10**10, 1.0)
    assert not link.wants(len(TEXT), TEXT)
    link.note_rate(1000, 1.0)
    assert not link.wants(len(TEXT), TEXT), "one slow copy may have waited for a processor"
    for _ in range(RATES_KEPT):
        link.note_rate(1000, 1.0)
    assert link.wants(len(TEXT), TEXT)
    assert not all(link.wants(len(TEXT), TEXT) for _ in range(100)), "the verdict has to be renewed"
