"""Control groups, of version 1 or 2, that limit the memory and the CPU time of a host."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from pathlib import Path

GROUPS = Path("/sys/fs/cgroup")
PERIOD_US = 20_000
"""Short, so that a throttled process is slow rather than stopped now and then."""
INTO_GROUP = 'echo $$ > "$0"; exec "$@"'


def parent_group(controller: str) -> Path | None:
    """Return the folder in which groups with this controller can be made, None when there is none."""
    try:
        for line in Path("/proc/self/cgroup").read_text().splitlines():
            _, names, place = line.split(":", 2)
            if controller in names.split(","):  # version 1: below our own group, so that its limits hold
                own = GROUPS / controller / place.lstrip("/")
                own = own if own.is_dir() else GROUPS / controller  # a container sees its group as the root
                return own if os.access(own, os.W_OK) else None
        is_ready = controller in (GROUPS / "cgroup.subtree_control").read_text().split()
    except OSError:
        return None
    return GROUPS if is_ready and os.access(GROUPS, os.W_OK) else None


class Group:
    """The processes of one host.

    Attributes:
        prefix: a command that runs its arguments in the group.
    """

    def __init__(self, name: str, *controllers: str) -> None:
        self._folders: dict[str, Path] = {}
        for controller in controllers:
            parent = parent_group(controller)
            assert parent is not None, f"no control group with {controller} can be made here"
            self._folders[controller] = parent / f"swarm-{name}"
        self.prefix: list[str] = []
        for folder in set(self._folders.values()):
            folder.mkdir()
            self.prefix += ["sh", "-ec", INTO_GROUP, str(folder / "cgroup.procs")]

    def _file(self, controller: str, old: str, new: str) -> Path:
        folder = self._folders[controller]
        return folder / (old if (folder / old).exists() else new)

    def _counters(self, old: str, new: str) -> dict[str, int]:
        lines = self._file("memory", old, new).read_text().splitlines()
        return {name: int(value) for name, value in map(str.split, lines)}

    def add(self, pid: int) -> None:
        """Move a process into it, without the children that it already has."""
        for folder in set(self._folders.values()):
            (folder / "cgroup.procs").write_text(str(pid))

    def limit_memory(self, size_bytes: int) -> None:
        """Limit the memory of all its processes together."""
        self._file("memory", "memory.limit_in_bytes", "memory.max").write_text(str(size_bytes))
        with contextlib.suppress(OSError):  # without swap accounting there is no such file
            swap = self._file("memory", "memory.memsw.limit_in_bytes", "memory.swap.max")
            swap.write_text("0" if swap.name == "memory.swap.max" else str(size_bytes))

    def limit_cpu(self, cores: float | None, period_us: int = PERIOD_US) -> None:
        """Limit its CPU time to a share of one core; None lifts the limit."""
        quota = self._file("cpu", "cpu.cfs_quota_us", "cpu.max")
        if quota.name == "cpu.max":
            quota.write_text(f"{int(cores * period_us) if cores else 'max'} {period_us}")
        else:
            quota.with_name("cpu.cfs_period_us").write_text(str(period_us))
            quota.write_text(str(int(cores * period_us) if cores else -1))

    def used_bytes(self) -> int:
        """Return the memory in use that the kernel cannot reclaim."""
        counters = self._counters("memory.stat", "memory.stat")
        return counters.get("rss", counters.get("anon", 0)) + counters["shmem"]

    def peak_bytes(self) -> int:
        """Return the most memory that it ever used, the page cache included; 0 when that is unknown."""
        peak = self._file("memory", "memory.max_usage_in_bytes", "memory.peak")
        return int(peak.read_text()) if peak.exists() else 0

    def oom_kills(self) -> int:
        """Return how many of its processes the kernel has killed for lack of memory."""
        return self._counters("memory.oom_control", "memory.events")["oom_kill"]

    def pids(self) -> list[int]:
        """Return its processes."""
        folder = next(iter(self._folders.values()))
        return [int(word) for word in (folder / "cgroup.procs").read_text().split()]

    def signal(self, number: int) -> None:
        """Send a signal to all its processes."""
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def kill(self) -> None:
        """Kill all its processes, and wait until they are gone."""
        while self.pids():
            self.signal(signal.SIGKILL)
            time.sleep(0.02)

    def close(self) -> None:
        """Kill its processes and remove it."""
        self.kill()
        for folder in set(self._folders.values()):
            for _ in range(100):  # a process that has left the list may still count for a moment
                with contextlib.suppress(OSError):
                    folder.rmdir()
                    break
                time.sleep(0.05)
