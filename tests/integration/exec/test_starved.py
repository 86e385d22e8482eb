"""Executors that get no processor, or are stuck, with tasks given ahead: no kill, and no task runs twice."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
import trio

from swarm.exec.worker.config import ExecConfig
from tests.integration.exec.core_harness import CoreOnPool, core_on_pool
from tests.integration.exec.executor_harness import JOB, PATIENCE_S

COUNT = 600


def mark(folder: str, number: int) -> int:
    """A tiny task that leaves a trace of each of its runs."""
    with Path(f"{folder}/runs").open("a") as file:
        file.write(f"{number}\n")
    return number


def wait_for(folder: str, number: int) -> int:
    """Wait until task `number` has run."""
    while f"{number}\n" not in Path(f"{folder}/runs").read_text().splitlines(keepends=True):
        time.sleep(0.001)  # tasks know nothing of each other but a file
    return number


def leave(folder: str, number: int) -> None:
    """End the executor."""
    mark(folder, number)
    os._exit(3)


def stop(folder: str, number: int) -> int:
    """Stop the executor, with all its threads."""
    os.kill(os.getpid(), signal.SIGSTOP)
    return mark(folder, number)


def run_core(
    folder: Path, test: Callable[[CoreOnPool], Awaitable[None]], cpus: float = 1.0, stall_s: float = 0.05
) -> None:
    config = ExecConfig(pipeline_stall_s=stall_s)

    async def main() -> None:
        async with core_on_pool(folder, cpus, config) as h:
            await test(h)

    trio.run(main)


def runs(folder: Path) -> list[int]:
    return [int(line) for line in (folder / "runs").read_text().split()]


async def warm_up(h: CoreOnPool, folder: Path, executors: int = 1) -> None:
    """Run tasks 0 to 99, after which all executors have started and are idle."""
    h.assign([h.assignment(task, mark, str(folder), task) for task in range(100)])
    await h.wait(lambda: len(h.completions) == 100 and len(h.pids) == executors)


def test_executors_that_stand_still_lose_no_task_and_no_life(tmp_path: Path) -> None:
    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path, 2)
        for pid in h.pids.values():
            os.kill(pid, signal.SIGSTOP)
        h.assign_piece([h.assignment(task, mark, str(tmp_path), task) for task in range(100, COUNT)])
        await h.wait(lambda: h.core.statistics()["taken_back"] > 0)
        for pid in h.pids.values():
            os.kill(pid, signal.SIGCONT)
        await h.wait_ended(COUNT)
        assert sorted(runs(tmp_path)) == list(range(COUNT))
        assert [h.value(task) for task in range(COUNT)] == list(range(COUNT))
        counts = h.core.statistics()
        assert (counts["kills"], counts["spawns"]) == (0, 2)
        assert h.exits == []

    run_core(tmp_path, test, cpus=2.0)


@pytest.mark.parametrize("stopper", [100, 103, 140])
def test_an_executor_that_stands_still_keeps_only_the_task_it_runs(tmp_path: Path, stopper: int) -> None:
    """The results that it has not sent are read from its page, and the other runs what it has not begun."""

    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path, 2)
        functions = {task: stop if task == stopper else mark for task in range(100, COUNT)}
        h.assign_piece(
            [h.assignment(task, f, str(tmp_path), task, name="mark") for task, f in functions.items()]
        )
        await h.wait_ended(COUNT - 1)
        assert set(range(COUNT)) - set(h.completions) == {stopper}
        with trio.fail_after(PATIENCE_S):
            while stopper not in h.completions:  # it may not have stopped yet
                for pid in h.pids.values():
                    os.kill(pid, signal.SIGCONT)
                await trio.sleep(0.01)
        assert sorted(runs(tmp_path)) == list(range(COUNT))
        assert [h.value(task) for task in range(COUNT)] == list(range(COUNT))
        assert h.core.statistics()["kills"] == 0

    run_core(tmp_path, test, cpus=2.0)


def test_a_task_that_waits_for_one_behind_it(tmp_path: Path) -> None:
    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path, 2)
        waiter, after = h.assignment(100, wait_for, str(tmp_path), 101, name="mark"), range(101, 104)
        h.assign_piece([waiter, *[h.assignment(task, mark, str(tmp_path), task) for task in after]])
        await h.wait_ended(104)
        assert sorted(runs(tmp_path)) == [*range(100), *after]
        assert h.core.statistics()["kills"] == 0

    run_core(tmp_path, test, cpus=2.0)


def test_cancelled_tasks_given_ahead_do_not_run(tmp_path: Path) -> None:
    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path)
        os.kill(h.pids[0], signal.SIGSTOP)
        h.assign_piece([h.assignment(task, mark, str(tmp_path), task) for task in range(100, 110)])
        await h.wait(lambda: h.core.statistics()["sent_now"] == 10)
        h.core.cancel([(JOB, task, 1) for task in range(102, 110, 2)], time.monotonic())
        h.turn()
        os.kill(h.pids[0], signal.SIGCONT)
        await h.wait_ended(106)
        assert sorted(runs(tmp_path)) == [*range(100), 100, 101, 103, 105, 107, 109]
        assert h.core.statistics()["kills"] == 0

    run_core(tmp_path, test, stall_s=PATIENCE_S)


def test_a_death_is_blamed_on_the_one_task_that_was_begun(tmp_path: Path) -> None:
    async def test(h: CoreOnPool) -> None:
        await warm_up(h, tmp_path)
        bad = h.assignment(104, leave, str(tmp_path), 104, name="mark")
        others = [h.assignment(task, mark, str(tmp_path), task) for task in range(100, 110) if task != 104]
        h.assign_piece([*others[:4], bad, *others[4:]])
        await h.wait_ended(110)
        assert sorted(runs(tmp_path)) == list(range(110))
        failure = h.completions[104].failure
        assert failure is not None
        assert "exited with 3" in failure.message
        assert len([task for task in h.completions.values() if task.outputs is None]) == 1

    run_core(tmp_path, test)
