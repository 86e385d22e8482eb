"""Async functions, generators and progress in real executors."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import trio
import trio.lowlevel

import swarm
from swarm.serialization.serialize import load_value
from swarm.wire.live import ItemReader, progress_untrusted
from swarm.wire.messages import ERROR_RESULT
from tests.integration.exec.executor_harness import Harness, pickled_error, run_with_pool


async def slowly(value: int) -> int:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(trio.sleep, 0)
    return 2 * value


async def breaking() -> None:
    await trio.lowlevel.checkpoint()
    raise ValueError("in the middle")


async def async_items() -> AsyncIterator[int]:
    for number in range(3):
        await trio.lowlevel.checkpoint()
        yield number


def test_async_functions_run_under_trio(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        assert await h.value(h.call(slowly, 21)) == 42
        assert await h.value(h.call(async_items)) == [0, 1, 2]
        failure = await h.failure(h.call(breaking))
        assert isinstance(pickled_error(failure), ValueError)
        assert "in breaking" in failure.traceback
        assert "trio" not in failure.traceback.replace("await trio", ""), "only the user's own frames"

    run_with_pool(tmp_path, test)


def items_of(h: Harness, handle: int) -> list[Any]:
    """Return the items that a task has told."""
    reader, found = ItemReader(), []
    for stream, data in h.news.get(handle, []):
        if stream == 4:
            found += [load_value(*item) for item in reader.take(1, data)]
    return found


def test_items_are_told_while_the_generator_goes_on(tmp_path: Path) -> None:
    gate = tmp_path / "gate"

    def gated() -> Iterator[Any]:
        import time

        shared = [0]
        yield shared
        while not gate.exists():
            time.sleep(0.005)  # what is waited for is made by another process
        shared[0] = 1
        yield shared
        yield b"x" * 200_000

    async def test(h: Harness) -> None:
        task = h.call(gated)
        h.pool.run_nowait(0, [task])
        await h.wait(lambda: len(items_of(h, task.handle)) == 1)
        assert items_of(h, task.handle) == [[0]]
        gate.touch()
        await h.wait(lambda: task.handle in h.results)
        assert items_of(h, task.handle) == [[0], [1], b"x" * 200_000]
        assert await h.value(h.call(gated)) == [[0], [1], b"x" * 200_000], (
            "items as they were when they were made"
        )
        parts = await h.outputs(h.call(gated, output_count=3))
        assert len(parts) == 3, "a generator for several outputs gives one to each"

    run_with_pool(tmp_path, test)


def test_many_items_leave_together(tmp_path: Path) -> None:
    def count() -> Iterator[int]:
        yield from range(5000)

    async def test(h: Harness) -> None:
        task = h.call(count)
        assert await h.value(task) == list(range(5000)) == items_of(h, task.handle)
        assert len(h.news[task.handle]) < 1000

    run_with_pool(tmp_path, test)


def test_items_that_cannot_travel(tmp_path: Path) -> None:
    def locks() -> Iterator[Any]:
        import threading

        yield 1
        yield threading.Lock()

    async def nursing() -> AsyncIterator[Any]:
        async with trio.open_nursery():
            for item in locks():
                yield item

    async def test(h: Harness) -> None:
        failure = await h.failure(h.call(locks))
        assert "item 1 of 'locks'" in failure.message
        assert "item 1 of 'nursing'" in (await h.failure(h.call(nursing))).message

    run_with_pool(tmp_path, test)


def test_progress_leaves_a_few_times_a_second(tmp_path: Path) -> None:
    def busy() -> None:
        for number in range(20_000):
            swarm.progress(number / 20_000, f"step {number}")
        swarm.progress(1, "done")

    async def test(h: Harness) -> None:
        task = h.call(busy)
        await h.outputs(task)
        told = [progress_untrusted(data) for stream, data in h.news[task.handle] if stream == 3]
        assert told[0] == (0.0, "step 0")
        assert told[-1] == (1.0, "done")
        assert len(told) <= 4 + 4 * h.durations[task.handle]

    run_with_pool(tmp_path, test)


def test_files_and_directories_as_results(tmp_path: Path) -> None:
    def make(size: int) -> Any:
        Path("large").write_bytes(b"x" * size)
        Path("tree/in").mkdir(parents=True)
        Path("tree/in/file").write_text("1")
        return swarm.stage("large"), swarm.stage("tree"), 3

    async def test(h: Harness) -> None:
        task = h.call(make, 100_000, output_count=3)
        outputs = await h.outputs(task)
        data = [h.bytes_of(task, index, output) for index, output in enumerate(outputs)]
        assert data[0] == b"x" * 100_000
        assert load_value(data[1], outputs[1].encoding) == {"in/file": b"1"}
        assert h.left_behind() == []
        assert "nothing is at" in (await h.failure(h.call(lambda: swarm.stage("missing")))).message
        failure = await h.failure(h.call(lambda: swarm.stage("/etc/hostname")))
        assert "is not in the task's current directory" in failure.message

    run_with_pool(tmp_path, test)


def test_a_staged_file_inside_another_result_is_refused(tmp_path: Path) -> None:
    def make() -> Any:
        Path("out").write_bytes(b"x")
        return {"f": swarm.stage("out"), "g": 2}

    def staged(name: str) -> Any:
        Path(name).write_text(name)
        return swarm.stage(name)

    async def one_by_one() -> AsyncIterator[Any]:
        for name in ("a", "b"):
            await trio.lowlevel.checkpoint()
            yield staged(name)

    async def test(h: Harness) -> None:
        failure = await h.failure(h.call(make))
        assert failure.kind == ERROR_RESULT
        assert "because of its item ['f']" in failure.message
        assert "return it by itself, or give the task outputs=[" in failure.message
        assert "item 0 of 'one_by_one'" in (await h.failure(h.call(one_by_one))).message
        outputs = await h.outputs(h.call(one_by_one, output_count=2))
        assert [output.data for output in outputs] == [b"a", b"b"], "here each is a result by itself"

    run_with_pool(tmp_path, test)


def test_progress_outside_of_a_task_is_harmless() -> None:
    swarm.progress(0.5, "nobody hears this")
