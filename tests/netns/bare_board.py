"""A host that lacks what small boards may lack: see `tests/netns/without.py` for most of it."""

from __future__ import annotations

import sys
import time
from pathlib import Path

from tests.chaos.shim import Control, compiler
from tests.netns import without
from tests.netns.groups import Group, parent_group
from tests.netns.lab import Lab, NamespaceHost, ip

MEMORY, CLOCK = "memory", "clock"
LACKS = {
    **without.LACKS,
    MEMORY: "512 MiB of memory for everything",
    CLOCK: "a clock that starts in 1970",
}
MEMORY_BYTES = 512 * 1024 * 1024


def why_not(lack: str) -> str:
    """Return why something cannot be taken away on this machine, "" when it can."""
    if lack == CLOCK and not compiler():
        return "bending the clock takes a C compiler"
    if lack == MEMORY and parent_group("memory") is None:
        return "this machine lets nobody make control groups that bound memory"
    if lack == "netlink" and "Seccomp:" not in Path("/proc/self/status").read_text():
        return "this kernel filters no system calls"
    return ""


class BareHost:
    """One host of a lab that lacks some of `LACKS`; to be closed before the lab is.

    Attributes:
        host: where nodes and programs are started as on any other.
    """

    def __init__(self, lab: Lab, lacks: list[str]) -> None:
        self.host: NamespaceHost = lab.host()
        self._group: Group | None = None
        self._clock: Control | None = None
        ip("-n", self.host.namespace, "route", "add", "default", "dev", "eth0")
        mounted = [lack for lack in lacks if lack in without.LACKS]
        variables: list[str] = []
        if CLOCK in lacks:
            self._clock = Control(self.host.folder / "clock")
            self._clock.step_wall_clock(self.host.identity.lag_s - time.time())
            variables = ["env", *[f"{key}={value}" for key, value in self._clock.environment().items()]]
        script = str(Path(without.__file__).resolve())
        self.host.prefix += [sys.executable, script, str(self.host.folder), *mounted, "--", *variables]
        if MEMORY in lacks:
            self._group = Group(self.host.namespace, "memory")
            self._group.limit_memory(MEMORY_BYTES)
            self.host.prefix[:0] = self._group.prefix

    def peak_bytes(self) -> int:
        """Return the most memory that everything on the host had together, 0 when it is not bounded."""
        return 0 if self._group is None else self._group.peak_bytes()

    def close(self) -> None:
        """End what runs there."""
        self.host.close()
        if self._clock is not None:
            self._clock.close()
        if self._group is not None:
            self._group.close()
