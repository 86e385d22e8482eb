"""What a node says about the machine it runs on: the facts that travel with its rumour.

Read once at start. `fitness` orders members for the council and hardly ever changes: mains power, a wired
network and memory count, phones come last.
"""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
import sys
import time
from hashlib import blake2b
from pathlib import Path
from typing import Final

from swarm.core.machines import CPU, PACKAGES, UNTRACED, cpu_bits
from swarm.core.resources import waiting_places
from swarm.exec.ipc.time_zones import is_utc
from swarm.exec.isolation.android import CORES_DEFAULT, SCRIPT_COUNT_MAX, is_android
from swarm.exec.runtime.start_errors import own_architecture
from swarm.home.directory import read_or_empty
from swarm.packages import catalog
from swarm.version import __version__
from swarm.workspace.tracing.support import why_untraceable

DESCRIPTOR_COUNT: Final = 8192
"""More than all connections of a node take; the system gives 256 (macOS) or 1024 to who does not ask."""
HOST_DIGEST_SIZE: Final = 8
_GIB: Final = 1024**3


def host_name() -> str:
    """Return the machine's name without its domain, or a phone's model; "node" when it has none."""
    name = socket.gethostname().split(".")[0] or "node"
    if name == "localhost" and is_android():  # every phone has that host name
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            model = subprocess.check_output(["/system/bin/getprop", "ro.product.model"], timeout=10)
            return "-".join(model.decode(errors="replace").split()) or name
    return name


def allow_descriptors() -> None:
    """Let this process open as many files and connections as it is allowed to ask for, and may need."""
    import resource  # a client on Windows measures its speed with this package

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = DESCRIPTOR_COUNT if hard == resource.RLIM_INFINITY else min(DESCRIPTOR_COUNT, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with contextlib.suppress(OSError, ValueError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def core_count() -> float:
    """Return the cores that this process may use: its affinity, lowered by a cgroup quota."""
    affinity = getattr(os, "sched_getaffinity", None)
    cores = float(len(affinity(0)) if affinity is not None else os.cpu_count() or 1)
    quota = first_line(Path("/sys/fs/cgroup/cpu.max")).split()
    if len(quota) == 2 and quota[0].isdecimal() and quota[1].isdecimal() and int(quota[1]) > 0:
        cores = min(cores, max(round(int(quota[0]) / int(quota[1]), 2), 0.1))
    return cores


def cores_default() -> float:
    """Return the cores that the mesh may use when the owner does not say how many: all, on a phone one."""
    return min(core_count(), CORES_DEFAULT) if is_android() else core_count()


def script_count(memory_bytes: int) -> int:
    """Return how many tasks that ask for no core, or wait for others, a node may run at once.

    Args:
        memory_bytes: what tasks may use together.
    """
    return SCRIPT_COUNT_MAX if is_android() else waiting_places(memory_bytes)


def memory_bytes() -> int:
    """Return the memory that this process may use: all of the machine's, or its cgroup's limit."""
    try:
        memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    except (AttributeError, ValueError, OSError):  # Windows has no sysconf
        memory = _GIB
    limit = first_line(Path("/sys/fs/cgroup/memory.max"))
    return min(memory, int(limit)) if limit.isdecimal() else memory


def host_digest() -> bytes:
    """Return 8 bytes that are equal for all nodes of one machine and differ between machines."""
    for path in ("/proc/sys/kernel/random/boot_id", "/etc/machine-id"):
        text = first_line(Path(path))
        if text:
            return blake2b(text.encode(), digest_size=HOST_DIGEST_SIZE).digest()
    import uuid

    text = f"{socket.gethostname()} {uuid.getnode()}"
    return blake2b(text.encode(), digest_size=HOST_DIGEST_SIZE).digest()


def fingerprint() -> str:
    """Return text that tells this machine from others, also from one that a copy of its disk runs in.

    Made of the machine id, the board's serial number and the addresses of its real network cards, as far as
    they can be read. A card that is plugged in later changes it: it only says that a home *may* have moved.
    """
    parts = [first_line(Path("/etc/machine-id"))]
    for serial in ("/proc/device-tree/serial-number", "/sys/class/dmi/id/product_uuid"):
        parts.append(first_line(Path(serial)).strip("\0"))
    cards = entries_in(Path("/sys/class/net"))
    parts += [first_line(card / "address") for card in cards if is_there(card / "device")]
    if not any(parts):
        parts.append(socket.gethostname())
    return blake2b("\n".join(parts).encode(), digest_size=HOST_DIGEST_SIZE).hexdigest()


def facts(tags: list[str]) -> dict[str, object]:
    """Return the static facts of this node; the node itself adds its cores and memory.

    Args:
        tags: texts ``key=value`` or ``key``.
    """
    return {
        "version": __version__,
        "python": f"{sys.version_info.major}.{sys.version_info.minor}",
        "arch": own_architecture(),
        "platform": "android" if is_android() else sys.platform,
        CPU: cpu_bits(read_or_empty(Path("/proc/cpuinfo"))),
        PACKAGES: catalog.fingerprint(catalog.metadata_folders(sys.path)),
        "tags": tags,
        "host": host_digest(),
        "started": int(time.time()),
        **({} if is_utc() else {"tz": True}),
        **({UNTRACED: True} if why_untraceable() else {}),
    }


def fitness(memory: int, is_wired: bool = False) -> int:
    """Return how fit this machine is for the council as far as that stays, 8 to 152.

    8 for everybody, 50 for not being a phone, 30 for a wired network, and up to 64 for memory. What changes
    is added by `swarm.daemon.sensors.fitness`.

    Args:
        memory: bytes that the owner gives to the mesh.
        is_wired: whether it starts on a cable.
    """
    score = 8 + min(memory // _GIB * 2, 64)
    score += 0 if is_android() else 50
    score += 30 if is_wired else 0
    return score


def is_there(path: Path) -> bool:
    """Return whether there is such a file that may be looked at; `Path.exists` raises where it may not."""
    return os.access(path, os.F_OK)


def first_line(path: Path) -> str:
    """Return the first line of a file without spaces at its ends, "" when it cannot be read."""
    try:
        with path.open("rb", buffering=0) as file:  # half the system calls of a text file; idle nodes poll
            return file.read(4096).partition(b"\n")[0].decode(errors="replace").strip()
    except OSError:
        return ""


def entries_in(folder: Path) -> list[Path]:
    """Return what is in a folder, sorted; nothing if it cannot be read."""
    try:
        return sorted(folder.iterdir())
    except OSError:
        return []
