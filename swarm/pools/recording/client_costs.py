"""Measures the CPU time that offloading costs this computer."""

from __future__ import annotations

import functools
import sys
import threading
import time
from collections.abc import Callable, Hashable, Mapping
from typing import Final, final

from swarm.pools.core.account import CONNECT_CPU_S

_PROBE_S: Final = 0.00018
_MODULE_CPU_S: Final = 0.001
"""What `_probe_s` and a module of scikit-learn take on the computer that connects in `CONNECT_CPU_S`."""
_MODULES_MIN: Final = 150
"""Python and the pool have loaded so many."""
_HELD_MAX: Final = 16384


def start_costs() -> tuple[float, float]:
    """Return the CPU seconds that connecting will take, and those that the program's imports have taken."""
    import_s = _MODULE_CPU_S * max(len(sys.modules) - _MODULES_MIN, 0) * _slowness()
    return CONNECT_CPU_S * _slowness(), min(import_s, time.process_time())


@functools.cache
def _slowness() -> float:
    """The best of a few runs, each far shorter than a time slice, does not depend on other processes."""
    return min([_probe_s() for _ in range(7)]) / _PROBE_S


def _probe_s() -> float:
    began_s = time.perf_counter()
    dict.fromkeys(map(str, range(1000)))  # in C, so that a debugger or a coverage tool does not slow it
    return time.perf_counter() - began_s


@final
class BatchMeter:
    """Divides the seconds of a CPU `clock` among the batches that are under way; safe in any thread."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock, self._lock, self._event_count = clock, threading.Lock(), 0
        self._held: dict[tuple[str, Hashable], None] = {}

    def begin(self) -> Callable[[], float]:
        """Handle that a batch is sent; return a function that gives its CPU seconds when it is back."""
        began_s, first = self._mark()

        def end() -> float:
            ended_s, last = self._mark()
            return max(ended_s - began_s, 0.0) * 2 / (last - first + 1)  # two of the events are its own

        return end

    def add_inputs(self, node: str, sizes: Mapping[Hashable, int]) -> int:
        """Note files and pickles that a node keeps; return the bytes of those that it has not had yet."""
        with self._lock:
            size_bytes = sum([size for key, size in sizes.items() if (node, key) not in self._held])
            for key in sizes:
                self._held[node, key] = self._held.pop((node, key), None)
            if len(self._held) > _HELD_MAX:
                self._held = dict.fromkeys(list(self._held)[-_HELD_MAX // 2 :])
        return size_bytes

    def _mark(self) -> tuple[float, int]:
        with self._lock:
            self._event_count += 1
            return self._clock(), self._event_count
