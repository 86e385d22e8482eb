"""The blocks of a large object: what is moved, passed on and resumed as one piece.

A set of blocks is an int with a bit for each of them, the first block in the lowest bit. Both ends know the
size of the object and so agree about its blocks without a word.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, final

BLOCK_SIZE: Final = 4 * 1024 * 1024
"""Bytes of a block, of objects up to `BLOCK_COUNT_MAX` of them; those of larger objects are twice, four times
… as large."""
BLOCK_COUNT_MAX: Final = 1024
_HEXADECIMAL: Final = re.compile(rb"[0-9a-f]{1,%d}" % (BLOCK_COUNT_MAX // 4))


@final
class Blocks:
    """How an object is cut.

    Attributes:
        size: of the object, bytes, > 0.
        step: bytes of every block but the last, which may be shorter.
        count: of blocks, 1 to `BLOCK_COUNT_MAX`.
        whole: the set of all blocks.
    """

    __slots__ = ("count", "size", "step", "whole")

    def __init__(self, size: int) -> None:
        assert size > 0, "an object without bytes has no blocks"
        step = BLOCK_SIZE
        while size > step * BLOCK_COUNT_MAX:
            step *= 2
        self.size: Final = size
        self.step: Final = step
        self.count: Final = -(-size // step)
        self.whole: Final = (1 << self.count) - 1

    def range_of(self, number: int) -> tuple[int, int]:
        """Return (first byte, end) of a block."""
        return number * self.step, min((number + 1) * self.step, self.size)

    def within(self, start: int, end: int) -> int:
        """Return the set of blocks that lie in a range of bytes as a whole."""
        first = -(-start // self.step)
        behind = self.count if end >= self.size else end // self.step
        return ((1 << behind) - 1) & ~((1 << first) - 1) if behind > first else 0

    def touched(self, start: int, end: int) -> int:
        """Return the set of blocks that have a byte in a range."""
        return ((1 << -(-end // self.step)) - 1) & ~((1 << start // self.step) - 1)

    def prefix_bytes(self, here: int) -> int:
        """Return up to which byte everything is here."""
        first_missing = (~here & (here + 1)).bit_length() - 1
        return min(first_missing * self.step, self.size)

    def read_untrusted(self, text: bytes) -> int:
        """Return the set that :func:`write_blocks` wrote.

        Raises:
            ValueError: it is none, or names blocks that the object does not have.
        """
        if not _HEXADECIMAL.fullmatch(text):
            raise ValueError("a set of blocks is a hexadecimal number")
        found = int(text, 16)
        if found & ~self.whole:
            raise ValueError(f"an object of {self.size} bytes has {self.count} blocks")
        return found


def write_blocks(blocks: int) -> bytes:
    """Return a set of blocks as text."""
    return b"%x" % blocks


def run_length(first: int, blocks: int, count_max: int) -> int:
    """Return how many blocks of a set follow each other from `first` on, counting up to `count_max`."""
    after = blocks >> first
    return min((~after & (after + 1)).bit_length() - 1, count_max)


def every_other(blocks: int) -> int:
    """Return the first, third … block of a set: what one of several lanes asks for."""
    found = 0
    while blocks:
        found |= blocks & -blocks
        blocks &= blocks - 1
        blocks &= blocks - 1
    return found


def choose_block(here: int, wanted: int, given: Mapping[int, int]) -> int:
    """Return which block to give: the one given least often, the first of those; -1 for none.

    So several takers get different blocks, and have something to give to each other.
    """
    best, best_count = -1, 0
    left = here & wanted
    while left:
        number = (left & -left).bit_length() - 1
        left &= left - 1
        count = given.get(number, 0)
        if best < 0 or count < best_count:
            best, best_count = number, count
            if count == 0:
                break
    return best
