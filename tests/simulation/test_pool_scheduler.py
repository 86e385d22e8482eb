"""The scheduler of pools in seeded houses, under a virtual clock. SWARM_POOL_SEEDS sets their number."""

import os
import random
from collections import Counter
from dataclasses import replace

import pytest

from sims.pool_invariants import check_scheduler
from sims.pools import Faults, House, Machine, PoolSimulation, Workload, chunks_of, time_alone
from swarm.pools.core import scheduler as core
from swarm.pools.core.account import Account
from swarm.pools.core.scheduler import Scheduler
from swarm.pools.core.state import Chunk, Wait
from tests.simulation import pool_cases

SEEDS = range(int(os.environ.get("SWARM_POOL_SEEDS", "1000")))


def drawn(seed):
    rng = random.Random(seed)
    nodes = [
        Machine(
            f"n{at}",
            rng.choice([0.05, 0.1, 0.2, 0.5, 1, 2.5]),
            rng.choice([1, 1, 4]),
            rng.choice("ab"),
            rng.choice([0.3, 2, 15]),
        )
        for at in range(rng.randint(0, 4))
    ]
    house = House(
        rng.choice([1, 1, 2, 4]), nodes, rng.choice([2.5e6, 5e6, 1e8]), rng.choice([0.01, 0.05, 0.3])
    )
    rounds, count, spread = rng.choice([1, 1, 3, 12]), rng.choice([3, 8, 40, 200]), rng.choice([0, 0.2, 0.8])
    call_s = rng.choice([1, 8, 15, 40]) * house.workers / rounds / count
    times = [[call_s * rng.uniform(1 - spread, 1 + spread) for _ in range(count)] for _ in range(rounds)]
    workload = Workload(
        times, rng.choice([0, 0, 10**5, 3 * 10**6]), rng.choice([0, 0, 1]), rng.random() < 0.6
    )
    alone_s = time_alone(workload, house.workers)
    outages = [
        (one.name, at := rng.uniform(0, alone_s), at + rng.choice([2, 10, 1e6]))
        for one in nodes
        if rng.random() < 0.2
    ]
    sleeps = [(rng.uniform(0, alone_s), 120.0)] * (rng.random() < 0.2)
    return rng, house, workload, Faults(outages, sleeps, seed=seed)


def all_calls(workload):
    return Counter((number, at) for number, calls in enumerate(workload.rounds) for at in range(len(calls)))


@pytest.mark.slow
def test_a_pool_is_never_slower_than_the_client_alone():
    slow, helped = {}, 0
    for seed, is_limited in [(one, False) for one in SEEDS] + [(one, True) for one in SEEDS[3::4]]:
        _, house, workload, faults = drawn(seed)
        outcome = PoolSimulation(house, workload, faults, house.workers * is_limited).run()
        assert Counter(one[:2] for one in outcome.effects) == outcome.delivered == all_calls(workload), seed
        alone_s = time_alone(workload, house.workers)
        chunks = chunks_of(workload, len(workload.rounds[0]), house.workers)
        chunk_s = max(sum(calls[one.start : one.stop]) for calls in workload.rounds for one in chunks)
        if outcome.seconds > 1.1 * alone_s + 0.3 + chunk_s * (len(faults.outages) + len(faults.sleeps)):
            slow[seed, is_limited] = outcome.seconds / alone_s
        helped += not is_limited and outcome.seconds < 0.8 * alone_s
    assert not slow
    assert helped > len(SEEDS) / 10


@pytest.mark.slow
def test_each_call_takes_effect_once_whatever_goes_wrong():
    for seed in SEEDS:
        rng, house, workload, faults = drawn(-1 - seed)
        count = len(workload.rounds[0])
        changing, raising = [frozenset(rng.sample(range(count), rng.choice([0, 1, 3]))) for _ in range(2)]
        workload = replace(
            workload, changing=changing if not workload.is_independent else frozenset(), raising=raising
        )
        faults = replace(faults, conflict_rate=rng.choice([0, 0.1, 0.9]), wrong_kind=rng.choice("bc"))
        limit = rng.choice([0, 0, 1, 2, 6])
        print(seed)
        outcome = PoolSimulation(house, workload, faults, limit, rng.random() < 0.4).run()
        places = {(number, at): place for number, at, place in outcome.effects}
        assert len(places) == len(outcome.effects)
        assert not {one.name for one in house.nodes if one.kind == faults.wrong_kind} & set(places.values())
        assert limit != 1 or list(places) == sorted(places)
        turns = {call: turn for turn, call in enumerate(places)}
        for number in range(len(workload.rounds)):
            for chunk in chunks_of(workload, count, house.workers):
                last = min(raising.intersection(chunk), default=chunk[-1])
                order = [turns[number, at] for at in chunk if at <= last]
                assert {outcome.delivered[number, at] for at in chunk} == {int(last not in raising)}
                assert not any(places.get((number, at)) for at in chunk if at > last or at in raising)
                if not workload.is_independent:
                    assert order == sorted(order)
                    first = min(workload.changing.intersection(chunk), default=last)
                    assert len({places[number, at] for at in range(first, last + 1)}) <= 1


@pytest.mark.parametrize("speeds", [[0.2] * 3, [2.5], [1] * 5], ids=["hobby", "family", "rack"])
@pytest.mark.parametrize("is_independent", [True, False])
def test_a_bag_of_calls_uses_the_house_and_the_gain_is_told(speeds, is_independent):
    house = House(1, [Machine(f"n{at}", speed) for at, speed in enumerate(speeds)])
    workload = Workload([[60 * (1 + sum(speeds)) / 600] * 600], is_independent=is_independent)
    outcome = PoolSimulation(house, workload, Faults()).run()
    assert 60 / outcome.seconds > 0.9
    assert outcome.account.gain(outcome.seconds) == pytest.approx(
        time_alone(workload, 1) / outcome.seconds, 0.05
    )


def test_boards_whose_workers_share_a_core_start_together_and_help():
    case = pool_cases.quarters(300, 0.13, 0)
    outcome = case._replace(workload=replace(case.workload, is_varying=True)).run()
    assert outcome.seconds < 0.72 * case.alone_s()
    assert sorted(name for name, at in outcome.first_at.items() if at < 12) == ["a", "b", "c"]


def test_long_tails_and_many_workers_lose_no_call():
    for case in map(pool_cases.drawn, range(3, 105, 5)):
        outcome = case.run()
        assert Counter(one[:2] for one in outcome.effects) == outcome.delivered == all_calls(case.workload)


def test_a_long_call_is_not_sent_again_and_again():
    case = pool_cases.drawn(1028)  # 16 workers, 20 calls known at a time, and two of ten times the mean
    assert case.run().seconds < 1.1 * case.alone_s()


def test_the_gain_allows_for_what_workers_do_besides_their_calls():
    account = Account(1)
    scheduler = Scheduler(account, 1, 0, False, False)
    scheduler.add("f", [Chunk(None, 1, True, False) for _ in range(2)], 0.0)
    scheduler.on_nodes([("n", "a", 1)], 0.0)
    scheduler.function("f").warm.add("n")
    scheduler.plan(0.0)
    (batch,), (piece,) = scheduler.backlog.batches.values(), scheduler.backlog.local
    scheduler.on_local_result(piece, 1, 2.0, 2.0, [], 8.0)  # it has imported for six seconds
    scheduler.on_reply(batch, [1], 2.0, 0, 8.0)
    scheduler.on_committed(batch, [[]], 8.0)
    assert account.gain(8.0) == pytest.approx(10 / 8)


def test_a_faster_node_replaces_the_workers_of_a_limited_pool():
    house = House(2, [Machine("fast", 2.5, 4), Machine("slow", 0.2, 4)])
    outcome = PoolSimulation(house, Workload([[0.26, 0.34, 0.3] * 200]), Faults(), limit=2).run()
    assert 36 < outcome.seconds < 45
    assert outcome.account.nodes == {"fast"}


def test_nodes_help_again_after_an_outage_and_a_sleep():
    faults = Faults([("n", 5, 15)], [(30, 120)])
    outcome = PoolSimulation(House(1, [Machine("n", 1)]), Workload([[0.1] * 1000]), faults).run()
    assert [one[2] for one in outcome.effects[-200:]].count("n") > 80


def test_only_a_long_run_pays_for_large_packages():
    for count, is_remote, is_granted in [(20, False, False), (200, False, True), (20, True, True)]:
        scheduler = Scheduler(Account(1), 1, 0, is_remote, True)
        scheduler.function("f").costs.local.add(1, 1.0)
        scheduler.add("f", [Chunk(None, count, True, True)], 0.0)
        assert scheduler.policy.can_afford_packages(0.1, 0.0)
        assert scheduler.policy.can_afford_packages(5.0, 0.0) == is_granted


class Shared:
    """One local worker with calls of 0.3 s, and a node that has a `batch` and does not answer."""

    def __init__(self):
        self.account, self.now = Account(1), 0.0
        self.core = Scheduler(self.account, 1, 0, False, False)
        self.chunks = [Chunk(None, 1, True, False) for _ in range(200)]
        for chunk in self.chunks:
            chunk.owner = id(chunk)
        self.core.add("f", self.chunks, 0.0)
        self.core.on_nodes([("n", "a", 1)], 0.0)
        self.core.function("f").warm.add("n")
        self.finish_local(1)
        self.core.plan(self.now)
        (self.batch,) = self.core.backlog.batches.values()
        self.away = self.batch.pieces[0].chunk

    def finish_local(self, count):
        for _ in range(count):
            self.now += 0.3
            self.core.on_local_result(next(iter(self.core.backlog.local)), 1, 0.3, 0.3, [], self.now)

    def overtime_s(self, chunk, timeout_s):
        self.core.on_timeout(wait := Wait({chunk.owner}, 1, timeout_s), self.now)
        return max(wait.until - self.now, 0)


@pytest.mark.parametrize(("earlier_s", "overtime_s"), [(3, 2.3), (0, 2)])
def test_a_timeout_takes_its_call_back_and_starts_again(earlier_s, overtime_s):
    pool = Shared()
    pool.core.backlog.round_at = pool.now - earlier_s
    assert pool.overtime_s(pool.chunks[50], 2) == 0
    assert pool.overtime_s(pool.away, 2) > 0
    pool.finish_local(1)
    assert pool.overtime_s(pool.away, 2) == pytest.approx(overtime_s)
    pool.finish_local(2)
    assert pool.away.frontier == 1


@pytest.mark.parametrize("is_doubled", [False, True])
def test_the_invariants_notice_a_lost_or_doubled_call(is_doubled):
    pool = Shared()
    check_scheduler(pool.core)
    pool.batch.pieces *= 2 * is_doubled
    with pytest.raises(AssertionError, match="I1"):
        check_scheduler(pool.core)


def test_polling_leaves_a_call_on_its_node():
    pool = Shared()
    assert pool.overtime_s(pool.away, 0.1) == 0
    pool.finish_local(3)
    assert pool.batch.pieces


@pytest.mark.parametrize("has_effects", [False, True])
def test_an_ordered_iterator_takes_its_next_call_back(has_effects):
    pool = Shared()
    pool.core.on_ordered("f", pool.now)
    if has_effects:
        pool.core.on_effects(pool.batch, pool.now)
    pool.finish_local(16)
    assert pool.away.frontier == has_effects


def test_a_doubted_batch_runs_here_is_compared_and_gets_no_credit():
    pool = Shared()
    pool.core.on_reply(pool.batch, [1], 0.3, 0, pool.now)
    pool.core.plan(pool.now)
    pool.core.on_doubted(pool.batch, None, pool.now)
    assert (core.COMPARE, pool.batch) not in pool.core.effects
    pool.finish_local(4)
    assert (core.COMPARE, pool.batch) in pool.core.effects
    pool.core.stop(pool.now)
    assert (pool.away.frontier, pool.account.remote_s, pool.account.nodes) == (1, 0, set())


def test_the_first_batches_of_very_slow_nodes_count():
    house = House(1, [Machine(f"n{at}", 1 / 30, 4) for at in range(3)])
    outcome = PoolSimulation(house, Workload([[1.0] * 70]), Faults()).run()
    assert len([place for _, _, place in outcome.effects if place]) >= 11
