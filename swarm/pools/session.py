"""The connection that the pools of a program share, with its workspaces and warm workers."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
import time
from pathlib import Path
from typing import Any, Final, final

import swarm
from swarm.adapter import current_mesh, make_private
from swarm.adapter.files import Workspace, folders_among, inherited_folders, is_home
from swarm.adapter.nodes import own_node_id, transport_clock, why_unavailable
from swarm.adapter.reruns import report_calls
from swarm.adapter.variables import without_secrets
from swarm.adapter.workers import own_modules
from swarm.errors import ConnectionLost, LocalProtocolError
from swarm.pools.calls import NeedsClient
from swarm.pools.driver import call_counts, stop_all
from swarm.pools.options import is_submitted, may_spread, options
from swarm.pools.recording.client_costs import BatchMeter
from swarm.pools.recording.recorder import recorder
from swarm.pools.summary import say

NODES_AGE_S: Final = 2.0
_ANSWER_S: Final = 20.0
_RECONNECT_S: Final = 20.0
_SCRIPT_EXIT_S: Final = 2.5
"""A submitted script's last count of its calls is kept with its job."""
_REPORT_S: Final = 1.0
_EXIT_S: Final = 0.25
"""How long the program's exit gives the mesh to hear of it. Otherwise its jobs expire."""

_lock: Final = threading.RLock()
_sessions: Final[dict[swarm.Mesh | None, Session]] = {}
"""By the mesh that the program has opened; None for the one that is found."""
_failures: Final[list[tuple[float, swarm.SwarmError]]] = []
_workspaces: Final[dict[Path, Workspace]] = {}


@final
class Session:
    """A mesh as pools use it.

    Attributes:
        token: tells this program's executors from all others.
        workers: what tells a pool's executors from the others, by its function and its libraries' digest.
        needs: those that the nodes were asked to import ahead.
        endings: for each pool with a job, a function that ends it.
    """

    def __init__(self, mesh: swarm.Mesh) -> None:
        self.mesh: Final = mesh
        self.meter: Final = BatchMeter(transport_clock(mesh))
        self.token: Final = os.urandom(8).hex()
        self.workers: dict[tuple[str, bytes], str] = {}
        self.needs: set[str] = set()
        self.tags: Final[dict[str, str]] = {}  # by name; an older leader knows no tag node=NAME-ID
        self.endings: Final[set[Any]] = set()
        self._rows: list[dict[str, Any]] = []
        self._rows_due_s, self._times = 0.0, b""
        self._is_exiting = threading.Event()
        self._closer = threading.Thread(target=self._close, name="swarm exit", daemon=True)
        self._closer.start()  # Python 3.12 starts no thread while it exits
        atexit.register(self._exit)
        # SIGTERM gets no handler: if another thread receives it, a main thread that waits never runs that.

    def nodes(self, with_own: bool) -> list[dict[str, Any]]:
        """Return the nodes that take calls, the fastest first.

        Raises:
            NeedsClient: there are none.
            SwarmError, TimeoutError: the mesh is out of reach.
        """
        if time.monotonic() >= self._rows_due_s:
            try:
                self._rows = [
                    one for one in self.mesh.call("nodes", {}, _ANSWER_S) if not why_unavailable(one)
                ]
            except (ConnectionLost, LocalProtocolError):
                if _sessions.get(None) is self:
                    _sessions.pop(None, None)
                    self._is_exiting.set()
                raise
            self.tags.update({one["name"]: f"id={one['id']}" for one in self._rows})
            self._rows_due_s = time.monotonic() + NODES_AGE_S / 2
        own = "" if with_own else own_node_id()
        rows = [one for one in self._rows if one["id"] != own and options.node in ("", one["name"])]
        if not rows:
            raise NeedsClient("no other node takes tasks; see `swarm nodes`")
        return sorted(rows, key=lambda one: -(one["speed"] or 0))

    def _close(self) -> None:
        is_exiting = False
        while not is_exiting:
            is_exiting = self._is_exiting.wait(_REPORT_S if is_submitted() else None)
            report_calls(self.mesh, *call_counts(), self._times)
        for end in list(self.endings):
            end()
        if self.mesh.is_private:
            with contextlib.suppress(swarm.SwarmError):
                self.mesh.close(cancel=True)

    def _exit(self) -> None:
        if may_spread():
            stop_all()
            self._times = recorder.packed() if is_submitted() else b""
            self._is_exiting.set()
            self._closer.join(_SCRIPT_EXIT_S if is_submitted() else _EXIT_S)


def workspace_for(folder: Path) -> Workspace:
    """Return the workspace of a pool that was made in a folder; raises NeedsClient and ConfigError."""
    first = Path(options.root or folder)
    root = first if folder.is_relative_to(first) and not is_home(first) else folder
    if is_home(root):
        raise NeedsClient(f"{root} is no project folder; run the program in a folder of its own")
    with _lock:
        if root not in _workspaces:
            workspace = new_workspace(root)
            workspace.needs_tracing = False  # a batch itself says that its node is unfit
            workspace.send_ahead(filter(None, [vars(one).get("__file__") for one in own_modules().values()]))
            _workspaces[root] = workspace
    # This describes the added folders now, while no local call waits for it.
    lines = _workspaces[root].skipped()
    while lines:
        say(lines.pop())
    return _workspaces[root]


def new_workspace(root: Path) -> Workspace:
    """Return a workspace with the paths of ``--with`` and the program's arguments; raises ConfigError."""
    workspace, first = Workspace(root, in_place=True, live=True), Path(options.root or root)
    workspace.built_since = options.built_since
    for path in sorted(options.paths):
        if root == first and not Path(path).is_absolute():
            workspace.add(first / path, path)
        else:
            workspace.include(first / path)
    for path in inherited_folders():
        workspace.include(path)
    if options.root and not options.is_extension:
        workspace.include_arguments(map(str, folders_among(sys.argv[1:], first)))
    return workspace


def follow_options() -> None:
    """Let further pools use the options as they are now, since a notebook can change them."""
    with _lock:
        _workspaces.clear()
        if None in _sessions:
            without_secrets(_sessions[None].mesh, {}, options.variables, "add --env {0}")


def current_session() -> Session:
    """Return the session on the open mesh, else on the one that is found; SwarmError if there is none."""
    with _lock:
        opened = None
        with contextlib.suppress(swarm.SwarmError):
            opened = current_mesh()
        if opened is not None and opened not in _sessions:
            _sessions[opened] = Session(opened)
        elif opened not in _sessions:
            if _failures and time.monotonic() < _failures[0][0]:
                raise _failures[0][1]
            try:
                mesh = make_private(swarm.connect(output=False, workspace="inherit"))
                without_secrets(mesh, {}, options.variables, "add --env {0}")
            except swarm.SwarmError as error:
                _failures[:] = [(time.monotonic() + _RECONNECT_S, error)]
                raise
            _sessions[None] = Session(mesh)
        return _sessions[opened]
