"""Values of 100 kB as results and as arguments, beside a process pool with as many workers.

`SWARM_BENCH_VALUES` sets how many there are each way.
"""

from __future__ import annotations

import os
import statistics
import time
from concurrent.futures import ProcessPoolExecutor

import pytest

import swarm

COUNT = int(os.environ.get("SWARM_BENCH_VALUES", "1000"))
ROUNDS = 3
RATIO_MAX = 4.0

pytestmark = pytest.mark.bench


def make(number):
    return number.to_bytes(4) * 25_000


@pytest.mark.timeout(900)
def test_medium_values_cost_a_few_times_what_they_cost_a_pool(capsys):
    seconds = {}
    with ProcessPoolExecutor(2) as pool:
        list(pool.map(make, range(4)))  # forks before the mesh has threads
        with swarm.local(nodes=1, cores=2) as mesh:
            mesh.gather(mesh.map(make, range(4)))
            engines = {
                "pool": lambda *call: list(pool.map(*call)),
                "swarm": lambda *call: mesh.gather(mesh.map(*call)),
            }
            for first in range(
                0, ROUNDS * COUNT, COUNT
            ):  # an argument that was sent before is not sent again
                numbers = range(first, first + COUNT)
                values = [make(number) for number in numbers]
                ways = {"results": (make, numbers, values), "arguments": (len, values, [100_000] * COUNT)}
                for way, (function, items, expected) in ways.items():
                    for engine, run in engines.items():
                        start = time.perf_counter()
                        found = run(function, items)
                        seconds.setdefault(way, {}).setdefault(engine, []).append(time.perf_counter() - start)
                        assert found == expected
    ratios = {}
    with capsys.disabled():
        print(f"\n{COUNT} values of 100 kB; medians of {ROUNDS} interleaved rounds")
        for way, times in seconds.items():
            ours, theirs = statistics.median(times["swarm"]), statistics.median(times["pool"])
            ratios[way] = ours / theirs
            print(f"{way:<10} swarm {ours:.2f} s, pool {theirs:.2f} s, {ratios[way]:.1f} times")
    assert max(ratios.values()) <= RATIO_MAX
