"""The protocol of own executors, byte for byte, as docs/internals/executor-protocol.md has it."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm.core.errors import DecodeError
from swarm.exec.ipc.external_frames import CALL, HELLO, OwnFrameReader, pack_own_frame


def test_the_bytes_of_a_frame() -> None:
    assert pack_own_frame(HELLO, [b"1"]) == b"\x06\0\0\0" + b"\x01" + b"\x01\0\0\0" + b"1"
    assert pack_own_frame(CALL, []) == b"\x01\0\0\0\x10"


@given(
    st.lists(st.tuples(st.integers(0, 255), st.lists(st.binary(max_size=20))), max_size=4), st.integers(1, 9)
)
def test_there_and_back_in_any_pieces(frames: list[tuple[int, list[bytes]]], step: int) -> None:
    data = b"".join([pack_own_frame(kind, fields) for kind, fields in frames])
    reader = OwnFrameReader()
    found = []
    for start in range(0, len(data), step):
        found += reader.feed(data[start : start + step])
    assert found == frames


@pytest.mark.parametrize(
    "data", [b"\0\0\0\0", b"\xff\xff\xff\xff", b"\x02\0\0\0\x01x", b"\x06\0\0\0\x01\x09\0\0\0x"]
)
def test_what_is_no_frame(data: bytes) -> None:
    with pytest.raises(DecodeError):
        OwnFrameReader().feed(data)
