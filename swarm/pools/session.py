"""The connection that the pools of a program share, with its workspaces and its account of the work."""

from __future__ import annotations

import atexit
import contextlib
import functools
import math
import multiprocessing
import os
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.pools.calls import NeedsClient

if TYPE_CHECKING:
    from swarm import Mesh
    from swarm.adapter.files import Workspace

_NODES_AGE_S: Final = 5.0


@dataclass
class Options:
    """What `swarm python` was told.

    Attributes:
        workers: the size of every pool; 0 follows the program.
        paths, variables: to send although they are hidden, ignored, private or secret.
        root: the folder in which the program started, "" without the command.
        environ: the variables with which it started.
    """

    workers: int = 0
    same_python: bool = False
    paths: list[str] = field(default_factory=list)
    variables: list[str] = field(default_factory=list)
    root: str = ""
    environ: dict[str, str] = field(default_factory=lambda: dict(os.environ))


options: Final = Options()
_lock: Final = threading.RLock()
_sessions: Final[dict[Mesh | None, Session | None]] = {}
"""By the mesh that the program has opened; None for the one that is found."""
_PID: Final = os.getpid()


@functools.cache
def say(text: str) -> None:
    """Write a line on standard error, once."""
    line = "".join([one if one.isprintable() else ascii(one)[1:-1] for one in text])
    with contextlib.suppress(OSError):
        os.write(2, f"swarm: {line}\n".encode())


def may_spread() -> bool:
    """Return whether this is the program's own process: its children keep their pools to themselves."""
    return os.getpid() == _PID and multiprocessing.parent_process() is None


def limit_for(count: int | None) -> int:
    """Return how many calls may run at once in a pool of `count` workers, 0 for the whole mesh."""
    if options.workers or count is None:
        return options.workers
    usable = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else 0
    for cores in filter(None, (os.cpu_count(), usable)):
        if count > 1 and min(cores - 1, 0.75 * cores) <= count <= 1.25 * cores:
            return 0
    return count


@final
class Session:
    """A mesh as pools use it; `release` is called at the end.

    Attributes:
        token: tells this program's executors from all others.
        stops: of the pools that have not ended.
        workers: what tells a pool's executors from the others, by its function and its libraries' digest.
        why_one_node: for the closing line.
    """

    def __init__(self, mesh: Mesh, release: Callable[[], object]) -> None:
        self.mesh: Final = mesh
        self.token: Final = os.urandom(8).hex()
        self.stops: Final[set[Callable[[], None]]] = set()
        self.workers: dict[tuple[str, bytes], str] = {}
        self.why_one_node = ""
        self._release = release
        self._workspaces: dict[Path, Workspace] = {}
        self._nodes: list[dict[str, Any]] = []
        self._nodes_due_s = 0.0
        self._seconds: defaultdict[str, float] = defaultdict(float)
        self._old: list[str] = []
        self._began_s = self._ended_s = time.monotonic()
        atexit.register(self._close)
        # SIGTERM gets no handler: if another thread receives it, a main thread that waits never runs that.

    def nodes(self) -> list[dict[str, Any]]:
        """Return the nodes that take tasks, the fastest first."""
        from swarm.adapter.nodes import WORKSPACE_LEVEL, feature_level, why_unavailable

        if time.monotonic() >= self._nodes_due_s:
            rows = [node for node in self.mesh.nodes() if not why_unavailable(node)]
            self._old = [node["name"] for node in rows if feature_level(node) < WORKSPACE_LEVEL]
            rows = [node for node in rows if feature_level(node) >= WORKSPACE_LEVEL]
            self._nodes = sorted(rows, key=lambda node: -(node["speed"] or 0))
            self._nodes_due_s = time.monotonic() + _NODES_AGE_S
        return self._nodes

    def slots(self) -> list[str]:
        """Return the name of the node of each slot, the fastest first."""
        return [node["name"] for node in self.nodes() for _ in range(math.ceil(node["slots"]))]

    def workspace(self) -> Workspace:
        """Return the workspace for a pool that starts now; raises NeedsClient and ConfigError."""
        from swarm.adapter.files import Workspace, is_home
        from swarm.adapter.workers import own_modules

        if not self.nodes():
            too_old = f"swarm is too old on {', '.join(self._old)}; run `swarm upgrade`"
            raise NeedsClient(too_old if self._old else "no node takes tasks; see `swarm nodes`")
        root, first = Path.cwd(), Path(options.root or Path.cwd())
        root = first if root.is_relative_to(first) and not is_home(first) else root
        if is_home(root):
            raise NeedsClient(f"{root} is no project folder; run the program in a folder of its own")
        with _lock:
            if root not in self._workspaces:
                workspace = Workspace(root, in_place=True, live=True)
                for path in options.paths if root == first else ():
                    workspace.add(first / path, path)
                workspace.send_ahead(
                    filter(None, [vars(one).get("__file__") for one in own_modules().values()])
                )
                self._workspaces[root] = workspace
            return self._workspaces[root]

    def count(self, node: str, seconds: float) -> None:
        """Add the run time of some calls to the account."""
        self._seconds[node] += seconds
        self._ended_s = time.monotonic()

    def _close(self) -> None:
        from swarm.adapter.progress import usage_line
        from swarm.errors import SwarmError

        if not may_spread():
            return
        for stop in list(self.stops):
            stop()
        with contextlib.suppress(SwarmError):
            self._release()
        if (
            options.root and self._seconds and "SWARM_JOB" not in os.environ
        ):  # `swarm submit` has its own line
            with contextlib.suppress(OSError, ValueError, AttributeError):
                sys.stdout.flush()
            why = "no other node takes tasks" if len(self._nodes) == 1 else self.why_one_node
            why = why or "the other nodes were busy, or would not have finished a call sooner"
            own = f"3.{sys.version_info.minor}"
            if others := {node["python"] for node in self._nodes if node["name"] in self._seconds} - {own}:
                say(f"some calls ran on Python {' and '.join(sorted(others))}; see --same-python")
            say(usage_line(self._seconds, self._ended_s - self._began_s, why))


def current_session() -> Session | None:
    """Return the session on the open mesh, else on the one that is found; say so if there is none."""
    import swarm
    from swarm.adapter import current_mesh, make_private
    from swarm.adapter.reruns import cancel_earlier_runs
    from swarm.errors import SwarmError

    opened = None
    with contextlib.suppress(SwarmError):
        opened = current_mesh()
    with _lock:
        if opened is not None and opened not in _sessions:
            _sessions[opened] = Session(opened, tuple)
        elif opened not in _sessions:
            try:
                mesh = make_private(swarm.connect(output=False))
                cancel_earlier_runs()
                _sessions[None] = Session(mesh, functools.partial(mesh.close, cancel=True))
            except SwarmError as error:
                _sessions[None] = None
                say(f"running on this computer only: {error}")
        return _sessions[opened]
