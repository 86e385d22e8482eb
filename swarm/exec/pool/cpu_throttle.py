"""Keeping a task to the cores that it asked for, without control groups; called by the watchdog.

Whole cores: a task that uses more than it asked for, rounded up, is confined to as many. A part of a core:
the task earns processor time at that rate, spends what its processes use, and stands still while it is in
debt. So one that mostly waits is never stopped, and one that computes gets its share over seconds, as the
kernel's `cpu.max` would give it.
"""

from __future__ import annotations

import math
import os
import time
from contextlib import suppress
from typing import Final, final

from swarm.exec.isolation import usage

CPUS_MIN: Final = 0.05
"""The smallest part of a core to which a task is kept."""
SAVED_S: Final = 1.0
"""A task begins with what it earns in so many seconds, and saves no more."""
START_S: Final = 1.0
"""Processor time that a process may use first without earning it: else a small one would start for long."""
CPU_TOLERANCE: Final = 0.25
"""Cores above what it asked for that a task may use, on average, without being confined to some."""
_SPAN_S: Final = 1.0


def is_fraction(cpus: float) -> bool:
    """Return whether who asks for so many cores asks for a part of one."""
    return cpus != int(cpus)


def credit_after(credit_s: float, cpus: float, passed_s: float, used_s: float) -> float:
    """Return the seconds of a core that a task has in hand, below 0 when it has to stand still.

    Args:
        credit_s: what it had at the last look.
        cpus: what it asked for.
        passed_s: since the last look.
        used_s: processor time since then; less than 0 when processes went that nobody waited for.
    """
    rate = max(cpus, CPUS_MIN)
    return min(rate * SAVED_S, credit_s + rate * passed_s - max(used_s, 0.0))


@final
class CoreShare:
    """The cores of one task.

    Args:
        cpus: what it asked for.
        number: of its executor.
        is_confined: whether the task before it was; this one goes free.
        is_process: whether it is given `START_S`.

    Attributes:
        is_confined: whether it may run on some cores only.
        is_in_debt: whether it has to stand still until the next look.
    """

    def __init__(self, cpus: float, number: int, is_confined: bool, is_process: bool = False) -> None:
        self._free_s = START_S if is_process else 0.0
        self._cpus = cpus
        self._number = number
        self.is_confined = is_confined
        self.is_in_debt = False
        self._credit_s = max(cpus, CPUS_MIN) * SAVED_S
        self._last: tuple[float, float] | None = None
        """when the last look was, and the processor time until then"""
        self._span = (0.0, 0.0)
        """the same of the last look that judged whole cores"""

    def look(self, executor: int, pids: list[int]) -> None:
        """Take the process id of the executor and those of all its processes now; blocks."""
        now = time.monotonic()
        if self._last is None:
            self._last = self._span = (now, usage.cpu_seconds(pids))
            if self.is_confined:
                self.is_confined = False
                confine(executor, pids, _own_cores())
            return
        if is_fraction(self._cpus):
            (then, before_s), used_s = self._last, usage.cpu_seconds(pids)
            self._last = (now, used_s)
            spent_s = used_s - max(before_s, self._free_s)
            self._credit_s = credit_after(self._credit_s, self._cpus, now - then, spent_s)
            self.is_in_debt = self._credit_s < 0
        if now - self._span[0] >= _SPAN_S:
            self._keep_to_cores(executor, pids, now)

    def _keep_to_cores(self, executor: int, pids: list[int], now: float) -> None:
        cores, wanted = _own_cores(), max(1, math.ceil(self._cpus))
        if wanted >= len(cores):
            return
        (then, before_s), used_s = self._span, usage.cpu_seconds(pids)
        self._span = (now, used_s)
        if self.is_confined or used_s - before_s > (wanted + CPU_TOLERANCE) * (now - then):
            self.is_confined = True
            first = int(now) + self._number * wanted  # others in turn: one may be busy with its owner
            confine(executor, pids, [cores[(first + i) % len(cores)] for i in range(wanted)])


def _own_cores() -> list[int]:
    """Return the cores of the node, none where the system keeps nobody to some."""
    return sorted(os.sched_getaffinity(0)) if hasattr(os, "sched_setaffinity") else []


def confine(executor: int, pids: list[int], cores: list[int]) -> None:
    """Let every thread of an executor's processes run on these cores only.

    A number may be somebody else's since it was looked up, or never have been an executor's. So all are
    looked at again: who does not descend from the executor, and that from this very process, keeps its cores.

    Args:
        executor: process id of the executor.
        pids: those of its processes.
        cores: numbers of the cores.
    """
    if executor == os.getpid() or not usage.is_below(executor, os.getpid()):
        return
    for pid in pids:
        if not usage.is_below(pid, executor):
            continue
        with suppress(OSError), os.scandir(f"/proc/{pid}/task") as threads:
            for thread in threads:
                with suppress(OSError, ValueError):
                    os.sched_setaffinity(int(thread.name), cores)
