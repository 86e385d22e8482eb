"""The program's waits for results. A timeout does not count time that a call has lost on a node."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from swarm.pools.core.state import Wait

if TYPE_CHECKING:
    from swarm.pools.driver import Driver

_SLICE_S: Final = 0.25
"""If another thread has received Ctrl-C, the main thread acts on it only when it wakes."""
_POLL_S: Final = 0.05
_DELIVERY_S: Final = 1.0
"""A result that the scheduler has given out may wait for the callbacks of others."""


def wait_awake(has_ended: Callable[[float], object], timeout_s: float | None = None) -> bool:
    """Return whether something ends in time, given a function that waits some seconds for it."""
    left_s = math.inf if timeout_s is None else timeout_s
    deadline = time.monotonic() + left_s
    slice_s = _SLICE_S if threading.current_thread() is threading.main_thread() else threading.TIMEOUT_MAX / 2
    while not has_ended(max(min(left_s, slice_s), 0.0)):
        if (left_s := deadline - time.monotonic()) <= 0:
            return False
    return True


def wait_longer(pool: Driver, has_ended: Callable[[float], object], wait: Wait) -> bool:
    """Follow a wait that has timed out: take its calls back; return whether they end in their own time."""
    is_extended = False
    while pool.scheduler.is_offloading and wait.timeout_s > 0 and not pool.is_own_thread():
        pool.apply(pool.scheduler.on_timeout, wait)
        if wait.until <= time.monotonic():
            return is_extended and not wait.until and wait_awake(has_ended, _DELIVERY_S)
        if has_ended(_POLL_S):
            return True
        is_extended = True
    return False
