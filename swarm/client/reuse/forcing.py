"""The tasks that ``--rerun`` and ``rerun=`` name."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from fnmatch import fnmatchcase

from swarm.core.errors import GraphError


def nodes_matching(pattern: Hashable, names: Mapping[Hashable, str]) -> list[Hashable]:
    """Return the nodes that a node or a pattern stands for, given the name of each node's task."""
    if pattern in names:
        return [pattern]
    return [
        node
        for node, name in names.items()
        for text in {str(node), name, name.partition("(")[0]}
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
