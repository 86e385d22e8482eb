"""Rates of links, learned from transfers that share them; and the time line of a node's cores."""

from __future__ import annotations

import pytest

from swarm.scheduler.placement.planning.links import Links
from swarm.scheduler.placement.planning.timelines import Cores
from swarm.scheduler.placement.planning.transfers import Transfers

MB = 1_000_000


def test_a_slow_transfer_is_blamed_on_the_end_that_has_not_been_fast():
    transfers = Transfers(Links(12.5e6))
    for target, now, took_s in [(b"fast", 0.0, 1.0), (b"slow", 10.0, 50.0)]:
        transfers.begin(b"hub", target, (b"j", 0, 0), 100 * MB, now)
        transfers.end(target, (b"j", 0, 0), True, now + took_s)
    assert transfers.links.between_bytes_s(b"hub", b"fast") == pytest.approx(100e6)
    assert transfers.links.between_bytes_s(b"hub", b"slow") == pytest.approx(2e6)


def test_transfers_that_share_a_link_add_up():
    transfers = Transfers(Links(12.5e6))
    for target in (b"a", b"b", b"c", b"d"):
        transfers.begin(b"hub", target, (b"j", 0, 0), 10 * MB, 0.0)
    for target in (b"a", b"b", b"c", b"d"):
        transfers.end(target, (b"j", 0, 0), True, 2.0)
    assert transfers.links.rate_bytes_s(b"hub", True) == pytest.approx(20e6)
    assert transfers.links.rate_bytes_s(b"a", False) == 12.5e6
    assert not any(transfers.flights.values())


def test_only_a_more_urgent_transfer_joins_a_full_link():
    transfers = Transfers(Links(12.5e6))
    transfers.begin(b"hub", b"a", (b"j", 0, 0), 100 * MB, 0.0).needed_at = 50.0
    assert transfers.can_send(b"hub", b"b", 20.0)
    assert not transfers.can_send(b"hub", b"b", 60.0)
    transfers.end(b"a", (b"j", 0, 0), True, 8.0)
    assert b"b" in transfers.stirred


def test_a_task_needs_one_gap():
    cores = Cores(2.0)
    for begin_s in (1.0, 3.0):
        cores.book(begin_s, begin_s + 1.0, 2.0)
    assert [cores.earliest_s(0.5, seconds, 1.0) for seconds in (0.5, 1.0, 1.5)] == [0.5, 2.0, 4.0]
