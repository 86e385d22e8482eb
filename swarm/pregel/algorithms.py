"""The six algorithms of LDBC Graphalytics (Iosup et al., VLDB 2016), as its specification defines them."""

from __future__ import annotations

import collections
import math
import numbers
import operator
from collections.abc import Callable
from functools import partial, reduce, wraps
from typing import Any, Final

from swarm.datasets import stable_hash
from swarm.pregel.driver import Result, Step, run
from swarm.pregel.errors import PregelError, check_count, check_optional_count
from swarm.pregel.vertex import Aggregator, Vertex

UNREACHABLE: Final = 2**63 - 1
"""The depth that :func:`bfs` gives to a vertex which the source does not reach."""
_WAVE_EDGES: Final = 1_000_000
"""Lists of about so many neighbours in all are on their way at once in :func:`clustering`."""
_SOURCE_COLUMN: Final = "source column"
_TUPLE_MAX: Final = 64
_SUM: Final = Aggregator(operator.add, 0)


def _run(
    graph: Any, compute: Any, own: Callable[[Step], object] | None, options: Any, **fixed: Any
) -> Result:
    """Run an algorithm, whose `own` master comes before the user's."""
    for name in sorted(options.keys() & {"combiner", "aggregators", "initial", *fixed}):
        raise PregelError(f"this algorithm sets {name!r} itself; leave it out")
    masters = [master for master in (own, options.pop("master", None)) if master is not None]
    return run(graph, compute, master=lambda step: [master(step) for master in masters], **fixed, **options)


def _with_source_column(search: Callable[..., Result]) -> Callable[..., Result]:
    """Let ``source=`` name a column, as it does elsewhere, when the first vertex is given by position."""

    @wraps(search)
    def call(*arguments: Any, **options: Any) -> Result:
        if len(arguments) > 1 and "source" in options:
            options[_SOURCE_COLUMN] = options.pop("source")
        elif "target" in options:
            name = search.__name__
            raise PregelError(f"target= names a column; write {name}(path, VERTEX, source=..., target=...)")
        return search(*arguments, **options)

    return call


@_with_source_column
def bfs(graph: Any, source: Any, **options: Any) -> Result:
    """Return the least number of edges from `source` to each vertex, or :data:`UNREACHABLE`.

    The graph and the options of all algorithms are those of :func:`run`. To name the columns of a file,
    give the vertex by position: ``bfs(path, 5, source="from", target="to")``.

    Raises:
        PregelError: the source is not in the graph.
    """
    return _search(graph, _visit, source, {"weight": None, **options})


@_with_source_column
def shortest_paths(graph: Any, source: Any, **options: Any) -> Result:
    """Return the least sum of weights from `source` to each vertex, or ``math.inf``.

    Raises:
        PregelError: the source is not in the graph, or a weight is negative or no number.
    """
    return _search(graph, _relax, source, options)


def _search(graph: Any, compute: Any, source: Any, options: dict[str, Any]) -> Result:
    def check_source(found: dict[str, Any]) -> None:
        if not found["sources"]:
            such = (
                "" if found["example"] is None else f", whose vertices are such as {found['example']!r:.80}"
            )
            raise PregelError(f"the source {source!r:.80} is not in the graph{such}; choose one of them")

    if _SOURCE_COLUMN in options:
        options["source"] = options.pop(_SOURCE_COLUMN)
    aggregators = {"sources": Aggregator(operator.add, 0, True), "example": lambda one, _: one}
    result = _run(
        graph,
        partial(compute, source),
        lambda step: check_source(step.aggregated),
        options,
        combiner=min,
        aggregators=aggregators,
    )
    if result.is_finished:  # an empty graph has no superstep
        check_source(result.aggregated)
    return result


def _begin_search(vertex: Vertex, source: Any, zero: float, far: float) -> list[Any]:
    vertex.value = far
    vertex.aggregate("example", vertex.id)
    if vertex.id != source:
        return []
    vertex.aggregate("sources", 1)
    return [zero]


def _visit(source: Any, vertex: Vertex, messages: list[Any]) -> None:
    if vertex.superstep == 0:
        messages = _begin_search(vertex, source, 0, UNREACHABLE)
    if messages and messages[0] < vertex.value:
        vertex.value = messages[0]
        vertex.send_to_neighbors(vertex.value + 1)
    vertex.vote_to_halt()


def _relax(source: Any, vertex: Vertex, messages: list[Any]) -> None:
    if vertex.superstep == 0:
        messages = _begin_search(vertex, source, 0.0, math.inf)
        for target, weight in vertex.edges.items():
            if not hasattr(weight, "__float__") or not float(weight) >= 0:
                raise PregelError(
                    f"the edge from {vertex.id!r} to {target!r} has the weight {weight!r}; "
                    f"shortest paths need numbers from 0"
                )
    if messages and messages[0] < vertex.value:
        distance = vertex.value = messages[0]
        for target, weight in vertex.edges.items():
            vertex.send(target, distance + float(weight))
    vertex.vote_to_halt()


def pagerank(
    graph: Any, rounds: int | None = None, *, damping: float = 0.85, tolerance: float = 1e-9, **options: Any
) -> Result:
    """Return the PageRank of each vertex. The ranks add up to 1, and weights are ignored.

    A vertex without outgoing edges gives its rank to all vertices in equal shares.

    Args:
        graph: as for :func:`run`.
        rounds: run exactly so many, whatever the tolerance.
        damping: the probability of following an edge, from 0 to below 1; with `rounds` also 1.
        tolerance: stop once a round has changed the ranks by less than this, summed over all vertices.
        options: of :func:`run`.
    """
    check_optional_count("rounds", rounds, 0)
    if not _is_number(damping) or not 0 <= damping <= 1 or (damping == 1 and rounds is None):
        raise PregelError(f"damping is a number from 0 to below 1, not {damping!r}")
    if not _is_number(tolerance) or not 0 < tolerance < math.inf:
        raise PregelError(f"tolerance is a number above 0, not {tolerance!r}")

    def stop_when_close(step: Step) -> None:
        if step.superstep and step.aggregated["change"] < tolerance:
            step.halt()

    master = stop_when_close if rounds is None else None
    if rounds is None:  # each round shrinks the change by `damping`; what remains after these is rounding
        rounds = 1 + max(0, math.ceil((math.log(tolerance) - math.log(2)) / math.log(damping or 1e-300)))
    compute = partial(_rank, float(damping), rounds, master is not None)
    fixed = {"combiner": operator.add, "aggregators": {"dangling": _SUM, "change": _SUM}}
    return _run(graph, compute, master, {"weight": None, **options}, **fixed)


def _is_number(value: object) -> bool:
    return isinstance(value, numbers.Real)


def _rank(damping: float, rounds: int, is_measured: bool, vertex: Vertex, messages: list[float]) -> None:
    if vertex.superstep:
        rank = (1 - damping + damping * vertex.aggregated("dangling")) / vertex.vertex_count
        if messages:
            rank += damping * messages[0]
        if is_measured:
            vertex.aggregate("change", abs(rank - vertex.value))
    else:
        rank = 1 / vertex.vertex_count
    vertex.value = rank
    if vertex.superstep == rounds:
        vertex.vote_to_halt()
    elif edges := vertex.edges:
        vertex.send_to(edges, rank / len(edges))
    else:
        vertex.aggregate("dangling", rank)


def _order(label: Any) -> tuple[Any, ...]:
    """Return a key by which any two ids compare: numbers come first, then text, then all others."""
    if isinstance(label, str):
        return 1, label
    if isinstance(label, tuple):
        return 2, [_order(item) for item in label]
    if isinstance(label, frozenset):
        return 3, sorted(map(_order, label))
    return (0, label) if isinstance(label, numbers.Real) else (4, type(label).__name__, str(label))


def _least(one: Any, other: Any) -> Any:
    if (kind := type(one)) in (int, str) and kind is type(other):
        return one if one <= other else other
    return min(one, other, key=_order)


def connected_components(graph: Any, **options: Any) -> Result:
    """Return for each vertex the smallest id in its component. The direction of edges is ignored."""
    return _run(graph, _join, None, {"weight": None, **options, "directed": False}, combiner=_least)


def _join(vertex: Vertex, messages: list[Any]) -> None:
    label = _least(vertex.value, messages[0]) if vertex.superstep else reduce(_least, vertex.edges, vertex.id)
    if not vertex.superstep or label != vertex.value:
        vertex.value = label
        vertex.send_to_neighbors(label)
    vertex.vote_to_halt()


def label_propagation(graph: Any, rounds: int = 10, **options: Any) -> Result:
    """Return a community for each vertex, after a number of rounds.

    Each vertex starts with its id as its label. In a round, all take the most frequent label of their
    neighbours at once, and among equally frequent ones the smallest. In a directed graph, edges count in both
    directions, so a neighbour with an edge each way counts twice.
    """
    check_count("rounds", rounds, 0)

    def stop_when_stable(step: Step) -> None:
        if step.superstep and not step.aggregated["changed"]:
            step.halt()

    fixed = {"in_edges": True, "aggregators": {"changed": _SUM}}
    return _run(graph, partial(_adopt, rounds), stop_when_stable, {"weight": None, **options}, **fixed)


def _adopt(rounds: int, vertex: Vertex, messages: list[Any]) -> None:
    if not vertex.superstep:
        vertex.value = vertex.id
    elif messages:
        counts = collections.Counter(messages)
        most = max(counts.values())
        best = reduce(_least, [label for label, count in counts.items() if count == most])
        if best != vertex.value:
            vertex.value = best
            vertex.aggregate("changed", 1)
    if vertex.superstep < rounds:
        vertex.send_to_neighbors(vertex.value)
        if vertex.is_directed:
            vertex.send_to(vertex.in_edges, vertex.value)
    vertex.vote_to_halt()


def clustering(graph: Any, **options: Any) -> Result:
    """Return the local clustering coefficient of each vertex; 0 if it has fewer than two neighbours.

    That is the number of edges among its neighbours, over the number that there could be. In a directed
    graph, the neighbours are those in either direction, and each direction of an edge among them counts.
    Loops are ignored.
    """

    def plan_waves(step: Step) -> None:
        step.aggregated.setdefault("waves", step.aggregated["edges"] // _WAVE_EDGES + 1)

    fixed = {"in_edges": True, "aggregators": {"edges": _SUM}}
    return _run(graph, _count_links, plan_waves, {"weight": None, **options}, **fixed)


def _count_links(vertex: Vertex, messages: list[Any]) -> None:
    """Each vertex tells its neighbours where its edges lead, in its wave: all at once might not fit."""
    if not vertex.superstep:
        vertex.value = 0
        vertex.aggregate("edges", len(vertex.edges))
        return
    waves = vertex.aggregated("waves")
    is_sending = stable_hash(vertex.id) % 1009 % waves == vertex.superstep - 1
    if not (messages or is_sending or vertex.superstep > waves):
        return
    ordered = {**vertex.edges, **vertex.in_edges}  # the order of a set would differ between nodes
    ordered.pop(vertex.id, None)
    neighbors = set(ordered)
    vertex.value += sum(map(len, map(neighbors.intersection, messages)))
    if is_sending and (targets := [target for target in vertex.edges if target != vertex.id]):
        # Two sets are intersected by going through the smaller one, which matters for hubs.
        message = tuple(targets) if len(targets) <= _TUPLE_MAX else frozenset(targets)
        vertex.send_to(ordered, message)
    if vertex.superstep > waves:
        vertex.value /= max(1, len(neighbors) * (len(neighbors) - 1))
        vertex.vote_to_halt()
