"""Making a process yield to everybody else, and die with its parent.

Every measure is optional: where the system has none of it (phones, containers, other Unixes) it is left
out.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import platform
import resource
import signal
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from swarm.exec.isolation.android import is_android

NICE: Final = 19
"""The lowest priority of ordinary scheduling."""

OOM_SCORE: Final = 800
"""Of -1000..1000: executors are killed before nearly everything else when memory runs out."""

_IOPRIO_SET_64: Final = {"x86_64": 251, "aarch64": 30, "riscv64": 30, "ppc64le": 273}
_IOPRIO_SET_32: Final = {
    "x86_64": 289,
    "i686": 289,
    "i386": 289,
    "aarch64": 314,
    "armv7l": 314,
    "armv6l": 314,
}
"""Numbers of the system call, by machine and by the width of this process."""
_IOPRIO_WHO_PROCESS: Final = 1
_IOPRIO_IDLE: Final = 3 << 13
_PR_SET_PDEATHSIG: Final = 1
_PR_SET_NAME: Final = 15
_PR_SET_CHILD_SUBREAPER: Final = 36
_IS_LINUX: Final = sys.platform in ("linux", "android")


def lower_priority() -> None:
    """Give this process, and all it will start, the lowest priority."""
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, NICE)
    if hasattr(os, "SCHED_IDLE"):
        with contextlib.suppress(OSError):
            os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    _set_io_idle()
    yield_memory()


def yield_memory() -> None:
    """Have this process, and all it will start, killed first when memory runs out."""
    _write("/proc/self/oom_score_adj", str(OOM_SCORE))


def lower_session_priority() -> bool:
    """Lower the weight of this session: with autogroups, as on desktops, nice counts only inside one.

    Source: sched(7), "The autogroup feature".
    """
    return _write("/proc/self/autogroup", str(NICE))


def die_with_parent() -> None:
    """Ask the kernel to kill this process when its parent ends (Linux)."""
    _prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL))


def adopt_orphans() -> None:
    """Become the parent of descendants whose own parent ends, so that none escapes (Linux)."""
    _prctl(_PR_SET_CHILD_SUBREAPER, 1)


def set_process_name(name: str) -> None:
    """Name this process for `ps` and `top` (15 bytes), where possible."""
    _prctl(_PR_SET_NAME, ctypes.create_string_buffer(name.encode()[:15]))


def forbid_core_dumps() -> None:
    """Keep a crashing task from writing its memory to the owner's disk."""
    with contextlib.suppress(OSError, ValueError):
        resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))


def c_stream_flusher() -> Callable[[], object]:
    """Return what pushes out the text that C code in this process has printed and its library still holds."""
    library = _c_library()
    return (lambda: None) if library is None else functools.partial(library.fflush, None)


def reuse_free_memory() -> None:
    """Have glibc keep 32 MB of freed memory, so that the arrays of the next task need no new pages.

    It raises its thresholds when a mapped block is freed, unless the user has set them; see mallopt(3).
    """
    bytes(16 * 1024 * 1024)


def release_memory() -> None:
    """Give the system the memory that is free within the heap, where the C library can (glibc)."""
    if trim := getattr(_c_library(), "malloc_trim", None):
        trim(ctypes.c_size_t(0))


def _write(path: str, text: str) -> bool:
    try:
        Path(path).write_text(text, encoding="ascii")
    except OSError:
        return False
    return True


@functools.cache
def _c_library() -> Any:
    try:
        return ctypes.CDLL(None, use_errno=True)
    except OSError:
        return None


def _prctl(option: int, argument: Any) -> None:
    library = _c_library()
    if _IS_LINUX and hasattr(library, "prctl"):
        wide = ctypes.c_ulong(argument) if isinstance(argument, int) else argument
        library.prctl(option, wide, ctypes.c_ulong(0), ctypes.c_ulong(0), ctypes.c_ulong(0))


def _set_io_idle() -> None:
    is_wide = ctypes.sizeof(ctypes.c_void_p) == 8
    if is_android() and not is_wide:
        return  # apps of 32 bits that call it are killed (bionic, SECCOMP_ALLOWLIST_COMMON.TXT)
    library = _c_library()
    numbers = _IOPRIO_SET_64 if is_wide else _IOPRIO_SET_32
    number = numbers.get(platform.machine())
    if library is not None and number is not None and _IS_LINUX:
        library.syscall(ctypes.c_long(number), _IOPRIO_WHO_PROCESS, 0, _IOPRIO_IDLE)
