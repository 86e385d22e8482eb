"""Figures of the executor path: tiny tasks in batches and one by one; memory and priority."""

from __future__ import annotations

import math
import os
import sys
import time
from pathlib import Path
from statistics import median

import pytest

from swarm.serialization.serialize import load_value
from tests.integration.exec.executor_harness import Harness, run_with_pool

ROUNDS = 10
COUNT = 1000
BATCH = 200


def add(a: int, b: int) -> int:
    return a + b


@pytest.mark.slow
def test_ten_thousand_tiny_tasks_in_batches(tmp_path: Path, time_limit) -> None:
    async def test(h: Harness) -> None:
        best_us = math.inf  # other tests may keep the processor for a while
        for _ in range(ROUNDS):
            tasks = [h.call(add, i, 1) for i in range(COUNT)]
            start = time.perf_counter()
            for first in range(0, COUNT, BATCH):
                h.pool.run_nowait(first // BATCH % 2, tasks[first : first + BATCH])
            await h.wait(lambda: tasks[-1].handle in h.results and len(h.results) % COUNT == 0)  # noqa: B023 - waited for here
            best_us = min(best_us, (time.perf_counter() - start) / COUNT * 1e6)
            for i, task in enumerate(tasks):
                outputs = h.results[task.handle]
                assert isinstance(outputs, list)
                assert outputs[0].data is not None
                assert load_value(outputs[0].data, outputs[0].encoding) == i + 1
        print(f"batches of {BATCH} on two executors: {best_us:.1f} us per task")
        assert best_us < time_limit(500)

    run_with_pool(tmp_path, test, executors=2)


def test_one_by_one_round_trip(tmp_path: Path, time_limit) -> None:
    async def test(h: Harness) -> None:
        tasks = [h.call(add, i, 1) for i in range(1000)]
        await h.value(h.call(add, 1, 1))
        took_us: list[float] = []
        for task in tasks:
            start = time.perf_counter()
            await h.run(task)
            took_us.append((time.perf_counter() - start) * 1e6)
        print(f"one by one: {median(took_us):.0f} us per round trip, at best {min(took_us):.0f} us")
        assert min(took_us) < time_limit(5000), "each waits for something that other tests have no part in"

    run_with_pool(tmp_path, test)


def pss_bytes(pid: int, field: str = "Pss:") -> int:
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith(field):
            return int(line.split()[1]) * 1024
    raise AssertionError(field)


@pytest.mark.skipif(not Path("/proc/self/smaps_rollup").exists(), reason="no /proc/PID/smaps_rollup")
@pytest.mark.parametrize(
    "field",
    # The proportional size depends on which other processes of the machine share Python's libraries.
    ["Private_Dirty:", pytest.param("Pss:", marks=pytest.mark.bench)],
)
def test_memory(tmp_path: Path, field: str) -> None:
    async def test(h: Harness) -> None:
        for executor in range(4):
            h.pool.spawn_nowait(executor)
        await h.wait(lambda: len(h.ready) == 4)
        for executor in range(4):
            await h.value(h.call(lambda: len("abc"), output_count=1), executor)
        print(f"fork server of four: {pss_bytes(h.pool.server_pid()) / 1e6:.1f} MB PSS")
        for executor, pid in sorted(h.ready.items()):
            private = pss_bytes(pid, "Private_Dirty:")
            print(f"executor {executor}: {pss_bytes(pid) / 1e6:.1f} MB PSS, {private / 1e6:.1f} MB its own")
            assert pss_bytes(pid, field) < 8e6
        modules = await h.value(h.call(lambda: sorted(__import__("sys").modules)))
        heavy = {"trio", "networkx", "asyncio", "multiprocessing", "numpy", "cryptography"}
        assert heavy.isdisjoint(modules)

    run_with_pool(tmp_path, test, executors=0)


@pytest.mark.skipif(sys.platform != "linux", reason="asks Linux")
def test_priority(tmp_path: Path) -> None:
    def measures() -> tuple[int, int, int, str, int]:
        return (
            os.getpriority(os.PRIO_PROCESS, 0),
            os.sched_getscheduler(0),
            os.getpgid(0) - os.getpid(),
            Path("/proc/self/oom_score_adj").read_text().strip(),
            os.nice(0),
        )

    async def test(h: Harness) -> None:
        assert await h.value(h.call(measures)) == (19, os.SCHED_IDLE, 0, "800", 19)
        assert await h.value(h.program(["sh", "-c", "nice"])) == b"19\n"

    run_with_pool(tmp_path, test, priority="idle")
