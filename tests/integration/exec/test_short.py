"""Tasks that are over before the watchdog looks are judged at their end, and none is blamed falsely."""

from __future__ import annotations

import mmap
import os
import sys
from pathlib import Path

import pytest

from swarm.wire.messages import ERROR_TASK
from tests.integration.exec.executor_harness import Harness, run_with_pool
from tests.mesh_processes import HAS_PROC

MEMORY = 30_000_000
DISK = 5_000_000


@pytest.fixture(autouse=True)
def _no_watchdog(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm.exec.pool.watchdog.Watchdog._is_needed", lambda _self: False)


def take(size: int) -> int:
    return len(b"x" * size)


@pytest.mark.skipif(not HAS_PROC, reason="memory is read from /proc")
@pytest.mark.parametrize("is_program", [False, True])
def test_four_times_its_memory_for_a_moment(tmp_path: Path, is_program: bool) -> None:
    async def test(h: Harness) -> None:
        dd: list[object] = ["dd", "if=/dev/zero", "of=/dev/null", f"bs={4 * MEMORY}", "count=1"]
        fair, greedy = [
            h.program(dd, memory_bytes=size) if is_program else h.call(take, 4 * MEMORY, memory_bytes=size)
            for size in (5 * MEMORY, MEMORY)
        ]
        await h.value(fair)  # its peak does not hide the next
        failure = await h.failure(greedy)
        assert failure.kind == ERROR_TASK
        assert failure.message.startswith("the task used more than its memory of 30 MB (it had ")

    run_with_pool(tmp_path, test)


@pytest.mark.slow
def test_neither_an_earlier_peak_nor_a_large_executor_is_the_tasks(tmp_path: Path) -> None:
    churn = f"for _ in range(12): __import__('mmap').mmap(-1, {MEMORY // 3}).write(bytes({MEMORY // 3}))"

    async def test(h: Harness) -> None:
        for first in (lambda: take(4 * MEMORY), lambda: vars(sys).update(kept=b"x" * (4 * MEMORY))):
            await h.value(h.call(first))
            await h.value(h.call(exec, churn, memory_bytes=MEMORY))
            await h.value(h.program([sys.executable, "-c", churn], memory_bytes=MEMORY))

    run_with_pool(tmp_path, test)


def test_mapped_files_are_not_the_tasks(tmp_path: Path) -> None:
    file = tmp_path / "large"
    file.write_bytes(bytes(4 * MEMORY))
    source = f"""
import mmap
with open({str(file)!r}, "rb") as file, mmap.mmap(file.fileno(), 0, prot={mmap.PROT_READ}) as mapped:
    mapped.find(b"x")
"""

    async def test(h: Harness) -> None:
        await h.value(h.call(exec, source, memory_bytes=MEMORY))
        await h.value(h.program([sys.executable, "-c", source], memory_bytes=MEMORY))

    run_with_pool(tmp_path, test)
    file.unlink()


def write(count: int, size: int) -> None:
    for number in range(count):
        Path(str(number)).write_bytes(os.urandom(size))


@pytest.mark.parametrize("is_program", [False, True])
def test_several_files_that_are_more_than_its_disk(tmp_path: Path, is_program: bool) -> None:
    async def test(h: Harness) -> None:
        await h.value(h.call(write, 1, DISK, disk_bytes=DISK))
        line = "for name in a b c d; do head -c 4000000 /dev/urandom > $name; done"
        outputs = {name: index for index, name in enumerate("abcd")}
        program = h.program([line], output_count=4, disk_bytes=DISK, shell=True, outputs=outputs)
        failure = await h.failure(program if is_program else h.call(write, 4, 4_000_000, disk_bytes=DISK))
        assert failure.kind == ERROR_TASK
        assert failure.message.startswith("the task wrote more than its disk of 5 MB (it had 16")
        assert list(h.store.iterdir()) == []

    run_with_pool(tmp_path, test)


def test_a_shell_whose_command_wrote_too_large_a_file(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        line = f"head -c {2 * DISK} /dev/zero; exit $?"
        failure = await h.failure(h.program([line], shell=True, disk_bytes=DISK))
        assert failure.message.startswith("the task wrote a file of more than 5 MB, which is its limit")
        failure = await h.failure(h.program(["exit 153"], shell=True))
        assert failure.message == "program 'exit 153' exited with 153", "it has no such limit"

    run_with_pool(tmp_path, test)
