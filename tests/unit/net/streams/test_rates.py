"""Limits on the rate of objects: never more than that, shared about equally, and changed at any time."""

from __future__ import annotations

import pytest
import trio
import trio.testing

from swarm.core.errors import ConnectionLost
from swarm.net.streams import bulk
from swarm.net.streams.rates import SLICE_S, Pace, RateLimit
from swarm.net.transfer.block_fetch import LATE_S, is_late

RATE = 1_000_000
SLICE = int(RATE * SLICE_S)


def limited(bytes_s: int = RATE) -> RateLimit:
    limit = RateLimit()
    limit.change(bytes_s)
    return limit


def test_no_more_passes_than_the_rate_and_one_slice() -> None:
    limit = limited()
    moved = 0
    for now in (0.0, 0.0, 0.1, 5.0, 5.0, 5.01):  # what was not used in a pause is not there afterwards
        size, delay_s = limit.take(10 * RATE, now)
        assert size == SLICE
        moved += size
        assert moved <= RATE * (now + delay_s) + SLICE
    assert limit.take(7, 100.0) == (7, 0.0)


def test_another_limit_forgets_what_was_to_be_paid() -> None:
    limit = limited()
    for _ in range(100):
        limit.take(RATE, 0.0)
    limit.change(RATE)
    assert limit.take(RATE, 0.0)[1] == pytest.approx(100 * SLICE_S)
    limit.change(2 * RATE)
    assert limit.take(RATE, 0.0) == (2 * SLICE, 0.0)


async def move(limit: RateLimit, size: int, moved: list[int], number: int) -> None:
    """Move bytes as a transfer does."""
    pace = Pace(limit)
    while moved[number] < size:
        await pace.wait(size - moved[number])
        count = pace.room(size - moved[number])
        assert count > 0
        pace.note(count)
        moved[number] += count
        await trio.lowlevel.checkpoint()


def test_transfers_share_and_feel_a_change() -> None:
    async def main() -> None:
        limit, moved = limited(), [0, 0, 0, 0]
        async with trio.open_nursery() as nursery:
            for number in range(4):
                nursery.start_soon(move, limit, 100 * RATE, moved, number)
            await trio.sleep(20.0)
            assert sum(moved) == pytest.approx(20 * RATE, rel=0.05)
            assert max(moved) - min(moved) <= SLICE
            limit.change(0)
            await trio.sleep(5 * SLICE_S)
            assert moved == [100 * RATE] * 4

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def test_bytes_that_came_unasked_are_paid_later() -> None:
    async def main() -> None:
        pace = Pace(limited())
        pace.note(3 * RATE)
        assert (pace.room(1), pace.is_held(0)) == (0, True)
        await pace.wait(0)
        assert trio.current_time() == pytest.approx(3.0, abs=2 * SLICE_S)
        assert (pace.room(1), pace.is_held(0), pace.is_held(1)) == (0, False, True)

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0, rate=0.0))


class SlowTaker:
    """Stands for a connection whose other side takes what was sent, but never enough for more."""

    stall_s = 10.0

    def __init__(self, *untaken: int) -> None:
        self.untaken = list(untaken)

    async def wait(self) -> None:
        await trio.sleep_forever()

    def count_untaken(self) -> int:
        return self.untaken.pop(0)


def test_a_side_that_takes_slowly_has_not_stalled() -> None:
    async def main() -> None:
        taker = SlowTaker(900, 600, 300, 300, 0)
        with pytest.raises(ConnectionLost, match="no progress for 10 s"):
            await bulk._wait_for_other_side(taker)  # type: ignore[arg-type]  # as much of one as is asked
        assert taker.untaken == [0]

    trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


@pytest.mark.parametrize(
    ("waited_s", "rate", "other_rate", "expected"),
    [
        (LATE_S, 0.0, 0.0, True),
        (LATE_S / 2, 1e9, 0.0, False),
        (LATE_S, 1e6, 0.0, True),
        (LATE_S, 1e6, 1e6, False),
        (9.0, 1e6, 1e6, True),
        (LATE_S, 1e6, 3e6, True),
        (LATE_S, 1e9, 1e6, True),
    ],
)
def test_only_a_faster_source_takes_over_from_a_slow_one(
    waited_s: float, rate: float, other_rate: float, expected: bool
) -> None:
    assert is_late(waited_s, 4_000_000, rate, other_rate) == expected
