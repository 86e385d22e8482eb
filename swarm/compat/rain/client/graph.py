"""The graph of a session in Graphviz's DOT language."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from swarm.compat.rain.client.data import DataObject
from swarm.compat.rain.client.task import Task


class Graph:
    """Tasks as ovals and data objects as boxes, the kept ones with a border.

    Attributes:
        nodes: the DOT attributes of each task and data object.
    """

    def __init__(self, tasks: Iterable[Task], dataobjs: Iterable[DataObject], show_ids: bool) -> None:
        self.nodes: dict[Task | DataObject, str] = {}
        self._arcs: list[str] = []
        for item in dataobjs:
            label = _quoted(item.id if show_ids else None, item.spec.label)
            border = "black" if item.is_kept() else "none"
            self.nodes[item] = f"label={label} shape=box fillcolor=lightblue color={border}"
        for task in tasks:
            label = _quoted(task.id if show_ids else None, task.name or task.task_type)
            self.nodes[task] = f"label={label} shape=oval fillcolor=steelblue color=none"
            for number, (key, item) in enumerate(task.inputs.items()):
                self._arcs.append(f"v{item.id.id} -> v{task.id.id} [label={_quoted(str(number), key)}]")
            for number, (key, item) in enumerate(task.outputs.items()):
                self._arcs.append(f"v{task.id.id} -> v{item.id.id} [label={_quoted(str(number), key)}]")

    @property
    def size(self) -> int:
        """The number of nodes."""
        return len(self.nodes)

    def make_dot(self, name: str = "G") -> str:
        """Return the text."""
        nodes = [f"v{item.id.id} [{attributes} style=filled]" for item, attributes in self.nodes.items()]
        title = name if name.isidentifier() else _quoted(name)
        return "\n".join([f"digraph {title} {{", *nodes, *self._arcs, "}\n"])

    def write(self, filename: str | os.PathLike[str]) -> None:
        """Write the text to a file."""
        Path(filename).write_text(self.make_dot(), encoding="utf-8")

    def show(self) -> None:
        """Open it in ``xdot``; FileNotFoundError when that is not installed."""
        import subprocess

        subprocess.run(["xdot", "-"], input=self.make_dot().encode(), check=False)

    def __str__(self) -> str:
        return self.make_dot()


def _quoted(*lines: object) -> str:
    text = "\n".join([str(line) for line in lines if line])
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n") + '"'
