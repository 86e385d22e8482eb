"""A graph as single tasks, which the script hands out in any portions. It makes those of fan-outs itself."""

from __future__ import annotations

import enum
import heapq
from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.in_script.references import Replacer
from swarm.client.in_script.values import Value
from swarm.client.jobs.building.nested_tasks import arguments_of
from swarm.client.specs.groups import Members
from swarm.client.specs.options import make_options
from swarm.client.specs.tasks import Call, OutputOf, Program, ResultOf
from swarm.core.errors import GraphError, TaskError
from swarm.exec.runtime.steps import splitting
from swarm.serialization.serialize import FileOf, Reference
from swarm.wire.fan_outs import ITEMS_MAX

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask


class Role(enum.Enum):
    """What a unit does. Only a task is the user's."""

    TASK = enum.auto()
    SPLIT = enum.auto()  # makes the items of a list
    ITEM = enum.auto()  # only has a value
    COLLECTOR = enum.auto()  # makes one result of those of a node's items
    JOIN = enum.auto()  # only waits for them


@dataclass(slots=True, eq=False, repr=False)
class Unit:
    """One task.

    Attributes:
        node: that it belongs to; of a split and its items, that whose result or attributes are the list.
        order: is above that of all that it needs.
        sources: the units that the references in its work stand for, by the nodes that they name.
        needs: all that it waits for, each with whether that may fail.
        readers: how many units that have not ended take its values.
        values: None until it has succeeded, and empty if nobody needs them.
        returns: how often a node has left it to the script.
    """

    role: Role
    node: GraphTask
    name: str
    order: tuple[int, int]
    work: Call | Program | None = None
    sources: dict[Hashable, Unit] = field(default_factory=dict)
    needs: dict[Unit, bool] = field(default_factory=dict)
    dependents: list[Unit] = field(default_factory=list)
    waiting_count: int = 0
    readers: int = 0
    is_kept: bool = False
    is_tolerant: bool = False
    values: list[Value] | None = None
    error: TaskError | None = None
    returns: int = 0

    def has_ended(self) -> bool:
        """Return whether it has a result or an error."""
        return self.values is not None or self.error is not None

    def __lt__(self, other: Unit) -> bool:
        return self.order < other.order

    def __repr__(self) -> str:
        return repr(self.name)


@final
class Units:
    """Those of one graph.

    Args:
        tasks, works: the nodes in their order, and the work of each with all its arguments.
        standing: the tasks that stand for nodes.
        kept: the nodes whose results the user gets.

    Attributes:
        whole: the unit that has the result of each node; of one that fans out, only if it is needed.
        columns: the nodes that run for each item of a split.
        items: the units of those, once the split has ended.
        ready: a heap of the units that wait for nothing.
    """

    def __init__(
        self,
        tasks: list[GraphTask],
        works: list[Call | Program],
        standing: Mapping[Call | Program, Hashable],
        kept: set[Hashable],
    ) -> None:
        self.standing: Final = standing
        self.replacer: Final = Replacer()
        self.whole: Final[dict[Hashable, Unit]] = {}
        self.columns: Final = defaultdict[Unit, list["GraphTask"]](list)
        self.items: Final[dict[Hashable, list[Unit]]] = {}
        self.ready: Final[list[Unit]] = []
        self.works: Final = {task.key: work for task, work in zip(tasks, works, strict=True)}
        self._tasks: Final = {task.key: task for task in tasks}
        self._positions: Final = {task.key: position for position, task in enumerate(tasks)}
        self._lists: Final[dict[Hashable, Unit]] = {}  # the split of a node's result or attributes
        self._splits: Final[dict[Hashable, Unit]] = {}  # that of each column
        self._ends: Final = defaultdict[Hashable, dict[tuple[Role, bool], Unit]](dict)  # of each column
        self._values: Final[dict[Hashable, list[Unit]]] = {}  # the items of each split
        self._plain: Final[dict[Hashable, Unit]] = {}  # stands for the items of a column until they exist
        commands = [task for task in tasks if task.is_command()]
        self._feed_commands: Final = {
            edge.source for task in commands for edge in task.edges if not edge.is_each
        }
        for task in tasks:
            self._add(task, task.key in kept)

    def _add(self, task: GraphTask, is_kept: bool) -> None:
        work = self.works[task.key]
        unit = Unit(Role.TASK, task, task.name(), (self._positions[task.key], 0), work)
        used = self.nodes_in(work)
        for edge in task.edges:
            if not edge.is_each:
                source = self._result_of(edge.source, edge.source in used, edge.allows_failure)
                unit.needs[source] = edge.allows_failure
                unit.sources |= {edge.source: source} if edge.source in used else {}
        if not task.fans_out():
            self.whole[task.key] = self._link(unit)
        else:
            self._plain[task.key] = unit
            for source in unit.sources.values():
                source.readers += 1
            self._splits[task.key] = self._split_for(task, unit)
            self.columns[self._splits[task.key]].append(task)
            if is_kept:
                self.whole[task.key] = self._result_of(task.key, True, False)
        if is_kept:
            self.whole[task.key].is_kept = True

    def nodes_in(self, work: Call | Program) -> set[Hashable]:
        """Return the nodes whose results are among the arguments of some work."""
        found = set[Hashable]()
        waiting = [one for value in arguments_of(work) for one in self.replacer.references_in(value)]
        seen = set[int]()
        while waiting:
            if id(reference := waiting.pop()) in seen:
                continue
            seen.add(id(reference))
            inner: list[Any] = []
            if isinstance(reference, ResultOf):
                found.add(reference.node)
            elif isinstance(reference, Call | Program):
                found.update([self.standing[reference]] if reference in self.standing else [])
                inner = [] if reference in self.standing else arguments_of(reference)
            elif isinstance(reference, OutputOf | FileOf):
                inner = [reference.work if isinstance(reference, OutputOf) else reference.source]
            elif isinstance(reference, Members):
                inner = list(reference.references)
            waiting += [one for value in inner for one in self.replacer.references_in(value)]
        return found

    def _result_of(self, node: Hashable, is_used: bool, is_tolerant: bool) -> Unit:
        """Return the unit for which a plain edge from a node waits."""
        if node not in self._splits:
            return self.whole[node]
        role, task = Role.COLLECTOR if is_used else Role.JOIN, self._tasks[node]
        if (role, is_tolerant) not in self._ends[node]:
            end = Unit(
                role, task, task.name(), (self._positions[node], ITEMS_MAX + 2), is_tolerant=is_tolerant
            )
            end.needs[self._splits[node]] = False
            self._ends[node][role, is_tolerant] = self._link(end)
        return self._ends[node][role, is_tolerant]

    def _split_for(self, task: GraphTask, plain: Unit) -> Unit:
        sources = [edge.source for edge in task.edges if edge.is_each]
        if sources and task.has_items():
            raise GraphError(
                "it has an edge with each=True, and for_each or for_files; leave out one of them"
            )
        order = (self._positions[task.key], -1)
        if not sources:
            needs = plain.needs.copy() if task.attributes.get("for_files") is not None else {}
            self._lists[task.key] = self._link(
                Unit(Role.SPLIT, task, f"{task.name()} (split)", order, needs=needs)
            )
            return self._lists[task.key]
        for node in [node for node in sources if node not in self._splits and node not in self._lists]:
            source = self.whole[node]
            split = Unit(Role.SPLIT, source.node, f"{source.name} (split)", order, None, {node: source})
            split.needs[source] = False
            self._lists[node] = self._link(split)
        splits = [self._splits.get(node) or self._lists[node] for node in sources]
        for other in [split for split in splits if split is not splits[0]]:
            raise GraphError(
                f"its edges with each=True bring the items of {splits[0].node.key!r} and of "
                f"{other.node.key!r}; let a task return the pairs, and fan out over that"
            )
        return splits[0]

    def _link(self, unit: Unit) -> Unit:
        for source in unit.sources.values():
            source.readers += 1
        self._wait(unit, list(unit.needs))
        if not unit.waiting_count:
            heapq.heappush(self.ready, unit)
        return unit

    def _wait(self, unit: Unit, needs: list[Unit]) -> None:
        for need in needs:
            if not need.has_ended():
                need.dependents.append(unit)
                unit.waiting_count += 1

    def expand(
        self, split: Unit, labels: list[str], keys: list[Any] | int, works: Mapping[Hashable, list[Program]]
    ) -> list[Unit]:
        """Add the tasks for the items of a split that is about to end; return a unit for each item's value.

        `works` has those of the columns whose items differ in more than their arguments.
        """
        values = self._values[split.node.key] = [
            Unit(Role.ITEM, split.node, label, split.order) for label in labels
        ]
        for item in values:
            item.needs[split] = False
            self._wait(item, [split])
        for task in self.columns[split]:
            units = self.items[task.key] = [
                self._item_task(task, item, at, works[task.key][at] if task.key in works else None)
                for at, item in enumerate(values)
            ]
            for source in self._plain[task.key].sources.values():
                source.readers -= 1
            for end in self._ends[task.key].values():
                self._fill_end(end, units, keys)
        return values

    def _item_task(self, task: GraphTask, item: Unit, at: int, work: Program | None) -> Unit:
        plain = self._plain[task.key]
        name = f"{plain.name}[{item.name}]"
        unit = Unit(Role.TASK, task, name, (plain.order[0], at + 1), work or plain.work, plain.sources.copy())
        unit.needs = plain.needs | {item: False}
        if not task.has_each_edge() and work is None:
            unit.sources[task.key] = item
        for edge in [edge for edge in task.edges if edge.is_each]:
            source = self.items[edge.source][at] if edge.source in self._splits else item
            unit.needs[source] = edge.allows_failure
            if not edge.is_order_only or edge.source in self._used_by(task.key):
                unit.sources[edge.source] = source
        return self._link(unit)

    def _used_by(self, node: Hashable) -> set[Hashable]:
        return self.nodes_in(self.works[node])

    def _fill_end(self, end: Unit, units: list[Unit], keys: list[Any] | int) -> None:
        end.needs |= dict.fromkeys(units, end.is_tolerant)
        self._wait(end, units)
        if end.role is Role.COLLECTOR:
            task = end.node
            is_joined = task.is_command() and (task.has_items() or task.key in self._feed_commands)
            end.sources = dict(enumerate(units))
            results: list[Reference] = [ResultOf(at, "") for at in range(len(units))]
            collect = splitting.concatenate if is_joined else splitting.collect
            end.work = Call(collect, (keys, results), {}, make_options(), end.name)
            for unit in units:
                unit.readers += 1

    def list_of(self, item: Unit) -> tuple[Unit | None, list[Unit]]:
        """Return the unit whose result is a list with that of another, if any, and those of all its items."""
        task = item.node
        if task.is_command() or item.role not in (Role.ITEM, Role.TASK):
            return None, []
        if item.role is Role.ITEM:
            return None if task.fans_out() else self.whole[task.key], self._values[task.key]
        return self._ends.get(task.key, {}).get((Role.COLLECTOR, False)), self.items.get(task.key, [])

    def end(self, unit: Unit, values: list[Value] | None, error: TaskError | None = None) -> None:
        """Take the outcome of a unit."""
        unit.values, unit.error = values, error
        for dependent in unit.dependents:
            dependent.waiting_count -= 1
            if not dependent.waiting_count:
                heapq.heappush(self.ready, dependent)
        unit.dependents = []
        for source in unit.sources.values():
            source.readers -= 1

    def in_order(self) -> Iterator[Unit]:
        """Yield all units but the items' values, also those that are added meanwhile."""
        splits = defaultdict[int, list[Unit]](list)
        for split in self._lists.values():
            splits[split.order[0]].append(split)
        for position, node in enumerate(self._tasks):
            yield from splits.get(position, ())
            if node in self._splits:
                yield from self.items.get(node, ())
                yield from self._ends[node].values()
            else:
                yield self.whole[node]
