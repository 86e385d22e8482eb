"""The kernel's counters of processor time, memory and traffic, and its busiest processes.

They are read only when a watcher asks, and nothing is kept: the watcher makes rates of two samples. Linux has
them in /proc; elsewhere psutil knows them, if it is installed. What cannot be read is None.
"""

from __future__ import annotations

import contextlib
import os
import pwd
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

PROCESS_FOLDER: Final = Path("/proc")
PROCESS_COUNT_MAX: Final = 10
_VIRTUAL_INTERFACES: Final = ("lo", "veth", "docker", "br-", "virbr", "tun", "utun", "tap", "wg", "tailscale")
"""Their traffic stays on the machine, or is counted again on a real interface."""

Counters = dict[str, object]


def read_counters(folder: Path = PROCESS_FOLDER) -> Counters:
    """Return the counters by name; sizes are bytes, and ``cores`` has [busy, total] time for each core."""
    counters: Counters = dict.fromkeys(
        ("uptime_s", "cores", "memory_total", "memory_used", "swap_total", "swap_used", "received", "sent")
    )
    readers: tuple[Callable[[Path], Counters], ...] = (_uptime, _cores, _memory, _traffic)
    for reader in readers if os.path.isdir(folder) else (_ask_psutil,):  # noqa: PTH112 - never raises
        with contextlib.suppress(OSError, ValueError, LookupError):  # Android hides most of /proc
            counters.update(reader(folder))
    return counters


def _lines(path: Path) -> list[str]:
    return path.read_bytes().decode("ascii", "replace").splitlines()


def _uptime(_folder: Path) -> Counters:
    clock = getattr(time, "CLOCK_BOOTTIME", None)
    return {} if clock is None else {"uptime_s": round(time.clock_gettime(clock))}


def _cores(folder: Path) -> Counters:
    cores = []
    for line in _lines(folder / "stat"):
        if line.startswith("cpu") and line[3:4].isdigit():
            ticks = [int(word) for word in line.split()[1:9]]  # later columns count guests a second time
            cores.append([sum(ticks) - ticks[3] - ticks[4], sum(ticks)])  # without idle and iowait
    return {"cores": cores or None}


def _memory(folder: Path) -> Counters:
    rows = [line.split() for line in _lines(folder / "meminfo") if line.startswith(("Mem", "Swap"))]
    sizes = {row[0].rstrip(":"): int(row[1]) * 1024 for row in rows}
    return {
        "memory_total": sizes["MemTotal"],
        "memory_used": sizes["MemTotal"] - sizes["MemAvailable"],
        "swap_total": sizes["SwapTotal"],
        "swap_used": sizes["SwapTotal"] - sizes["SwapFree"],
    }


def _traffic(folder: Path) -> Counters:
    received = sent = 0
    for line in _lines(folder / "net" / "dev")[2:]:
        name, _, numbers = line.partition(":")
        if not name.strip().startswith(_VIRTUAL_INTERFACES):
            columns = numbers.split()
            received += int(columns[0])
            sent += int(columns[8])
    return {"received": received, "sent": sent}


def _ask_psutil(_folder: Path) -> Counters:
    try:
        import psutil

        memory, swap = psutil.virtual_memory(), psutil.swap_memory()
        interfaces = psutil.net_io_counters(pernic=True).items()
        real = [counts for name, counts in interfaces if not name.startswith(_VIRTUAL_INTERFACES)]
        return {
            "uptime_s": round(time.time() - psutil.boot_time()),
            "cores": [[sum(times) - times.idle, sum(times)] for times in psutil.cpu_times(percpu=True)],
            "memory_total": memory.total,
            "memory_used": memory.total - memory.available,
            "swap_total": swap.total,
            "swap_used": swap.used,
            "received": sum([counts.bytes_recv for counts in real]),
            "sent": sum([counts.bytes_sent for counts in real]),
        }
    except Exception:  # noqa: BLE001 - it is optional, and fails with whatever it may not read
        return {}


def busiest_processes(window_s: float, folder: Path = PROCESS_FOLDER) -> list[dict[str, Any]] | None:
    """Return the processes that use most processor time within the next `window_s`; None without /proc.

    Blocks for that time. A row has ``pid``, ``name``, ``user``, ``cpu`` (cores) and ``memory`` (bytes). It
    leaves out the arguments, which may hold secrets.
    """
    began, before = time.monotonic(), _processes(folder)
    if not before:
        return None
    time.sleep(window_s)
    ticks = (time.monotonic() - began) * os.sysconf("SC_CLK_TCK")
    page_size = os.sysconf("SC_PAGE_SIZE")
    used = [
        (max(0, spent - before[pid][1]) if pid in before else spent, pages, pid, name)
        for pid, (name, spent, pages) in _processes(folder).items()
    ]
    return [
        {
            "pid": pid,
            "name": name,
            "user": _owner(folder / str(pid)),
            "cpu": round(spent / ticks, 2),
            "memory": pages * page_size,
        }
        for spent, pages, pid, name in sorted(used, reverse=True)[:PROCESS_COUNT_MAX]
    ]


def _processes(folder: Path) -> dict[int, tuple[str, int, int]]:
    """Return (name, ticks of processor time, resident pages) by process id."""
    found = {}
    with contextlib.suppress(OSError):
        for path in folder.glob("[0-9]*"):
            with contextlib.suppress(OSError, ValueError, IndexError):  # it has just ended
                head, _, tail = (path / "stat").read_bytes().decode(errors="replace").rpartition(")")
                fields = tail.split()
                spent = int(fields[11]) + int(fields[12])
                found[int(path.name)] = (head.partition("(")[2], spent, int(fields[21]))
    return found


def _owner(process: Path) -> str | None:
    try:
        user = process.stat().st_uid
    except OSError:
        return None
    try:
        return pwd.getpwuid(user).pw_name
    except KeyError:
        return str(user)
