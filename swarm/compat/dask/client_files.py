"""The local files that a graph names: its tasks get objects that reach them through `swarm.localfiles`.

Dask's readers and writers put a file system and absolute paths into their tasks. These objects are replaced
while the tasks are pickled, and each path that is found on the way is added to one share.
"""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import pickle
import sys
import uuid
import weakref
from collections.abc import Iterator
from typing import Any, Final, final

import dask.config
from dask._task_spec import DataNode, Task
from fsspec.core import OpenFile
from fsspec.implementations.local import LocalFileSystem
from fsspec.implementations.memory import MemoryFileSystem

import swarm
from swarm.compat.dask import shared_files
from swarm.compat.dask.graphs import Graph
from swarm.errors import SerializationError, SwarmError
from swarm.localfiles import SharedPath, share

_WRITERS: Final = ("write_partition", "write_metadata")
"""Methods of dask's engines for Parquet and ORC, which take a folder beside a file system."""


class MissingFile(FileNotFoundError, SwarmError):
    """A graph reads a path that is not there; as a `SwarmError` it is not taken for a fault of pickling."""


class _Later:
    """Is loaded as the result of a call."""

    def __init__(self, function: Any, *args: Any) -> None:
        self._call = (function, args)

    def __reduce__(self) -> Any:
        return self._call


@final
class ClientFiles:
    """The share of one computation. It ends with :meth:`close`, or when this object is dropped.

    Args:
        mesh: where the graph runs.
        graph: whose tasks are pickled.
    """

    def __init__(self, mesh: swarm.Mesh, graph: Graph) -> None:
        self._mesh, self.graph = mesh, graph
        is_wanted = dask.config.get("swarm.local-files", True) and not mesh.is_embedded
        self._reducers = _REDUCERS if is_wanted else {}
        self._share: SharedPath | None = None
        self._included: dict[tuple[str, str], SharedPath] = {}

    def close(self) -> None:
        """End the share."""
        if self._share is not None:
            self._share.close()

    def reduce(self, item: Any) -> Any:
        """Answer as `pickle.Pickler.reducer_override` does."""
        kind = type(item)
        if kind is MemoryFileSystem:
            raise SerializationError(
                "files in memory:// exist only in this process, so the nodes cannot use them; "
                "use a local path or a URL, or compute this collection with scheduler='threads'"
            )
        reduce = self._reducers.get((kind.__module__, kind.__name__))
        return NotImplemented if reduce is None else getattr(self, reduce)(item)

    def _include(self, path: object, mode: str) -> SharedPath:
        key = (str(path), mode)
        if key not in self._included:
            try:
                if self._share is None:
                    self._included[key] = self._share = share(*key, mesh=self._mesh)
                    weakref.finalize(self, _end, self._share)
                else:
                    self._included[key] = self._share.include(*key)
            except FileNotFoundError as error:
                raise MissingFile(error.errno, error.strerror, key[0]) from None
        return self._included[key]

    def _file_system(self, path: object, mode: str) -> Any:
        return shared_files.ClientFileSystem(self._include(path, mode))

    def _reduce_open_file(self, file: OpenFile) -> Any:
        if not _is_local(file.fs):
            return NotImplemented
        is_read = file.mode.strip("bt") == "r"
        _, (_, *rest) = file.__reduce__()
        system = self._file_system(file.path, "r" if is_read else "w")
        return shared_files.ClientFile, ("" if is_read else uuid.uuid4().hex, system, *rest)

    def _reduce_mapping(self, mapping: Any) -> Any:
        if not _is_local(mapping.fs):
            return NotImplemented
        make, (root, _, *rest) = mapping.__reduce__()
        return make, (root, self._file_system(root, "w"), *rest)

    def _reduce_store(self, store: Any) -> Any:
        if hasattr(store, "fs") and not _is_local(getattr(store.fs, "sync_fs", store.fs)):
            return NotImplemented
        root = store.path if hasattr(store, "fs") else store.root
        self._include(root, "r")  # it has to be there: zarr takes every missing chunk for an empty one
        system = self._file_system(root, "r" if store.read_only else "w")
        return shared_files.zarr_store, (system, store.read_only, system.shared.path)

    def _reduce_fragment(self, fragment: Any) -> Any:
        if not _is_local(fragment.filesystem):
            return NotImplemented
        make, (path, _, *rest) = fragment.__reduce__()
        return make, (path, _Later(shared_files.arrow_system, self._file_system(path, "r")), *rest)

    def _reduce_wrapper(self, wrapper: Any) -> Any:
        wrapper.pack()
        layout, path, pickled, *rest = wrapper._fragment_packed  # noqa: SLF001 - the file system is in there
        if not isinstance(path, str) or not _is_local(pickle.loads(pickled)):
            return NotImplemented
        system = pickle.dumps(_Later(shared_files.arrow_system, self._file_system(path, "r")))
        return type(wrapper), (None, None, None, (layout, path, system, *rest))

    def _reduce_opener(self, opener: Any) -> Any:
        """Give xarray a copy of its file on the node: the libraries for netCDF open paths themselves."""
        function, (path, *args), mode, *rest = opener.__getstate__()
        if mode != "r" or not isinstance(path, str) or not os.path.isfile(path):  # noqa: PTH113 - it may be a URL
            return NotImplemented
        copy = _Later(shared_files.local_copy, self._include(path, "r"))
        return object.__new__, (type(opener),), (function, (copy, *args), mode, *rest)

    def _reduce_system(self, system: Any) -> Any:
        if self._named is None:  # the program means the nodes' own disks
            return NotImplemented
        own = shared_files.ClientFileSystem(self._named)
        return (
            own.__reduce__() if isinstance(system, LocalFileSystem) else (shared_files.arrow_system, (own,))
        )

    @functools.cached_property
    def _named(self) -> SharedPath | None:
        """Share the paths in the tasks that have a local file system, and return one of them."""
        found = None
        for node in self.graph.values():
            values = [self.graph[key] for key in node.dependencies if isinstance(self.graph[key], DataNode)]
            leaves = list(_leaves([node, *values], set())) if isinstance(node, Task) else []
            if any(map(_is_local, leaves)):
                for path, mode in _paths_in(leaves):
                    found = self._include(path, mode)
        return found


_REDUCERS: Final[dict[tuple[str, str], str]] = {
    ("fsspec.core", "OpenFile"): "_reduce_open_file",
    ("fsspec.mapping", "FSMap"): "_reduce_mapping",
    ("fsspec.implementations.local", "LocalFileSystem"): "_reduce_system",
    ("pyarrow._fs", "LocalFileSystem"): "_reduce_system",
    ("dask.dataframe.dask_expr.io.parquet", "FragmentWrapper"): "_reduce_wrapper",
    ("pyarrow._dataset_parquet", "ParquetFileFragment"): "_reduce_fragment",
    ("zarr.storage._local", "LocalStore"): "_reduce_store",
    ("zarr.storage._fsspec", "FsspecStore"): "_reduce_store",
    ("xarray.backends.file_manager", "CachingFileManager"): "_reduce_opener",
}


def _end(path: SharedPath) -> None:
    with contextlib.suppress(SwarmError):  # in a forked child
        path.close()


def _is_local(system: object) -> bool:
    arrow = sys.modules.get("pyarrow.fs")
    return isinstance(system, (LocalFileSystem, arrow.LocalFileSystem) if arrow else LocalFileSystem)


def _leaves(item: Any, seen: set[int]) -> Iterator[Any]:
    """Yield what is in tasks, containers and dask's own objects; an object comes before its attributes."""
    inner: Any
    if isinstance(item, (Task, DataNode)):
        inner = (item.func, item.args, item.kwargs) if isinstance(item, Task) else [item.value]
    elif isinstance(item, functools.partial):
        inner = (item.func, item.args, item.keywords)
    elif isinstance(item, (tuple, list, dict)):
        inner = item.values() if isinstance(item, dict) else item
    else:
        yield item
        if not type(item).__module__.startswith("dask.dataframe.io"):
            return
        inner = getattr(item, "__dict__", {}).values()
    if id(item) not in seen:
        seen.add(id(item))
        for one in inner:
            yield from _leaves(one, seen)


def _paths_in(leaves: list[Any]) -> Iterator[tuple[str, str]]:
    """Yield the paths that a task names, with the mode of each: files to read, and the folders of writers.

    Other folders are left out, because a text such as "/" need not be meant as a path.
    """
    is_writing = any(callable(one) and getattr(one, "__name__", "") in _WRITERS for one in leaves)
    for before, leaf, after in zip(
        [None, *leaves], leaves, itertools.chain(leaves[1:], [None]), strict=False
    ):
        if type(leaf).__name__ == "ToParquetFunctionWrapper":
            yield leaf.path, "w"
        elif isinstance(leaf, (str, os.PathLike)) and os.path.isabs(leaf):  # noqa: PTH117
            if os.path.isfile(leaf):  # noqa: PTH113 - it takes any text
                yield os.fspath(leaf), "r"
            elif is_writing and (_is_local(before) or _is_local(after)):
                yield os.fspath(leaf), "w"
