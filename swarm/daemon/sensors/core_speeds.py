"""How fast the cores of this machine are, measured.

`speed` is a short benchmark of the interpreter, 1.0 on a desktop core of about 2020, so that a Pi is 0.1 to
0.4; what tasks really take replaces it soon.

Phones, many boards and some laptops have fast and slow cores. The system tells which those are; one of each
kind is measured. Tasks take the fast ones first: the kernel moves there whatever computes for long, and the
leader counts on it (`Worker.next_speed`).
"""

from __future__ import annotations

import contextlib
import functools
import math
import os
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from swarm.daemon.sensors.host import first_line

SLOW_BELOW: Final = 0.75
"""Share of the fastest core's speed below which one is slow."""
REFERENCE_LOOPS_PER_S: Final = 20_000_000.0

_MACHINE: Final = Path("/sys/devices/system/cpu")
_SAID: Final = ("cpu_capacity", "cpufreq/cpuinfo_max_freq")
_LOOPS: Final = 20_000


class CoreSpeeds(NamedTuple):
    """How fast the cores are that tasks may use.

    Attributes:
        mean: of all of them, 1.0 for the reference.
        slow_cores: how many are slow; 0 where all are alike.
        slow_share: their speed as a share of the mean.
    """

    mean: float
    slow_cores: int
    slow_share: float

    def facts(self) -> dict[str, object]:
        """Return what the node tells others."""
        slow = {"slow_cores": self.slow_cores, "slow_share": self.slow_share} if self.slow_cores else {}
        return {"speed": self.mean, **slow}


def measure_core() -> float:
    """Return how fast this interpreter runs here, 1.0 for the reference; takes about 5 ms there.

    The best of five short runs, so that a neighbour's burst does not count.
    """
    best_s = min([_loop_s() for _ in range(5)])
    return _LOOPS / best_s / REFERENCE_LOOPS_PER_S


def measure_cores(
    cores: float, measure: Callable[[], float] = measure_core, machine: Path = _MACHINE
) -> CoreSpeeds:
    """Return the speeds of this machine's cores.

    Args:
        cores: how many tasks may use.
        measure: returns the speed of the core on which it runs.
        machine: folder in which the system describes the cores.
    """
    speeds = sorted(_speeds(measure, machine), reverse=True)[: max(math.ceil(cores), 1)]
    mean = sum(speeds) / len(speeds)
    slow = [speed for speed in speeds if speed < SLOW_BELOW * speeds[0]]
    share = sum(slow) / len(slow) / mean if slow else 1.0
    return CoreSpeeds(round(mean, 3), len(slow), round(share, 3))


@functools.cache  # nodes that are forks of one process share its measurement
def _speeds(measure: Callable[[], float], machine: Path) -> list[float]:
    """Return the speed of each core that this process may use; a single one where they are alike."""
    if not hasattr(os, "sched_setaffinity"):
        return [measure()]
    said = {core: _said_speed(machine / f"cpu{core}") for core in sorted(os.sched_getaffinity(0))}
    least = SLOW_BELOW * max(said.values())
    slow = [core for core in said if said[core] < least]
    if not slow:
        return [measure()]
    fast = [core for core in said if said[core] >= least]
    return [_measure_at(fast[0], measure)] * len(fast) + [_measure_at(slow[0], measure)] * len(slow)


def _said_speed(core: Path) -> int:
    """Return how fast a core is in the system's own units, 0 where it does not say."""
    for name in _SAID:
        text = first_line(core / name)
        if text.isdecimal():
            return int(text)
    return 0


def _measure_at(core: int, measure: Callable[[], float]) -> float:
    """Measure one core: in a thread of its own, with which the choice of the core ends."""
    measured: list[float] = []

    def run() -> None:
        with contextlib.suppress(OSError):  # Android takes cores away from programs in the background
            os.sched_setaffinity(0, [core])
        measured.append(measure())

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    return measured[0]


def _loop_s() -> float:
    """Return the processor time of a short loop: on a busy machine most of its elapsed time is waiting."""
    start, start_cpu = time.perf_counter(), time.thread_time()
    total = 0
    for number in range(_LOOPS):
        total = (total + number * 7) & 0xFFFF
    cpu_s, elapsed_s = time.thread_time() - start_cpu, time.perf_counter() - start
    return max(min(cpu_s or elapsed_s, elapsed_s), 1e-6)  # some systems count processor time in coarse ticks
