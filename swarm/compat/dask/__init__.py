"""A scheduler for dask: ``collection.compute(scheduler=swarm.compat.dask.get)``."""

from __future__ import annotations

import concurrent.futures
import contextlib
from collections.abc import Hashable, Sequence
from functools import partial
from typing import Any

import dask
import dask.threaded
from dask._task_spec import Task, cull
from dask.core import flatten
from dask.local import nested_get

from swarm.adapter import OpenJob, default_mesh, original_errors, task_group
from swarm.adapter.serialization import reducing
from swarm.compat.dask.client_files import ClientFiles
from swarm.compat.dask.graphs import Graph, needed, source_of
from swarm.compat.dask.partitions import Partition, job_for
from swarm.compat.dask.shared_state import SharedState
from swarm.compat.dask.shuffles import with_task_shuffles
from swarm.compat.dask.stores import local_keys
from swarm.compat.dask.submission import Futures, submit_graph
from swarm.errors import SerializationError

__all__ = ["get"]


def get(dsk: Any, keys: Any, **_other_schedulers_options: Any) -> Any:
    """Compute keys of a dask graph on the innermost open mesh, else on :func:`swarm.connect`.

    The graph runs as one job, in dask's order. The nodes free each intermediate value when the last task that
    needs it is done. The first error, or an interrupt, cancels the rest. Tasks reach the local
    files that the graph names through this session.

    Args:
        dsk: a mapping from keys to tasks, or a dask expression.
        keys: one key, or nested lists of keys.

    Returns:
        The value of the key, or nested tuples of values.

    Raises:
        KeyError: a key is not in the graph.
        ValueError: a dependency is not in the graph, or the graph has a "p2p" shuffle.
        RuntimeError: the graph has a cycle.
        SerializationError: a task cannot be pickled.
        ConnectFailed: no mesh is open, and none can be reached.
        Exception: whatever a task raises.
    """
    return _compute(dsk, keys, is_persisting=False)


def get_like_threads(dsk: Any, keys: Any, **options: Any) -> Any:
    """Do :func:`get` for a program that expects Dask's threads, which take what the nodes cannot.

    Raises:
        SharedStateChanged: a task has changed a variable or an argument, unlike the first of its function.
    """
    wanted = set(flatten([keys]))
    state = SharedState(with_task_shuffles(needed(dsk, wanted), wanted), wanted)
    if not (obstacle := state.try_first_calls()):
        try:
            return _compute_graph(dict(cull(state.graph, wanted)), keys, is_persisting=False, state=state)
        except SerializationError as error:
            obstacle = str(error)
    from swarm.pools.summary import say  # no template can import the pools' options

    say(f"a Dask graph runs on this computer: {obstacle}")
    return dask.threaded.get(state.graph, keys, **options)


def _persist(collections: Sequence[Any], optimize_graph: bool = True, **_options: Any) -> Any:
    """Compute collections, and return them with their partitions left on the nodes."""
    scheduler = partial(_compute, is_persisting=True)
    return dask.persist(*collections, traverse=False, optimize_graph=optimize_graph, scheduler=scheduler)


get.persist = _persist  # type: ignore[attr-defined]  # `dask.persist` looks for it


def _compute(dsk: Any, keys: Any, is_persisting: bool) -> Any:
    wanted = set(flatten([keys]))
    return _compute_graph(with_task_shuffles(needed(dsk, wanted), wanted), keys, is_persisting)


def _compute_graph(graph: Graph, keys: Any, is_persisting: bool, state: SharedState | None = None) -> Any:
    wanted = set(flatten([keys]))
    local = {key: graph[key] for key in local_keys(graph)}
    inputs = {key for node in local.values() for key in node.dependencies} - local.keys()
    local |= needed(graph, {key for key in inputs if _is_at_hand(graph, key)})
    remote = wanted - local.keys() | inputs - local.keys()
    with default_mesh() as mesh:
        is_persisting = is_persisting and not mesh.is_private  # which is closed at the end of this block
        on_nodes = needed(graph, remote) if local else graph
        files = ClientFiles(mesh, on_nodes)
        with (
            contextlib.ExitStack() as sharing,
            job_for(mesh, is_persisting) as job,
            original_errors(),
            task_group(mesh, job) as numbers,
        ):
            sharing.callback(files.close)
            with reducing(files.reduce), mesh.in_callers_folder():
                futures = submit_graph(job, on_nodes, remote, numbers, state)
            kept = {key: futures[key] for key in wanted - local.keys()}
            values = _compute_here(job, local, futures, list(wanted & local.keys())) if local else {}
            if is_persisting:
                done, _ = mesh.wait(kept.values(), return_when=concurrent.futures.FIRST_EXCEPTION)
                job.gather([future for future in done if future.exception()])
                values |= {key: Task(key, Partition(mesh, future, files)) for key, future in kept.items()}
                sharing.pop_all()
                files.graph = {}  # its data need not stay in this process
            else:
                values |= zip(kept, job.gather(kept.values()), strict=True)
    return nested_get(keys, values)


def _is_at_hand(graph: Graph, key: Hashable) -> bool:
    """Return whether a key only names a value of this process, such as the target of a write."""
    return not isinstance(source_of(graph, graph[key]), Task)


def _compute_here(job: OpenJob, graph: Graph, futures: Futures, keys: list[Hashable]) -> dict[Hashable, Any]:
    """Compute keys in threads of this process; the futures are taken out as their values are needed."""

    def fetch(key: Hashable) -> Any:
        return job.gather([futures.pop(key)])[0]

    fetches = {key: Task(key, partial(fetch, key)) for key in futures}
    return dict(zip(keys, dask.threaded.get({**graph, **fetches}, keys), strict=True))
