"""The journal's thread: a write that hangs is noticed, and done again when it is over."""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import pytest
import trio
import trio.testing

from swarm.core.effects import Persist
from swarm.core.errors import StorageError
from swarm.daemon.storage.journal import Journal, Write
from swarm.daemon.storage.journal_thread import HANG_S, SLOWEST_BYTES_S, SYNCS_MAX, JournalThread

ROW = Persist("t", b"key", b"value", True)


class HangingJournal(Journal):
    """Its writes hang until :attr:`goes_on` is set."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self.goes_on = threading.Event()
        self.is_idle = threading.Event()
        self.is_idle.set()

    def commit(self, writes: list[Write], durable: bool) -> None:
        self.is_idle.clear()
        self.goes_on.wait()
        try:
            super().commit(writes, durable)
        finally:
            self.is_idle.set()


@pytest.fixture
def journal(tmp_path: Path) -> Iterator[HangingJournal]:
    made = HangingJournal(tmp_path / "journal.db")
    made.open()
    connection = made._connection
    assert connection is not None
    yield made
    made.goes_on.set()
    made.is_idle.wait()
    made.close()
    connection.close()  # one that the journal has abandoned is still open


def play(scenario: Callable[[], Awaitable[None]]) -> None:
    """Run under a clock that skips waits: nobody but a thread that hangs does anything here."""
    trio.run(scenario, clock=trio.testing.MockClock(autojump_threshold=0.01))


def test_a_write_that_hangs_is_a_failure_after_a_while(journal: HangingJournal) -> None:
    thread = JournalThread(journal)

    async def scenario() -> None:
        began = trio.current_time()
        with pytest.raises(StorageError, match="the disk hangs"):
            await thread.commit([ROW], True)
        assert trio.current_time() - began == pytest.approx(HANG_S)
        with pytest.raises(StorageError, match="the disk hangs"):
            await thread.commit([ROW], True)
        assert trio.current_time() - began == pytest.approx(HANG_S), "a second one is not even begun"

    play(scenario)


def test_a_write_of_much_has_longer(journal: HangingJournal) -> None:
    async def scenario() -> None:
        began = trio.current_time()
        with pytest.raises(StorageError, match="the disk hangs"):
            await JournalThread(journal).commit(
                [Persist("t", b"key", bytes(5 * SLOWEST_BYTES_S), True)], True
            )
        assert trio.current_time() - began == pytest.approx(HANG_S + 5.0)

    play(scenario)


def test_a_disk_that_is_always_slow_has_longer(journal: HangingJournal) -> None:
    """Else a poor SD card seems to hang whenever the log is brought into the main file."""
    times = iter([0.0, 4.0, 4.0, 4.0])
    thread = JournalThread(journal, times.__next__)
    journal.goes_on.set()
    trio.run(thread.commit, [ROW], True)  # on the real clock: the other would skip ahead of a real sync
    journal.goes_on.clear()

    async def scenario() -> None:
        began = trio.current_time()
        with pytest.raises(StorageError, match="the disk hangs"):
            await thread.commit([ROW], True)
        assert trio.current_time() - began == pytest.approx(4.0 * SYNCS_MAX)

    play(scenario)


def test_when_it_has_ended_writes_are_possible_again(journal: HangingJournal) -> None:
    thread = JournalThread(journal)

    async def scenario() -> None:
        with pytest.raises(StorageError, match="the disk hangs"):
            await thread.commit([ROW], True)
        journal.goes_on.set()
        journal.is_idle.wait()
        while journal.commit_count < 2:
            try:
                await thread.commit([ROW], True)
            except StorageError:
                await trio.sleep(1.0)  # the thread is about to end

    play(scenario)
    thread.close([Persist("t", b"last", b"value", True)])
    assert journal.commit_count == 3


def test_nothing_is_closed_while_a_write_hangs(journal: HangingJournal) -> None:
    thread = JournalThread(journal)

    async def scenario() -> None:
        with pytest.raises(StorageError, match="the disk hangs"):
            await thread.commit([ROW], True)

    play(scenario)
    with pytest.raises(StorageError, match="the disk hangs"):
        thread.close([ROW])
    journal.close()  # which would wait for the disk


def test_a_write_that_fails_says_why(journal: HangingJournal) -> None:
    journal.goes_on.set()
    journal.close()
    thread = JournalThread(journal)

    async def scenario() -> None:
        with pytest.raises(StorageError, match="is closed"):
            await thread.commit([ROW], True)

    trio.run(scenario)


def test_others_that_keep_all_threads_busy_hold_up_no_write(journal: HangingJournal) -> None:
    journal.goes_on.set()

    async def scenario() -> None:
        shared = trio.to_thread.current_default_thread_limiter()
        shared.total_tokens = 1
        async with shared:
            await JournalThread(journal).commit([ROW], True)

    trio.run(scenario)
    assert journal.commit_count == 1


def test_who_is_cancelled_does_not_go_on_behind_the_write(journal: HangingJournal) -> None:
    """What stands behind it would be performed by parts that have gone."""
    journal.goes_on.set()

    async def scenario() -> None:
        with trio.CancelScope() as scope:
            scope.cancel()
            await JournalThread(journal).commit([ROW], True)
        assert scope.cancelled_caught
        assert journal.commit_count == 1, "it waited for the end of the write"

    trio.run(scenario)
