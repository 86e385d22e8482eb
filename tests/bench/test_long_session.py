"""A session stays level: no process and no store is much larger at its end than after its first fifth.

SWARM_BENCH_SCALE, 1 by default, scales the numbers of calls.
"""

import contextlib
import os
import time

import psutil
import pytest

import swarm

SCALE = float(os.environ.get("SWARM_BENCH_SCALE", "1"))
GROWTH_MAX_MB = 20
SETTLE_S = 5.0
"""Dropped futures are released within a second, and a checkpoint follows within a few more."""
BATCH = 10_000

pytestmark = [pytest.mark.bench, pytest.mark.timeout(3600)]


def same(value):
    return value


def step(count, _ballast):
    return count + 1


def small_tasks(mesh, count, held):
    batch = max(1, min(BATCH, count // 4))  # the first fifth has to reach the steady state
    for first in range(0, count, batch):
        values = range(first, min(first + batch, count))
        futures = [mesh.submit(same, value) for value in values]
        assert mesh.gather(futures) == list(values)
        held.append(futures[0])


def large_arguments(mesh, count, _held):
    for _ in range(count):
        assert mesh.submit(len, os.urandom(2_000_000)).result() == 2_000_000


def chain(mesh, count, held):
    before = held.pop() if held else mesh.submit(same, 0)
    last = before
    for number in range(count):
        last = mesh.submit(step, last, bytes(500))
        if number % 1000 == 0:
            last.result()
    assert last.result() == before.result() + count
    held.append(last)


def sizes_mb(mesh):
    """Return the memory of the client and of each node with its executors, and the size of each home."""
    time.sleep(SETTLE_S)
    sizes = {"client": psutil.Process().memory_info().rss}
    for number, (ready, home) in enumerate(
        zip(mesh.nodes_started.ready, mesh.nodes_started.homes, strict=True)
    ):
        daemon = psutil.Process(ready["pid"])
        sizes[f"daemon {number}"] = daemon.memory_info().rss
        sizes[f"executor {number}"] = max(
            [child.memory_info().rss for child in daemon.children(True)], default=0
        )
        sizes[f"home {number}"] = 0
        for path in home.root.rglob("*"):
            with contextlib.suppress(FileNotFoundError):
                sizes[f"home {number}"] += path.stat().st_size
    return {name: size / 1e6 for name, size in sizes.items()}


@pytest.mark.parametrize(
    ("work", "calls"), [(small_tasks, 1_000_000), (large_arguments, 5_000), (chain, 200_000)]
)
def test_a_session_stays_level(work, calls, capsys):
    fifth, held, began = int(calls * SCALE) // 5, [], time.monotonic()
    with swarm.local(nodes=2, cores=1) as mesh:
        work(mesh, fifth, held)
        early = sizes_mb(mesh)
        for _ in range(4):
            work(mesh, fifth, held)
        late = sizes_mb(mesh)
    with capsys.disabled():
        print(f"\n{work.__name__}: {5 * fifth} calls in {time.monotonic() - began - 2 * SETTLE_S:.0f} s")
        for name, size in late.items():
            print(f"  {name}: {early[name]:.0f} MB after a fifth, {size:.0f} MB at the end")
    assert {name: size for name, size in late.items() if size - early[name] > GROWTH_MAX_MB} == {}
