"""Memory, descriptors and temporary files that tasks leave count for the node, and fail no later task."""

from __future__ import annotations

import contextlib
import os
import sys
import tempfile
import time
from pathlib import Path

import pytest
import trio

from swarm.exec.isolation.limits import Limits
from swarm.exec.isolation.sandbox import TEMPORARY
from swarm.wire.messages import ERROR_NODE
from tests.integration.exec.core_harness import core_on_pool
from tests.integration.exec.executor_harness import PATIENCE_S, Harness, run_with_pool
from tests.integration.net.mesh_sockets import until
from tests.mesh_processes import HAS_PROC

MB = 1_000_000
SMALL = Limits(memory_bytes=150 * MB)
needs_proc = pytest.mark.skipif(not HAS_PROC, reason="memory is read from /proc")


def hoard(size: int, stay_s: float = 0.02) -> None:
    vars(sys).setdefault("kept", []).append(b"x" * size)
    time.sleep(stay_s)  # it is no tiny task


@needs_proc
@pytest.mark.parametrize("asked", [0, 100 * MB])
def test_inherited_memory_counts_for_the_node_and_is_not_the_tasks_fault(tmp_path: Path, asked: int) -> None:
    async def test(h: Harness) -> None:
        await h.value(h.call(hoard, 100 * MB))
        failure = await h.failure(h.call(hoard, 70 * MB, PATIENCE_S, memory_bytes=asked))
        assert failure.kind == ERROR_NODE, "so it is tried again, in a fresh executor"
        assert failure.message.startswith("earlier tasks had left ")

    run_with_pool(tmp_path, test, limits=SMALL)


@needs_proc
def test_an_idle_executor_gives_up_its_memory_for_a_task(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        await h.value(h.call(hoard, 100 * MB))
        h.pool.run_nowait(1, [h.call(hoard, 80 * MB, PATIENCE_S)])
        await h.wait(lambda: (0, 0) in h.left)
        assert h.exits == []

    run_with_pool(tmp_path, test, executors=2, limits=SMALL)


@needs_proc
def test_an_executor_that_keeps_more_than_the_node_gives_ends(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("swarm.exec.pool.watchdog.Watchdog._is_needed", lambda _self: False)

    async def test(h: Harness) -> None:
        tasks = [h.call(hoard, 80 * MB, memory_bytes=100 * MB) for _ in range(3)]
        h.pool.run_nowait(0, tasks)
        await h.wait(lambda: bool(h.exits) or len(h.results) == 3)
        assert h.recalled == [[tasks[2].handle]]
        assert [type(result) for result in h.results.values()] == [list, list]

    run_with_pool(tmp_path, test, limits=SMALL)


def leak(is_quiet: bool) -> None:
    with contextlib.suppress(*([OSError] if is_quiet else [])):
        while True:
            os.open(os.devnull, os.O_RDONLY)


def open_some() -> int:
    return len([os.pipe() for _ in range(10)])


@pytest.mark.parametrize("is_quiet", [False, True])
def test_leaked_descriptors_fail_no_later_task(tmp_path: Path, is_quiet: bool) -> None:
    async def main() -> None:
        async with core_on_pool(tmp_path) as h:
            h.assign([h.assignment(0, leak, is_quiet), *[h.assignment(task, open_some) for task in (1, 2)]])
            await h.wait_ended(3)
            assert (h.completions[0].failure is None) == is_quiet
            assert [h.value(1), h.value(2)] == [10, 10]
            assert len(h.exits) == 1

    trio.run(main)


def litter(size: int) -> None:
    # The folder is named because paths of tests may be too long for it to be the default.
    with tempfile.NamedTemporaryFile(dir=Path.cwd().parent / TEMPORARY, delete=False) as file:
        file.write(os.urandom(size))


def test_temporary_files_do_not_add_up(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        for _ in range(2):
            await h.value(h.call(litter, 4 * MB, disk_bytes=5 * MB))
        await until(lambda: not list(h.scratch.iterdir()), PATIENCE_S)

    run_with_pool(tmp_path, test)


def test_an_idle_executor_with_temporary_files_asks_for_its_end(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        await h.value(h.call(lambda: vars(sys.modules["swarm.exec.runtime.runner"]).update(LEFT_S=0.01)))
        await h.value(h.call(litter, MB))
        await h.wait(lambda: (0, 0) in h.left)

    run_with_pool(tmp_path, test)
