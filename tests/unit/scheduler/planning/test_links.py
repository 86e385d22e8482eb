"""Rates of links, learned from transfers that share them; and the time line of a node's cores."""

from __future__ import annotations

import pytest

from swarm.scheduler.placement.planning.links import Links
from swarm.scheduler.placement.planning.list_scheduling import ListScheduler
from swarm.scheduler.placement.planning.model import Host, Item, Model, Work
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


def after_pairs(together_s):
    """Return the transfers after a -> b and c -> d have each taken 2 s alone, and so long side by side."""
    transfers = Transfers(Links(5e6))
    pairs, name = [(b"a", b"b"), (b"c", b"d")], (b"j", 0, 0)
    for now, (source, target) in zip((0.0, 10.0), pairs, strict=True):
        transfers.begin(source, target, name, 10 * MB, now)
        transfers.end(target, name, True, now + 2.0)
    for source, target in pairs:
        transfers.begin(source, target, name, 10 * MB, 20.0)
    for _, target in pairs:
        transfers.end(target, name, True, 20.0 + together_s)
    transfers.begin(b"a", b"b", name, 10 * MB, 30.0).needed_at = 40.0
    return transfers


@pytest.mark.parametrize(("together_s", "is_shared"), [(2.2, False), (4.0, True)])
def test_transfers_without_a_common_end_show_whether_there_is_one_channel(together_s, is_shared):
    transfers = after_pairs(together_s)
    assert transfers.links.is_shared() == is_shared
    assert transfers.can_send(b"c", b"d", 50.0) != is_shared
    assert transfers.links.between_bytes_s(b"c", b"d") == pytest.approx(5e6, rel=0.1)


@pytest.mark.parametrize("is_shared", [False, True])
def test_further_nodes_are_left_idle_when_the_channel_cannot_feed_them(is_shared):
    model = Model()
    model.is_shared = is_shared
    model.hosts.extend(Host(number, 1.0, 1.0, 5e6, 5e6) for number in range(8))
    for number in range(16):  # four nodes have the inputs; each takes 2.5 s to move, and 1 s to use
        work, item = Work(number, number, 1.0, [1.0] * 8), Item(12.5e6, model.hosts[number % 4], 0.0)
        work.inputs.append(item)
        item.users.append(work)
        model.works.append(work)
        model.items.append(item)
    schedule = ListScheduler(model, model.hosts, 0.0, 0.0).run(model.works)
    assert sum(host >= 4 for host in schedule.hosts) == (1 if is_shared else 4)
