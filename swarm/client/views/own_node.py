"""Measures the CPU time that swarm takes on this computer, which a run without swarm would have had."""

from __future__ import annotations

import time
from pathlib import Path
from typing import final

from swarm.core.errors import ConfigError
from swarm.exec.isolation.usage import can_measure, cpu_seconds, process_tree
from swarm.home.directory import Home, default_home, running_pid


@final
class NodeCpu:
    """The CPU time of the node that runs in a home directory, from now on. It is known only on Linux.

    Args:
        home: None for the default one.
        with_tasks: count its executors and their commands too.
    """

    def __init__(self, home: Path | None = None, with_tasks: bool = False) -> None:
        try:
            self._pid = running_pid(Home(home or default_home())) if can_measure() else None
        except ConfigError:  # a user without a home directory has no node
            self._pid = None
        self._with_tasks = with_tasks
        self._began_s = self._total_s()

    def seconds(self) -> float:
        """Return the CPU seconds so far, 0 if they are unknown."""
        return max(self._total_s() - self._began_s, 0.0)

    def _total_s(self) -> float:
        if self._pid is None:
            return 0.0
        return cpu_seconds(process_tree(self._pid) if self._with_tasks else [self._pid])


@final
class Stopwatch:
    """Times a command that submits a job, given its home directory."""

    def __init__(self, home: Path | None) -> None:
        self._start_s = time.process_time()  # until now it has computed, mostly to import modules
        self._began, self._node = time.monotonic(), NodeCpu(home, with_tasks=True)

    def wall_s(self) -> float:
        """Return the seconds since the process began."""
        return self._start_s + time.monotonic() - self._began

    def cpu_s(self) -> float:
        """Return the CPU seconds of this process and the node since this was made, 0 if they are unknown."""
        node_s = self._node.seconds()
        return node_s + time.process_time() - self._start_s if node_s else 0.0
