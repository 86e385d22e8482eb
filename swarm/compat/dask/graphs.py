"""Dask's graphs: what is needed of one, and the calls that dask has fused into other tasks."""

from __future__ import annotations

import uuid
from collections.abc import Collection, Hashable, Mapping
from typing import Any, TypeAlias

from dask._task_spec import (
    Alias,
    DataNode,
    GraphNode,
    Task,
    TaskRef,
    _execute_subgraph,
    convert_legacy_graph,
    cull,
)
from dask.core import reverse_dict
from dask.utils import key_split

Graph: TypeAlias = dict[Hashable, Any]


def needed(dsk: Any, wanted: set[Hashable]) -> Graph:
    """Return the part of a graph that the wanted keys need.

    Raises:
        KeyError: a wanted key is not in the graph.
        ValueError: a dependency is not in the graph.
    """
    graph: Graph = convert_legacy_graph(dict(dsk if isinstance(dsk, Mapping) else dsk.__dask_graph__()))
    for key in wanted:
        if key not in graph:
            raise KeyError(f"{key!r} is not a key in the graph")
    graph = dict(cull(graph, wanted))
    for key, node in graph.items():
        for dependency in node.dependencies:
            if dependency not in graph:
                raise ValueError(f"Missing dependency {dependency!r} for dependent {key!r}")
    return graph


def dependents_in(graph: Graph) -> dict[Hashable, set[Hashable]]:
    """Return the keys that use each key of a graph."""
    dependents: dict[Hashable, set[Hashable]] = reverse_dict(
        {key: node.dependencies for key, node in graph.items()}
    )
    return dependents


def has_prefix(key: Hashable, prefix: str | tuple[str, ...]) -> bool:
    """Return whether the name in a key begins so."""
    name = key[0] if isinstance(key, tuple) and key else key
    return isinstance(name, str) and name.startswith(prefix)


def source_of(graph: Graph, argument: Any) -> Any:
    """Return what an argument of a task stands for: the task that computes it, or its value."""
    while isinstance(argument, (Alias, TaskRef)):
        argument = graph[argument.target if isinstance(argument, Alias) else argument.key]
    return argument.value if isinstance(argument, DataNode) else argument


def expose_calls(graph: Graph, functions: Collection[object]) -> list[Hashable]:
    """Give each call of these functions a key of its own in the graph, and return those keys.

    The tasks among its arguments get keys too. A call inside a list or dict stays there; the key around it is
    returned.
    """
    ids = set(map(id, functions))
    waiting = [key for key, node in graph.items() if _has_call(node, ids)]
    found = []
    for key in waiting:
        added = (
            _inlined(key, graph[key]) if graph[key].func is _execute_subgraph else _unnested(key, graph[key])
        )
        graph.update(added)
        waiting += [other for other, node in added.items() if other != key and _has_call(node, ids)]
        if _has_call(graph[key], ids):
            found.append(key)
    return found


def _has_call(node: object, ids: set[int]) -> bool:
    if not isinstance(node, Task):
        return False
    inner = node.args[0].values() if node.func is _execute_subgraph else ()
    return id(node.func) in ids or any(_has_call(one, ids) for one in (*node.args, *inner))


def _inlined(key: Hashable, node: Any) -> Graph:
    """Return the nodes of a fused task."""
    inner, last, parameters, *arguments = node.args
    names = {old: _new_key(old) for old in (*inner, *parameters)}
    added: Graph = {names[old]: one.substitute(names, key=names[old]) for old, one in inner.items()}
    for old, argument in zip(parameters, arguments, strict=True):
        if isinstance(argument, TaskRef):
            added[names[old]] = Alias(names[old], argument.key)
        else:
            added[names[old]] = (
                argument if isinstance(argument, GraphNode) else DataNode(names[old], argument)
            )
    return {**added, key: Alias(key, names[last])}


def _unnested(key: Hashable, node: Any) -> Graph:
    """Return a task and, apart from it, the tasks among its arguments."""
    if type(node) is not Task:
        return {}
    names = [_new_key(key) if isinstance(one, Task) else None for one in node.args]
    added: Graph = {name: one for name, one in zip(names, node.args, strict=True) if name}
    arguments = [TaskRef(name) if name else one for name, one in zip(names, node.args, strict=True)]
    return {**added, key: Task(key, node.func, *arguments, **node.kwargs)}


def _new_key(like: Hashable) -> str:
    return f"{key_split(like)}-{uuid.uuid4().hex}"
