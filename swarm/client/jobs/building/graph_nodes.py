"""Which tasks of a job stand for which nodes of its graph."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Any, Final, final

from swarm.client.specs.parts import PendingTask


@final
class GraphNodes:
    """Empty unless the job is that of a graph.

    Attributes:
        nodes: the task of each node added so far.
        aliases: in the graph of an expression, the nodes of each task and of each function's name.
        fan_outs: all tasks of those nodes that have several.
        templates: the tasks that stand for the items of fan-outs (`swarm.wire.fan_outs`).
        splits: the task that cuts the result or the attributes of a node into items.
        collectors: by a node that fans out and whether errors are allowed, the task with its whole result.
        commands: the work of each item, for the commands whose items were known at once.
    """

    def __init__(self) -> None:
        self.nodes: Final[dict[Hashable, int]] = {}
        self.aliases: Mapping[Hashable, Sequence[Hashable]] = {}
        self.fan_outs: Final[dict[Hashable, list[int]]] = {}
        self.templates: Final[dict[int, PendingTask]] = {}
        self.splits: Final[dict[Hashable, int]] = {}
        self.collectors: Final[dict[tuple[Hashable, bool], int]] = {}
        self.commands: Final[dict[Hashable, list[Any]]] = {}

    def tasks_of(self, node: Hashable) -> list[int]:
        """Return the tasks of one of `nodes`."""
        return self.fan_outs.get(node) or [self.nodes[node]]

    def renumber(self, moved: Mapping[int, int]) -> None:
        """Give the tasks their new numbers."""
        self.nodes.update({node: moved[old] for node, old in self.nodes.items()})
        self.fan_outs.update({node: [moved[old] for old in tasks] for node, tasks in self.fan_outs.items()})
        self.splits.update({node: moved[old] for node, old in self.splits.items()})
        self.collectors.update({key: moved[old] for key, old in self.collectors.items()})
        templates = {moved[old]: task for old, task in self.templates.items()}
        self.templates.clear()
        self.templates.update({index: templates[index] for index in sorted(templates)})
