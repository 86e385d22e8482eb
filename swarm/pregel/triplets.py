"""GraphX's form of a graph program (Gonzalez et al., OSDI 2014): update, send and merge."""

from __future__ import annotations

import copy
import functools
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from swarm.pregel.driver import Result, Step, run
from swarm.pregel.errors import check_function, check_optional_count
from swarm.pregel.vertex import Merge, Vertex


class Triplet(NamedTuple):
    """An edge with the values of both its ends."""

    source: Any
    source_value: Any
    target: Any
    target_value: Any
    weight: Any


Update = Callable[[Any, Any, Any], Any]
Send = Callable[[Triplet], Iterable[tuple[Any, Any]] | None]


def run_triplets(
    graph: Any,
    first_message: Any,
    update: Update,
    send: Send,
    merge: Merge,
    max_rounds: int | None = None,
    **options: Any,
) -> Result:
    """Run rounds until no message is sent, as GraphX's ``pregel`` does. A round takes two supersteps.

    Args:
        graph: as for :func:`run`. An undirected edge is two triplets, one in each direction.
        first_message: what `update` is given for every vertex before the first round.
        update: returns the new value of a vertex, given its id, its value and its merged messages.
        send: is called with a :class:`Triplet` for each edge of which an end was just updated. It yields
            pairs of a vertex and a message for it.
        merge: returns one message for two.
        max_rounds: stop after so many.
        options: of :func:`run`, such as `initial`.
    """
    for name, function in [("update", update), ("send", send), ("merge", merge)]:
        check_function(name, function)
    check_optional_count("max_rounds", max_rounds, 0)
    last, master = None if max_rounds is None else 2 * max_rounds + 1, options.pop("master", None)

    def alternate(step: Step) -> None:
        step.combiner = None if step.superstep % 2 else merge
        if master is not None:
            master(step)

    compute = functools.partial(_compute, first_message, update, send)
    return run(graph, compute, max_supersteps=last, master=alternate, in_edges=True, **options)


def _compute(first_message: Any, update: Update, send: Send, vertex: Vertex, messages: list[Any]) -> None:
    """Update and tell the neighbours in even supersteps; in odd ones, an edge's values meet at one end."""
    vertex.vote_to_halt()
    own, edges, in_edges = vertex.id, vertex.edges, vertex.in_edges
    if vertex.superstep % 2 == 0:
        message = messages[0] if vertex.superstep else copy.deepcopy(first_message)
        vertex.value = update(own, vertex.value, message)
        vertex.send_to({**edges, **in_edges, own: None}, (own, vertex.value))
        return
    is_updated = any(other == own for other, _ in messages)  # then the sources of its edges take them
    for other, value in messages:
        triplets = [Triplet(own, vertex.value, other, value, edges[other])] if other in edges else []
        if other in in_edges and not is_updated:
            triplets.append(Triplet(other, value, own, vertex.value, in_edges[other]))
        for triplet in triplets:
            for target, message in send(triplet) or ():
                vertex.send(target, message)
