"""What becomes of removed files: when their blocks may go, and when their rows are forgotten.

A file that was *replaced* comes back if another leader has renamed it meanwhile. So its blocks are *held*
until every member that may know the file is seen to follow this leader.

Old removals shrink to one bit each, in a bitmap over the serial numbers of files. A row with such a number is
stale, however long its node was away.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from hashlib import blake2b
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.background import Background
from swarm.scheduler.leader.files.blocks import Blocks
from swarm.scheduler.term import Term
from swarm.wire.files import PAGE_SERIALS, Row

HOLD_S: Final = 15.0
"""Longer than it takes to notice that a member is cut off."""


@final
class Removals:
    """The removals that are on disk; see the module's text.

    Attributes:
        count: how many removals the mesh has had, as far as is known here.
        forgotten: the bitmap, by page.
    """

    def __init__(self, term: Term, background: Background, blocks: Blocks) -> None:
        self._term: Final = term
        self._background: Final = background
        self._blocks: Final = blocks
        self._settled: Final[dict[bytes, bool]] = {}
        self._held: Final[dict[bytes, tuple[float, Row]]] = {}  # until when, the earliest first
        self._parked: Final[dict[bytes, Row]] = {}  # held for an absent member
        self._absent: dict[NodeId, int] = {}  # -> how many files this leader had made when it went
        self._first_serial, self._made = 0, 0
        self.count = 0
        self.forgotten: Final[dict[int, int]] = {}

    def next_serial(self, identity: bytes) -> int:
        """Return the serial number of a new file. Each leader counts from a random one."""
        if not self._first_serial:
            seed = self._term.me + repr(self._background.now).encode() + identity
            self._first_serial = 1 + (int.from_bytes(blake2b(seed, digest_size=8).digest(), "big") >> 3)
        self._made += 1
        return self._first_serial + self._made

    def note(self, row: Row, is_known_to_all: bool) -> None:
        """Take that a removal is on disk; `is_known_to_all`: on those of all present members."""
        if row.id in self._settled:
            return
        self.withdraw(row)
        if row.is_replaced() and (not is_known_to_all or self._may_be_renamed(row)):
            self._held[row.id] = (self._background.now + HOLD_S, row)
            self._blocks.hold(row, 1, self._background.now)
        else:
            self._settle(row)

    def withdraw(self, row: Row) -> None:
        """Take that a file no longer counts as removed."""
        if self._settled.pop(row.id, False):
            self._blocks.count(row, 0, -1, self._background.now)
        elif self._held.pop(row.id, None) is not None or self._parked.pop(row.id, None) is not None:
            self._blocks.hold(row, -1, self._background.now)

    def _settle(self, row: Row) -> None:
        self.withdraw(row)
        self._settled[row.id] = True
        self._blocks.count(row, 0, 1, self._background.now)

    def _may_be_renamed(self, row: Row) -> bool:
        """Return whether an absent member may know a file."""
        return any(
            [not made < row.serial - self._first_serial <= self._made for made in self._absent.values()]
        )

    def note_absent(self, nodes: list[NodeId]) -> None:
        """Take the members that may be following another leader."""
        before, self._absent = self._absent, {node: self._absent.get(node, self._made) for node in nodes}
        if any([node not in self._absent for node in before]):
            until = self._background.now + HOLD_S
            self._held.update({row.id: (until, row) for row in self._parked.values()})
            self._parked.clear()

    def is_waiting(self) -> bool:
        """Return whether blocks are held for an absent member."""
        return len(self._parked) > 0

    def due_at(self) -> float:
        """Return when :meth:`release` has something to do."""
        return next(iter(self._held.values()))[0] if self._held else math.inf

    def release(self) -> Iterator[int]:
        """Let the blocks go that have been held for long enough; yields costs."""
        while self.due_at() <= self._background.now:
            row = next(iter(self._held.values()))[1]
            if self._may_be_renamed(row) and any(
                [self._blocks.holders(one.name) for one in row.content.blocks]
            ):
                self._parked[row.id] = self._held.pop(row.id)[1]
            else:
                self._settle(row)
            yield 1 + len(row.content.blocks)

    def is_expired(self, row: Row) -> bool:
        """Return whether a row is an old removal on which nothing depends.

        The bitmap cannot stand for a file that 0.3.0 wrote. Its removal stays, unless 0.3.0 wrote that too.
        """
        is_old = row.id in self._settled and row.removal <= self.count - self._term.config.removals_kept
        return is_old and (row.serial > 0 or not row.removal) and not self._blocks.is_shared(row)

    def forget(self, row: Row, bitmap: dict[int, int]) -> None:
        """Shrink an expired removal to its bit, here and in the bitmap of a new record."""
        self.withdraw(row)
        if row.serial:
            bit = {row.serial // PAGE_SERIALS: 1 << row.serial % PAGE_SERIALS}
            merge_bits(bitmap, bit)
            merge_bits(self.forgotten, bit)

    def is_stale(self, row: Row) -> bool:
        """Return whether a row has a path, although the removal of its file has been forgotten."""
        page = self.forgotten.get(row.serial // PAGE_SERIALS, 0)
        return row.path != "" and (page >> row.serial % PAGE_SERIALS) & 1 == 1


def merge_bits(bitmap: dict[int, int], more: dict[int, int]) -> bool:
    """Set the bits of one bitmap in another; return whether any was new."""
    is_new = False
    for page, bits in more.items():
        before = bitmap.get(page, 0)
        bitmap[page] = before | bits
        is_new = is_new or bitmap[page] != before
    return is_new
