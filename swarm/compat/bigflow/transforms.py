"""Bigflow's transforms. Each works on a whole collection and, through `apply_values`, within every group.

Side inputs follow a function's own arguments: a PObject as its value, a PCollection as a list and a PTable as
a dict. Options that describe or tune Bigflow's engines are accepted and ignored. A transform raises
ValueError if it is given the wrong kind of value.
"""

from __future__ import annotations

import builtins
import contextlib
import copy
import dataclasses
import functools
import heapq
import inspect
import itertools
import operator
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Final

from swarm.compat.bigflow import plan, serde
from swarm.compat.bigflow.error import left_out
from swarm.compat.bigflow.keys import ATOMS
from swarm.compat.bigflow.pipes import Pipe, encoded
from swarm.compat.bigflow.plan import Function, Node, Pairs, Side
from swarm.compat.bigflow.ptypes import PCollection, PObject, PTable, PType
from swarm.datasets import sorted_records

_COUNTED_GROUPS_MAX: Final = 50_000
"""Of a table that cannot spill: a few megabytes, with keys of ordinary size."""


def _node(value: Any, name: str, kinds: tuple[type, ...] = (PCollection, PObject)) -> Node:
    if not isinstance(value, kinds):
        cure = "use apply_values or flatten" if isinstance(value, PTable) else "make one with parallelize"
        wanted = " or ".join([kind.__name__ for kind in kinds])
        raise ValueError(f"{name} takes a {wanted}, not the {type(value).__name__} {value!r:.60}; {cure}")
    return value.node()  # type: ignore[attr-defined,no-any-return]


def _nodes(values: Sequence[Any], name: str, kinds: tuple[type, ...] = (PCollection, PObject)) -> list[Node]:
    if not values:
        raise ValueError(f"{name} needs at least one input")
    return [_node(value, name, kinds) for value in values]


def _sides(values: Sequence[Any]) -> list[Side]:
    flat = [to_pobject(value) if isinstance(value, PTable) else value for value in values]
    return [Side(_node(value, "a side input"), isinstance(value, PObject)) for value in flat]


def _checked(fn: Any, name: str) -> Any:
    if not callable(fn):
        raise ValueError(f"{name} takes a function, not {fn!r:.80}")
    return fn


def _bound(fn: Function, sides: Sequence[Any]) -> Function:
    return (lambda *own: fn(*own, *sides)) if sides else fn


def _same(record: Any) -> Any:
    return record


def _own(record: Any) -> Any:
    """Return a record that a function may change, although other groups have it too."""
    return record if type(record) in ATOMS else copy.deepcopy(record)


# Record by record


def _streamed(
    pvalue: Any, step: Function, fn: Function, side_inputs: Any, name: str, keeps_full: bool = False
) -> Node:
    """Return the node in which `step` applies the user's `fn` to each record."""
    work = partial(step, _checked(fn, name))
    return plan.stream(_node(pvalue, name), _sides(side_inputs), work, name, keeps_full)


def map(pvalue: Any, fn: Function, *side_inputs: Any, **options: Any) -> Any:
    """Replace each record, or the value of a PObject, by ``fn(record, *side_inputs)``."""
    node = _streamed(pvalue, _mapped, fn, side_inputs, "map", keeps_full=True)
    return (PObject if isinstance(pvalue, PObject) else PCollection)(node, options.get("serde"))


def _mapped(fn: Function, pairs: Pairs, *sides: Any) -> Pairs:
    fn = _bound(fn, sides)
    return ((path, fn(record)) for path, record in pairs)


def flat_map(pvalue: Any, fn: Function, *side_inputs: Any, **options: Any) -> PCollection:
    """Replace each record by the items of ``fn(record, *side_inputs)``."""
    node = _streamed(pvalue, _flat_mapped, fn, side_inputs, "flat_map")
    return PCollection(node, options.get("serde"))


def _flat_mapped(fn: Function, pairs: Pairs, *sides: Any) -> Pairs:
    fn = _bound(fn, sides)
    return itertools.chain.from_iterable(zip(itertools.repeat(path), fn(record)) for path, record in pairs)


def filter(pcollection: Any, fn: Function, *side_inputs: Any, **options: Any) -> PCollection:
    """Keep the records for which ``fn(record, *side_inputs)`` is true."""
    node = _streamed(pcollection, _filtered, fn, side_inputs, "filter")
    return PCollection(node, options.get("serde", pcollection.serde()))


def _filtered(fn: Function, pairs: Pairs, *sides: Any) -> Pairs:
    fn = _bound(fn, sides)
    return (pair for pair in pairs if fn(pair[1]))


def foreach(pvalue: Any, fn: Function, *side_inputs: Any, **options: Any) -> None:
    """Call ``fn(record, *side_inputs)`` for its effects in the next run, at least once for each record."""
    called = map(pvalue, fn, *side_inputs)
    called.pipeline().schedule(called.node(), lambda dataset, _run: dataset.count())


def pipe(pvalue: Any, command: str, **options: Any) -> PCollection:
    """Pass records through a shell command, a line each. Those of a PTable follow their keys.

    The options are `type` ("streaming" or "bistreaming"), `input_fields_num`, `output_fields_num` and
    `field_delimiter`. Records of several fields are tuples.
    """
    kind, fields_in = options.get("type", "streaming"), options.get("input_fields_num", 1)
    if kind not in ("streaming", "bistreaming"):
        raise ValueError(f"the type of a pipe is 'streaming' or 'bistreaming', not {kind!r}")
    node = pvalue.node() if isinstance(pvalue, PTable) else _node(pvalue, "pipe")
    if node.scope.depth:
        node = plan.whole(node, [], _same, "pipe", with_empty=False)
    if isinstance(pvalue, PTable):
        fields_in = pvalue.nested_level() + 2
        while node.scope is not pvalue.scope:
            node = plan.leave(node, with_keys=True)
        node = map(PCollection(node), partial(unnested, fields_in - 1)).node()
    delimiter, fields_out = encoded(options.get("field_delimiter", "\t")), options.get("output_fields_num", 1)
    work = Pipe(command, kind == "bistreaming", fields_in, fields_out, delimiter)
    return PCollection(plan.stream(node, [], work, "pipe"), (str,) * fields_out if fields_out > 1 else str)


def unnested(depth: int, record: Any) -> list[Any]:
    """Return the keys and the value of a record of :func:`flatten` as one list."""
    return [record[0], *unnested(depth - 1, record[1])] if depth else [record]


# Aggregations


def _start(zero: Any, *sides: Any) -> Any:
    return zero(*sides) if callable(zero) else _own(zero)


def _with_sides(zero: Any, count: int) -> Any:
    """Return a zero that takes the side inputs, also for `list` or a function that wants none."""
    if not count or not callable(zero):
        return zero
    with contextlib.suppress(ValueError):  # a builtin type has no signature
        for one in inspect.signature(zero).parameters.values():
            is_required = one.default is one.empty and one.kind <= one.POSITIONAL_OR_KEYWORD
            if is_required or (one.kind == one.VAR_POSITIONAL and not isinstance(zero, type)):
                return zero
    return partial(_without_sides, zero)


def _without_sides(zero: Function, *_sides: Any) -> Any:
    return zero()


def _or_zero(totals: Node, zero: Any, name: str, side_inputs: Sequence[Any] = ()) -> Node:
    """Give the groups without a total the zero."""
    if not totals.is_full:
        totals = plan.whole(totals, _sides(side_inputs), partial(_totals_or_zero, zero), name)
        totals.is_full = True
    return totals


def _totals_or_zero(zero: Any, totals: list[Any], *sides: Any) -> list[Any]:
    return totals or [_start(zero, *sides)]


def _folded(start: Function, fn: Function, records: Iterable[Any], *sides: Any) -> list[Any]:
    """Return the total in a list, which is empty if there are no records. `start` is given the first."""
    rest = iter(records)
    return [
        functools.reduce(_bound(fn, sides), rest, start(head, *sides)) for head in itertools.islice(rest, 1)
    ]


def _folded_runs(start: Function, fn: Function, pairs: Pairs, *sides: Any) -> Pairs:
    for path, run in itertools.groupby(pairs, operator.itemgetter(0)):
        yield path, _folded(start, fn, (record for _, record in run), *sides)[0]


def _first_of(record: Any, *_others: Any) -> Any:
    return record


def _own_first(record: Any, *_sides: Any) -> Any:
    return _own(record)


def _started(zero: Any, fn: Function, record: Any, *sides: Any) -> Any:
    return fn(_start(zero, *sides), record, *sides)


def _fold(pvalue: Any, start: Function, add: Function, merge: Function, side_inputs: Any, name: str) -> Node:
    node, sides = _node(pvalue, name), _sides(side_inputs)
    if not sides:
        return plan.fold(node, start, _checked(add, name), _checked(merge, name), name)
    partials = plan.stream(node, sides, partial(_folded_runs, start, add), name)
    gathered = plan.whole(partials, [], _same, name, with_empty=False)
    return plan.stream(gathered, sides, partial(_folded_runs, _first_of, merge), name)


def reduce(pcollection: Any, fn: Function, *side_inputs: Any, **options: Any) -> PObject:
    """Reduce the records by an associative ``fn(total, record, *side_inputs)``; none give no value."""
    node = _fold(pcollection, _own_first, fn, fn, side_inputs, "reduce")
    return PObject(node, options.get("serde", pcollection.serde()))


def aggregate(
    pcollection: Any,
    zero: Any,
    aggregate_fn: Function,
    combine_fn: Function,
    *side_inputs: Any,
    **options: Any,
) -> PObject:
    """Add records to copies of `zero` with `aggregate_fn`, and merge those totals with `combine_fn`.

    `zero` may be a function that makes it, from the side inputs if it has parameters. Both functions may
    change their first argument.
    """
    made = _with_sides(zero, len(side_inputs))
    for_zero = side_inputs if callable(zero) and made is zero else ()
    start = partial(_started, made, aggregate_fn)
    totals = _fold(pcollection, start, aggregate_fn, combine_fn, side_inputs, "aggregate")
    return PObject(_or_zero(totals, zero, "aggregate", for_zero), options.get("serde"))


def accumulate(
    pcollection: Any, zero: Any, accumulate_fn: Function, *side_inputs: Any, **options: Any
) -> PObject:
    """Add all records to `zero` in order, in one task, by ``accumulate_fn(total, record, *side_inputs)``."""
    work = partial(_accumulated, _with_sides(zero, len(side_inputs)), _checked(accumulate_fn, "accumulate"))
    node = plan.whole(_node(pcollection, "accumulate"), _sides(side_inputs), work, "accumulate")
    node.is_full = True
    return PObject(node, options.get("serde"))


def _accumulated(zero: Any, fn: Function, records: Iterable[Any], *sides: Any) -> list[Any]:
    return [functools.reduce(_bound(fn, sides), records, _start(zero, *sides))]


def count(pcollection: Any, **options: Any) -> PObject:
    """Return the number of records."""
    counts = plan.stream(_node(pcollection, "count"), [], _counted, "count", keeps_full=True)
    return PObject(_or_zero(sum(PCollection(counts)).node(), 0, "count"))


def _counted(pairs: Pairs) -> Pairs:
    """Count in `Counter`'s own loop, which is faster than a call for each record."""
    paths, counts = builtins.map(operator.itemgetter(0), pairs), Counter[Any]()
    for path in paths:
        counts[path] += 1
        counts.update(itertools.islice(paths, 1000))
        if len(counts) > _COUNTED_GROUPS_MAX:
            yield from counts.items()
            counts.clear()
    yield from counts.items()


def _reduced(pcollection: Any, fn: Function, name: str) -> PObject:
    """Reduce by a function that changes no record, so that none is copied."""
    return PObject(_fold(pcollection, _same, fn, fn, (), name), pcollection.serde())


def sum(pcollection: Any, **options: Any) -> PObject:
    """Add the records with ``+``; none give no value."""
    return _reduced(pcollection, operator.add, "sum")


def is_empty(pcollection: Any) -> Any:
    """Return whether there is no record."""
    return count(pcollection).not_()


def first(pcollection: Any, **options: Any) -> PObject:
    """Return the first record; none give no value."""
    return _reduced(pcollection, _first_of, "first")


def max(pcollection: Any, key: Function | None = None, **options: Any) -> PObject:
    """Return the largest record; none give no value."""
    return _reduced(pcollection, partial(builtins.max, key=key), "max")


def min(pcollection: Any, key: Function | None = None, **options: Any) -> PObject:
    """Return the smallest record; none give no value."""
    return _reduced(pcollection, partial(builtins.min, key=key), "min")


def _buffered(pvalue: Any, shrink: Function, limit: int, name: str) -> Node:
    """Collect each group in a list, which is replaced by ``shrink(list)`` whenever it exceeds the limit."""
    return _fold(pvalue, _listed, partial(_append, shrink, limit), partial(_extend, shrink, limit), (), name)


def _listed(record: Any) -> list[Any]:
    return [record]


def _append(shrink: Function, limit: int, held: list[Any], record: Any) -> Any:
    held.append(record)
    return shrink(held) if len(held) > limit else held


def _extend(shrink: Function, limit: int, held: list[Any], more: list[Any]) -> Any:
    held += more
    return shrink(held) if len(held) > limit else held


def combine(pcollection: Any, fn: Function, **options: Any) -> PObject:
    """Return ``fn(records)``. Unless `pre_combine` is False, `fn` may also be given its own results."""
    if options.get("pre_combine", True):
        buffers = _buffered(pcollection, partial(_combined, _checked(fn, "combine")), 256, "combine")
        node = map(PObject(_or_zero(buffers, list, "combine")), fn).node()
    else:
        node = plan.whole(_node(pcollection, "combine"), [], partial(_combined, fn), "combine")
    return PObject(node, options.get("serde", pcollection.serde()))


def _combined(fn: Function, records: Iterable[Any]) -> list[Any]:
    return [fn(records)]


def to_list_pobject(pvalue: Any, **options: Any) -> PObject:
    """Return the list of all records as one value."""
    return combine(pvalue, list, pre_combine=False, serde=None)


def to_pobject(pvalue: Any, **options: Any) -> Any:
    """Return a PCollection as one list, or a PTable as one dict, which includes its empty groups."""
    if isinstance(pvalue, PTable):
        return combine(flatten(pvalue.apply_values(to_pobject)), dict, pre_combine=False, serde=None)
    return pvalue if isinstance(pvalue, PObject) else to_list_pobject(pvalue)


def _select(pvalue: Any, n: Any, choose: Function, name: str) -> PCollection:
    """Keep ``choose(n, records)`` of each group."""
    if isinstance(n, PObject):
        work = partial(_chosen, choose)
        node = plan.whole(_node(pvalue, name), _sides([n]), work, name, with_empty=False)
    elif isinstance(n, int) and n >= 0:
        buffers = _buffered(pvalue, partial(choose, n), 2 * n + 8, name)
        node = flat_map(PObject(buffers), partial(choose, n)).node()
    else:
        raise ValueError(f"{name} takes a whole number from 0, or a PObject, not {n!r}")
    return PCollection(node, pvalue.serde())


def _chosen(choose: Function, records: Iterable[Any], n: int) -> Any:
    return choose(n, records)


def _head(n: int, records: Iterable[Any]) -> list[Any]:
    return list(itertools.islice(records, builtins.max(n, 0)))


def take(pcollection: Any, n: Any, **options: Any) -> PCollection:
    """Keep the first `n` records; `n` may be a PObject."""
    return _select(pcollection, n, _head, "take")


def max_elements(pcollection: Any, n: Any, key: Function | None = None, **options: Any) -> PCollection:
    """Keep the `n` largest records, the largest first; `n` may be a PObject."""
    return _select(pcollection, n, partial(heapq.nlargest, key=key), "max_elements")


def min_elements(pcollection: Any, n: Any, key: Function | None = None, **options: Any) -> PCollection:
    """Keep the `n` smallest records, the smallest first; `n` may be a PObject."""
    return _select(pcollection, n, partial(heapq.nsmallest, key=key), "min_elements")


# Whole groups, in order


def sort(pcollection: Any, reverse: object = False) -> PCollection:
    """Sort the records."""
    return sort_by(pcollection, None, reverse)


def sort_by(pcollection: Any, key: Function | None, reverse: object = False) -> PCollection:
    """Sort stably by a key, which may be a list with items in :func:`ASC` and :class:`DESC`."""
    work = partial(sorted_records, key=key, reverse=bool(reverse) and reverse is not ASC)
    node = plan.whole(_node(pcollection, "sort"), [], work, "sort", with_empty=False)
    node.is_full = pcollection.node().is_full
    return PCollection(node, pcollection.serde())


def ASC(key: Any) -> Any:
    """Mark a part of a sort key as ascending."""
    return key


@dataclasses.dataclass
class DESC:
    """A part of a sort key that is descending."""

    key: Any

    def __lt__(self, other: DESC) -> Any:
        return other.key < self.key


def transform(pcollection: Any, first_arg: Any, *other_args: Any, **options: Any) -> PCollection:
    """Pass all records in order through a copy of a `base.Transformer`, or through three functions.

    These are ``initializer(emitter)`` and ``transformer(status, emitter, record)``, which return the status,
    and ``finalizer(status, emitter)``. They call ``emitter.emit(record)``. Side inputs come last.
    """
    if hasattr(first_arg, "begin_process"):
        work, side_inputs = partial(_by_transformer, first_arg), other_args
    elif len(other_args) >= 2:
        functions = [_checked(fn, "transform") for fn in (first_arg, *other_args[:2])]
        work, side_inputs = partial(_by_functions, *functions), other_args[2:]
    else:
        raise ValueError(f"transform takes a Transformer or three functions, not {first_arg!r:.80}")
    node = plan.whole(_node(pcollection, "transform"), _sides(side_inputs), work, "transform")
    return PCollection(node, options.get("serde"))


def _by_transformer(model: Any, records: Iterable[Any], *sides: Any) -> Iterator[Any]:
    transformer = model() if isinstance(model, type) else copy.deepcopy(model)
    yield from transformer.begin_process(*sides)
    for record in records:
        yield from transformer.process(record, *sides)
    yield from transformer.end_process(*sides)


class _Emitter(list[Any]):
    emit = list.append


def _by_functions(begin: Function, step: Function, end: Function, records: Any, *sides: Any) -> Iterator[Any]:
    emitter = _Emitter()
    status = begin(emitter, *sides)
    for record in records:
        status = step(status, emitter, record, *sides)
        yield from emitter
        emitter.clear()
    end(status, emitter, *sides)
    yield from emitter


# Tables


def group_by(
    pcollection: Any, key_extractor: Function | None, value_extractor: Function | None = None, **options: Any
) -> PTable:
    """Return the table from each key to the collection of its records, or of what is extracted from them."""
    (node,) = plan.enter([_node(pcollection, "group_by")], key_extractor, value_extractor)
    described = options.get("value_serde", None if value_extractor else pcollection.serde())
    return PTable(PCollection(node, described), node.scope, options.get("key_serde"))


def group_by_key(pcollection: Any, **options: Any) -> PTable:
    """Group pairs of a key and a value."""
    _node(pcollection, "group_by_key")
    key, value = [serde.extract_elem(pcollection.serde(), at) for at in (0, 1)]
    return group_by(pcollection, None, **{"key_serde": key, "value_serde": value, **options})


def group_by_every_record(pvalue: Any, **options: Any) -> PTable:
    """Give each record a group of its own."""
    pairs = PCollection(plan.numbered(_node(pvalue, "group_by_every_record")))
    return group_by_key(pairs, value_serde=pvalue.serde())


def cogroup(*pcollections: Any, **options: Any) -> PTable:
    """Group several collections of pairs: each key has a tuple of collections, some of which may be empty."""
    nodes = plan.enter(_nodes(pcollections, "cogroup", (PCollection,)), None)
    described = [serde.extract_elem(one.serde(), 1) for one in pcollections]
    values = tuple(builtins.map(PCollection, nodes, described))
    return PTable(
        values, nodes[0].scope, options.get("key_serde", serde.extract_elem(pcollections[0].serde(), 0))
    )


def _flattened(ptable: Any, with_keys: bool) -> Any:
    if not isinstance(ptable, PTable):
        return ptable
    node, described = ptable.node(), ptable.serde()
    for key_serde in reversed(ptable.key_serdes()):
        node, described = plan.leave(node, with_keys), (key_serde, described) if with_keys else described
    return PCollection(node, described)


def flatten(ptable: Any, **options: Any) -> Any:
    """Return ``(key, record)`` for each record of a table; ``(key, (inner key, record))`` if it is nested."""
    return _flattened(ptable, with_keys=True)


def flatten_values(ptable: Any, **options: Any) -> Any:
    """Return the records of the innermost values of a table."""
    return _flattened(ptable, with_keys=False)


def extract_values(ptable: Any, **options: Any) -> Any:
    """Do what :func:`flatten_values` does, for a table only."""
    _node(ptable, "extract_values", (PTable,))
    return flatten_values(ptable)


def extract_keys(ptable: Any, **options: Any) -> Any:
    """Return the outermost keys of a table, including those of empty groups."""
    if not isinstance(ptable, PTable):
        raise ValueError(f"extract_keys takes a PTable, not {ptable!r:.80}; make one with group_by")
    return flatten_values(ptable.apply_key_values(_first_of))


# Several inputs


def union(*pvalues: Any, **options: Any) -> PCollection:
    """Return the records of all inputs, with duplicates."""
    nodes = _nodes(pvalues, "union")
    if any(node.scope is not nodes[0].scope for node in nodes):
        raise ValueError("the inputs of union are not in one group or pipeline; pass them to apply_values")
    is_alike = len({type(one.serde()) for one in pvalues}) == 1
    return PCollection(plan.union(nodes), options.get("serde", pvalues[0].serde() if is_alike else None))


def cartesian(*pcollections: Any, **options: Any) -> Any:
    """Return a tuple for each combination of one record of every input."""
    head, *rest = _nodes(pcollections, "cartesian")
    node = plan.stream(head, [Side(one) for one in rest], _products, "cartesian")
    kind = PObject if not rest and isinstance(pcollections[0], PObject) else PCollection
    return kind(node, tuple([one.serde() for one in pcollections]))


def _products(pairs: Pairs, *sides: list[Any]) -> Pairs:
    return ((path, row) for path, record in pairs for row in itertools.product([record], *sides))


def make_tuple(*pobjects: Any, **options: Any) -> PObject:
    """Return the tuple of the values of PObjects; as in Bigflow, anything else is an AssertionError."""
    if not all(isinstance(one, PObject) for one in pobjects):
        raise AssertionError(f"make_tuple takes PObjects, not {pobjects!r:.80}; use cartesian")
    rows = cartesian(*pobjects)
    return PObject(rows.node(), rows.serde())


def _join(pcollections: Sequence[Any], required: slice, name: str) -> Any:
    """Join by key. The inputs in `required` must have the key; each other gives None if it does not."""
    if len(_nodes(pcollections, name, (PCollection,))) < 2:
        raise ValueError(f"{name} needs at least two PCollections")

    def rows(*values: PType) -> PCollection:
        sides, work = [Side(one.node()) for one in values[1:]], partial(_joined, required)
        node = plan.whole(values[0].node(), sides, work, name, with_empty=False)
        return PCollection(node, tuple([one.serde() for one in values]))

    return flatten(cogroup(*pcollections).apply_values(rows))


def _joined(required: slice, *sides: Any) -> Iterable[Any]:
    return itertools.product(*[side or [None] for side in sides]) if all(sides[required]) else ()


def join(*pcollections: Any, **options: Any) -> Any:
    """Return ``(key, (value 1, value 2, ...))`` for the keys that all collections of pairs have."""
    return _join(pcollections, slice(None), "join")


def left_join(*pcollections: Any, **options: Any) -> Any:
    """Join for the keys of the first collection, with None for missing values."""
    return _join(pcollections, slice(1), "left_join")


def right_join(*pcollections: Any, **options: Any) -> Any:
    """Join for the keys of the last collection, with None for missing values."""
    return _join(pcollections, slice(-1, None), "right_join")


def full_join(*pcollections: Any, **options: Any) -> Any:
    """Join for the keys of any collection, with None for missing values."""
    return _join(pcollections, slice(0), "full_join")


def distinct(pcollection: Any, **options: Any) -> Any:
    """Keep one of each set of equal records."""
    return flatten_values(group_by(pcollection, _same).apply_values(first))


def _tallies(left: Any, right: Any) -> Any:
    """Return each distinct record with how often it is in either input."""
    nodes = plan.aligned(_nodes([left, right], "a set operation"))
    marked = [
        map(PCollection(node), partial(_marked, mark))
        for node, mark in zip(nodes, [(1, 0), (0, 1)], strict=True)
    ]
    return flatten(group_by_key(union(*marked)).apply_values(reduce, _add_tallies))


def _marked(mark: tuple[int, int], record: Any) -> Any:
    return record, mark


def _add_tallies(one: tuple[int, int], other: tuple[int, int]) -> tuple[int, int]:
    return one[0] + other[0], one[1] + other[1]


def _repeated(left: Any, right: Any, times: Callable[[int, int], int]) -> PCollection:
    rows = _tallies(left, right)
    return flat_map(rows, lambda row: itertools.repeat(row[0], times(*row[1])), serde=left.serde())


def subtract(pcollection1: Any, pcollection2: Any) -> PCollection:
    """Keep the records of the first collection that are not in the second, with duplicates."""
    return _repeated(pcollection1, pcollection2, lambda left, right: 0 if right else left)


def intersection(pcollection1: Any, pcollection2: Any, output_duplicated: bool = False) -> PCollection:
    """Return the records that both have: once, or as often as both have them."""
    times = builtins.min if output_duplicated else partial(builtins.min, 1)
    return _repeated(pcollection1, pcollection2, times)


def diff(pcollection1: Any, pcollection2: Any) -> PCollection:
    """Return ``(record, (count in the first, count in the second))`` where those counts differ."""
    return filter(_tallies(pcollection1, pcollection2), lambda row: row[1][0] != row[1][1])


substract = subtract
window_into = left_out("window_into", "group by a key that is computed from each record's time")
idl_to_str = left_out("idl_to_str", "decode the packets with map")
str_to_idl = left_out("str_to_idl", "encode the packets with map")

for _kind, _names in {
    PCollection: "accumulate aggregate cartesian cogroup combine count diff distinct filter first flat_map "
    "foreach full_join group_by group_by_key intersection is_empty join left_join map max max_elements min "
    "min_elements reduce right_join sort sort_by substract subtract sum take transform union window_into",
    PObject: "cartesian flat_map map union",
    PTable: "extract_keys extract_values flatten flatten_values",
}.items():
    for _name in _names.split():
        setattr(_kind, _name, globals()[_name])
PCollection.as_pobject = first  # type: ignore[attr-defined]
