"""dask collections on a mesh beside dask.distributed in the same run, each with two workers of one thread.

Each engine shuffles by its own default: "tasks" on the mesh, "p2p" on dask.distributed. The rounds are
interleaved, and only ratios are asserted. SWARM_BENCH_SCALE multiplies the number of partitions.
dask is imported late, for the reason given in tests/e2e/compat/test_in_own_process.py.
"""

from __future__ import annotations

import os
import statistics
import time

import pytest

import swarm
from swarm.version import is_compiled

SCALE = float(os.environ.get("SWARM_BENCH_SCALE", "1"))
WORKERS = 2
ROUNDS = int(os.environ.get("SWARM_BENCH_ROUNDS", "3"))

pytestmark = pytest.mark.bench


def array_reduction(chunks, side):
    import dask.array as da

    values = da.random.default_rng(0).random((chunks * side, side), chunks=side)
    return (values - 0.5).std()


def group_by(partitions, rows):
    import dask.dataframe as dd
    import numpy as np
    import pandas as pd

    def partition(number):
        random = np.random.default_rng(number)
        return pd.DataFrame({"key": random.integers(0, 1000, rows), "value": random.random(rows)})

    frame = dd.from_map(partition, range(partitions), meta=partition(0).iloc[:0])
    return frame.groupby("key").value.median().sum()  # a median needs all rows of a key in one place


def word_count(partitions, lines):
    import dask.bag as db

    def text(number):
        return [" ".join(f"w{(number + line * word) % 997}" for word in range(10)) for line in range(lines)]

    words = db.range(partitions, npartitions=partitions).map(text).flatten().map(str.split).flatten()
    return words.frequencies().map(lambda pair: pair[1] ** 2).sum()


SHAPES = {
    "array reduction, fine": (array_reduction, 500, 100),
    "array reduction, coarse": (array_reduction, 24, 2000),
    "group-by, fine": (group_by, 48, 2000),
    "group-by, coarse": (group_by, 8, 500_000),
    "word count, fine": (word_count, 400, 20),
    "word count, coarse": (word_count, 12, 20_000),
}


def _seconds(engines, build, partitions, size):
    """Return the seconds of each engine for one computation, whose results agree."""
    import dask

    seconds, results = {}, []
    for name, (scheduler, shuffle) in engines.items():
        with dask.config.set({"dataframe.shuffle.method": shuffle}):
            collection = build(partitions, size)
            start = time.perf_counter()
            results.append(collection.compute(scheduler=scheduler))
            seconds[name] = time.perf_counter() - start
    assert results[0] == pytest.approx(results[1])
    return seconds


@pytest.fixture(scope="module")
def engines():
    from swarm.compat.dask import get

    distributed = pytest.importorskip("distributed")
    cluster = distributed.LocalCluster(n_workers=WORKERS, threads_per_worker=1, dashboard_address=None)
    with cluster, distributed.Client(cluster) as client, swarm.local(nodes=WORKERS, cores=1):
        yield {"swarm": (get, "tasks"), "dask.distributed": (client, "p2p")}


@pytest.mark.timeout(900)
@pytest.mark.parametrize("shape", SHAPES)
def test_a_mesh_is_no_slower_than_dask_distributed(engines, shape, capsys):
    build, partitions, size = SHAPES[shape]
    _seconds(engines, build, 8, 10)  # the workers import the libraries
    rounds = [_seconds(engines, build, max(2, round(partitions * SCALE)), size) for _ in range(ROUNDS)]
    ours, theirs = [statistics.median(one[name] for one in rounds) for name in engines]
    with capsys.disabled():
        print(f"\n{shape:<26}swarm {ours:6.2f} s   dask.distributed {theirs:6.2f} s   {theirs / ours:.2f} x")
    if is_compiled():
        assert ours <= theirs


@pytest.mark.timeout(900)
def test_a_loop_over_persisted_partitions_is_no_slower(engines, capsys):
    import dask.array as da

    size = max(2, round(6 * SCALE)) * 1_000_000
    values = da.random.default_rng(0).random(size, chunks=1_000_000)
    kept = {name: values.persist(scheduler=scheduler) for name, (scheduler, _) in engines.items()}
    seconds = {name: [] for name in engines}
    for step in range(10 * ROUNDS):
        for name, (scheduler, _) in engines.items():
            start = time.perf_counter()
            mean = (kept[name][::1000] + step).mean().compute(scheduler=scheduler)
            seconds[name].append(time.perf_counter() - start)
            assert mean == pytest.approx(step + 0.5, abs=0.05)
    ours, theirs = map(statistics.median, seconds.values())
    with capsys.disabled():
        print(f"\npersisted, one round      swarm {ours:6.3f} s   dask.distributed {theirs:6.3f} s")
    if is_compiled():
        assert ours <= theirs
