"""The loop over supersteps, which runs in the user's program."""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import functools
import operator
import os
import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, Literal, final

import swarm.adapter
from swarm.datasets import Context, Dataset
from swarm.pregel.errors import PregelError, check_count, check_function, check_optional_count
from swarm.pregel.graphs import Source, open_graph
from swarm.pregel.homes import Homes
from swarm.pregel.partition import Builder, Compute, Delivery, Report, Superstep, distribute, kept, routed
from swarm.pregel.vertex import Aggregator, Merge

_EDGES_PER_BUFFER_BYTE: Final = 1 / 100
"""An edge takes about 100 bytes in a task, and its message and its share of a vertex as much again."""
_PARTITIONS_MAX: Final = 9_000
_NEEDS_QUOTES: Final = re.compile(r'^"|[\t\r\n]')


@final
@dataclasses.dataclass
class Step:
    """What the master is given after each superstep.

    Attributes:
        superstep: the one that has ended.
        vertex_count: how many vertices there were in it.
        active: how many have not voted to halt.
        messages: how many left their tasks, after combining.
        aggregated: the value of each aggregator. Vertices see what the master changes or adds.
        combiner: for the messages of the next superstep; the master may replace it.
        is_halted: whether :meth:`halt` was called.
    """

    superstep: int
    vertex_count: int
    active: int
    messages: int
    aggregated: dict[str, Any]
    combiner: Merge | None
    is_halted: bool = False

    def halt(self) -> None:
        """End the run without another superstep."""
        self.is_halted = True


@final
class Result(dict[Any, Any]):
    """The value of each vertex; empty if they were saved to `output`.

    Attributes:
        supersteps: how many ran.
        messages: how many left their tasks in all, after combining.
        aggregated: the last value of each aggregator.
        is_finished: False if `max_supersteps` cut the run short.
    """

    supersteps: int
    messages: int
    aggregated: dict[str, Any]
    is_finished: bool


def run(
    graph: Any,
    compute: Compute,
    combiner: Merge | None = None,
    aggregators: Mapping[str, Aggregator | Merge] | None = None,
    max_supersteps: int | None = None,
    *,
    initial: Any = None,
    master: Callable[[Step], object] | None = None,
    missing: Literal["error", "ignore", "create"] = "error",
    in_edges: bool = False,
    output: str | os.PathLike[str] | None = None,
    partitions: int | None = None,
    checkpoint_every: int = 5,
    context: Context | None = None,
    **reading: Any,
) -> Result:
    """Run supersteps until all vertices have voted to halt and no message is on its way.

    Args:
        graph: a networkx graph, or the path of an edge list: a file, a folder or a pattern.
        compute: is called with a :class:`Vertex` and the list of its messages.
        combiner: merges two messages to one vertex into one; associative and commutative.
        aggregators: by name, each an :class:`Aggregator` or only its function.
        max_supersteps: stop after so many.
        initial: the first value of each vertex, or a function that returns it for an id. In a networkx graph,
            a node's attribute ``value`` comes first.
        master: is called in this program with a :class:`Step` after each superstep.
        missing: what a message to a vertex that does not exist leads to.
        in_edges: whether to load :attr:`Vertex.in_edges`.
        output: a new folder, local or under ``swarm://``, in which the nodes save a line for each vertex.
        partitions: by default one for each slot, or more if they would not fit into memory.
        checkpoint_every: after so many supersteps, values and messages are stored on two nodes.
        context: where to run; by default on the innermost open mesh, else on :func:`swarm.connect`.
        reading: `directed` and `weight`, and for files `source`, `target`, `header`, `comments`, `ids` and
            `vertices`; see the guide.

    Raises:
        PregelError: an argument or a line of the file is wrong, or a message has no receiver.
        FileNotFoundError, FileExistsError: there is no such input, or the output exists.
        Exception: what `compute` raised, with a note that names the vertex.
    """
    check_function("compute", compute)
    for name, function in [("combiner", combiner), ("master", master)]:
        check_function(name, compute if function is None else function)
    check_optional_count("max_supersteps", max_supersteps, 0)
    check_optional_count("partitions", partitions, 1)
    check_count("checkpoint_every", checkpoint_every, 1)
    if missing not in ("error", "ignore", "create"):
        raise PregelError(f'missing is "error", "ignore" or "create", not {missing!r}')
    rules = _aggregators(aggregators or {})
    with contextlib.ExitStack() as stack:
        if context is None:
            context = stack.enter_context(Context(stack.enter_context(swarm.adapter.default_mesh())))
        if output is not None:
            context.check_output(output)
        source = open_graph(context, graph, **reading)
        job = _Job(context, partitions or _partition_count(context, source, in_edges), rules, combiner)
        job.load(source, in_edges, initial, missing)
        while not job.is_finished and job.delivery.superstep != max_supersteps:
            job.advance(compute, is_checkpoint=(job.delivery.superstep + 1) % checkpoint_every == 0)
            if master is not None:
                master(job.step)
        return job.finish(output)


def _aggregators(given: Mapping[str, Aggregator | Merge]) -> dict[str, Aggregator]:
    if not isinstance(given, Mapping):
        raise PregelError(f'aggregators is a mapping such as {{"total": operator.add}}, not {given!r:.80}')
    rules = {name: one if isinstance(one, Aggregator) else Aggregator(one) for name, one in given.items()}
    for name, rule in rules.items():
        check_function(f"the aggregator {name!r}, unless it is an Aggregator(merge, default),", rule.merge)
    return rules


def _partition_count(context: Context, source: Source, in_edges: bool) -> int:
    """Return a multiple of the slots, so that all have the same work."""
    stored = source.edge_count * (2 if in_edges or not source.is_directed else 1)
    slots = context.parallelism
    per_slot = int(stored / (context.task_buffer_bytes * _EDGES_PER_BUFFER_BYTE) / slots) + 1
    return min(slots * per_slot, _PARTITIONS_MAX)


@final
class _Job:
    """A graph between two supersteps. Only the latest datasets are held, so the mesh frees the others."""

    edges: Dataset
    states: Dataset
    mail: Dataset
    delivery: Delivery

    def __init__(
        self, context: Context, count: int, rules: dict[str, Aggregator], combiner: Merge | None
    ) -> None:
        self.context, self.count, self.rules = context, count, rules
        self.homes = Homes(count)
        self.reports = context.counter({}, operator.or_)  # the latest of each partition
        defaults = {name: copy.deepcopy(rule.default) for name, rule in rules.items()}
        self.step = Step(-1, 0, 0, 0, defaults, combiner)
        self.messages = self.changes = 0
        self._update_homes()

    @property
    def is_finished(self) -> bool:
        return self.step.is_halted or not (self.step.active or self.step.messages or self.changes)

    def load(self, source: Source, in_edges: bool, initial: Any, missing: str) -> None:
        spread = functools.partial(distribute, self.count, in_edges or not source.is_directed)
        build = Builder(source.is_directed, in_edges, initial, self.reports)
        moved = source.pieces.shuffle(self.count, spread, "distribute").prefer(self.homes.tags)
        _, (self.edges, self.states) = moved.exchange(0, 2, build, "build", checkpoint=True)
        self.mail = self.context.parallelize([], self.count)
        self.delivery = Delivery(
            0, None, missing, initial if missing == "create" else None
        )  # it may be large
        self._take_reports()

    def advance(self, compute: Compute, is_checkpoint: bool) -> None:
        if self._update_homes():  # or else each superstep would fetch the edges from another node
            moved = self.edges.prefer(self.homes.tags)
            _, (self.edges,) = moved.exchange(0, 1, kept, "move edges", checkpoint=True)
        step, number = self.step, self.delivery.superstep
        merges = {name: rule.merge for name, rule in self.rules.items()}
        superstep = Superstep(
            compute,
            self.delivery,
            step.combiner,
            merges,
            step.aggregated,
            step.vertex_count,
            self.count,
            self.reports,
        )
        outputs = self._zipped(superstep, "superstep")
        self.mail, (self.states,) = outputs.exchange(self.count, 1, routed, "", is_checkpoint)
        self.delivery = dataclasses.replace(self.delivery, superstep=number + 1, combiner=step.combiner)
        self._take_reports()

    def _update_homes(self) -> bool:
        mesh, reports = self.context.mesh, self.reports.value
        ran_on = [reports[index].node for index in sorted(reports)]
        return mesh is not None and self.homes.update(mesh.nodes(), ran_on)

    def _zipped(self, function: Callable[..., Any], name: str) -> Dataset:
        return self.states.zip_partitions([self.edges, self.mail], function, name).prefer(self.homes.tags)

    def _take_reports(self) -> None:
        reports: list[Report] = [self.reports.value[index] for index in range(self.count)]
        aggregated = dict(self.step.aggregated)
        for name, rule in self.rules.items():
            before = aggregated.get(name) if rule.persistent else None
            amounts = [] if before is None else [copy.deepcopy(before)]
            amounts += [report.amounts[name] for report in reports if name in report.amounts]
            aggregated[name] = functools.reduce(rule.merge, amounts or [copy.deepcopy(rule.default)])
        vertices, active, messages, self.changes = map(sum, zip(*[one[:4] for one in reports], strict=True))
        self.step = Step(
            self.delivery.superstep - 1, vertices, active, messages, aggregated, self.step.combiner
        )
        self.messages += messages

    def finish(self, output: str | os.PathLike[str] | None) -> Result:
        values, result = self._zipped(self.delivery.values, "values"), Result()
        if output is None:
            for part in values.run(_as_mapping, name="collect"):
                result.update(part)
        else:
            values.map(_as_line).prefer(self.homes.tags).save_text(output)
        result.supersteps, result.messages = self.delivery.superstep, self.messages
        result.aggregated, result.is_finished = self.step.aggregated, self.is_finished
        return result


def _as_mapping(_index: int, pairs: Iterator[tuple[Any, Any]]) -> dict[Any, Any]:
    return dict(pairs)


def _as_line(pair: tuple[Any, Any]) -> str:
    return f"{_as_field(pair[0])}\t{_as_field(pair[1])}"


def _as_field(value: Any) -> str:
    """Quote, as in CSV, what would otherwise be read as several fields or lines."""
    text = str(value)
    return '"' + text.replace('"', '""') + '"' if _NEEDS_QUOTES.search(text) else text
