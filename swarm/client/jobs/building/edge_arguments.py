"""The results that the edges of a graph add to the arguments of a call."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Container, Hashable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from swarm.client.console.stderr import say_once
from swarm.client.specs.tasks import Call, result_of
from swarm.core.errors import GraphError
from swarm.serialization.serialize import function_name

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import Edge


def with_results(call: Call, edges: list[Edge], placed: Container[Hashable] | None) -> Call:
    """Return a call that also gets the results of its predecessors.

    Args:
        call: as the node has it.
        edges: those that lead to the node.
        placed: the nodes whose results the call has already; None if unnamed edges pass nothing.

    Raises:
        GraphError: the function lacks a parameter that an edge names, or would get two values for it.
    """
    named: dict[str, Edge] = {}
    unnamed: list[Edge] = []
    for edge in edges:
        if edge.argument in named:
            first = named[edge.argument].source
            raise GraphError(
                f"the edges from {first!r} and {edge.source!r} both name the parameter {edge.argument!r}; "
                "to pass a list, use swarm.task(FUNCTION, [swarm.result_of(NODE), ...])"
            )
        if edge.argument:
            named[edge.argument] = edge
        elif placed is not None and edge.source not in placed and not edge.is_order_only:
            unnamed.append(edge)
    if len(unnamed) > 1:
        _warn_of_order(call, unnamed)
    if unnamed:
        call = replace(call, args=(*call.args, *[result_of(edge.source) for edge in unnamed]))
    return _with_named(call, named) if named else call


def _with_named(call: Call, named: Mapping[str, Edge]) -> Call:
    parameters = _parameters(call.function)
    positional = _positional(parameters)
    names = positional + [known.name for known in parameters if known.kind is known.KEYWORD_ONLY]
    for name, edge in named.items():
        about = f"the edge from {edge.source!r} names the parameter {name!r}"
        if name not in names and not _takes_any(parameters):
            known_names = ", ".join(names) or "no named parameter"
            raise GraphError(f"{about}, but {function_name(call.function)}() has {known_names}")
        if name in call.kwargs or name in positional[: len(call.args)]:
            raise GraphError(
                f"{about}, which the task's own arguments or an unnamed edge fill already; "
                "name the parameters of those too"
            )
    args = list(call.args)
    results = {name: result_of(edge.source) for name, edge in named.items()}
    for parameter in parameters[len(args) :]:
        if parameter.kind is not parameter.POSITIONAL_ONLY or parameter.name not in results:
            break
        args.append(results.pop(parameter.name))
    return replace(call, args=tuple(args), kwargs={**call.kwargs, **results})


def _warn_of_order(call: Call, unnamed: list[Edge]) -> None:
    sources = [edge.source for edge in unnamed]
    if not any(isinstance(source, str) and source.isidentifier() for source in sources):
        return  # which saves reading the signature
    filled = _positional(_parameters(call.function))[len(call.args) :][: len(sources)]
    for source, name in zip(sources, filled, strict=False):
        if source != name and source in filled:
            say_once(
                f"warning: {function_name(call.function)}() gets the result of {source!r} as its parameter "
                f"{name!r}, by the order of its edges; name the parameter on each edge, as in "
                f"add_edge({source!r}, ..., argument={source!r})"
            )
            return


def _parameters(function: Callable[..., Any]) -> list[inspect.Parameter]:
    """Return the parameters of a function; those inside a decorator, if that passes any keyword on."""
    try:
        outer = list(inspect.signature(function, follow_wrapped=False).parameters.values())
        return list(inspect.signature(function).parameters.values()) if _takes_any(outer) else outer
    except (ValueError, TypeError):  # some functions of C do not tell theirs
        return [inspect.Parameter("keywords", inspect.Parameter.VAR_KEYWORD)]


def _takes_any(parameters: list[inspect.Parameter]) -> bool:
    return any(known.kind is known.VAR_KEYWORD for known in parameters)


def _positional(parameters: list[inspect.Parameter]) -> list[str]:
    return [known.name for known in parameters if known.kind <= known.POSITIONAL_OR_KEYWORD]
