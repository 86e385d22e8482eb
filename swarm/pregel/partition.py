"""What tasks do with one partition of the vertices: build it, run a superstep on it, and read its values.

A partition is stored in two pieces. Its edges are written once. Its `State` is written by each superstep,
and holds the edges of those vertices whose edges have changed.

Vertices are divided by a hash of their ids, and nodes get partitions in proportion to their slots. The task
of a superstep prefers its partition's node, so only messages move. If it runs elsewhere twice in a row, the
partition moves there. The edges and each checkpoint are on two nodes; a checkpoint frees earlier supersteps.
"""

from __future__ import annotations

import copy
import dataclasses
import functools
import itertools
from collections.abc import Callable, Collection, Iterable, Iterator
from operator import itemgetter
from typing import Any, Final, NamedTuple, final

import swarm
from swarm.datasets import Counter, HashPartitioner
from swarm.datasets.steps import Routed
from swarm.pregel.errors import PregelError
from swarm.pregel.vertex import (
    ADD_EDGE,
    ADD_VERTEX,
    NOTHING,
    REMOVE_EDGE,
    Adjacency,
    Change,
    Merge,
    Scope,
    Vertex,
    is_immutable,
)

_BUCKETS: Final = HashPartitioner(9973)
_STRIDE: Final = 6163
"""The buckets over the golden ratio: ids that are all even, or all multiples of ten, still spread evenly."""
_OUTBOX_TARGETS_MAX: Final = 100_000
_OUTGOING, _INCOMING, _TARGETS, _VALUES = range(4)
"""The kinds of rows that a partition is built from."""

Compute = Callable[[Vertex, list[Any]], object]


class Piece(NamedTuple):
    """Some of a graph as it is read: edges in three columns, and vertices that need have none.

    Attributes:
        vertices: each with the value that the graph gives it, or None.
    """

    sources: list[Any]
    targets: list[Any]
    weights: list[Any]
    vertices: dict[Any, Any]


class State(NamedTuple):
    """The value of each vertex of a partition, those that have not halted, and edges that have changed."""

    values: dict[Any, Any]
    active: list[Any]
    changed: Adjacency


class Report(NamedTuple):
    """What a partition tells the driver after a superstep, or after loading."""

    vertices: int
    active: int
    messages: int
    changes: int
    amounts: dict[str, Any]
    node: str


@functools.cache
def _owners_of_buckets(count: int) -> list[int]:
    return [bucket * _STRIDE % _BUCKETS.count * count // _BUCKETS.count for bucket in range(_BUCKETS.count)]


def _owners(count: int, vertices: list[Any]) -> Iterator[int]:
    """Return the partition of each vertex."""
    return map(_owners_of_buckets(count).__getitem__, _BUCKETS.partitions_of(vertices))


def _by_owner(count: int, vertices: list[Any], rows: Iterable[Any]) -> Routed:
    """Yield each partition with the rows of its vertices."""
    parts: list[list[Any]] = [[] for _ in range(count)]
    for owner, row in zip(_owners(count, vertices), rows, strict=True):
        parts[owner].append(row)
    return ((number, part) for number, part in enumerate(parts) if part)


def distribute(count: int, both_ends: bool, _index: int, pieces: Iterator[Piece]) -> Routed:
    """Send each edge to its source's partition, and the edge or only its target to the target's."""
    named: dict[Any, Any] = {}
    for sources, targets, weights, vertices in pieces:
        sides = [(_OUTGOING, sources, targets), (_INCOMING, targets, sources)]
        for side, near, far in sides[: 1 + both_ends]:
            for owner, rows in _by_owner(count, near, zip(near, far, weights, strict=True)):
                yield owner, [(side, rows)]
        for owner, rows in _by_owner(count, list(vertices), vertices.items()):
            yield owner, [(_VALUES, rows)]
        named.update(dict.fromkeys(() if both_ends else targets))
        if len(named) >= _OUTBOX_TARGETS_MAX:
            yield from _announced(count, named)
    yield from _announced(count, named)


def _announced(count: int, named: dict[Any, Any]) -> Routed:
    for owner, ids in _by_owner(count, list(named), named):
        yield owner, [(_TARGETS, ids)]
    named.clear()


@final
@dataclasses.dataclass(frozen=True)
class Builder:
    """Makes a partition of what :func:`distribute` sent: its edges are output 0, and its state output 1."""

    is_directed: bool
    has_in_edges: bool
    initial: Any
    reports: Counter

    def __call__(self, index: int, records: Iterator[Any]) -> Routed:
        """Build the partition."""
        edges: Adjacency = {}
        in_edges: Adjacency = {} if self.is_directed else edges
        targets: dict[Any, Any] = {}
        given: dict[Any, Any] = {}
        for kind, rows in records:
            if kind == _VALUES:
                given.update(rows)
            elif kind == _TARGETS:
                targets.update(dict.fromkeys(rows))
            else:
                _add_edges(edges if kind == _OUTGOING else in_edges, rows)
        values = dict.fromkeys(itertools.chain(edges, in_edges, targets)) | given
        if self.initial is not None:
            values = {one: first_value(self.initial, one) if v is None else v for one, v in values.items()}
        self.reports.add({index: Report(len(values), len(values), 0, 0, {}, swarm.this_task().node)})
        yield 0, [(edges, in_edges if self.has_in_edges else None, self.is_directed)]
        yield 1, [State(values, list(values), {})]


def _add_edges(edges: Adjacency, rows: list[tuple[Any, Any, Any]]) -> None:
    """Add edges; of parallel ones the lightest stays."""
    for near, far, weight in rows:
        if near not in edges:
            edges[near] = {far: weight}
        elif far not in (own := edges[near]) or (weight != own[far] and weight < own[far]):
            own[far] = weight


def first_value(initial: Any, vertex_id: Any) -> Any:
    """Return the value with which a vertex starts."""
    if callable(initial):
        initial = initial(vertex_id)
    return initial if is_immutable(initial) else copy.deepcopy(initial)


@final
@dataclasses.dataclass(frozen=True)
class Delivery:
    """Hands a partition what the previous superstep sent to it.

    Attributes:
        superstep: the one that receives.
        combiner: with which the messages were sent.
        missing: what becomes of a message to a vertex that does not exist; see `run`.
        initial: the value of vertices that such messages create.
    """

    superstep: int
    combiner: Merge | None
    missing: str
    initial: Any

    def receive(self, state: State, edges: Adjacency, mail: Iterable[Any]) -> dict[Any, Any]:
        """Make the changes to the graph, and return what each vertex gets: a list, or a combined message."""
        inbox: dict[Any, Any] = {}
        changes: list[Change] = []
        combiner = self.combiner
        for targets, items in mail:
            if targets is None:
                changes += items
            elif not inbox:
                inbox = dict(zip(targets, items, strict=True))
            elif combiner is None:
                for target, item in zip(targets, items, strict=True):
                    if (earlier := inbox.setdefault(target, item)) is not item:
                        earlier += item
            else:
                for target, item in zip(targets, items, strict=True):
                    earlier = inbox.get(target, NOTHING)
                    inbox[target] = item if earlier is NOTHING else combiner(earlier, item)
        edges.update(state.changed)
        for change in sorted(changes, key=itemgetter(0)):
            self._change(state, edges, *change)
        if changes:
            state.active[:] = filter(state.values.__contains__, dict.fromkeys(state.active))
        for target in list(itertools.filterfalse(state.values.__contains__, inbox)):
            if not self._create(state, target, "a message was sent to"):
                del inbox[target]
        return inbox

    def _change(self, state: State, edges: Adjacency, kind: int, vertex_id: Any, details: Any) -> None:
        if kind == ADD_EDGE:
            if vertex_id in state.values or self._create(state, vertex_id, "an edge was added to"):
                own = state.changed[vertex_id] = edges.setdefault(vertex_id, {})
                own[details[0]] = details[1]
        elif kind == ADD_VERTEX:
            if vertex_id not in state.values:
                state.values[vertex_id] = details
                state.active.append(vertex_id)
        elif kind == REMOVE_EDGE:
            if details in edges.get(vertex_id, ()):
                del edges[vertex_id][details]
                state.changed[vertex_id] = edges[vertex_id]
        else:
            state.values.pop(vertex_id, None)
            if vertex_id in edges:
                state.changed[vertex_id] = edges[vertex_id] = {}

    def _create(self, state: State, vertex_id: Any, what: str) -> bool:
        """Deal with a vertex that does not exist; return whether it does now."""
        if self.missing == "error":
            raise PregelError(
                f"in superstep {self.superstep - 1}, {what} the vertex {vertex_id!r:.200}, which does not "
                f'exist; pass missing="create" to create such vertices, or missing="ignore"'
            )
        if self.missing == "create":
            state.values[vertex_id] = first_value(self.initial, vertex_id)
            state.active.append(vertex_id)
        return self.missing == "create"

    def values(self, _index: int, states: Iterator[State], _edges: object, mail: Iterator[Any]) -> Any:
        """Return each vertex with its value, once the last superstep's changes are made."""
        [state] = states
        self.receive(state, {}, mail)
        return state.values.items()


@final
@dataclasses.dataclass(frozen=True)
class Superstep:
    """One superstep. Its outputs are the mail of each of `count` partitions, and then the new state."""

    compute: Compute
    delivery: Delivery
    combiner: Merge | None
    merges: dict[str, Merge]
    aggregated: dict[str, Any]
    vertex_count: int
    count: int
    reports: Counter

    def __call__(self, index: int, states: Iterator[State], graph: Iterator[Any], mail: Any) -> Routed:
        """Call `compute` for each vertex that is active or has messages."""
        [state], [(edges, in_edges, is_directed)] = states, graph
        inbox = self.delivery.receive(state, edges, mail)
        scope = Scope(self.combiner, self.merges, self.aggregated, edges, in_edges, is_directed)
        vertex = Vertex(scope, self.delivery.superstep, self.vertex_count)
        compute, values, outbox = self.compute, state.values, scope.outbox
        active, sent, is_combined = [], 0, self.delivery.combiner is not None
        for vertex_id in _awake(state, inbox):
            vertex.id, vertex.value, vertex.is_halted = vertex_id, values[vertex_id], False
            received = inbox.get(vertex_id, NOTHING)
            try:
                compute(vertex, [] if received is NOTHING else [received] if is_combined else received)
            except Exception as error:
                error.add_note(f"in the vertex {vertex_id!r:.200}, in superstep {vertex.superstep}")
                raise
            values[vertex_id] = vertex.value
            if not vertex.is_halted:
                active.append(vertex_id)
            if len(outbox) >= _OUTBOX_TARGETS_MAX:
                sent += self._message_count(outbox)
                yield from self._emptied(outbox)
        sent += self._message_count(outbox)
        yield from self._emptied(outbox)
        for owner, changes in _by_owner(self.count, [change[1] for change in scope.changes], scope.changes):
            yield owner, [(None, changes)]
        counts = len(values), len(active), sent, len(scope.changes)
        self.reports.add({index: Report(*counts, scope.amounts, swarm.this_task().node)})
        yield self.count, [State(values, active, state.changed)]

    def _message_count(self, outbox: dict[Any, Any]) -> int:
        return sum(map(len, outbox.values())) if self.combiner is None else len(outbox)

    def _emptied(self, outbox: dict[Any, Any]) -> Routed:
        targets: list[list[Any]] = [[] for _ in range(self.count)]
        items: list[list[Any]] = [[] for _ in range(self.count)]
        for owner, target, item in zip(
            _owners(self.count, list(outbox)), outbox, outbox.values(), strict=True
        ):
            targets[owner].append(target)
            items[owner].append(item)
        yield from ((owner, [(own, items[owner])]) for owner, own in enumerate(targets) if own)
        outbox.clear()


def _awake(state: State, inbox: Collection[Any]) -> list[Any]:
    """Return the vertices to compute, in an order that is the same on every node."""
    if len(state.active) == len(state.values):
        return state.active
    return list(filter({*state.active, *inbox}.__contains__, state.values))


def routed(_index: int, records: Iterator[Any]) -> Iterator[Any]:
    """Pass on records that are already pairs of an output and a batch."""
    return records


def kept(_index: int, records: Iterator[Any]) -> Routed:
    """Store the records again."""
    yield 0, list(records)
