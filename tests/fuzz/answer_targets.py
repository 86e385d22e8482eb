"""Targets: what is answered to swarm: by nodes that hold or take objects, and by own executors."""

from __future__ import annotations

import json
import zlib
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import patch

import trio

from swarm.core.errors import ConnectionLost, DecodeError, RemoteProtocolError, StorageError
from swarm.core.ids import Address, NodeId
from swarm.exec.ipc import external_frames
from swarm.exec.ipc.external_frames import OwnFrameReader, pack_own_frame
from swarm.net.security.identity import NodeKey
from swarm.net.security.tls_ring import TlsRing
from swarm.net.transfer import block_fetch, blocks, object_client
from swarm.net.transfer.hard_links import HEADER_FILE
from swarm.net.transfer.object_client import FetchFailed, ObjectClient
from swarm.wire.facts import digest_of
from tests.fuzz.door_targets import KEYS, SOURCE, Pipe
from tests.fuzz.target import Act, Target, Traffic, folder, plain
from tests.unit.scheduler.scheduler_builder import JOB, ME, ONE

NEXT = b"\n--\n"
"""Stands between the answers of one input; each request gets the next one, whomever it asks."""
STEP = 32
OBJECT = b"a" * STEP + b"b" * STEP + b"c" * 20
NAME = (JOB, 0, 0)
HANGS_S = 60.0


class _Holder(Pipe):
    """A connection on which every request is given the next answer."""

    def __init__(self, answers: list[bytes]) -> None:
        super().__init__(b"")
        self._answers = answers

    async def receive_some(self, size: int | None = None) -> bytes:
        piece = await super().receive_some()
        if size is not None and len(piece) > size:
            self._pieces.insert(0, piece[size:])
        return piece[:size]

    def write(self, data: bytes) -> None:
        if bytes(data).startswith((b"GET ", b"HEAD ", b"PUT ")):
            super().__init__(self._answers.pop(0) if self._answers else b"")


class _Client(ObjectClient):
    """The real one, but for where its connections come from."""

    def __init__(self, ring: TlsRing, answers: list[bytes]) -> None:
        super().__init__(ring, lambda node: [("10.0.0.3", 7117)] if node == ME else [])
        self._answers = answers

    async def _connection(self, node: NodeId, addresses: tuple[Address, ...]) -> Any:
        return _Holder(self._answers)


def _asking(ask: Callable[[ObjectClient], Awaitable[object]]) -> Callable[[], Act]:
    def prepare() -> Act:
        ring = TlsRing(KEYS.client_credentials(NodeKey(bytes(32))))

        async def main(data: bytes) -> None:
            with trio.fail_after(HANGS_S):
                async with _Client(ring, data.split(NEXT)) as client:
                    await ask(client)

        return lambda data: trio.run(main, data)

    return prepare


async def _fetch(client: ObjectClient, addresses: tuple[Address, ...] = (SOURCE, SOURCE)) -> None:
    store = folder("fetched")
    try:
        sources = [(ONE, [address]) for address in addresses]
        path = await client.fetch_object(NAME, digest_of(OBJECT), len(OBJECT), sources, store)
        assert path.read_bytes() == OBJECT, "nothing else gets the object's name"
    finally:
        for left in store.iterdir():
            left.unlink()


async def _fetch_blocks(client: ObjectClient) -> None:
    """Fetch an object of three tiny blocks from a node of this host, which is first asked for a link."""
    with (
        patch.object(blocks, "BLOCK_SIZE", STEP),
        patch.object(object_client, "BLOCK_SIZE", STEP),
        patch.object(object_client, "LINKS_MIN", STEP),
        patch.object(block_fetch, "BUSY_PAUSE_S", 1e-6),
    ):
        await _fetch(client, (("127.0.0.1", 7117),))


def _answer(status: int, body: bytes, *headers: bytes) -> bytes:
    return b"\r\n".join([b"HTTP/1.1 %d X" % status, b"content-length: %d" % len(body), *headers, b"", body])


def _range(start: int, end: int, *, is_packed: bool = False) -> bytes:
    span = b"content-range: bytes %d-%d/%d" % (start, end - 1, len(OBJECT))
    if is_packed:
        return _answer(206, zlib.compress(OBJECT[start:end]), span, b"content-encoding: deflate")
    return _answer(206, OBJECT[start:end], span)


REFUSAL = _answer(404, b'{"message": "no"}')
GO_ON = b"HTTP/1.1 100 Continue\r\n\r\n"
CHUNKED = b"HTTP/1.1 200 X\r\ntransfer-encoding: chunked\r\n\r\n%x\r\n%s\r\n0\r\n\r\n"


def _block_answers(traffic: Traffic) -> list[bytes]:
    link, whole = _answer(200, b"", HEADER_FILE + b": /nowhere"), _answer(200, OBJECT)
    others = b"x-swarm-others: " + f"{ME.hex()},{ONE.hex()},zz".encode()
    talks = [
        [whole],
        [_range(0, STEP), _range(STEP, len(OBJECT))],
        [_range(STEP, len(OBJECT), is_packed=True), _range(0, STEP, is_packed=True)],
        [_answer(429, b"{}", others), _answer(425, b"{}"), whole],
        [_answer(200, OBJECT[::-1]), whole],
        [REFUSAL],
    ]
    return [NEXT.join([link, *talk]) for talk in talks]


def _whole_answers(traffic: Traffic) -> list[bytes]:
    whole, rest = _answer(200, OBJECT), _range(2 * STEP, len(OBJECT))
    resumed, mixed = NEXT.join([whole[:-20], rest]), NEXT.join([whole[:-21] + b"?", rest, whole])
    return [whole, resumed, mixed, CHUNKED % (len(OBJECT), OBJECT), REFUSAL]


def _put_answers(traffic: Traffic) -> list[bytes]:
    taken = _answer(201, json.dumps({"digest": digest_of(OBJECT).hex()}).encode())
    return [GO_ON + taken, taken, GO_ON + REFUSAL, REFUSAL]


def _own_frames(data: bytes) -> None:
    reader, half = OwnFrameReader(), len(data) // 2
    frames = reader.feed(data[:half]) + reader.feed(data[half:])
    assert frames == OwnFrameReader().feed(data), "it does not matter how the bytes arrive"
    assert data.startswith(b"".join([pack_own_frame(*frame) for frame in frames])), "nothing is made up"


def _own_streams(traffic: Traffic) -> list[bytes]:
    frames = [
        pack_own_frame(external_frames.HELLO, [external_frames.VERSION]),
        pack_own_frame(external_frames.PROGRESS, [b"0.5", b""]),
        pack_own_frame(external_frames.RESULT, [b"ddata", b"pfile"]),
    ]
    return [*frames, b"".join(frames)]


ANSWER_TARGETS = [
    Target("block-answers", _asking(_fetch_blocks), _block_answers, errors=(FetchFailed,), share=2),
    Target("object-answers", _asking(_fetch), _whole_answers, errors=(FetchFailed,)),
    Target(
        "put-answer",
        _asking(lambda client: client.put_object(SOURCE, NAME, OBJECT, 0)),
        _put_answers,
        errors=(ConnectionLost, RemoteProtocolError, StorageError),
    ),
    Target(
        "json-answer",
        _asking(lambda client: client.get_json(ONE, [SOURCE], "/health", 200)),
        lambda _: [_answer(200, b'{"a": [1, null]}'), GO_ON + CHUNKED % (2, b"[]"), REFUSAL],
        errors=(ConnectionLost, RemoteProtocolError),
    ),
    Target("own-frames", plain(_own_frames), _own_streams, errors=(DecodeError,)),
]
