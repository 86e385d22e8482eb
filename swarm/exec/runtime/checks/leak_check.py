"""What tasks leave in their executor: memory, descriptors, temporary files.

All of it may be in use, as a loaded model or a pool of workers is, and nobody can tell
that from a leak: so it stays until it is too much. Then the executor is *spent* and ends between two tasks,
which fails none: those that it was given ahead still have their permits (`swarm.exec.ipc.permits`).
"""

from __future__ import annotations

import os
import resource
import time
from pathlib import Path
from typing import Final, final

from swarm.exec.isolation.limits import Fence, memory_in_use
from swarm.exec.isolation.usage import descendants_of, folder_bytes, own_bytes, process_tree
from swarm.exec.runtime.workspace.locked_opens import unheard
from swarm.workspace.paths import open_own

MEASURE_INTERVAL_S: Final = 0.01
"""Tiny tasks share one measurement: in so short a time they cannot leave much."""
_SHARE_MAX: Final = 200
"""So many times as long as counting children and files takes is the pause after it."""
_DESCRIPTORS_MAX: Final = 2**20
_DESCRIPTORS_MIN: Final = 16
"""A task may lower the limit, and under this one no other could run."""
_OPENING_S: Final = 2e-7
"""No descriptor is opened faster."""


@final
class Leftovers:
    """Measures what this executor has between two tasks.

    Args:
        fence: what tasks may use; entered.
        temporary: its folder for temporary files.

    Attributes:
        own_bytes, children_bytes: memory of this process, and of all below it, when last measured.
        due: from when on :meth:`is_too_much` is worth its cost, by `time.monotonic`.
        glance_due: the same for :meth:`lacks_descriptors`: before it, the other half cannot be used up.
    """

    def __init__(self, fence: Fence, temporary: Path) -> None:
        self._fence = fence
        self._temporary = temporary
        self._fresh_bytes = self.own_bytes = memory_in_use()[1]
        self.children_bytes = 0
        self._faults: object = None
        self.due = self.glance_due = self._count_due = 0.0
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        most = most if 0 < most < _DESCRIPTORS_MAX else _DESCRIPTORS_MAX
        self._glance_interval_s = min(most // 2 * _OPENING_S, MEASURE_INTERVAL_S)
        self._marks = [mark for mark in (most // 2, most * 3 // 4) if not _is_open(mark)]

    def lacks_descriptors(self) -> bool:
        """Return whether half of all descriptors are open: the kernel gives the lowest free number."""
        self.glance_due = time.monotonic() + self._glance_interval_s
        return (
            any(map(_is_open, self._marks))
            or resource.getrlimit(resource.RLIMIT_NOFILE)[0] < _DESCRIPTORS_MIN
        )

    def measure_memory(self) -> None:
        """Bring `own_bytes` and `children_bytes` up to date."""
        self.own_bytes = memory_in_use()[1]
        self.children_bytes = own_bytes(descendants_of(os.getpid())) if _may_have_children() else 0

    def temporary_bytes(self) -> int:
        """Return what the temporary files take on disk."""
        return folder_bytes(self._temporary)

    def is_known_to_fit(self) -> bool:
        """Do the cheap part of :meth:`is_too_much`, which no tracer stops; False if the rest is needed."""
        now = time.monotonic()
        if now >= self._count_due:
            return False
        self.due = now + MEASURE_INTERVAL_S
        faults = resource.getrusage(resource.RUSAGE_SELF)[6:8]
        if faults != self._faults:  # memory grows only by those
            self._faults = faults
            self.own_bytes = unheard(memory_in_use, open_own)[1]
        return not 0 < self._fence.limits.memory_bytes < self._kept_bytes()

    def _kept_bytes(self) -> int:
        return self.own_bytes + self.children_bytes - self._fresh_bytes

    def is_too_much(self, disk_bytes: int) -> bool:
        """Measure; return whether more memory is kept than the node gives, or more files than a task has.

        Args:
            disk_bytes: what the task that just ended had asked for, 0 for nothing.
        """
        now = time.monotonic()
        start = time.thread_time()
        self.measure_memory()
        written = self.temporary_bytes()
        self.due = now + MEASURE_INTERVAL_S
        self._count_due = now + _SHARE_MAX * (time.thread_time() - start)
        limits = self._fence.limits
        kept = self._kept_bytes()
        if 0 < limits.memory_bytes < kept:  # what it shares with children that it forked counts once
            kept = own_bytes(process_tree(os.getpid()))
        is_over = 0 < limits.memory_bytes < kept or 0 < (disk_bytes or limits.disk_bytes) < written
        return is_over and self._fence.is_on


def _is_open(descriptor: int) -> bool:
    """Ask without `poll`, which on macOS tells nothing of devices or of descriptors without events."""
    try:
        os.get_inheritable(descriptor)
    except OSError:
        return False
    return True


def _may_have_children() -> bool:
    """Return False when there surely are none; to list them, some kernels have all of /proc read."""
    try:
        if hasattr(os, "waitid"):
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True
