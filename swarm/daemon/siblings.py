"""Several nodes from one command: forks of a process that has loaded their modules once.

Imports are most of a node's start, and forks share the memory that these take. The first process is no node:
it stays as their parent, in their process group, until the last has ended.
"""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import sys
from collections.abc import Sequence

from swarm.daemon.sensors.core_speeds import measure_cores
from swarm.home.directory import Home
from swarm.home.options import NEXT_NODE, Descriptors, parse_arguments


def fork_nodes(arguments: Sequence[str]) -> list[str]:
    """Return in each node the arguments that are its own; the parent of several nodes never returns."""
    groups = itertools.groupby(arguments, NEXT_NODE.__eq__)
    nodes = [list(group) for is_separator, group in groups if not is_separator]
    if len(nodes) < 2:
        return list(arguments)
    parsed = [parse_arguments(node) for node in nodes]
    measure_cores(1.0)  # once, or the nodes would disturb each other and seem to differ
    for number, (options, _) in enumerate(parsed):
        if os.fork() == 0:
            for _, others in parsed[number + 1 :]:
                _close_pipes(others)
            log = os.open(Home(options.home).log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
            os.dup2(log, 1)
            os.dup2(log, 2)
            os.close(log)
            if sys.platform == "darwin":  # Apple's frameworks may crash in a fork that executes nothing
                os.execv(sys.executable, [sys.executable, "-P", "-m", "swarm.daemon", *nodes[number]])  # noqa: S606 - no shell is wanted
            return nodes[number]
        _close_pipes(parsed[number][1])
    for ending in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(ending, signal.SIG_IGN)
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    os._exit(0)


def _close_pipes(descriptors: Descriptors) -> None:
    """Leave a node's pipes to it alone, so that its starter notices when it ends."""
    for descriptor in (descriptors.mesh, descriptors.status):
        if descriptor >= 0:
            os.close(descriptor)
