"""Graphs of people, checked and put in order: the only module that imports networkx.

Three forms come in and one goes out.

* a ``networkx.DiGraph`` built by a program;
* a *workflow*, a mapping ``{"tasks": [{"id", "command" | "call", "needs", …}]}`` from JSON or TOML, with
  a ``name`` for people, ``"on_error": "continue"`` where a failed task shall end only what needs it and an
  ``environment`` of all tasks that have none of their own, or the same attributes in networkx node-link form
  (``{"nodes": […], "links": […]}``), where those three may also stand in ``graph``;
* a *swarm-graph*, a mapping ``{"format": "swarm-graph", "version": 1, "tasks": […]}`` with durations and
  sizes instead of work (see examples/graphs/README.md). It is data: what else stands in it describes the
  graph and is not read.

Out comes a list of :class:`GraphTask` in topological order, the order of insertion wherever the graph
leaves a choice. What is wrong raises :class:`GraphError` naming the nodes, before anything is sent.

A value inside a workflow that names another task is ``{"task": id}`` or ``{"task": id, "output": name}``;
in `inputs` also the short forms ``"task:ID"`` and ``"task:ID/OUTPUT"``. Each makes a dependency, listed
in `needs` or not.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Collection, Hashable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from difflib import get_close_matches
from numbers import Integral
from typing import Any, Final, NamedTuple

import networkx

from swarm.client.specs.tasks import Program
from swarm.core.errors import GraphError
from swarm.core.sizes import missing_unit
from swarm.formats.documents import NESTING_MAX, excerpt
from swarm.trees.walk import listed
from swarm.wire.job_part import TASKS_MAX

WORKFLOW_KEYS: Final = (
    "id",
    "name",
    "command",
    "call",
    "executor",
    "args",
    "kwargs",
    "needs",
    "allow_failure",
    "each",
    "inputs",
    "outputs",
    "stdin",
    "checkpoint",
    "env",
    "shell",
    "write",
    "variants",
    "for_files",
    "for_each",
    "cpus",
    "memory",
    "disk",
    "retries",
    "timeout_s",
    "tags",
    "python",
    "replicas",
    "environment",
    "resources",
    "speculative",
    "expected_s",
    "expected_bytes",
    "reuse",
    *("quorum", "copies", "max_errors", "max_runs", "deadline_s", "same_platform", "compare"),
)
"""The attributes of a workflow's task; anything else is a mistake and is said."""

GRAPH_KEYS: Final = ("name", "on_error", "environment")
"""What a workflow says about itself as a whole."""

DOCUMENT_KEYS: Final = ("tasks", *GRAPH_KEYS)
NODE_LINK_KEYS: Final = ("nodes", "links", "edges", "directed", "multigraph", "graph", *GRAPH_KEYS)
"""The keys of a file in either form of a workflow; anything else is a mistake and is said."""

ON_ERROR: Final = ("fail", "continue")
"""What a failed task ends: the whole job, or only what needs it."""

NAME_SIZE_MAX: Final = 1_000
"""Characters in the id or name of a task, or the name of a workflow."""

_NAMED_MAX: Final = 8
_ONLY_FOR: Final = {
    "command": ("inputs", "outputs", "stdin", "checkpoint", "env", "shell", "write", "variants"),
    "call": ("args", "kwargs"),
}
_DOTTED_KEY: Final = 'in TOML, a key with a dot needs quotes: "data.txt" = …'
_NUMBERS: Final = ("cpus", "retries", "crash_retries", "replicas")
_EDGE_FLAGS: Final = ("order_only", "allow_failure", "each")
_FLAGS: Final = (*_EDGE_FLAGS, "shell", "speculative", "reuse")


class Edge(NamedTuple):
    """An edge that leads to a node.

    Attributes:
        source: the node that it comes from.
        argument: the name or position of the parameter that gets the result of that node, "" for none.
        is_order_only: it passes no result.
        allows_failure: the node also runs if that one has failed, and then gets the error as its result.
        is_each: the node runs once for each item of that one.
    """

    source: Hashable
    argument: str | int = ""
    is_order_only: bool = False
    allows_failure: bool = False
    is_each: bool = False


@dataclass(frozen=True, kw_only=True, slots=True)
class GraphTask:
    """One node of a graph, with what it waits for.

    Attributes:
        key: the node as the graph's author named it.
        attributes: the node's attributes, unchanged.
        needs: positions in the list of the nodes it waits for, in the order of their edges.
        edges: those edges.
        is_sink: nobody waits for it, so that its result is one of the graph's answers.
    """

    key: Hashable
    attributes: Mapping[str, object]
    needs: tuple[int, ...]
    edges: list[Edge]
    is_sink: bool

    def name(self) -> str:
        """Return what its task is called."""
        return str(self.attributes.get("name") or self.key)

    def is_command(self) -> bool:
        """Return whether it runs a program."""
        return "command" in self.attributes or isinstance(self.attributes.get("task"), Program)

    def fans_out(self) -> bool:
        """Return whether it runs once for each of some items."""
        return self.has_items() or self.has_each_edge()

    def has_items(self) -> bool:
        """Return whether its attributes name items."""
        return self.attributes.get("for_each") is not None or self.attributes.get("for_files") is not None

    def has_each_edge(self) -> bool:
        """Return whether an edge brings it items."""
        return any([edge.is_each for edge in self.edges])

    def is_replay(self) -> bool:
        """Return whether it is a task of a swarm-graph, which names the outputs that it takes."""
        return "duration_s" in self.attributes and "inputs" in self.attributes


def order_graph(
    graph: networkx.DiGraph[Any],
    tasks_max: int = TASKS_MAX,
    is_stable: bool = False,
    targets: Collection[Hashable] = (),
) -> list[GraphTask]:
    """Return the nodes of a graph, every node after those it waits for.

    Args:
        graph: edges point from a task to the ones that wait for it.
        tasks_max: the most nodes a job may have.
        is_stable: keep the order of insertion as a script would, instead of going stage by stage.
        targets: if there are any, only they and their ancestors are returned.

    Raises:
        GraphError: undirected, parallel edges, empty, too large, a cycle (its nodes are named), or an
            unknown target.
    """
    if not graph.is_directed():
        raise GraphError(f"a {type(graph).__name__} is no task graph: use a networkx.DiGraph")
    if not graph:
        raise GraphError("the graph has no tasks")
    if len(graph) > tasks_max:
        last = list(graph.nodes)[tasks_max]
        raise GraphError(
            f"the graph has {len(graph)} tasks, a job at most {tasks_max}: the first one too "
            f"many is {last!r}; split the graph into several jobs"
        )
    try:
        inserted = {node: at for at, node in enumerate(graph if is_stable else ())}
        order = list(
            networkx.lexicographical_topological_sort(graph, inserted.__getitem__)
            if is_stable
            else networkx.topological_sort(graph)
        )
    except networkx.NetworkXUnfeasible:
        cycle = [edge[0] for edge in networkx.find_cycle(graph)]
        raise GraphError(f"the graph has a cycle: {_path_text(cycle)}; remove one of these edges") from None
    if targets:
        order = _up_to(graph, order, targets)
    position = {node: index for index, node in enumerate(order)}
    is_multigraph = graph.is_multigraph()
    attributes = dict(graph.nodes(data=True))
    predecessors = dict(graph.reverse(copy=False).adjacency())
    sinks = set(targets) or {node for node, successors in graph.adjacency() if not successors}
    return [
        GraphTask(
            key=node,
            attributes=_of_dot(attributes[node]) if is_multigraph else attributes[node],
            needs=tuple(map(position.__getitem__, predecessors[node])),
            edges=[_edge(before, node, found, is_multigraph) for before, found in predecessors[node].items()],
            is_sink=node in sinks,
        )
        for node in order
    ]


def _up_to(graph: networkx.DiGraph[Any], order: list[Any], targets: Collection[Hashable]) -> list[Any]:
    for target in targets:
        if target not in graph:
            raise GraphError(f"the target {unknown_node(target, graph)}")
    needed = set(targets)
    for node in reversed(order):
        if node in needed:
            needed.update(graph.predecessors(node))
    return [node for node in order if node in needed]


def unknown_node(key: object, nodes: Collection[Hashable]) -> str:
    """Return the words for a key that is not among the nodes, with the most similar of those."""
    close = get_close_matches(repr(key), [repr(node) for node in nodes], 1)
    return f"{key!r} is no task of the graph" + (f"; did you mean {close[0]}?" if close else "")


def _edge(source: Hashable, target: Hashable, attributes: Mapping[Any, Any], is_multigraph: bool) -> Edge:
    if is_multigraph:
        if len(attributes) > 1:
            raise GraphError(f"{len(attributes)} edges lead from {source!r} to {target!r}; keep one of them")
        (attributes,) = attributes.values()
    if not attributes:
        return Edge(source)
    if len(attributes) == 1 and type(place := attributes.get("argument")) is int and place >= 0:
        return Edge(source, place)
    attributes = _of_dot(attributes)
    argument: Any = attributes.get("argument")
    if argument is None:
        argument = ""
    elif isinstance(argument, Integral) or (is_multigraph and str(argument).isdecimal()):
        argument = int(argument)
    edge = Edge(source, argument, *[bool(attributes.get(flag)) for flag in _EDGE_FLAGS])
    is_valid = isinstance(argument, str) or (isinstance(argument, int) and argument >= 0)
    if not is_valid or (argument != "" and edge.is_order_only):
        raise GraphError(
            f"the edge from {source!r} to {target!r} has argument={edge.argument!r}; "
            "that is the name of a parameter or its position from 0, and does not go with order_only"
        )
    return edge


def _of_dot(attributes: Mapping[str, Any]) -> dict[str, Any]:
    """Return attributes as they were meant, if `read_dot` gave them: as text, and with their quotes."""
    found = dict(attributes)
    for name, value in attributes.items():
        if not isinstance(value, str):
            continue
        if len(value) > 1 and value[0] == value[-1] == '"':
            found[name] = value[1:-1].replace('\\"', '"')
        if name in _NUMBERS or name in _FLAGS:
            with contextlib.suppress(ValueError):
                found[name] = json.loads(found[name].lower())
    return found


def graph_of_document(document: object) -> networkx.DiGraph[Any]:
    """Return the graph that a parsed JSON or TOML file describes, attributes checked.

    Raises:
        GraphError: not one of the forms above, or a task with a wrong attribute or an unknown dependency.
    """
    if not isinstance(document, Mapping):
        raise GraphError(f"a graph file holds an object, this one {_kind_text(document)}")
    if "format" in document:
        return _graph_of_swarm_graph(document)
    if "tasks" in document:
        _refuse_unknown_key("the workflow", document, DOCUMENT_KEYS)
        return _with_graph_keys(_graph_of_workflow(document["tasks"], ()), document)
    if "nodes" in document:
        return _graph_of_node_link(document)
    raise GraphError("a graph file has 'tasks' (a workflow) or 'nodes' and 'links' (networkx node-link)")


def _graph_of_node_link(document: Mapping[str, object]) -> networkx.DiGraph[Any]:
    _refuse_unknown_key("the node-link graph", document, NODE_LINK_KEYS)
    if document.get("links") and document.get("edges") and document["links"] != document["edges"]:
        raise GraphError("a node-link graph has 'links' or 'edges', not both; merge them")
    if document.get("directed", True) != 1 or document.get("multigraph", False):
        raise GraphError("a node-link graph of tasks is directed and no multigraph: check those two fields")
    about, nodes = document.get("graph", {}), document["nodes"]
    if not isinstance(about, Mapping):
        raise GraphError(f"'graph' of a node-link graph is an object, not {_kind_text(about)}")
    if isinstance(nodes, (list, tuple)):
        nodes = [_named_by_label(node) for node in nodes]
    links = document.get("links") or document.get("edges", [])
    return _with_graph_keys(_graph_of_workflow(nodes, links), {**about, **document})


def _named_by_label(node: object) -> object:
    """Return a node whose `label`, which graph editors write, is its name unless it has one."""
    if not isinstance(node, Mapping) or "label" not in node:
        return node
    return {"name": node["label"], **{key: value for key, value in node.items() if key != "label"}}


def task_references(value: object) -> Iterator[tuple[str, str]]:
    """Yield (task, output) for every ``{"task": id}`` inside a value of a workflow; output "" when unnamed.

    Raises:
        GraphError: nested deeper than a hundred levels.
    """
    stack: list[tuple[object, int]] = [(value, 0)]
    while stack:
        item, depth = stack.pop()
        if depth > NESTING_MAX:
            raise GraphError(f"arguments are nested deeper than {NESTING_MAX} levels")
        if isinstance(item, Mapping):
            if is_task_reference(item):
                yield (str(item["task"]), str(item.get("output", "")))
            else:
                stack.extend((inner, depth + 1) for inner in reversed(list(item.values())))
        elif isinstance(item, (list, tuple)):
            stack.extend((inner, depth + 1) for inner in reversed(item))


def is_task_reference(value: object) -> bool:
    """Return whether a value of a workflow is ``{"task": id}``, with or without an output."""
    return isinstance(value, Mapping) and "task" in value and set(value) <= {"task", "output"}


def input_source(text: object, task: str) -> tuple[str, str, str]:
    """Return (kind, name, output) for one value of `inputs` or for `stdin`.

    kind is "file" (name is a path beside the workflow), "text" (name is the content) or "task".

    Args:
        text: ``"file:PATH"``, ``"text:CONTENT"``, ``"task:ID"``, ``"task:ID/OUTPUT"``, or an object with
            `file`, `text` or `task`.
        task: who uses it, for the message.

    Raises:
        GraphError: none of these.
    """
    if isinstance(text, Mapping):
        if is_task_reference(text):
            return ("task", str(text["task"]), str(text.get("output", "")))
        for kind in ("file", "text"):
            if set(text) == {kind}:
                return (kind, str(text[kind]), "")
    if isinstance(text, str):
        kind, colon, name = text.partition(":")
        if colon and kind in ("file", "text"):
            return (kind, name, "")
        if colon and kind == "task":
            identity, _, output = name.partition("/")
            return ("task", identity, output)
    cure = "write 'file:PATH', 'text:CONTENT', 'task:ID' or 'task:ID/OUTPUT'"
    if isinstance(text, Mapping) and text and not {"file", "text", "task"} & set(text):
        cure = _DOTTED_KEY
    raise GraphError(f"task {task!r}: the input {excerpt(text)} is not understood; {cure}")


def _with_graph_keys(graph: networkx.DiGraph[Any], document: Mapping[str, object]) -> networkx.DiGraph[Any]:
    """Return a graph with what its document says about it as a whole."""
    if document.get("on_error", ON_ERROR[0]) not in ON_ERROR:
        raise GraphError(f"'on_error' is {' or '.join(ON_ERROR)}, not {excerpt(document['on_error'])}")
    if not isinstance(document.get("name", ""), str):
        raise GraphError(f"'name' of a workflow is text, not {excerpt(document['name'])}")
    _check_name("the name of the workflow", document.get("name", ""))
    graph.graph.update({key: document[key] for key in GRAPH_KEYS if key in document})
    if "environment" in document:
        graph.graph["environment"] = _environment("the workflow", document["environment"])
    return graph


def _refuse_unknown_key(what: str, given: Mapping[str, object], known: Sequence[str]) -> None:
    for name in given:
        if name not in known:
            close = get_close_matches(str(name)[:100].strip().lower(), known, 1)
            guess = f"did you mean {close[0]!r}? " if close else ""
            raise GraphError(
                f"{what} has the unknown key {excerpt(str(name)[:60])}; {guess}known are {', '.join(known)}"
            )


def _graph_of_workflow(tasks: object, links: object) -> networkx.DiGraph[Any]:
    if not isinstance(tasks, (list, tuple)):
        raise GraphError(f"the tasks of a workflow are a list, not {_kind_text(tasks)}")
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    for number, task in enumerate(tasks):
        if not isinstance(task, Mapping) or "id" not in task:
            raise GraphError(f"task number {number} of the workflow has no 'id'")
        key = _check_name(f"the id of task number {number}", task["id"])
        if key in graph:
            raise GraphError(f"two tasks have the id {key!r}; ids are unique in a workflow")
        _check_workflow_task(key, task)
        graph.add_node(key, **_attributes(key, task))
    missing: list[str] = []
    for key in list(graph.nodes):
        tolerated = [str(needed) for needed in graph.nodes[key].pop("allow_failure", ())]
        split = [str(needed) for needed in graph.nodes[key].pop("each", ())]
        for needed in [*_workflow_needs(key, graph.nodes[key]), *tolerated, *split]:
            if needed in graph:
                graph.add_edge(needed, key)
            else:
                missing.append(f"{key!r} needs {excerpt(needed)}")
        networkx.set_edge_attributes(graph, {(needed, key): True for needed in tolerated}, "allow_failure")
        networkx.set_edge_attributes(graph, {(needed, key): True for needed in split}, "each")
    if not isinstance(links, (list, tuple)):
        raise GraphError(f"the links of a node-link graph are a list, not {_kind_text(links)}")
    for link in links:
        if not isinstance(link, Mapping) or "source" not in link or "target" not in link:
            raise GraphError(f"the link {excerpt(link)} has no 'source' or no 'target'")
        source, target = str(link["source"]), str(link["target"])
        if source in graph and target in graph:
            graph.add_edges_from([(source, target, dict(link))])
        else:
            missing.append(f"{excerpt(target)} needs {excerpt(source)}")
    _refuse_unknown(missing)
    return graph


def _attributes(key: str, task: Mapping[str, Any]) -> dict[str, object]:
    attributes = {name: value for name, value in task.items() if name != "id"}
    for name in ("env", "tags"):
        if isinstance(task.get(name), Mapping):
            attributes[name] = _texts(f"task {key!r}: {name!r}", task[name])
    if "environment" in task:
        attributes["environment"] = _environment(f"task {key!r}", task["environment"])
    return attributes


def _check_name(what: str, value: object) -> str:
    """Return an id or name as text. Numbers are allowed, and the lists that networkx writes for tuples."""
    if value is None or isinstance(value, (bool, Mapping)):
        raise GraphError(f"{what} is text or a number, not {excerpt(value)}")
    text = str(value)
    if len(text) > NAME_SIZE_MAX:
        raise GraphError(
            f"{what}, {excerpt(value)}, has {len(text)} characters; the limit is {NAME_SIZE_MAX}"
        )
    return text


def _texts(what: str, table: Mapping[str, object]) -> dict[str, str]:
    """Return a table's values as text, with ``true`` and ``false`` as the file spells them."""
    for name, value in table.items():
        if value is None or isinstance(value, (Mapping, list, tuple)):
            hint = f"; {_DOTTED_KEY}" if isinstance(value, Mapping) else ""
            raise GraphError(f"{what}: {excerpt(name)} is text or a number, not {excerpt(value)}{hint}")
    return {
        name: str(value).lower() if isinstance(value, bool) else str(value) for name, value in table.items()
    }


def _environment(what: str, environment: object) -> object:
    if isinstance(environment, Mapping) and isinstance(environment.get("env_vars"), Mapping):
        return {**environment, "env_vars": _texts(f"{what}: 'env_vars'", environment["env_vars"])}
    return environment


def _check_workflow_task(key: str, task: Mapping[str, Any]) -> None:
    _refuse_unknown_key(f"task {key!r}", task, WORKFLOW_KEYS)
    if ("command" in task) == ("call" in task):
        raise GraphError(
            f"task {key!r} has either 'command' (a program) or 'call' (module:function), exactly one"
        )
    _check_command(key, task)
    _check_variants(key, task)
    _check_call(key, task)
    other = "call" if "command" in task else "command"
    for name in _ONLY_FOR[other]:
        if task.get(name):  # programs that generate workflows write empty values for what they do not use
            hint = "; put the arguments into 'command'" if other == "call" else ""
            raise GraphError(f"task {key!r}: {name!r} applies only to a task with {other!r}{hint}")
    if task.get("name"):
        _check_name(f"the name of task {key!r}", task["name"])
    for name in ("memory", "disk"):
        if isinstance(task.get(name), (str, int, float)) and (complaint := missing_unit(str(task[name]))):
            raise GraphError(f"task {key!r}: {name} {complaint}")
    for name in ("args", "needs", "allow_failure", "each", "write"):
        if not isinstance(task.get(name, []), (list, tuple)):
            raise GraphError(f"task {key!r}: {name!r} is a list, not {excerpt(task[name])}")
    for name in ("kwargs", "env", "inputs"):
        if not isinstance(task.get(name, {}), Mapping):
            raise GraphError(f"task {key!r}: {name!r} is an object, name: value, not {excerpt(task[name])}")
    _check_paths(key, task)


def _check_paths(key: str, task: Mapping[str, Any]) -> None:
    outputs = task.get("outputs", {})
    if not isinstance(outputs, (Mapping, list, tuple)):
        raise GraphError(f"task {key!r}: 'outputs' is an object, name: path, or a list of paths")
    paths = outputs.values() if isinstance(outputs, Mapping) else outputs
    for name, values in (("outputs", paths), ("write", task.get("write", ()))):
        for path in values:
            if not isinstance(path, str):
                hint = f"; {_DOTTED_KEY}" if isinstance(path, Mapping) else ""
                raise GraphError(f"task {key!r}: a path in {name!r} is text, not {excerpt(path)}{hint}")


def _check_command(key: str, task: Mapping[str, object]) -> None:
    command, shell = task.get("command", ["-"]), task.get("shell")
    if shell not in (None, True, False):
        raise GraphError(f"task {key!r}: 'shell' is true or false, without quotes, not {excerpt(shell)}")
    if shell is not False and isinstance(command, str):
        return
    if (
        not isinstance(command, (list, tuple))
        or not command
        or not all(isinstance(word, str) for word in command)
    ):
        hint = "; for a shell command line, leave out shell = false" if isinstance(command, str) else ""
        raise GraphError(
            f'task {key!r}: \'command\' is a list of words such as ["cc", "-c", "a.c"], '
            f"not {excerpt(command)}{hint}"
        )
    if shell and len(command) > 1 and "$" not in command[0]:  # the shell gets further words as $0, $1, …
        raise GraphError(
            f"task {key!r}: with shell = true only {excerpt(command[0])} would run; "
            f"write 'command' as one string"
        )


def _check_variants(key: str, task: Mapping[str, Any]) -> None:
    variants = task.get("variants") or {}
    if not isinstance(variants, Mapping) or not all(isinstance(one, Mapping) for one in variants.values()):
        raise GraphError(
            f"task {key!r}: 'variants' is a table of tables such as"
            f' {{ "arch=aarch64" = {{ command = ["./arm"] }} }}, not {excerpt(variants)}'
        )
    for condition, variant in variants.items():
        _refuse_unknown_key(
            f"the variant {condition!r} of task {key!r}", variant, ("command", "inputs", "env")
        )
        _check_workflow_task(key, {"command": task.get("command"), "shell": task.get("shell"), **variant})


def _check_call(key: str, task: Mapping[str, object]) -> None:
    call, executor = task.get("call", "a:b"), task.get("executor")
    if executor is None:
        if not isinstance(call, str) or not (call.isidentifier() or all(call.partition(":")[::2])):
            raise GraphError(
                f"task {key!r}: 'call' is \"module:function\", or the name of one of swarm.builtins, "
                f"not {excerpt(call)}"
            )
        return
    if "call" not in task or not isinstance(call, str) or not call:
        raise GraphError(f"task {key!r} has an 'executor' and no 'call', which names its method")
    if not (isinstance(executor, str) and executor) and not is_task_reference(executor):
        raise GraphError(
            f"task {key!r}: 'executor' is a name in the swarm.toml of nodes, or {{\"task\": id}}, "
            f"not {excerpt(executor)}"
        )


def _workflow_needs(key: str, task: Mapping[str, Any]) -> list[str]:
    needs = [str(needed) for needed in task.get("needs", ())]
    sources = list(task.get("inputs", {}).values())
    for variant in (task.get("variants") or {}).values():
        sources.extend(variant.get("inputs", {}).values())
    if "stdin" in task:
        sources.append(task["stdin"])
    for source in sources:
        kind, name, _ = input_source(source, key)
        if kind == "task":
            needs.append(name)
    for value in (task.get("args", ()), task.get("kwargs", {}), task.get("executor")):
        needs.extend(name for name, _ in task_references(value))
    return needs


def _graph_of_swarm_graph(document: Mapping[str, object]) -> networkx.DiGraph[Any]:
    if document.get("format") != "swarm-graph" or document.get("version") != 1:
        raise GraphError(
            f"the format {excerpt(document.get('format'))} version {excerpt(document.get('version'))} "
            f"is not known; known is 'swarm-graph' version 1"
        )
    tasks = document.get("tasks")
    if not isinstance(tasks, list):
        raise GraphError(f"the tasks of a swarm-graph are a list, not {_kind_text(tasks)}")
    graph: networkx.DiGraph[Any] = networkx.DiGraph()
    for number, task in enumerate(tasks):
        if not isinstance(task, Mapping) or task.get("id") != number:
            raise GraphError(f"task number {number} of the swarm-graph does not have the id {number}")
        _check_swarm_graph_task(number, task)
        graph.add_node(number, **{str(name): value for name, value in task.items() if name != "id"})
    missing: list[str] = []
    for number in list(graph.nodes):
        for producer, output in graph.nodes[number]["inputs"]:
            if producer not in graph or output >= len(graph.nodes[producer]["outputs"]):
                missing.append(f"{number} needs output {output} of task {producer}")
            else:
                graph.add_edge(producer, number)
    _refuse_unknown(missing)
    return graph


def _check_swarm_graph_task(number: int, task: Mapping[str, Any]) -> None:
    duration, cpus = task.get("duration_s"), task.get("cpus", 1)
    if (
        not isinstance(duration, (int, float))
        or duration < 0
        or not isinstance(cpus, (int, float))
        or cpus < 0
    ):
        raise GraphError(
            f"task {number}: duration_s {excerpt(duration)} and cpus {excerpt(cpus)} are numbers, at least 0"
        )
    outputs, inputs = task.get("outputs"), task.get("inputs")
    if not isinstance(outputs, list) or not all(
        isinstance(item, Mapping) and isinstance(item.get("size_bytes"), int) and item["size_bytes"] >= 0
        for item in outputs
    ):
        raise GraphError(f"task {number}: outputs are a list of objects with size_bytes, at least 0")
    if not isinstance(inputs, list) or not all(
        isinstance(item, list)
        and len(item) == 2
        and all(isinstance(part, int) and part >= 0 for part in item)
        for item in inputs
    ):
        raise GraphError(f"task {number}: inputs are a list of [producer, output]")


def _refuse_unknown(missing: list[str]) -> None:
    if missing:
        raise GraphError(f"unknown dependency: {listed(missing, _NAMED_MAX)}; check the spelling of the ids")


def _path_text(nodes: list[Any]) -> str:
    named = [repr(node) for node in nodes[:_NAMED_MAX]]
    if len(nodes) > _NAMED_MAX:
        named.append(f"… ({len(nodes) - _NAMED_MAX} more)")
    named.append(repr(nodes[0]))
    return " -> ".join(named)


def _kind_text(value: object) -> str:
    return "nothing" if value is None else f"a {type(value).__name__}"
