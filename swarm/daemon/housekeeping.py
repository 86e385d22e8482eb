"""Returns to the system the memory and disk space that finished work has freed.

glibc keeps freed memory unless it is at the end of the heap, and SQLite keeps the pages of erased rows. Both
are reused while work goes on, so they are returned only when the daemon is quiet.
"""

from __future__ import annotations

import ctypes
import time
from collections.abc import Callable
from typing import Final

import trio

INTERVAL_S: Final = 10.0
QUIET_SHARE: Final = 0.25
"""Of a core, over one interval. An idle daemon takes up to a tenth on the slowest boards."""
_M_ARENA_MAX: Final = -8
_LIBC: Final = ctypes.CDLL(None)
_IS_GLIBC: Final = hasattr(_LIBC, "gnu_get_libc_version")


def use_one_heap() -> None:
    """Let threads share the main heap, the only one that can be trimmed whole; call it before any starts."""
    if _IS_GLIBC:
        _LIBC.mallopt(_M_ARENA_MAX, 1)


def trim_heap() -> None:
    """Return the free pages of the heap. Other C libraries than glibc decide that by themselves."""
    if _IS_GLIBC:
        _LIBC.malloc_trim(ctypes.c_size_t(0))


async def run(shrink_journal: Callable[[], None]) -> None:
    """Trim the heap and shrink the journal after each quiet interval, until cancelled."""
    trim_heap()
    while True:
        before_s = time.process_time()
        await trio.sleep(INTERVAL_S)
        if time.process_time() - before_s < QUIET_SHARE * INTERVAL_S:
            trim_heap()
            shrink_journal()
