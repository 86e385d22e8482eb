"""The results that the edges of a graph add to the arguments of a call.

networkx does not keep the order of edges when it copies, composes or saves a graph. So that order decides
only among the items of `*args`, and never between two parameters.
"""

from __future__ import annotations

import inspect
import itertools
import math
from collections.abc import Callable, Container, Hashable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.client.jobs.building.nested_tasks import nodes_used
from swarm.client.specs.tasks import Call, result_of
from swarm.core.errors import GraphError
from swarm.serialization.serialize import function_name

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import Edge, GraphTask

_VARIADIC: Final = (max, min, zip, print, math.hypot, itertools.chain, itertools.product, set.union)
"""Functions of C that take `*args`, and have no signature that says so."""


class Parameters(NamedTuple):
    """What a function takes.

    Attributes:
        positional: the names of those that have a position, in order.
        keywords: the names of those that can be given by name.
        has_args, has_kwargs: whether it is known to take `*args`, and whether it may take `**kwargs`.
        is_known: False for a function of C that does not tell its parameters.
    """

    positional: list[str]
    keywords: list[str]
    has_args: bool
    has_kwargs: bool
    is_known: bool = True

    def place_of(self, argument: str | int) -> str | int:
        """Return the position of a parameter, or its name if it has none."""
        return self.positional.index(argument) if argument in self.positional else argument

    def name_at(self, place: str | int) -> str | int:
        """Return the name of a parameter, or its position if it has none."""
        return self.positional[place] if isinstance(place, int) and place < len(self.positional) else place


def with_results(
    call: Call,
    task: GraphTask,
    placed: Container[Hashable] | None,
    known: dict[int, tuple[object, Parameters]],
) -> Call:
    """Return a call that also gets the results of its predecessors.

    Args:
        call: as the node has it.
        task: the node.
        placed: the nodes whose results the call has already; None if unnamed edges pass nothing.
        known: a cache for the nodes of one graph, of functions and their parameters by `id`.

    Raises:
        GraphError: an edge has no parameter, a parameter gets two values, or the order of edges would decide.
    """
    named = [edge for edge in task.edges if edge.argument != ""]
    unnamed = [
        edge
        for edge in task.edges
        if edge.argument == "" and not edge.is_order_only and _is_free(edge, placed, call)
    ]
    if not (named or unnamed):
        return call
    if id(call.function) not in known:
        known[id(call.function)] = (call.function, parameters_of(call.function))
    _, parameters = known[id(call.function)]
    own = {*range(len(call.args)), *map(parameters.place_of, call.kwargs)}
    edges = _by_place(named, call, parameters, own)
    rest = []
    for edge in unnamed:
        name = edge.source if isinstance(edge.source, str) else ""
        place = parameters.place_of(name)
        if (place != name or name in parameters.keywords) and place not in own and place not in edges:
            edges[place] = edge
        else:
            rest.append(edge)
    free = (position for position in itertools.count() if position not in own and position not in edges)
    by_order = dict(zip(free, rest, strict=False))
    if len(rest) > 1 and (min(by_order) < len(parameters.positional) or not parameters.is_known):
        raise GraphError(_lines_to_write(call, task.key, by_order, parameters))
    edges.update(by_order.items())
    return _with_edges(call, edges, parameters)


def _is_free(edge: Edge, placed: Container[Hashable] | None, call: Call) -> bool:
    """Return whether an unnamed edge fills a parameter. In a workflow only one with items may."""
    if placed is None:
        return edge.is_each and edge.source not in nodes_used(call, {})
    return edge.source not in placed


def _by_place(
    named: list[Edge], call: Call, parameters: Parameters, own: Container[str | int]
) -> dict[str | int, Edge]:
    edges: dict[str | int, Edge] = {}
    for edge in named:
        place = parameters.place_of(edge.argument)
        about = f"the edge from {edge.source!r} names the parameter {edge.argument!r}"
        if isinstance(place, str) and place not in parameters.keywords and not parameters.has_kwargs:
            names = ", ".join(dict.fromkeys(parameters.positional + parameters.keywords))
            raise GraphError(
                f"{about}, but {function_name(call.function)}() has {names or 'no named parameter'}"
            )
        if place in own:
            raise GraphError(f"{about}, which the task's own arguments fill already; give those by name")
        if place in edges:
            raise GraphError(
                f"the edges from {edges[place].source!r} and {edge.source!r} both name the parameter "
                f"{edge.argument!r}; to pass a list, use swarm.task(FUNCTION, [swarm.result_of(NODE), ...])"
            )
        edges[place] = edge
    return edges


def _with_edges(call: Call, edges: dict[str | int, Edge], parameters: Parameters) -> Call:
    """Pass results by position up to the first gap, and by name if they are the last and have names."""
    last = -1
    for place, edge in edges.items():
        if isinstance(place, int) and edge.argument not in parameters.keywords:
            last = max(last, place)
    args = list(call.args)
    while len(args) <= last and len(args) in edges:
        args.append(result_of(edges.pop(len(args)).source))
    kwargs = dict(call.kwargs)
    for place, edge in edges.items():
        name = parameters.name_at(place)
        if isinstance(name, int) or (name != place and name not in parameters.keywords):
            raise GraphError(
                f"the result of {edge.source!r} goes to position {place}, "
                f"but no positional argument is given for {parameters.name_at(len(args))!r}; add one"
            )
        kwargs[name] = result_of(edge.source)
    return Call(call.function, tuple(args), kwargs, call.options, call.name, call.outputs, call.chosen)


def _lines_to_write(call: Call, node: Hashable, by_order: dict[int, Edge], parameters: Parameters) -> str:
    lines = [
        f"\n    graph.add_edge({edge.source!r}, {node!r}, argument={parameters.name_at(position)!r})"
        for position, edge in by_order.items()
        if position < len(parameters.positional) or not parameters.is_known
    ]
    return (
        f"{len(by_order)} edges do not say which parameter of {function_name(call.function)}() they fill, "
        f"and a copy of the graph may reorder them; if this order is right, write:{''.join(lines)}"
    )


def parameters_of(function: Callable[..., Any]) -> Parameters:
    """Return the parameters of a function; those inside a decorator, if that passes its arguments on."""
    if any(function is variadic for variadic in _VARIADIC):
        return Parameters([], [], has_args=True, has_kwargs=True)
    try:
        outer = _of_signature(inspect.signature(function, follow_wrapped=False))
    except (ValueError, TypeError):
        outer = Parameters([], [], has_args=False, has_kwargs=True, is_known=False)
    try:
        if not (outer.has_args or outer.has_kwargs):
            return outer
        inner = _of_signature(inspect.signature(function))
    except (ValueError, TypeError):
        return outer
    return inner if outer.has_kwargs else inner._replace(keywords=outer.keywords, has_kwargs=False)


def _of_signature(signature: inspect.Signature) -> Parameters:
    kinds = {name: parameter.kind for name, parameter in signature.parameters.items()}
    by_name = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)
    return Parameters(
        positional=[name for name, kind in kinds.items() if kind <= inspect.Parameter.POSITIONAL_OR_KEYWORD],
        keywords=[name for name, kind in kinds.items() if kind in by_name],
        has_args=inspect.Parameter.VAR_POSITIONAL in kinds.values(),
        has_kwargs=inspect.Parameter.VAR_KEYWORD in kinds.values(),
    )
