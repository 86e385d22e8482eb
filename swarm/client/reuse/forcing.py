"""The tasks that ``--rerun`` and ``rerun=`` name."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING

from swarm.core.errors import GraphError

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask


def nodes_matching(pattern: Hashable, names: Mapping[Hashable, str]) -> list[Hashable]:
    """Return the nodes that a node or a pattern stands for, given the name of each node's task."""
    if pattern in names:
        return [pattern]
    return [
        node
        for node, name in names.items()
        for text in {str(node), name}
        if isinstance(pattern, str) and (text == pattern or fnmatchcase(text, pattern))
    ]


def forced_nodes(patterns: Iterable[Hashable], names: Mapping[Hashable, str]) -> list[Hashable]:
    """Return the nodes that any of some patterns stands for; raises GraphError if one matches no node."""
    forced = []
    for pattern in patterns:
        if not (nodes := nodes_matching(pattern, names)):
            raise GraphError(f"rerun names {pattern!r}, which matches no task of the graph")
        forced += nodes
    return forced


def forced_steps(patterns: Iterable[Hashable], tasks: list[GraphTask]) -> tuple[str, ...]:
    """Return the names of the steps among the `forced_nodes` of a graph that is not built yet."""
    names = {task.key: task.name() for task in tasks}
    return tuple([names[node] for node in forced_nodes(patterns, names)])
