"""Progress and items of generators on the wire: nothing comes twice, nothing comes out of order."""

from __future__ import annotations

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm.core.errors import DecodeError
from swarm.wire.live import (
    ITEM_SIZE_MAX,
    PIECE_SIZE_MAX,
    ItemReader,
    pack_item,
    pack_progress,
    progress_untrusted,
)


def test_progress() -> None:
    assert progress_untrusted(pack_progress(0.25, "two\nlines  here")) == (0.25, "two lines here")
    assert progress_untrusted(pack_progress(7, "")) == (1.0, "")
    assert progress_untrusted(pack_progress(-1, "é")) == (0.0, "é")
    assert progress_untrusted(pack_progress(math.nan, "x")) == (0.0, "x")
    assert len(progress_untrusted(pack_progress(0, "x" * 10_000))[1]) == 200


@given(st.binary(max_size=40))
def test_whatever_comes_as_progress(data: bytes) -> None:
    try:
        fraction, _ = progress_untrusted(data)
    except DecodeError:
        return
    assert 0 <= fraction <= 1


def test_items_come_once_and_in_order_from_any_attempt() -> None:
    reader = ItemReader()
    large = b"x" * (PIECE_SIZE_MAX + 1)
    pieces = pack_item(1, 0, large)
    assert len(pieces) == 2
    assert reader.take(1, pieces[0]) == [], "not its turn"
    assert reader.take(1, pack_item(0, 1, b"")[0] + pieces[0]) == [(b"", 1)]
    assert reader.take(2, pack_item(0, 1, b"")[0]) == [], "another attempt begins from the beginning"
    assert reader.take(2, pieces[1]) == [], "a piece of the other attempt is missing"
    assert reader.take(2, pieces[0]) == []
    assert reader.take(1, pieces[1] + pack_item(2, 0, b"a")[0] + pack_item(3, 0, b"b")[0]) == [
        (large, 0),
        (b"a", 0),
        (b"b", 0),
    ]
    assert reader.take(2, pieces[1]) == []
    assert reader.count == 4


def test_items_that_are_too_large() -> None:
    assert pack_item(0, 0, b"x" * (ITEM_SIZE_MAX + 1)) == []


@given(st.binary(max_size=60), st.binary(max_size=20))
def test_whatever_comes_as_items(data: bytes, item: bytes) -> None:
    reader = ItemReader()
    count = len(reader.take(1, data))
    assert reader.take(2, pack_item(count, 0, item)[0]) == [(item, 0)]


@pytest.mark.parametrize("data", [b"", b"x 1", b"2.0 x", b"1e5 x", b"- x", "٣ x".encode(), b". x"])
def test_bad_progress(data: bytes) -> None:
    with pytest.raises(DecodeError, match="from 0 to 1"):
        progress_untrusted(data)
