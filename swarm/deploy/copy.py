"""Copying files to many nodes at once: the client behind `swarm cp` and the dashboard.

Each node first checks what it has, so that nothing is sent for one that would refuse or is up to date. The
pieces then go into the object store once, and the nodes fetch them from each other like any input.
"""

from __future__ import annotations

import dataclasses
import math
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, final

from swarm.client.jobs.futures import Future
from swarm.client.jobs.open_job import OpenJob
from swarm.client.mesh import Mesh
from swarm.client.node_calls import STEP_S, NodeCalls, call_on
from swarm.client.specs.sendable import checked_text, readable
from swarm.client.specs.tasks import as_file
from swarm.core.errors import ConfigError
from swarm.deploy import receiving
from swarm.deploy.receiving import Entry
from swarm.deploy.sources import PIECE_BYTES, PIECES_AHEAD, list_sources, read_piece, spans_of


@dataclasses.dataclass(frozen=True)
class NodeCopy:
    """How a copy stands on one node.

    Attributes:
        node, id: the node's name and id.
        state: "queued", "sending", "writing", "done" or "failed".
        fraction: of the data that has reached the node, from 0 to 1.
        error: why it failed.
        path: the absolute directory on the node, once that has answered.
        is_changed: whether the node lacked anything.
    """

    node: str
    id: str
    state: str = "queued"
    fraction: float = 0.0
    error: str = ""
    path: str = ""
    is_changed: bool = False


def copy_to_nodes(
    mesh: Mesh,
    nodes: Sequence[Mapping[str, Any]],
    sources: Sequence[Path | str],
    directory: str,
    *,
    recursive: bool = False,
    force: bool = False,
    on_progress: Callable[[list[NodeCopy]], object] | None = None,
    is_cancelled: Callable[[], bool] | None = None,
) -> list[NodeCopy]:
    """Copy files into a directory on each of some nodes, and wait until each is done or has failed.

    Args:
        mesh: an open mesh.
        nodes: rows of :meth:`swarm.Mesh.nodes`.
        sources: files and directories here.
        directory: made if it is missing; a relative one is below the home of the node's user.
        recursive: copy directories.
        force: overwrite files that differ. Without it a node that has one fails, and is not changed.
        on_progress: called in this thread whenever something has changed.
        is_cancelled: asked often; True stops the copy, and the nodes that are not done count as failed.

    Raises:
        ConfigError: a source cannot be read, or the directory is no name.
        ConnectionLost: no node of the mesh answers any more.
    """
    if not checked_text(directory, "the directory") or "\0" in directory:
        raise ConfigError(f"{directory!r} names no directory; give . for the home of each node's user")
    if ":" in directory.partition("/")[0]:
        cure = f"choose nodes separately (--on), or write {'./' + directory!r} for a directory of that name"
        raise ConfigError(f"{directory!r} looks like HOST:PATH; {cure}")
    listed = list_sources(sources, recursive)
    names = [entry.path for _, entry in listed if "/" not in entry.path]
    job = mesh.open_job(readable(" ".join(["cp", *names])[:100]), workspace=False)
    copy = _Copy(mesh, job, nodes, on_progress, is_cancelled or (lambda: False))
    is_clean = False
    try:
        copy.run(listed, directory, force)
        is_clean = not (copy.is_abandoned or copy.calls.has_cancelled)
    finally:
        job.close(cancel=not is_clean)
    return list(copy.states.values())


@final
class _Copy:
    def __init__(
        self,
        mesh: Mesh,
        job: OpenJob,
        nodes: Sequence[Mapping[str, Any]],
        on_progress: Callable[[list[NodeCopy]], object] | None,
        is_cancelled: Callable[[], bool],
    ) -> None:
        self._job, self.calls = job, NodeCalls(mesh)
        self._nodes = {node["id"]: node for node in nodes}
        self._on_progress, self._is_cancelled = on_progress, is_cancelled
        self._arrivals: dict[str, list[Future[Any]]] = {}
        self._piece_count = 0
        self._told: list[NodeCopy] = []
        self.states = {node["id"]: NodeCopy(node["name"], node["id"]) for node in nodes}
        self.is_abandoned = False  # tasks may be left that would never end

    def run(self, listed: list[tuple[Path, Entry]], directory: str, force: bool) -> None:
        self._piece_count = math.ceil(sum([entry.size for _, entry in listed]) / PIECE_BYTES)
        about = (self._job.put_piece([entry for _, entry in listed]), directory, force)

        def check(node: Mapping[str, Any]) -> Future[Any]:
            self._nodes[node["id"]] = node
            return self._job.submit(call_on(node, "check", receiving.check, *about))

        for key, reason in self.calls.submit_each(list(self._nodes.values()), check).items():
            self._fail(key, reason)
        self._wait()
        pieces = []
        for data in map(read_piece, spans_of(listed)) if self._arrivals else ():
            pieces.append(as_file(self._job.put_piece(data)))
            # One after the other, so that a node needs one executor for all.
            for key, arrivals in self._arrivals.items():
                call = call_on(self._nodes[key], "receive", receiving.arrive, pieces[-1], arrivals[-1:])
                arrivals.append(self._job.submit(call))
            if not self._wait_for_room():
                break
        for key, arrivals in self._arrivals.items():
            call = call_on(self._nodes[key], "write", receiving.install, *about, pieces, arrivals[-1:])
            self.calls.open[key] = self._job.submit(call)
        self._wait()

    def _wait_for_room(self) -> bool:
        """Wait until the fastest node is at most `PIECES_AHEAD` behind; return whether any node is left."""
        while True:
            for key, reason in self.calls.unavailable(list(self._arrivals)).items():
                self._fail(key, reason)
            if not self._goes_on() or not self._arrivals:
                return False
            if any([len(own) < PIECES_AHEAD or own[-PIECES_AHEAD].done() for own in self._arrivals.values()]):
                return True
            time.sleep(STEP_S / 5)

    def _wait(self) -> None:
        while self._goes_on() and self.calls.open:
            for key, (checked, error) in self.calls.take_ended().items():
                if error:
                    self._fail(key, error)
                    continue
                self._arrivals.pop(key, None)
                if checked is not None:
                    self._set(key, path=checked[0], is_changed=checked[1])
                if checked is not None and checked[1]:
                    self._arrivals[key] = []
                else:
                    self._set(key, state="done", fraction=1.0)

    def _goes_on(self) -> bool:
        """Tell the progress; return False when the copy was cancelled."""
        for key, arrivals in self._arrivals.items():
            count = sum([future.done() and future.failure() is None for future in arrivals])
            fraction = count / self._piece_count if self._piece_count else 1.0
            self._set(key, state="sending" if fraction < 1 else "writing", fraction=fraction)
        is_cancelled = self._is_cancelled()
        if is_cancelled:
            self.is_abandoned = True
            for key in [key for key, one in self.states.items() if one.state not in ("done", "failed")]:
                self._fail(key, "cancelled")
        if self._on_progress is not None and self._told != list(self.states.values()):
            self._told = list(self.states.values())
            self._on_progress(list(self._told))
        return not is_cancelled

    def _fail(self, key: str, error: str) -> None:
        """Give up a node. Tasks left for it would hold back those for the others."""
        self._set(key, state="failed", error=error)
        for future in reversed(self._arrivals.pop(key, [])):
            self.is_abandoned |= future.cancel()

    def _set(self, key: str, **changed: Any) -> None:
        self.states[key] = dataclasses.replace(self.states[key], **changed)
