"""Limits held by the kernel alone: the watchdog looks away, and control groups (version 2) do its work.

The tests need a group that is theirs to divide. Who logs in by systemd gets one with::

    systemd-run --user --pipe --wait --same-dir --property=Delegate=yes \
        python -m pytest tests/integration/exec/test_groups.py
"""

from __future__ import annotations

import sys
import time
from pathlib import Path

import pytest
import trio

from swarm.exec.isolation.limits import Limits
from swarm.exec.pool import watchdog
from swarm.exec.pool.cgroups import ExecutorGroups, find_groups
from swarm.exec.pool.cpu_throttle import CoreShare
from swarm.wire.messages import ERROR_TASK
from tests.integration.exec.executor_harness import Harness, run_with_pool

MEMORY = 40_000_000
PROCESSES = 12
LIMITS = Limits(processes=PROCESSES)
ROUNDS = 50
LINGER_S = 300


@pytest.fixture(autouse=True)
def groups(monkeypatch: pytest.MonkeyPatch) -> ExecutorGroups:
    """Give the groups that the pool of the test will use; there is no other guard."""
    found = find_groups()
    if found is None:
        pytest.skip("no control group here is ours to divide: see the top of this file")
    monkeypatch.setattr(watchdog, "judge", lambda _uses, _limits, _rest: {})
    monkeypatch.setattr(CoreShare, "look", lambda _share, _executor, _pids: None)
    return found


def python(source: str) -> list[object]:
    """Return the command that runs this source, in another process than the executor."""
    return [sys.executable, "-c", source]


def add(a: int, b: int) -> int:
    return a + b


def test_the_kernel_kills_who_takes_too_much_memory(tmp_path: Path) -> None:
    greedy = f"import time; kept = b'x' * {4 * MEMORY}; time.sleep({LINGER_S})"

    async def test(h: Harness) -> None:
        neighbour = h.program(["sleep", "2"])
        h.pool.run_nowait(1, [neighbour])
        failure = await h.failure(h.program(python(greedy), memory_bytes=MEMORY))
        assert (failure.kind, failure.message) == (ERROR_TASK, "the task used more than its memory of 40 MB")
        await h.wait(lambda: neighbour.handle in h.results)
        assert isinstance(h.results[neighbour.handle], list)
        assert [executor for executor, _, _ in h.exits] == [0]

    run_with_pool(tmp_path, test, executors=2, limits=LIMITS)


def test_the_kernel_refuses_forks_without_end(tmp_path: Path) -> None:
    source = f"""
import os, time
for count in range({10 * PROCESSES}):
    try:
        if os.fork() == 0:
            time.sleep({LINGER_S})
            os._exit(0)
    except BlockingIOError:
        break
print(count)
"""

    async def test(h: Harness) -> None:
        count = int(await h.value(h.program(python(source))))
        assert PROCESSES < count < 4 * PROCESSES
        assert await h.value(h.call(add, 1, 2)) == 3

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_the_kernel_shares_cores(tmp_path: Path) -> None:
    source = """
import os, time
start, before = time.monotonic(), sum(os.times()[:4])  # the interpreter's own start is not part of it
child = os.fork()
while time.monotonic() < start + 4: pass
if child == 0: os._exit(0)
os.wait()
print((sum(os.times()[:4]) - before) / (time.monotonic() - start))
"""

    async def test(h: Harness) -> None:
        used = float(await h.value(h.program(python(source), cpus=0.5)))
        assert used < 0.7, "two processes would have two cores"

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_no_group_is_left_of_fifty_executors(tmp_path: Path, groups: ExecutorGroups) -> None:
    async def test(h: Harness) -> None:
        for count in range(1, ROUNDS + 1):
            h.pool.kill_nowait(0, "enough")
            await h.wait(lambda: len(h.exits) == count)  # noqa: B023 - waited for here
            h.pool.spawn_nowait(0)
            await h.wait(lambda: 0 in h.ready)
        give_up = time.monotonic() + LINGER_S
        while len(places := [place for place in groups.base.iterdir() if place.is_dir()]) > 1:
            assert time.monotonic() < give_up, places
            await trio.sleep(0.1)  # threads remove them, and tell nobody

    run_with_pool(tmp_path, test, limits=LIMITS)
    assert not groups.base.exists()
