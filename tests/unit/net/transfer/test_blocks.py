"""The blocks of large objects: both ends agree about them, and takers get different ones."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarm.net.transfer.blocks import (
    BLOCK_COUNT_MAX,
    BLOCK_SIZE,
    Blocks,
    choose_block,
    every_other,
    run_length,
    write_blocks,
)
from swarm.net.transfer.partial_downloads import DRAFT_PREFIX, Draft, is_stale
from swarm.wire.facts import digest_of

sizes = st.integers(min_value=1, max_value=2**50)


@given(sizes)
def test_blocks_cover_an_object_without_gaps(size: int) -> None:
    blocks = Blocks(size)
    assert 1 <= blocks.count <= BLOCK_COUNT_MAX
    assert blocks.range_of(0)[0] == 0
    assert blocks.range_of(blocks.count - 1)[1] == size
    for number in {0, blocks.count // 2, blocks.count - 1}:
        start, end = blocks.range_of(number)
        assert start < end
        assert blocks.within(start, end) == 1 << number
        assert blocks.within(start + 1, end) == 0
        assert blocks.touched(start, end) == blocks.touched(end - 1, end) == 1 << number
    assert blocks.within(0, size) == blocks.touched(0, size) == blocks.whole


@given(sizes, st.data())
def test_sets_of_blocks_survive_the_wire(size: int, data: st.DataObject) -> None:
    blocks = Blocks(size)
    here = data.draw(st.integers(min_value=0, max_value=blocks.whole))
    assert blocks.read_untrusted(write_blocks(here)) == here
    assert blocks.read_untrusted(write_blocks(here).rjust(BLOCK_COUNT_MAX // 4, b"0")) == here
    prefix = blocks.prefix_bytes(here)
    assert blocks.within(0, prefix) & ~here == 0
    assert prefix == size or not here >> (prefix // blocks.step) & 1
    half = every_other(here)
    assert half & ~here == 0
    assert half.bit_count() == (here.bit_count() + 1) // 2


@pytest.mark.parametrize("text", [b"", b"g", b"-1", b"0x1", b" 1", b"1_0", b"4", b"1" * 1000, b"\xb2"])
def test_what_is_no_set_of_blocks_is_refused(text: bytes) -> None:
    with pytest.raises(ValueError, match="block"):
        Blocks(2 * BLOCK_SIZE).read_untrusted(text)


def test_blocks_in_a_row_are_counted() -> None:
    assert [run_length(number, 0b1101110, 9) for number in range(8)] == [0, 3, 2, 1, 0, 2, 1, 0]
    assert run_length(1, 0b1101110, 2) == 2


def test_takers_get_what_was_given_least() -> None:
    counts: dict[int, int] = {}
    order = []
    for _ in range(5):
        number = choose_block(0b1011, 0b1111, counts)
        counts[number] = counts.get(number, 0) + 1
        order.append(number)
    assert order == [0, 1, 3, 0, 1]
    assert choose_block(0b1011, 0b0100, counts) == -1


def test_a_draft_goes_on_where_it_was_left(tmp_path: Path) -> None:
    data = bytes(range(256)) * (2 * BLOCK_SIZE // 256) + b"end"
    digest = digest_of(data)
    first = Draft(tmp_path, "name", digest, len(data))
    first.write(data[BLOCK_SIZE : 2 * BLOCK_SIZE], BLOCK_SIZE)
    first.add(0b010)
    first.close(keep=True)
    assert not is_stale(next(tmp_path.glob(f"{DRAFT_PREFIX}*")))
    again = Draft(tmp_path, "name", digest, len(data))
    assert again.here == 0b010
    again.write(data[:BLOCK_SIZE], 0)
    again.write(b"end", 2 * BLOCK_SIZE)
    again.add(0b101)
    assert again.publish()
    again.close(keep=False)
    assert (tmp_path / "name").read_bytes() == data
    assert [file.name for file in tmp_path.iterdir()] == ["name"]


def test_no_room_for_the_note_does_not_stop_a_transfer(tmp_path: Path) -> None:
    data = bytes(BLOCK_SIZE + 1)
    draft = Draft(tmp_path, "name", digest_of(data), len(data))
    draft.write(data, 0)
    draft.path.with_name(draft.path.name + ".blocks").mkdir()
    draft.add(1)
    draft.add(2)
    assert draft.publish()
    draft.close(keep=False)


def test_what_is_written_again_is_digested_again(tmp_path: Path) -> None:
    draft = Draft(tmp_path, "name", digest_of(b"good"), 4)
    draft.begin(0, 4)
    draft.write(b"good", 0)
    draft.add(1)
    draft.hash_some()
    draft.begin(0, 4)  # a second source had been asked, because the first one was late
    draft.write(b"evil", 0)
    assert not draft.publish()
    draft.close(keep=False)


def test_a_draft_with_other_bytes_is_not_published(tmp_path: Path) -> None:
    draft = Draft(tmp_path, "name", digest_of(b"good"), 4)
    draft.write(b"evil", 0)
    draft.add(1)
    assert not draft.publish()
    draft.close(keep=False)
    assert list(tmp_path.iterdir()) == []
