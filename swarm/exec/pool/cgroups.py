"""Control groups (version 2) for executors, where this process may make them.

That is so for root in a container, and for a service with ``Delegate=yes`` of systemd. There the kernel
itself bounds memory, cores and processes of a whole tree, without a moment in which it could grow. Everywhere
else :func:`find_groups` returns None, and the watchdog and the kernel's limits of single processes do alone.

Source: the kernel's `Documentation/admin-guide/cgroup-v2.rst`. A group that hands controllers to groups below
it may hold no processes itself, unless it is the root: so a node that is alone in its group moves down into
one of its own.
"""

from __future__ import annotations

import os
import subprocess
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from swarm.exec.isolation.limits import MIB, Limits, size_text
from swarm.exec.isolation.usage import descends_from
from swarm.exec.pool.cpu_throttle import CPUS_MIN

SYSTEMD: Final = Path("/run/systemd/system")
NODE: Final = "swarm-node"
"""The group into which a node moves down."""
CONTROLLERS: Final = ("memory", "pids", "cpu")
_ANSWER_S: Final = 20.0
"""For systemd to tell about a unit."""
_PERIOD_US: Final = 100_000
_SLACK: Final = 16 * MIB
"""Bytes for what the kernel keeps for a task, which it counts as the task's."""
_PROCESSES_FACTOR: Final = 4
"""The kernel counts threads, and the watchdog processes: it shall see them first and say so."""
_REMOVE_ROUNDS_MAX: Final = 50


def find_groups(proc: Path = Path("/proc"), systemd: Path = SYSTEMD) -> ExecutorGroups | None:
    """Return where groups for executors can be made, None where they cannot. May wait for systemd.

    Args:
        proc: where the kernel tells about processes and mounts.
        systemd: is there where systemd owns the groups: then only one that it has handed over is divided.
    """
    own = _own_group(proc)
    if own is not None and own.name == NODE:  # an earlier run in this process has moved down
        own = own.parent
    if own is None or (systemd.exists() and not _is_delegated(own)):
        return None
    usable = [name for name in _read(own / "cgroup.controllers").split() if name in CONTROLLERS]
    if not usable or not (_hand_down(own, usable) or (_move_down(own, proc) and _hand_down(own, usable))):
        return None
    base = own / f"swarm-{os.getpid()}"
    try:
        base.mkdir(exist_ok=True)
    except OSError:
        return None
    if not _hand_down(base, usable):
        with suppress(OSError):
            base.rmdir()
        return None
    return ExecutorGroups(base)


def _is_delegated(group: Path) -> bool:
    """Return whether a group is its service's to divide (``Delegate=yes``).

    The system's own systemd marks such groups; that of a user does not, and has to be asked.
    """
    for mark in ("user.delegate", "trusted.delegate"):  # the second is that of systemd before 251
        with suppress(OSError, AttributeError):  # no mark, or a system without marks
            if os.getxattr(group, mark) == b"1":
                return True
    if not any([place.name.startswith("user@") for place in group.parents]):
        return False
    command = ["systemctl", "--user", "show", "--property=Delegate", "--value", "--", group.name]
    try:
        told = subprocess.run(command, capture_output=True, text=True, timeout=_ANSWER_S, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return False
    return told.stdout.strip() == "yes"


def _own_group(proc: Path) -> Path | None:
    """Return the folder of the group that this process is in."""
    inside = [line[3:] for line in _read(proc / "self/cgroup").splitlines() if line.startswith("0::")]
    for line in _read(proc / "self/mountinfo").splitlines():
        place, _, kind = line.partition(" - ")
        if inside and kind.startswith("cgroup2 "):
            root, mounted = place.split()[3:5]
            path = os.path.relpath(inside[0], root)
            return None if path.startswith("..") else Path(mounted) / path
    return None


def _hand_down(group: Path, controllers: list[str]) -> bool:
    """Let groups below this one have these controllers; False when it may not or still has processes."""
    there = _read(group / "cgroup.subtree_control").split()
    wanted = " ".join([f"+{name}" for name in controllers if name not in there])
    return not wanted or _write(group / "cgroup.subtree_control", wanted)


def _move_down(own: Path, proc: Path) -> bool:
    """Move this node, when it is alone in its group, into one below."""
    pids = [int(word) for word in _read(own / "cgroup.procs").split()]
    if not pids or not all([pid != 0 and descends_from(pid, os.getpid(), proc) for pid in pids]):
        return False
    below = own / NODE
    try:
        below.mkdir(exist_ok=True)
    except OSError:
        return False
    return all([_write(below / "cgroup.procs", str(pid)) for pid in pids])


class ExecutorGroups:
    """The groups of one node's executors, below `base`."""

    def __init__(self, base: Path) -> None:
        self.base: Final = base

    def controllers(self) -> list[str]:
        """Return the controllers that the groups have; a Raspberry Pi boots without ``memory``."""
        return _read(self.base / "cgroup.subtree_control").replace("+", "").split()

    def make(self, name: str, limits: Limits) -> ExecutorGroup | None:
        """Return a new group, None when the system has no room for one."""
        place = self.base / name
        try:
            place.mkdir()
        except OSError:
            return None
        _write(place / "pids.max", str(_PROCESSES_FACTOR * limits.processes))
        _write(place / "memory.oom.group", "1")
        _write(place / "memory.swap.max", "0")
        return ExecutorGroup(place)

    def close(self) -> None:
        """Kill what is left in the groups, and remove them. May wait for a second."""
        with suppress(OSError):
            for place in self.base.iterdir():
                if place.is_dir():
                    ExecutorGroup(place).remove()
            self.base.rmdir()


class ExecutorGroup:
    """The group of one executor with all that it starts."""

    def __init__(self, place: Path) -> None:
        self.place: Final = place
        self._memory_bytes = 0
        self._cpus = 0.0

    def bound(self, memory_bytes: int, cpus: float) -> None:
        """Give the next tasks so much memory, besides what is in use, and so many cores; 0 is no bound."""
        if memory_bytes or self._memory_bytes:
            used = _read(self.place / "memory.current").strip()
            top = int(used) + memory_bytes + _SLACK if memory_bytes and used.isdecimal() else 0
            _write(self.place / "memory.max", str(top) if top else "max")
            self._memory_bytes = memory_bytes
        if cpus != self._cpus:
            quota = str(int(max(cpus, CPUS_MIN) * _PERIOD_US)) if cpus else "max"
            _write(self.place / "cpu.max", f"{quota} {_PERIOD_US}")
            self._cpus = cpus

    def offence(self) -> str:
        """Return why the kernel killed the processes of this group, "" when it did not."""
        for line in _read(self.place / "memory.events").splitlines():
            name, _, count = line.partition(" ")
            if name == "oom_kill" and count.strip() != "0" and self._memory_bytes:
                return f"the task used more than its memory of {size_text(self._memory_bytes)}"
        return ""

    def remove(self) -> None:
        """Kill everybody in it and remove it. May wait for a second: the dead leave one by one."""
        _write(self.place / "cgroup.kill", "1")
        for _ in range(_REMOVE_ROUNDS_MAX):
            try:
                self.place.rmdir()
            except FileNotFoundError:
                return
            except OSError:
                time.sleep(0.02)  # no event tells that a group is empty to somebody who may not poll it
            else:
                return


def _read(path: Path) -> str:
    try:
        return path.read_text(encoding="ascii", errors="replace")
    except OSError:
        return ""


def _write(path: Path, text: str) -> bool:
    try:
        path.write_text(text, encoding="ascii")
    except OSError:
        return False
    return True
