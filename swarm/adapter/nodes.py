"""Reading the rows of :meth:`swarm.Mesh.nodes`: whether a node takes tasks, and what it understands."""

from __future__ import annotations

import contextlib
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from swarm.client.node_rows import feature_level, why_unavailable
from swarm.core.errors import ConfigError
from swarm.home.directory import Home, default_home, read_json_file, ready_id
from swarm.packages.pacing import package_pacer

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

__all__ = [
    "feature_level",
    "own_node_id",
    "package_pacer",
    "transport_clock",
    "why_unavailable",
]


def own_node_id() -> str:
    """Return the id of the node in this user's home, "" if none runs there; raises ConfigError."""
    return ready_id(Home(default_home()))


def transport_clock(mesh: Mesh) -> Callable[[], float]:
    """Return a clock of the CPU seconds of a session's thread and, on Linux, of this user's own node.

    It never waits, so the thread's part is that of the previous reading.
    """
    seconds, pid, loop = [0.0, 0.0], None, mesh._loop  # noqa: SLF001 - it is no part of the API for users
    with contextlib.suppress(ConfigError, OSError):
        pid = (read_json_file(Home(default_home()).ready) or {}).get("pid")

    def read_thread() -> None:
        seconds[0] = time.thread_time()

    def read() -> float:
        if loop.has_thread:
            loop.call_soon(read_thread)
        if sys.platform == "linux" and isinstance(pid, int):
            with contextlib.suppress(OSError, OverflowError):  # the node has ended
                seconds[1] = time.clock_gettime(
                    ~pid << 3 | 2
                )  # as clock_getcpuclockid(3), which Python lacks
        return sum(seconds)

    read()
    return read
