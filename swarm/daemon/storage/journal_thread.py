"""The thread that writes a node's journal, and the watch on it: a disk may hang instead of failing.

A write that hangs cannot be called back. After `HANG_S`, later on a disk that is always slow, it is left to
itself and taken for a failure. It may still succeed: then it is done twice, which changes nothing. Until its
thread comes back nothing else is written, and the journal is not closed, since either would wait for it.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, final

import trio

from swarm.core.effects import Persist
from swarm.core.errors import StorageError
from swarm.daemon.storage.journal import SHRINK_BYTES_MAX, Journal, Write
from swarm.node.barrier import HANG_S

HANG_MAX_S: Final = 60.0
SYNCS_MAX: Final = 4
"""A write that also empties the log takes about so many times as long as others, and up to `HANG_MAX_S`."""
_FADING: Final = 0.9
"""What stays of the longest time of a write with each later one."""
SLOWEST_BYTES_S: Final = 1_000_000
"""A write of much has longer: so long as the slowest disk needs for its bytes."""
ROW_BYTES: Final = 100
"""What a row takes besides its value."""
SLOW_SYNC_S: Final = 0.3
SLOW_COUNT: Final = 3
"""A disk counts as slow after so many such syncs in a row, and as fast again after as many others."""
_LOOK_S: Final = 0.5


@final
class JournalThread:
    """Commits to a journal, one call at a time, outside of the event loop.

    Args:
        journal: open; nothing else writes to it meanwhile.
        clock: monotonic seconds.

    Attributes:
        slow_sync_ms: how long syncs took when the disk became slow, 0 while it is fast.
    """

    def __init__(self, journal: Journal, clock: Callable[[], float] = time.monotonic) -> None:
        self._journal: Final = journal
        self._clock: Final = clock
        self._slow_s = 0.0
        self._syncs_s = [0.0] * SLOW_COUNT
        self.slow_sync_ms = 0
        self._is_writing = False
        # Its own thread: while all that others share are busy, a write would seem to hang that has not begun.
        self._limiter: Final = trio.CapacityLimiter(1)

    async def commit(self, writes: list[Write], durable: bool) -> None:
        """Do :meth:`Journal.commit`; whoever is cancelled waits for its end first.

        Raises:
            StorageError: it failed, it hangs, or an earlier one still does.
        """
        await self._run(lambda: self._commit(writes, durable), lambda: _size_of(writes))

    async def shrink(self) -> None:
        """Do :meth:`Journal.shrink`; raises StorageError if the disk hangs."""
        await self._run(self._journal.shrink, lambda: 2 * SHRINK_BYTES_MAX)

    async def _run(self, write: Callable[[], None], size_bytes: Callable[[], int]) -> None:
        if self._is_writing:
            raise self._hangs()
        self._is_writing = True
        ends: list[StorageError | None] = []  # of the thread, which may have been given up
        with trio.CancelScope(shield=True):
            async with trio.open_nursery() as nursery:
                patience_s = max(HANG_S, min(SYNCS_MAX * self._slow_s, HANG_MAX_S))
                nursery.start_soon(_watch, size_bytes, patience_s, nursery.cancel_scope)
                await _in_thread(lambda: self._write(write, ends), self._limiter)
                nursery.cancel_scope.cancel()
        await trio.lowlevel.checkpoint_if_cancelled()
        failure = ends[0] if ends else self._hangs()
        if failure is not None:
            raise failure

    def close(self, writes: list[Write]) -> None:
        """Write the last rows from this thread; blocks.

        Raises:
            StorageError: they are not written, because the disk fails or hangs.
        """
        if self._is_writing:
            self._journal.abandon()
            raise self._hangs()
        if writes:
            self._journal.commit(writes, durable=True)

    def _write(self, write: Callable[[], None], ends: list[StorageError | None]) -> None:
        try:
            write()
            ends.append(None)
        except StorageError as error:
            ends.append(error)
        finally:
            self._is_writing = False

    def _commit(self, writes: list[Write], durable: bool) -> None:
        began_s = self._clock()
        try:
            self._journal.commit(writes, durable)
        finally:
            took_s = self._clock() - began_s
            self._slow_s = max(took_s, _FADING * self._slow_s)
            if durable:
                self._note_sync(took_s - _size_of(writes) / SLOWEST_BYTES_S)

    def _note_sync(self, took_s: float) -> None:
        self._syncs_s = [*self._syncs_s[1:], took_s]
        if max(self._syncs_s) < SLOW_SYNC_S:
            self.slow_sync_ms = 0
        elif min(self._syncs_s) >= SLOW_SYNC_S and not self.slow_sync_ms:
            self.slow_sync_ms = round(1000 * sum(self._syncs_s) / SLOW_COUNT)

    def _hangs(self) -> StorageError:
        return StorageError(
            f"the disk hangs: a write to the journal {self._journal.path} has not ended for {HANG_S:g} s or"
            " more; look at that disk and its cable, or at the server that it is on"
        )


def _size_of(writes: list[Write]) -> int:
    return sum([ROW_BYTES + (len(row.value) if isinstance(row, Persist) else 0) for row in writes])


async def _watch(size_bytes: Callable[[], int], patience_s: float, scope: trio.CancelScope) -> None:
    """Cancel a write that takes too long."""
    await _sleep_awake(patience_s)
    await _sleep_awake(size_bytes() / SLOWEST_BYTES_S)
    scope.cancel()


async def _sleep_awake(seconds: float) -> None:
    """Sleep, rounded to looks; a time in which this whole process stood still counts as one of them."""
    for _ in range(round(seconds / _LOOK_S)):
        await trio.sleep(_LOOK_S)


async def _in_thread(commit: Callable[[], None], limiter: trio.CapacityLimiter) -> None:
    await trio.to_thread.run_sync(commit, abandon_on_cancel=True, limiter=limiter)
