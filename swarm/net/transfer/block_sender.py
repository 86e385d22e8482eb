"""Giving blocks of large objects to several takers, so that each of them has something to give as well.

A taker says which blocks it lacks; it gets the one that was given least often. Only `SERVED_MAX` are on their
way at a time: many slow transfers side by side would all be complete late, and nobody could pass them on.
Whoever waits in vain is told so, and always who else was given blocks of the object lately. Objects that this
node is still receiving itself are given, too, as far as they have come.
"""

from __future__ import annotations

import stat
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from enum import Enum
from pathlib import Path
from typing import BinaryIO, Final, final

import trio

from swarm.core.ids import NodeId
from swarm.net.object_files import open_in_store
from swarm.net.streams.compression import SAMPLE_SIZE, deflate, is_worth_it
from swarm.net.transfer.blocks import BLOCK_SIZE, Blocks, choose_block, run_length
from swarm.net.transfer.partial_downloads import Drafts

SERVED_MAX: Final = 4
PATIENCE_S: Final = 0.25
"""How long a taker waits for its turn, or for a block to arrive here, before it is sent away."""
LATELY_S: Final = 30.0
"""For so long a taker is named to others."""
NAMED_MAX: Final = 8
REMEMBERED_MAX: Final = 64
"""Objects of which is known who was given what."""
RUN_S: Final = 0.25
"""A fast taker that is alone gets as many blocks in a row as take so long: questions cost time, too."""
ALONE_S: Final = 1.0
"""A taker is alone when nobody else has asked for the object for so long."""


@final
class Gift:
    """What a taker gets.

    Attributes:
        file: with it; stays good when the object is complete and gets its name, or is dropped.
        size: of the whole object, bytes.
        start, end: the block, or several in a row.
        is_silent: the taker has stopped taking; others are served in its place.
    """

    def __init__(self, file: BinaryIO, size: int, start: int, end: int) -> None:
        self.file: Final = file
        self.size: Final = size
        self.start: Final = start
        self.end: Final = end
        self.is_silent = False


class Wait(Enum):
    """Why a taker gets nothing now."""

    TURN = 0  # others are served
    BLOCKS = 1  # what it lacks is not here either


class _Given:
    """Who was given what of one object."""

    def __init__(self) -> None:
        self.counts: dict[int, int] = {}
        self.takers: dict[NodeId, float] = {}

    def is_alone(self, taker: NodeId) -> bool:
        """Return whether nobody but a taker has asked lately."""
        now = trio.current_time()
        return not any([now - when < ALONE_S for node, when in self.takers.items() if node != taker])


@final
class BlockGiver:
    """Decides who gets which block when.

    Args:
        store: directory of the objects.
        drafts: those that are still being received.

    Attributes:
        counts: blocks given, and takers that were sent away.
    """

    def __init__(self, store: Path, drafts: Drafts) -> None:
        self._store = store
        self._drafts = drafts
        self._given: dict[str, _Given] = {}
        self._served: list[Gift] = []
        self.counts: Final = {"blocks": 0, "busy": 0, "packed": 0}

    def others(self, file_name: str, taker: NodeId) -> list[NodeId]:
        """Return who else was given blocks of an object lately, the last ones first."""
        given = self._given.get(file_name)
        if given is None:
            return []
        now = trio.current_time()
        recent = [node for node, when in given.takers.items() if now - when < LATELY_S and node != taker]
        return recent[::-1][:NAMED_MAX]

    @asynccontextmanager
    async def give(
        self, file_name: str, wanted: bytes, taker: NodeId, rate_bytes_s: int = 0
    ) -> AsyncIterator[Gift | Wait]:
        """Give blocks for the time of the `with`, or why there are none for this taker now.

        Args:
            file_name: of the object.
            wanted: the set of blocks that the taker lacks, as text.
            taker: who asks, b"" for a client, which keeps nothing for others.
            rate_bytes_s: what the connection carries, as the taker has measured; 0 for one block.

        Raises:
            FileNotFoundError: this node does not have the object.
            ValueError: `wanted` is no set of its blocks.
        """
        gift: Gift | Wait = Wait.TURN
        with trio.move_on_after(PATIENCE_S):
            while isinstance(gift, Wait):
                gift = self._choose(file_name, wanted, taker, rate_bytes_s)
                if isinstance(gift, Wait):
                    await self._drafts.wait_change()
        if isinstance(gift, Wait):
            self.counts["busy"] += 1
            yield gift
            return
        self.counts["blocks"] += 1
        self._served.append(gift)
        try:
            with gift.file:
                yield gift
        finally:
            self._served.remove(gift)
            self._drafts.note_change()

    def note_silence(self, gift: Gift, is_silent: bool) -> None:
        """Take that a taker has stopped taking, or goes on."""
        gift.is_silent = is_silent
        self._drafts.note_change()

    def _choose(self, file_name: str, wanted: bytes, taker: NodeId, rate_bytes_s: int) -> Gift | Wait:
        path = self._store / file_name
        draft = self._drafts.find(file_name)
        if draft is None:
            about = path.lstat()
            if not stat.S_ISREG(about.st_mode):
                raise FileNotFoundError(path)
            blocks = Blocks(max(about.st_size, 1))
            here = blocks.whole
        else:
            path, blocks, here = draft.path, draft.blocks, draft.here
        lacking = blocks.read_untrusted(wanted)
        given = self._given.pop(file_name, None) or _Given()
        self._given[file_name] = given  # the one used last stands last
        if len(self._given) > REMEMBERED_MAX:
            del self._given[next(iter(self._given))]
        if taker:
            given.takers.pop(taker, None)
            given.takers[taker] = trio.current_time()
        number = choose_block(here, lacking, given.counts)
        if number < 0:
            return Wait.BLOCKS
        if sum([not gift.is_silent for gift in self._served]) >= SERVED_MAX:
            return Wait.TURN
        try:
            file = open_in_store(path)
        except FileNotFoundError:
            file = open_in_store(self._store / file_name)  # the draft got its name a moment ago
        size = int(rate_bytes_s * RUN_S) if given.is_alone(taker) else 0
        behind = number + max(run_length(number, here & lacking, size // blocks.step), 1)
        for passed in range(number, behind):
            given.counts[passed] = given.counts.get(passed, 0) + 1
        return Gift(file, blocks.size, blocks.range_of(number)[0], blocks.range_of(behind - 1)[1])


def pack_if_worth(file: BinaryIO, start: int, end: int, link_bytes_s: int) -> bytes | None:
    """Return a block compressed, None when that would not make it arrive sooner; blocks, for a thread.

    Args:
        file: with the object; nobody else reads it.
        start, end: the block.
        link_bytes_s: what the connection carries, as its taker has measured.
    """
    if end - start > BLOCK_SIZE:
        return None  # it has to fit into the memory of a small machine on both ends
    file.seek(start + max(0, (end - start - SAMPLE_SIZE) // 2))
    if not is_worth_it(file.read(min(SAMPLE_SIZE, end - start)), link_bytes_s):
        return None
    file.seek(start)
    packed = deflate([file.read(end - start)])
    return packed if len(packed) < end - start else None
