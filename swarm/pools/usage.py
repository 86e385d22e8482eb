"""Samples what calls use in a real worker, from the kernel's counters. Nothing is hooked or traced."""

from __future__ import annotations

import os
import sys
import time
from typing import Final, TypeAlias

Counters: TypeAlias = tuple[float, float, int, int, int]
Usage: TypeAlias = tuple[float, float, int, int, list[str], int]
"""CPU seconds, seconds in the queue for a core, bytes read and written, new packages, and the process."""

_INTERVAL_S: Final = 0.05
"""A sample costs about a thousandth of this."""
_due_at: Final = [float("inf") if "SWARM_JOB" in os.environ else 0.0]


def begin_sample() -> Counters | None:
    """Return the counters before some calls, or None if the last sample is too recent."""
    if (now := time.perf_counter()) < _due_at[0]:
        return None
    _due_at[0] = now + _INTERVAL_S
    return _counters()


def end_sample(before: Counters) -> Usage:
    """Return what this process and its children have used since."""
    cpu_s, queued_s, read, written, module_count = _counters()
    modules = list(sys.modules)[before[4] :] if module_count > before[4] else []
    packages = list({str(name).partition(".")[0] for name in modules})
    times = max(cpu_s - before[0], 0.0), max(queued_s - before[1], 0.0)
    return *times, max(read - before[2], 0), max(written - before[3], 0), packages, os.getpid()


def _counters() -> Counters:
    cpu_s, queued_ns = time.process_time() + sum(os.times()[2:4]), _numbers("/proc/thread-self/schedstat")[1]
    return cpu_s, queued_ns / 1e9, *_numbers("/proc/self/io"), len(sys.modules)


def _numbers(path: str) -> tuple[int, int]:
    """Return the first two numbers of a file that only Linux has, or zeros."""
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            first, second, *_ = filter(bytes.isdigit, os.read(descriptor, 64).split())
        finally:
            os.close(descriptor)
    except Exception:  # the program's audit hook may refuse it with any error
        return 0, 0
    return int(first), int(second)
