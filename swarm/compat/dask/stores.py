"""`dask.array.store`: the tasks that write into a target run in the program that has the target.

A copy of an array on a node would take the writes and be dropped, and a path may mean nothing there. xarray
takes every scheduler that it does not know for the threaded one, and its locks hold within one process.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Hashable
from typing import Any, Final

from dask._task_spec import Task
from dask.core import reverse_dict

from swarm.adapter.serialization import reducing
from swarm.compat.dask.graphs import Graph, expose_calls, source_of
from swarm.errors import SerializationError

_LOCAL_PROTOCOLS: Final = frozenset(["file", "local", "memory"])


def local_keys(graph: Graph) -> set[Hashable]:
    """Return the keys to compute here: the writes, which get keys of their own, and what follows them."""
    arrays = sys.modules.get("dask.array.core")
    if arrays is None:
        return set()
    write = arrays.load_store_chunk
    waiting = [
        key
        for key in expose_calls(graph, [write])
        if graph[key].func is not write or not _is_shared(source_of(graph, graph[key].args[1]))
    ]
    found = set(waiting)
    dependents = reverse_dict({key: node.dependencies for key, node in graph.items()}) if found else {}
    for key in waiting:
        following = dependents[key] - found
        found |= following
        waiting += following
    return found


def refusing_memory_files() -> contextlib.AbstractContextManager[None]:
    """Return a block in which fsspec's ``memory://`` cannot be sent: a node would use its own, empty one."""
    module = sys.modules.get("fsspec.implementations.memory")
    if module is None:
        return contextlib.nullcontext()

    def refuse(item: object) -> Any:
        if type(item) is module.MemoryFileSystem:
            raise SerializationError(
                "files in memory:// exist only in this process, so the nodes cannot use them; "
                "use a shared folder or a URL, or compute this collection with scheduler='threads'"
            )
        return NotImplemented

    return reducing(refuse)


def _is_shared(target: Any) -> bool:
    """Return whether nodes write to a target: one that a task makes, or a Zarr array behind a URL."""
    if isinstance(target, Task):
        return True
    is_zarr = type(target).__module__.partition(".")[0] == "zarr"
    protocol = getattr(getattr(target.store, "fs", None), "protocol", "file") if is_zarr else "file"
    return _LOCAL_PROTOCOLS.isdisjoint([protocol] if isinstance(protocol, str) else protocol)
