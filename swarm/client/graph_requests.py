"""The arguments of `Mesh.run_graph` that say what is to run, read and checked."""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from swarm.client.graph_runs import GraphRun
from swarm.client.jobs.building.expressions import graph_of_calls, roots_of
from swarm.client.jobs.collector import without_collector
from swarm.client.jobs.graph_plans import aliases_of, nodes_named, read_graph
from swarm.client.jobs.graphs import allows_failure, refuse_failing_whole, sharing_of
from swarm.client.specs.tasks import Call, Program
from swarm.core.errors import GraphError


class Calls(list[Call | Program]):
    """An expression that comes from `submit` or `map`; see `FutureSource.is_of_calls`."""


class GraphRequest(NamedTuple):
    """One graph.

    Attributes:
        keep: the nodes whose results are wanted besides those of the sinks.
        forced: those that run although they could be reused.
        aliases: as in `GraphNodes`.
    """

    run: GraphRun
    name: str
    on_error: str
    keep: list[Hashable]
    forced: list[Hashable]
    defaults: Mapping[str, Any]
    aliases: Mapping[Hashable, Sequence[Hashable]]


def read_request(
    graph: object,
    name: str,
    keep: Iterable[Hashable],
    targets: Iterable[Hashable] | None,
    on_error: str,
    defaults: Mapping[str, Any],
    is_judged: bool,
    rerun: Iterable[Hashable] = (),
) -> GraphRequest:
    """Return a request; `is_judged` is that of `Sharing`.

    Raises:
        GraphError, ConfigError: the graph is faulty.
    """
    if roots := roots_of(graph):
        graph = graph_of_calls(roots, isinstance(graph, Calls))
    kept = [*nodes_named(roots if targets is None else targets, graph), *nodes_named(keep, graph)]
    if targets is not None and not kept:
        raise GraphError("targets is empty; name a task, or leave it out to run the whole graph")
    with without_collector():
        plan = read_graph(graph, {} if targets is None else dict.fromkeys(kept))
        run = GraphRun(sharing_of(plan, is_judged), defaults)
    if on_error and allows_failure(plan):
        refuse_failing_whole(on_error)
    return GraphRequest(run, name, on_error, kept, nodes_named(rerun, graph), defaults, aliases_of(graph))
