"""Hostile tasks: each ends with the true reason, its neighbour and the node go on, and nothing is left.

Everything here is small and bounded, also when a limit should fail to hold: tens of megabytes, of processes.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio

from swarm.core.effects import ExecutorTask
from swarm.exec.ipc.environment import Description
from swarm.exec.ipc.withdrawal import CLAIM
from swarm.exec.isolation import usage
from swarm.exec.isolation.limits import NONE, RESERVED, Limits
from swarm.exec.isolation.usage import PROC, process_tree
from swarm.exec.pool import cpu_throttle, watchdog
from swarm.serialization.folders.archives import packed_files
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_NODE, ERROR_TASK
from tests.integration.exec.executor_harness import PATIENCE_S, Harness, inline, run_with_pool, stored
from tests.integration.net.mesh_sockets import until
from tests.mesh_processes import HAS_PROC

pytestmark = pytest.mark.skipif(not HAS_PROC, reason="the watchdog reads /proc")

MEMORY = 30_000_000
DISK = 8_000_000
PROCESSES = 12
LIMITS = Limits(processes=PROCESSES)
LINGER_S = 60
"""For so long a task stays that nobody stops."""


def python(source: str) -> list[object]:
    """Return the command that runs this source, in another process than the executor."""
    return [sys.executable, "-c", source]


def add(a: int, b: int) -> int:
    return a + b


async def stopped(h: Harness, task: ExecutorTask, fault: int = ERROR_TASK) -> Failure:
    """Run a task for which its executor has to be killed; start that anew, and return the failure."""
    failure = await h.failure(task)
    await h.wait(lambda: 0 not in h.ready)
    h.pool.spawn_nowait(0)
    await h.wait(lambda: 0 in h.ready)
    assert failure.kind == fault, failure
    return failure


def stay(gate: str) -> None:
    """Run until there is a file."""
    while not Path(gate).exists():
        time.sleep(0.01)  # what is waited for is made by another process


async def watched(h: Harness, task: ExecutorTask, gate: Path) -> Any:
    """Return the value of a task that runs until there is a file: that is made when the watchdog looked."""
    looks = h.pool.statistics()["looks"]

    async def open_gate() -> None:
        # One look may have been under way, at the task before.
        await until(lambda: h.pool.statistics()["looks"] > looks + 1 or h.exits)
        gate.touch()  # noqa: ASYNC240 - one small file

    async with trio.open_nursery() as nursery:
        nursery.start_soon(open_gate)
        return await h.value(task)


def test_a_program_that_takes_four_times_its_memory(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        neighbour = h.program(["sh", "-c", "sleep 1; echo fine"])
        h.pool.run_nowait(1, [neighbour])
        greedy = python(f"import time; kept = b'x' * {4 * MEMORY}; time.sleep({LINGER_S})")
        failure = await stopped(h, h.program(greedy, memory_bytes=MEMORY))
        assert failure.message.startswith("the task used more than its memory of 30 MB (it had ")
        assert h.exits == [(0, failure.message, "")]
        await h.wait(lambda: neighbour.handle in h.results)
        assert isinstance(h.results[neighbour.handle], list)
        assert await h.value(h.call(add, 1, 2)) == 3

    run_with_pool(tmp_path, test, executors=2, limits=LIMITS)


def test_of_tasks_above_the_owners_share_one_goes_and_its_neighbour_stays(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        h.pool.bound_memory_nowait(3 * MEMORY)
        neighbour = h.program(["sh", "-c", "sleep 1; echo fine"])
        h.pool.run_nowait(1, [neighbour])
        greedy = python(f"import time; kept = b'x' * {4 * MEMORY}; time.sleep({LINGER_S})")
        failure = await stopped(h, h.program(greedy), ERROR_NODE)
        assert failure.message.startswith(
            "tasks used more than the 90 MB that the rules of this node's owner"
        )
        await h.wait(lambda: neighbour.handle in h.results)
        assert isinstance(h.results[neighbour.handle], list)

    run_with_pool(tmp_path, test, executors=2, limits=LIMITS)


def test_a_python_task_that_asks_for_far_too_much_memory_is_told_the_line(tmp_path: Path) -> None:
    def greedy() -> int:
        return len(bytes(RESERVED + 4 * MEMORY))  # zeros take no memory until somebody looks at them

    async def test(h: Harness) -> None:
        failure = await h.failure(h.call(greedy, memory_bytes=MEMORY))
        assert failure.message == "the task wanted more than its memory of 30 MB"
        assert "in greedy" in failure.traceback
        assert h.exits == []

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_what_is_reserved_and_not_used_does_not_count(tmp_path: Path) -> None:
    def crowd() -> int:
        everybody = threading.Event()
        threads = [threading.Thread(target=everybody.wait) for _ in range(200)]
        for thread in threads:
            thread.start()
        everybody.set()
        return len(threads)

    async def test(h: Harness) -> None:
        assert await h.value(h.call(crowd, memory_bytes=2 * MEMORY)) == 200

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_memory_of_an_earlier_task_does_not_count(tmp_path: Path) -> None:
    worker = f"kept = b'x' * {3 * MEMORY}; print('ready', flush=True); import time; time.sleep({LINGER_S})"

    def hoard() -> None:
        sys.kept = b"x" * (3 * MEMORY)  # type: ignore[attr-defined] # something that stays
        left = subprocess.Popen([sys.executable, "-c", worker], stdout=subprocess.PIPE)
        assert left.stdout is not None
        left.stdout.readline()

    async def test(h: Harness) -> None:
        await h.value(h.call(hoard))
        gate = tmp_path / "gate"
        assert await watched(h, h.call(stay, str(gate), memory_bytes=MEMORY), gate) is None
        assert h.exits == []

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_forks_without_end(tmp_path: Path) -> None:
    """They leave the group and the session, as daemons do; none is left."""
    source = f"""
import os, time
for _ in range({4 * PROCESSES}):
    if os.fork() == 0:
        os.setsid()
        time.sleep({LINGER_S})
        os._exit(0)
time.sleep({LINGER_S})
"""

    async def test(h: Harness) -> None:
        failure = await stopped(h, h.program(python(source)))
        assert failure.message == f"the task had more than {PROCESSES} processes, the limit of this node"
        assert process_tree(h.pool.server_pid()) == [h.pool.server_pid(), h.ready[0]]

    run_with_pool(tmp_path, test, limits=LIMITS)


def fill(size: int, count: int) -> None:
    """Write so many files, and stay."""
    for number in range(count):
        Path(f"part-{number}").write_bytes(bytes(size))
    time.sleep(LINGER_S)  # it is killed before


def test_fills_the_disk_with_many_files(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        failure = await stopped(h, h.call(fill, 1_000_000, 16, disk_bytes=DISK))
        assert failure.message.startswith("the task wrote more than its disk of 8 MB (it had ")
        program = python(
            f"import time\nfor i in range(16): open(str(i), 'wb').write(bytes(10**6))\ntime.sleep({LINGER_S})"
        )
        failure = await stopped(h, h.program(program, disk_bytes=DISK))
        assert failure.message.startswith("the task wrote more than its disk of 8 MB (it had ")

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_very_many_files_do_not_blind_the_watchdog(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    counts: list[Path] = []

    def count_slowly(folder: Path, _since: float) -> int:
        counts.append(folder)
        time.sleep(watchdog.INTERVAL_OWN_S)  # as long as some ten thousand files take
        return 0

    monkeypatch.setattr(usage, "folder_bytes", count_slowly)

    async def test(h: Harness) -> None:
        h.pool.run_nowait(0, [h.call(time.sleep, LINGER_S, memory_bytes=MEMORY)])
        await until(lambda: h.pool.statistics()["looks"] >= 4, PATIENCE_S)
        assert len(counts) < 4, "memory and processes are looked at between two counts"

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_fills_the_disk_with_one_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # The kernel's limit is tested. The file's blocks exceed it, so a watchdog that looked would kill too.
    monkeypatch.setattr(usage, "folder_bytes", lambda *_, **__: 0)

    async def test(h: Harness) -> None:
        failure = await h.failure(h.call(fill, 2 * DISK, 1, disk_bytes=DISK))
        wanted = "the task wrote a file of more than 8 MB, which is its limit"
        assert failure.message.startswith(wanted)
        failure = await h.failure(h.program(["head", "-c", str(2 * DISK), "/dev/zero"], disk_bytes=DISK))
        assert failure.message.startswith(wanted), failure
        await h.value(h.call(add, 1, 2))
        assert {place.name for place in h.scratch.rglob("*") if place.is_file()} <= {CLAIM}

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_what_its_environment_brings_is_not_the_tasks(tmp_path: Path) -> None:
    (tmp_path / "data").write_bytes(os.urandom(2 * DISK))
    archive = inline(packed_files([("data", tmp_path / "data")]))
    environment = Description({}, archive.digest, [], []).packed()

    gate = tmp_path / "gate"

    def look(gate: str) -> int:
        stay(gate)
        return Path("data").stat().st_size

    async def test(h: Harness) -> None:
        task = h.call(look, str(gate), inputs=[archive], disk_bytes=DISK, environment=environment)
        assert await watched(h, task, gate) == 2 * DISK

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_an_input_that_has_to_be_copied_and_is_larger_than_its_disk(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        given = stored(h.store, 9, bytes(2 * DISK))
        task = h.program(["true"], [given], disk_bytes=DISK, inputs={"copy": 0}, write=["copy"])
        failure = await h.failure(task)
        assert failure.kind == ERROR_TASK, "no other node could do it"
        assert failure.message.startswith("the task wrote a file of more than 8 MB, which is its limit")

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_a_result_larger_than_its_disk_is_the_tasks_fault(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        failure = await h.failure(h.call(bytes, 2 * DISK, disk_bytes=DISK))
        assert failure.kind == ERROR_TASK
        assert failure.message.startswith("the task wrote a file of more than 8 MB")
        assert list(h.store.iterdir()) == []

    run_with_pool(tmp_path, test, limits=LIMITS)


FLOOD = "import sys\nfor _ in range(1000): sys.stdout.write('x' * 1_000_000)"
FLOODED = "the task printed more than 250 MB, the limit of this node"


def flood_by_descriptor() -> None:
    for _ in range(1000):
        os.write(2, bytes(1_000_000))


FLOODS: dict[str, Callable[[Harness], ExecutorTask]] = {
    "function": lambda h: h.call(exec, FLOOD, {}),
    "descriptor": lambda h: h.call(flood_by_descriptor),
    "program": lambda h: h.program(["head", "-c", "1000000000", "/dev/zero"], stdout=None),
    "script": lambda h: h.script(FLOOD),
}
"""Each prints 1 GB, and would end well."""


def test_prints_a_gigabyte(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        for kind, make in FLOODS.items():
            failure = await stopped(h, make(h))
            assert failure.message.startswith("the task printed more than 2 MB, the limit of this node"), kind
            assert h.exits[-1][1] == failure.message
        assert await h.value(h.call(add, 1, 2), executor=1) == 3

    run_with_pool(tmp_path, test, executors=2, limits=Limits(output_bytes=2_000_000))


def test_each_task_may_print_anew_and_a_result_is_not_printed(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        for _ in range(3):
            await h.value(h.call(print, "x" * 60_000))
            await h.value(h.call(os.write, 1, bytes(60_000)))
        assert len(await h.value(h.program(["head", "-c", "1000000", "/dev/zero"]))) == 1_000_000
        assert h.exits == []

    run_with_pool(tmp_path, test, limits=Limits(output_bytes=100_000))


def test_opens_files_without_end(tmp_path: Path) -> None:
    def collect() -> int:
        return len([os.open("/dev/null", os.O_RDONLY) for _ in range(500)])

    async def test(h: Harness) -> None:
        failure = await stopped(h, h.call(collect))
        assert failure.message.startswith("the task opened more than 100 files, the limit of this node: ")
        await h.value(h.call(os.pipe))

    run_with_pool(tmp_path, test, limits=Limits(open_files=100))


def test_ignores_signals_and_closes_its_pipes(tmp_path: Path) -> None:
    def deaf() -> None:
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, signal.SIG_IGN)
        os.closerange(0, 3)
        Path(f"{tmp_path}/deaf").touch()
        time.sleep(LINGER_S)  # it is killed before

    def hang_up() -> None:
        os.closerange(0, 256)
        time.sleep(LINGER_S)  # it is killed before

    async def test(h: Harness) -> None:
        h.pool.run_nowait(0, [h.call(deaf)])
        await until((tmp_path / "deaf").exists, PATIENCE_S)
        h.pool.kill_nowait(0, "its task ran out of time")
        await h.wait(lambda: len(h.exits) == 1)
        assert h.exits[0][1] == "its task ran out of time"
        h.pool.spawn_nowait(0)
        h.pool.run_nowait(0, [h.call(hang_up)])
        await h.wait(lambda: len(h.exits) == 2)
        assert h.exits[1][1] == "killed, because it closed its connection to the node"

    run_with_pool(tmp_path, test, limits=LIMITS)


@pytest.mark.skipif(
    not hasattr(os, "sched_getaffinity") or len(os.sched_getaffinity(0)) < 2,
    reason="needs two cores, and a system that can keep a process to one",
)
def test_more_cores_than_asked_for(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        cpu_throttle, "CPU_TOLERANCE", -0.99
    )  # on a busy machine nobody gets more than a core

    source = f"""
import os, time
if os.fork() == 0:
    while os.getppid() > 1: pass
give_up = time.monotonic() + {LINGER_S}
while len(os.sched_getaffinity(0)) > 1 and time.monotonic() < give_up: pass
print(len(os.sched_getaffinity(0)))
"""

    async def test(h: Harness) -> None:
        assert await h.value(h.program(python(source))) == b"1\n"
        everything = len(os.sched_getaffinity(0))

        def free() -> bool:
            give_up = time.monotonic() + LINGER_S
            while len(os.sched_getaffinity(0)) < everything and time.monotonic() < give_up:
                time.sleep(0.01)  # the watchdog sets it, and tells nobody
            return len(os.sched_getaffinity(0)) == everything

        assert await h.value(h.call(free)), "the next task is not held to what this one did"

    run_with_pool(tmp_path, test, limits=LIMITS)


BURN = """
import os, subprocess, sys, time
began = time.monotonic()
burn = "import time\\nwhile time.process_time() < 1: pass"
subprocess.run([sys.executable, "-c", burn], start_new_session=True)
print(sum(os.times()[:4]) / (time.monotonic() - began))
"""


def test_a_part_of_a_core(tmp_path: Path) -> None:
    """A busy machine only makes the share smaller."""

    async def test(h: Harness) -> None:
        assert float(await h.value(h.program(python(BURN), cpus=0.25))) < 0.5
        assert await h.value(h.call(add, 1, 2)) == 3
        assert h.exits == []

    run_with_pool(tmp_path, test, limits=LIMITS)


def test_without_a_sandbox_nothing_is_limited(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        assert await h.value(h.call(lambda: len(bytes(4 * MEMORY)), memory_bytes=MEMORY)) == 4 * MEMORY
        await h.value(h.call(print, "x" * 1000))
        assert h.pool.statistics()["looks"] == 0

    run_with_pool(tmp_path, test, limits=Limits(sandbox=NONE, output_bytes=100))


def test_it_sleeps_while_nothing_runs(tmp_path: Path) -> None:
    async def test(h: Harness) -> None:
        while h.pool.statistics()["looks"] == 0:
            await h.value(h.call(time.sleep, 0.4))
        await until(lambda: h.pool._watchdog.is_asleep)  # a look may be under way
        before = h.pool.statistics()["looks"]
        await trio.sleep(0.6)  # time for two
        assert h.pool.statistics()["looks"] == before

    run_with_pool(tmp_path, test, limits=LIMITS)


# 200 rounds


def grow() -> int:
    return len([bytes(RESERVED) for _ in range(4)])


def crash() -> None:
    os.kill(os.getpid(), signal.SIGSEGV)


def shut() -> None:
    os.closerange(0, 64)
    raise ValueError("nothing is open any more")


def descriptors() -> int:
    return len(list((PROC / "self/fd").iterdir()))


@pytest.mark.soak
def test_nothing_is_left_after_two_hundred_rounds(tmp_path: Path) -> None:
    """Processes, descriptors and files of the node are as before."""
    fork = f"os.fork() or (os.setsid(), time.sleep({LINGER_S}))"
    forks = f"import os, time\nfor _ in range(40): {fork}\ntime.sleep({LINGER_S})"
    hoard = f"import time; kept = b'x' * {4 * MEMORY}; time.sleep({LINGER_S})"
    deaf = f"import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); {hoard}"
    large: list[object] = ["head", "-c", str(2 * DISK), "/dev/zero"]
    rounds: list[tuple[bool, str, Callable[[Harness], ExecutorTask]]] = [  # whether the executor ends; why
        (False, "wanted more than its memory of 30 MB", lambda h: h.call(grow, memory_bytes=MEMORY)),
        (True, "used more than its memory of 30 MB", lambda h: h.program(python(deaf), memory_bytes=MEMORY)),
        (True, f"had more than {PROCESSES} processes", lambda h: h.program(python(forks))),
        (True, "wrote more than its disk of 8 MB", lambda h: h.call(fill, 1_000_000, 16, disk_bytes=DISK)),
        (False, "wrote a file of more than 8 MB", lambda h: h.program(large, disk_bytes=DISK)),
        (True, "killed by SIGSEGV", lambda h: h.call(crash)),
        *[(True, FLOODED, make) for make in FLOODS.values()],
        (True, "nothing is open any more|closed its connection", lambda h: h.call(shut)),  # which is first
    ]

    async def test(h: Harness) -> None:
        before = 0
        for number in range(200):
            exits = len(h.exits)
            is_last, reason, make = rounds[number % len(rounds)]
            task = make(h)
            h.pool.run_nowait(0, [task])
            await h.wait(lambda: task.handle in h.results or len(h.exits) > exits)  # noqa: B023 - waited for here
            result = h.results.get(task.handle)
            h.output.clear()
            assert not isinstance(result, list), f"round {number} went well"
            assert result is None or result.kind == ERROR_TASK, result
            assert re.search(reason, h.exits[-1][1] if result is None else result.message), f"round {number}"
            if is_last:
                await h.wait(lambda: len(h.exits) > exits)  # noqa: B023 - as above
                h.pool.spawn_nowait(0)
                await h.wait(lambda: 0 in h.ready)
            assert await h.value(h.call(add, number, 1), executor=1) == number + 1
            if number == len(rounds):
                before = descriptors()
        assert process_tree(h.pool.server_pid()) == [h.pool.server_pid(), h.ready[1], h.ready[0]]
        await until(lambda: len(list(h.scratch.iterdir())) == 2)  # a thread removes that of the last round
        assert descriptors() <= before + 2
        assert {place.name for place in h.scratch.rglob("*") if place.is_file()} <= {CLAIM}

    run_with_pool(tmp_path, test, executors=2, limits=LIMITS)
