"""Copying files from nodes to this computer: the other direction of `swarm cp`.

The node lists the files with their digests. The client asks for what it lacks, a few pieces at a time, and
writes them as a node does.
"""

from __future__ import annotations

import collections
import dataclasses
import itertools
import os
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path, PurePath
from typing import Any, final

from swarm.client.jobs.futures import Future
from swarm.client.jobs.open_job import OpenJob
from swarm.client.mesh import Mesh
from swarm.client.node_calls import NodeCalls, call_on
from swarm.client.node_rows import why_not_callable
from swarm.client.specs.sendable import readable
from swarm.core.errors import ConfigError
from swarm.deploy import receiving
from swarm.deploy.copy import NodeCopy
from swarm.deploy.receiving import Entry, Refusal
from swarm.deploy.sources import PIECES_AHEAD, Listed, Span, list_sources, read_piece, spans_of
from swarm.formats.file_names import LocalNames
from swarm.patterns import local_glob


def copy_from_node(
    mesh: Mesh,
    node: Mapping[str, Any],
    sources: Sequence[str],
    directory: Path,
    *,
    recursive: bool = False,
    force: bool = False,
    on_progress: Callable[[list[NodeCopy]], object] | None = None,
) -> NodeCopy:
    """Copy files of a node into a directory here, and return how that ended.

    Args:
        mesh: an open mesh.
        node: a row of :meth:`swarm.Mesh.nodes`.
        sources: paths or glob patterns; relative ones are below the home of the node's user.
        directory: made if it is missing.
        recursive, force, on_progress: as for `swarm.deploy.copy.copy_to_nodes`.

    Raises:
        ConnectionLost: no node of the mesh answers any more.
    """
    name, listing = " ".join(["cp", f"{node['name']}:", *sources]), (list_on_node, list(sources), recursive)
    return fetch_listed(mesh, node, name, listing, directory, force=force, on_progress=on_progress)[0]


def fetch_listed(
    mesh: Mesh,
    node: Mapping[str, Any],
    name: str,
    listing: tuple[Any, ...],
    directory: Path,
    *,
    force: bool,
    on_progress: Callable[[list[NodeCopy]], object] | None = None,
) -> tuple[NodeCopy, list[str]]:
    """Copy what a function lists on a node; return how that ended, and the paths below the directory.

    Args:
        mesh, node, directory, force, on_progress: as for :func:`copy_from_node`.
        name: of the job.
        listing: the function, which returns (`Listed`, error text), and its arguments.
    """
    root = directory.absolute()
    state = NodeCopy(node["name"], node["id"], path=str(root))
    error = why_not_callable(mesh, node)
    if not error:
        job = mesh.open_job(readable(name[:100]), workspace=False)
        fetch = _Fetch(mesh, job, node, state, on_progress or (lambda _states: None))
        try:
            paths, is_changed = fetch.run(listing, root, force)
            return dataclasses.replace(state, state="done", fraction=1.0, is_changed=is_changed), paths
        except (Refusal, OSError) as failure:
            error = receiving.error_text(failure)
        finally:
            job.close(cancel=fetch.is_waiting())
    return dataclasses.replace(state, state="failed", error=error), []


@final
class _Fetch:
    def __init__(
        self,
        mesh: Mesh,
        job: OpenJob,
        node: Mapping[str, Any],
        state: NodeCopy,
        on_progress: Callable[[list[NodeCopy]], object],
    ) -> None:
        self._job, self._node, self._calls = job, node, NodeCalls(mesh)
        self._state, self._on_progress = state, on_progress
        self._asked: collections.deque[Future[Any]] = collections.deque()

    def is_waiting(self) -> bool:
        return self._calls.has_cancelled or not all([future.done() for future in self._asked])

    def run(self, listing: tuple[Any, ...], root: Path, force: bool) -> tuple[list[str], bool]:
        self._ask("list", *listing)
        listed: Listed = self._take()
        names = LocalNames()
        for _, entry in listed:
            if PurePath(entry.path).anchor or ".." in PurePath(entry.path).parts:
                raise Refusal(f"the name {entry.path!r} leads out of {str(root)!r}; rename it on the node")
            names.place(root, entry.path)
        missing = receiving.missing_paths([entry for _, entry in listed], root, force)
        wanted = [pair for pair in listed if pair[1].path in missing]
        here = [(data, entry) for data, entry in wanted if isinstance(data, bytes)]
        there = [(path, entry) for path, entry in wanted if isinstance(path, str)]
        pieces = itertools.chain(
            [zlib.compress(data, 0) for data, _ in here], self._pieces(list(spans_of(there)))
        )
        receiving.write_files([entry for _, entry in (*here, *there)], missing, root, pieces)
        return [entry.path for _, entry in listed], bool(missing)

    def _pieces(self, pieces: list[list[Span]]) -> Iterator[bytes]:
        for number in range(len(pieces)):
            for spans in pieces[number + len(self._asked) : number + PIECES_AHEAD]:
                self._ask("read", read_on_node, spans)
            self._on_progress(
                [dataclasses.replace(self._state, state="sending", fraction=number / len(pieces))]
            )
            yield self._take()

    def _ask(self, name: str, function: Callable[..., Any], *args: Any) -> None:
        self._asked.append(self._job.submit(call_on(self._node, name, function, *args)))

    def _take(self) -> Any:
        """Return the value of the oldest call; raises Refusal for its error, or when the node is gone."""
        self._calls.open[self._node["id"]] = self._asked[0]
        while not (ended := self._calls.take_ended()):
            pass
        _ = self._asked.popleft()
        value, error = ended[self._node["id"]]
        if error:
            raise Refusal(error)
        return value


def list_on_node(sources: list[str], recursive: bool) -> tuple[list[tuple[str, Entry]] | None, str]:
    """Return the path and the entry of everything that is to be copied; runs as a task."""
    if receiving.is_isolated():
        return None, "the node isolates its tasks (--sandbox isolated), so nothing may read its files"
    home = os.path.expanduser("~")  # noqa: PTH111 - a Path raises without a home
    paths: list[str] = []
    for source in sources:
        path = os.path.join(home, os.path.expanduser(source or "."))  # noqa: PTH111, PTH118 - keeps a last dot
        paths += [path] if os.path.lexists(path) else local_glob(path) or [path]
    try:
        return [(str(path), entry) for path, entry in list_sources(paths, recursive)], ""
    except ConfigError as error:
        return None, str(error)


def read_on_node(spans: list[Span]) -> tuple[bytes | None, str]:
    """Return one compressed piece; runs as a task."""
    try:
        return read_piece(spans), ""
    except ConfigError as error:
        return None, str(error)
