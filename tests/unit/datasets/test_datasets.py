"""Datasets in this process and on an executor, against plain Python, with and without spilling."""

import collections
import concurrent.futures
import operator
import random
import threading
import tracemalloc

import pytest

import swarm
from swarm.datasets import Context, DatasetError, Values, current_task, spilling

pytestmark = [pytest.mark.slow, pytest.mark.gate]

first = operator.itemgetter(0)


def groups_of(pairs):
    groups = collections.defaultdict(list)
    for key, value in pairs:
        groups[key].append(value)
    return groups


def random_step(rng, dataset, plain):
    """Return one more step on a dataset of pairs of integers, and on its list; order is not compared."""
    count, modulus = rng.randint(1, 5), rng.choice([1, 7, 1000])
    match rng.randrange(11):
        case 0:
            return dataset.map(lambda p: (p[1] % modulus, p[0])), [(v % modulus, k) for k, v in plain]
        case 1:
            return dataset.filter(lambda p: p[1] % 3), [p for p in plain if p[1] % 3]
        case 2:
            return dataset.reduce_by_key(operator.add, count), [
                (k, sum(v)) for k, v in groups_of(plain).items()
            ]
        case 3:
            sizes = dataset.group_by_key(count).map(lambda p: (p[0], len(p[1]) + sum(p[1])))
            return sizes, [(k, len(v) + sum(v)) for k, v in groups_of(plain).items()]
        case 4:
            other = dataset.map(lambda p: (p[0] + 1, p[1]))
            left, right = groups_of(plain), groups_of((k + 1, v) for k, v in plain)
            both = dataset.cogroup([other], count).map(lambda p: (p[0], sum(p[1][0]) - len(p[1][1])))
            return both, [(k, sum(left[k]) - len(right[k])) for k in {*left, *right}]
        case 5:
            return dataset.context.union([dataset, dataset]), plain * 2
        case 6:
            return dataset.sort(first, rng.random() < 0.5, count), plain
        case 7:
            return rng.choice([dataset.coalesce, dataset.repartition, dataset.partition_by])(count), plain
        case 8:
            two = dataset.context.parallelize([1, 2], count)
            return dataset.cartesian(two).map(lambda p: (p[0][0], p[1])), [
                (k, n) for k, _ in plain for n in (1, 2)
            ]
        case 9:
            return dataset.flat_map(lambda p: [p] * (p[0] % 3)), [p for p in plain for _ in range(p[0] % 3)]
    return rng.choice([dataset.cache, dataset.checkpoint])(), plain


@pytest.mark.parametrize("seed", range(24))
def test_generated_pipelines_equal_plain_python(seed):
    rng = random.Random(seed)
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        context = Context(rng.choice([None, pool]), buffer_bytes=rng.choice([None, 20_000]))
        plain = [(rng.randrange(500), rng.randrange(100)) for _ in range(rng.choice([0, 3, 4000, 4000]))]
        dataset = context.parallelize(plain, rng.randint(1, 4))
        for _ in range(5):
            dataset, plain = random_step(rng, dataset, plain)
        found = dataset.collect()
        assert sorted(found) == sorted(plain)
        assert dataset.take(5) == found[:5]


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("count", [1, 4])
def test_sorting_is_stable_and_even_across_many_runs(reverse, count):
    rng = random.Random(1)
    pairs = [(rng.randrange(300), bytes(1000) + b"%d" % number) for number in range(6000)]
    ordered = Context(buffer_bytes=1).parallelize(pairs, 3).sort(first, reverse, count)
    parts = ordered.run(lambda _, records: list(records))
    assert [pair for part in parts for pair in part] == sorted(pairs, key=first, reverse=reverse)
    assert min(map(len, parts)) > 0.7 * len(pairs) / count


def test_values_keep_their_order_through_spills_and_equal_hashes():
    pairs = [(-1 - number % 3, number) for number in range(20_000)]  # -1 and -2 have the same built-in hash
    dataset = Context(buffer_bytes=100_000).parallelize(pairs, 3)
    grouped = dataset.group_by_key(1)
    assert grouped.map(lambda pair: type(pair[1])).collect() == [Values] * 3
    assert dict(grouped.collect()) == groups_of(pairs)
    lists = dataset.combine_by_key(lambda value: [value], lambda a, b: a.__iadd__([b]), operator.add, 1)
    assert dict(lists.collect()) == groups_of(pairs)


@pytest.mark.parametrize(
    "work",
    [
        lambda pairs: sum(1 for _ in spilling.sorted_records(pairs, first)),
        lambda pairs: sum(
            1 for _, (values,) in spilling.grouped([((0, v) for _, v in pairs)]) for _ in values
        ),
        lambda pairs: sum(len(values) for _, (values,) in spilling.grouped([pairs])),
        lambda pairs: sum(1 for _ in spilling.combined(pairs, bytes, max, max)),
    ],
    ids=["sort", "one key", "many keys", "combine"],
)
def test_twenty_megabytes_pass_through_a_small_buffer(work):
    def measure(_index, _records):
        tracemalloc.start()
        try:
            count = work((number * 7919 % 2000, number.to_bytes(10_000)) for number in range(2000))
            return count, tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    [(count, peak_bytes)] = Context(buffer_bytes=3_000_000).parallelize([], 1).run(measure)
    assert count == 2000
    assert peak_bytes < 6_000_000


def counting(context, records, count):
    calls = context.counter()
    return calls, context.parallelize(records, count).map(lambda record: (calls.add(1), record)[1])


def test_a_cache_serves_earlier_children_and_cannot_be_changed_by_them():
    calls, lists = counting(Context(), [[1], [2], [3]], 3)
    changed = lists.map(lambda items: items.pop())
    lists.cache()
    assert (changed.take(1), calls.value) == ([1], 1)
    assert (changed.collect(), lists.collect(), calls.value) == ([1, 2, 3], [[1], [2], [3]], 3)
    assert (lists.uncache().count(), calls.value) == (3, 6)


def test_shuffles_and_sorts_compute_their_input_once():
    context = Context()
    calls, pairs = counting(context, [(n % 3, n) for n in range(30)], 4)
    sums = pairs.reduce_by_key(operator.add, 2)
    assert (sums.count(), sums.group_by_key().count(), calls.value) == (3, 3, 30)
    assert [stage.name for stage in context.stages] == [
        "parallelize, map, reduce_by_key",
        "reduce_by_key, count",
        "reduce_by_key, group_by_key, count",
    ]
    assert (pairs.sort().count(), calls.value) == (30, 60)


def test_a_checkpoint_cuts_the_lineage():
    sums = Context().parallelize([(1, 2), (1, 3)], 2).reduce_by_key(operator.add, 1)
    assert sums.describe() == "(1) reduce_by_key [2]\n(1) reduce_by_key [1]\n+- (2) parallelize [0]"
    assert sums.checkpoint().describe() == "(1) reduce_by_key [2]"
    assert sums.collect() == [(1, 5)]


def test_split_makes_several_datasets_in_one_pass():
    calls, numbers = counting(Context(), range(6), 2)
    even, odd = numbers.split(2, lambda _, records: ((number % 2, [number]) for number in records))
    assert (even.collect(), odd.collect(), calls.value) == ([0, 2, 4], [1, 3, 5], 6)


def test_long_lineages_do_not_overflow_the_stack():
    dataset = Context().parallelize([0], 1)
    for _ in range(500):
        dataset = dataset.map(lambda number: number + 1)
    for _ in range(1100):
        dataset = dataset.repartition(1)
    assert dataset.collect() == [500]


def stop(*_):
    raise StopIteration


@pytest.mark.parametrize("step", ["map", "flat_map", "filter", "sort", "sort_partitions", "reduce_by_key"])
def test_stop_iteration_fails_the_task(step):
    with pytest.raises(RuntimeError, match="StopIteration"):
        getattr(Context().parallelize([(1, 1)] * 4, 2), step)(stop).collect()


def test_tasks_know_their_place_and_counters_their_limits():
    context = Context()
    counter, table = context.counter(), context.broadcast({1: "one"})
    dataset = context.parallelize([1, 1], 2)
    assert dataset.map(lambda key: (current_task().partition, table.value[key])).take(9) == [
        (0, "one"),
        (1, "one"),
    ]
    with pytest.raises(DatasetError, match="can only add to a counter"):
        dataset.map(lambda _: counter.value).collect()
    with pytest.raises(swarm.SwarmError, match="a task cannot use a dataset"):
        dataset.map(lambda _: dataset.count()).collect()
    context.close()
    with pytest.raises(DatasetError, match="is closed"):
        dataset.count()


def test_another_thread_cancels_an_action():
    release = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        context = Context(pool)
        pool.submit(release.wait)
        timer = threading.Timer(
            0.05, lambda: [context.cancel() for _ in iter(lambda: release.wait(0.05), True)]
        )
        timer.start()
        try:
            with pytest.raises(swarm.TaskCancelled):
                context.parallelize([1]).count()
        finally:
            release.set()
            timer.join()
        assert context.parallelize([1]).count() == 1


@pytest.mark.parametrize(
    ("misuse", "message"),
    [
        (lambda dataset: dataset.repartition(0), "from 1 to 9999, not 0"),
        (lambda dataset: dataset.group_by_key("2"), "not '2'"),
        (lambda dataset: dataset.run(len, [2]), "no partition 2 among 2"),
        (lambda dataset: dataset.zip_partitions([dataset.coalesce(1)], zip), r"\[2, 1\] partitions"),
        (lambda dataset: Context().union([dataset]), "no dataset of this context"),
        (lambda dataset: dataset.shuffle(2, lambda *_: [(2, [])]).count(), "no partition 2; use 0 to 1"),
    ],
)
def test_misuse_is_named(misuse, message):
    with pytest.raises(DatasetError, match=message):
        misuse(Context().parallelize([1, 2], 2))
