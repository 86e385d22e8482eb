"""Whether this machine can compile swarm in a few minutes. It needs only the standard library."""

from __future__ import annotations

import os
import sys
import sysconfig
import time
from pathlib import Path

MEMORY_MIN_BYTES = 2000 * 2**20
"""mypyc takes 1,250 MiB, and the compilers run beside it."""
BUILD_MAX_S = 480.0
TRANSLATING_LOOPS, COMPILING_LOOPS = 4500, 18000
"""The CPU time of mypyc and of the C compiler, in units of `loop_s`. Only the latter uses several cores."""


def why_unsuited(root: Path = Path("/")) -> str:
    """Return why this machine should not compile unasked, "" if it should; `root` holds /proc and /sys."""
    return _wrong_kind(root) or _shortage(root)


def _wrong_kind(root: Path) -> str:
    if hasattr(sys, "getandroidapilevel") or "ANDROID_ROOT" in os.environ:
        return "this machine is a phone"
    if os.name != "posix":
        return "this system runs no node"
    if sys.implementation.name != "cpython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "the compiled build is not tested with this kind of Python"
    tree = root / "proc/device-tree"
    if _words(tree / "model") and _words(tree / "chassis-type") not in (["laptop"], ["desktop"], ["server"]):
        return f"this machine is a board ({' '.join(_words(tree / 'model'))})"
    return ""


def _shortage(root: Path) -> str:
    import resource

    limits = {resource.getrlimit(kind)[0] for kind in (resource.RLIMIT_AS, resource.RLIMIT_DATA)}
    if sys.maxsize < 2**32 or limits != {resource.RLIM_INFINITY}:
        return "the address space was limited"
    if (memory := _memory_bytes(root)) < MEMORY_MIN_BYTES:
        return (
            f"compiling needs {MEMORY_MIN_BYTES >> 20} MiB of memory, and {memory >> 20} MiB were available"
        )
    cores = _core_count(root)
    build_s = loop_s() * (TRANSLATING_LOOPS / min(cores, 1) + COMPILING_LOOPS / cores)
    return f"compiling would take about {build_s / 60:.0f} minutes" if build_s > BUILD_MAX_S else ""


def loop_s() -> float:
    """Return the CPU seconds of a fixed piece of work; the best of several, so that load matters little."""
    times = []
    for _ in range(10):
        began = time.process_time()
        sum(number * number % 7 for number in range(100_000))
        times.append(time.process_time() - began)
    return min(times)


def _memory_bytes(root: Path) -> int:
    sizes = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    if "MemAvailable:" in (words := _words(root / "proc/meminfo")):
        sizes.append(int(words[words.index("MemAvailable:") + 1]) * 1024)
    for group in _cgroups(root):
        limits = _words(group / "memory.max") + _words(group / "memory.limit_in_bytes")
        sizes += [int(limit) for limit in limits if limit.isdecimal()]
    return min(sizes)


def _core_count(root: Path) -> float:
    counts: list[float] = [len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1]
    for group in _cgroups(root):
        names = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
        quota = [word for name in names for word in _words(group / name)]
        if len(quota) == 2 and quota[0].isdecimal():
            counts.append(int(quota[0]) / int(quota[1]))
    return min(counts)


def _cgroups(root: Path) -> list[Path]:
    """Return the folders of this process's cgroups and of their ancestors, in both versions."""
    found = []
    for line in _words(root / "proc/self/cgroup"):
        controllers, _, path = line.partition(":")[2].partition(":/")
        found += [root / "sys/fs/cgroup" / controllers / one for one in (Path(path), *Path(path).parents)]
    return found


def _words(path: Path) -> list[str]:
    try:
        return path.read_text(errors="replace").replace("\0", " ").split()
    except OSError:
        return []
