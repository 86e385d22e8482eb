"""Reads a graph once, in any of its forms, into the plan from which a job is built."""

from __future__ import annotations

import os
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from swarm.client.jobs.building.expressions import ALIASES
from swarm.core.errors import GraphError
from swarm.formats.documents import parse_json, parse_toml
from swarm.formats.text import DATA_SIZE_MAX, MIB, decode_text, read_bytes
from swarm.wire.job_part import TASKS_MAX

if TYPE_CHECKING:
    import networkx

    from swarm.client.jobs.graph_import import GraphTask


class GraphPlan(NamedTuple):
    """A graph that is checked and in order.

    Attributes:
        tasks: the nodes that run, each behind those that it needs. A workflow keeps its own order.
        graph: also has the nodes that targets leave out.
        name: for its job.
        folder: what relative paths in it mean.
        is_document: whether it came as a mapping or a file, whose keys are checked.
    """

    tasks: list[GraphTask]
    graph: networkx.DiGraph[Any]
    name: str
    folder: Path
    is_document: bool

    def has_commands(self) -> bool:
        """Return whether one of its tasks runs a program."""
        return any(task.is_command() for task in self.tasks)


def read_graph(source: object, targets: Collection[Hashable] = ()) -> GraphPlan:
    """Return the plan of a graph.

    Args:
        source: a networkx.DiGraph, a mapping in one of the forms of `swarm.client.jobs.graph_import`, or
            the path of a JSON or TOML file.
        targets: if there are any, they stand for the sinks: only they and their ancestors run.

    Raises:
        GraphError: the graph is wrong; the message names the nodes.
        ConfigError: the file cannot be read, or is no JSON or TOML.
    """
    if not isinstance(source, str | os.PathLike):
        return _plan_of(source, targets, "graph", Path.cwd())
    path = Path(source)
    document = _read_document(path)  # before networkx, which is slow to import
    try:
        return _plan_of(document, targets, path.name, path.resolve().parent, is_file=True)
    except GraphError as error:
        raise GraphError(f"{path}: {error}") from None


def nodes_named(given: object, source: object) -> list[Hashable]:
    """Return one node or several as a list. A tuple that is a node of the graph `source` means that node."""
    is_list = isinstance(given, Iterable) and not isinstance(given, str)
    is_list = is_list and not (hasattr(source, "has_node") and source.has_node(given))
    names = list(cast("Iterable[Hashable]", given)) if is_list else [given]
    aliases = aliases_of(source)
    return [node for name in names for node in aliases.get(name, [name])] if aliases else names


def aliases_of(source: object) -> Mapping[Hashable, Sequence[Hashable]]:
    """Return the nodes for which a task or a function's name stands, in the graph of an expression."""
    aliases: Mapping[Hashable, Sequence[Hashable]] = getattr(source, "graph", {}).get(ALIASES, {})
    return aliases


def _plan_of(
    source: object, targets: Collection[Hashable], name: str, folder: Path, is_file: bool = False
) -> GraphPlan:
    import networkx

    from swarm.client.jobs.graph_import import graph_of_document, order_graph

    if is_file or isinstance(source, Mapping):
        graph = graph_of_document(source)
    elif isinstance(source, networkx.Graph):
        graph = cast("networkx.DiGraph[Any]", source)  # `order_graph` refuses the other kinds
    else:
        raise GraphError(f"a graph is a networkx.DiGraph, a mapping, a file or tasks, not {source!r}")
    is_workflow = isinstance(source, Mapping) and "format" not in source
    tasks = order_graph(graph, is_stable=is_workflow, targets=targets)
    return GraphPlan(tasks, graph, str(graph.graph.get("name") or name), folder, graph is not source)


def _read_document(path: Path) -> object:
    is_toml = path.name.lower().removesuffix(".gz").endswith(".toml")
    text = decode_text(_within_task_limit(read_bytes(path, DATA_SIZE_MAX), path, is_toml), str(path))
    return parse_toml(text, str(path)) if is_toml else parse_json(text, str(path))


def _within_task_limit(data: bytes, path: Path, is_toml: bool) -> bytes:
    """Return a file's content unless it plainly has too many tasks: parsing those would take gigabytes."""
    # Arguments may have a key "id" too, so the keys that say what a task does are counted as well.
    id_key = b"[[tasks]]" if is_toml else b'"id"'
    work_keys = (id_key,) if is_toml else (b'"command"', b'"call"', b'"duration_s"')
    ids = works = 0
    for start in range(0, len(data), MIB):
        ids += data.count(id_key, start, start + MIB)
        works += sum([data.count(key, start, start + MIB) for key in work_keys])
        if min(ids, works) > TASKS_MAX:
            raise GraphError(f"{path}: it has more than {TASKS_MAX} tasks; split it into several jobs")
    return data
