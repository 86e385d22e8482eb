"""`dask.array.store`, and writers that open a path themselves, run in the program that has the target.

A copy of an array on a node would take the writes and be dropped, and a path may mean nothing there. xarray
takes every scheduler that it does not know for the threaded one, and its locks hold within one process.
"""

from __future__ import annotations

import sys
from collections.abc import Hashable
from typing import Any, Final

from dask._task_spec import Task

from swarm.compat.dask.graphs import Graph, dependents_in, expose_calls, source_of

_LOCAL_PROTOCOLS: Final = frozenset(["file", "local", "memory"])
_WRITES: Final = (
    ("dask.array.core", "load_store_chunk"),
    ("numpy", "save"),
    ("dask.dataframe.io.hdf", "_pd_to_hdf"),
    ("dask.dataframe.io.sql", "_to_sql_chunk"),
)


def local_keys(graph: Graph) -> set[Hashable]:
    """Return the keys to compute here: the writes, which get keys of their own, and what follows them."""
    functions = [getattr(sys.modules.get(module), name, None) for module, name in _WRITES]
    functions = [function for function in functions if function is not None]
    exposed = expose_calls(graph, functions) if functions else []
    waiting = [key for key in exposed if _is_local_write(graph, graph[key], functions)]
    found = set(waiting)
    dependents = dependents_in(graph) if found else {}
    for key in waiting:
        following = dependents[key] - found
        found |= following
        waiting += following
    return found


def _is_local_write(graph: Graph, node: Any, functions: list[object]) -> bool:
    name = getattr(node.func, "__name__", "") if any(node.func is one for one in functions) else ""
    if name == "load_store_chunk":
        return not _is_shared(source_of(graph, node.args[1]))
    if name == "_to_sql_chunk":
        return str(source_of(graph, node.kwargs.get("uri"))).startswith("sqlite")
    return True


def _is_shared(target: Any) -> bool:
    """Return whether nodes write to a target: one that a task makes, or a Zarr array behind a URL."""
    if isinstance(target, Task):
        return True
    is_zarr = type(target).__module__.partition(".")[0] == "zarr"
    protocol = getattr(getattr(target.store, "fs", None), "protocol", "file") if is_zarr else "file"
    return _LOCAL_PROTOCOLS.isdisjoint([protocol] if isinstance(protocol, str) else protocol)
