"""Adds the nodes of a graph whose items are known only when a task has ended; see `swarm.wire.fan_outs`."""

from __future__ import annotations

import inspect
import os
from collections.abc import Callable, Hashable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias, final

from swarm.client.jobs.futures import Future
from swarm.client.specs.environments import with_variables
from swarm.client.specs.groups import Group, Members
from swarm.client.specs.item_attributes import listed, patterns_of, values_of
from swarm.client.specs.options import changed, make_options
from swarm.client.specs.tasks import Call, Program, numbered
from swarm.core.errors import GraphError
from swarm.exec.ipc.variables import FANS_OUT_VARIABLE
from swarm.exec.runtime.steps import splitting
from swarm.wire.fan_outs import (
    COLUMNS_MAX,
    FAN_OUTS,
    IN_TURNS_TAG,
    ITEMS_MAX,
    KEYS,
    ROOT_MARK,
    SPLIT_OUTPUTS,
    TABLE,
    TEMPLATE_TAG,
)

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask
    from swarm.client.jobs.job import ClientJob

Sources: TypeAlias = tuple[tuple[int, int], ...]
_OPTIONS: Final = make_options()


class _Items(NamedTuple):
    """One list of items: the node that it is of, and the tasks of its split and its root."""

    node: Hashable
    split: int
    root: int


class _Column(NamedTuple):
    """A node that runs for each of some items, and what makes one result of theirs."""

    items: _Items
    name: str
    template: int
    collect: Callable[..., Any]


class ItemWork(NamedTuple):
    """The template of a node.

    Attributes:
        work, waits: as for `JobBuilder.add_task`.
        item: the task whose result fills the placeholders of a command.
    """

    work: Call | Program
    waits: Sources
    item: int


@final
class GraphFanOuts:
    """Those of one graph, whose nodes are given in their order.

    Args:
        tasks: of the graph.
        is_in_turns: whether no two tasks may run at once; see `swarm.client.jobs.tracing`.
    """

    def __init__(self, job: ClientJob, tasks: list[GraphTask], is_in_turns: bool) -> None:
        self._job = job
        self._builder = job.builder
        self._tasks = {task.key: task for task in tasks}
        self._is_in_turns = is_in_turns
        self._lists: dict[Hashable, _Items] = {}  # by the node whose result or attributes they are
        self._results: dict[Hashable, int] = {}  # the tasks of those nodes, which stand for items meanwhile
        self._columns: dict[Hashable, _Column] = {}
        self._joins: dict[tuple[Hashable, bool], int] = {}
        self._collectors: dict[tuple[Hashable, bool], Future[Any]] = {}
        self._items: _Items | None = None  # of the last template
        self._are_split = {edge.source for task in tasks for edge in task.edges if edge.is_each}
        commands = [task for task in tasks if task.is_command()]
        self._feed_commands = {edge.source for task in commands for edge in task.edges if not edge.is_each}

    def is_template(self, task: GraphTask) -> bool:
        """Return whether a node is one. Else its items, if any, are tasks from the start."""
        is_late = task.key in self._are_split or not task.is_command()
        is_late |= task.attributes.get("for_files") is not None and len(task.edges) > 0
        return task.has_each_edge() or (task.has_items() and is_late)

    def ends_of(self, node: Hashable) -> list[int]:
        """Return the tasks that end when all tasks of a node have, in whatever way."""
        return [self.join(node, True)] if node in self._columns else self._builder.graph.tasks_of(node)

    def is_chained(self, task: GraphTask) -> bool:
        """Return whether some tasks follow single items of a node."""
        return task.key in self._are_split

    def bounded(self, task: GraphTask, work: Call | Program) -> Call | Program:
        """Return the work of a node that is no template. A generator whose items are split may be endless."""
        if task.key not in self._are_split or not isinstance(work, Call):
            return work
        if not (inspect.isgeneratorfunction(work.function) or inspect.isasyncgenfunction(work.function)):
            return work
        given = work.options.environment or self._builder.setup.environment
        environment = with_variables(given, {FANS_OUT_VARIABLE: task.name()}, self._job)
        return replace(work, options=changed(work.options, environment=environment))

    def waits_of(self, task: GraphTask, used: Mapping[Hashable, bool]) -> Sources:
        """Return what a node waits for, and let the nodes before it stand for what it gets of them.

        Also sets `NextTasks.tolerated`. `used` are the nodes whose results are among its arguments.
        """
        waits: list[int] = []
        tolerated = set[int]()
        for edge in sorted(task.edges, key=lambda edge: not edge.is_each):  # a join shifts later inputs
            source = edge.source
            if edge.is_each:
                column = self._columns.get(source)
                tasks = [column.template if column else self._items_of(source).root]
            elif source not in self._columns:
                tasks = self._builder.graph.tasks_of(source)
            elif source in used:
                tasks = [self.collector(source, edge.allows_failure).task]
            else:
                tasks = [self.join(source, edge.allows_failure)]
            if edge.is_each or source in self._columns:
                self._stand_for(source, tasks[0])
            waits += tasks
            tolerated.update(tasks if edge.allows_failure else ())
        if self._is_in_turns:
            sources = [edge.source for edge in task.edges if edge.is_each and edge.source in self._columns]
            joins = [self.join(source, True) for source in sources]
            waits += joins
            tolerated.update(joins)
        self._builder.next.tolerated = tolerated
        return tuple([(index, 0) for index in waits])

    def template_of(
        self, task: GraphTask, work: Call | Program, waits: Sources, used: Mapping[Hashable, bool]
    ) -> ItemWork:
        """Return that of a node, given what :meth:`waits_of` has returned; raises GraphError."""
        if self._builder.signer is not None:
            raise GraphError("its items are made in the mesh, and cannot be signed; add a node for each")
        if work.outputs:
            raise GraphError("a task that fans out has one result; leave out its outputs or slices")
        if task.has_each_edge():
            items = self._common_items(task)
        else:
            items = self._lists[task.key] = self._own_items(task, work, waits)
            self._builder.graph.nodes[task.key] = items.root
        passed = [edge for edge in task.edges if edge.is_each and not edge.is_order_only]
        values = [self._builder.graph.nodes[edge.source] for edge in passed if edge.source not in used]
        if isinstance(work, Program) and len(values) > 1:
            raise GraphError("a command takes one item; give its other edges with each=True order_only=True")
        self._items = items
        tags = (TEMPLATE_TAG, IN_TURNS_TAG) if self._is_in_turns else (TEMPLATE_TAG,)
        options = changed(work.options, tags=(*tags, *work.options.tags))
        work = replace(work, name=f"{task.name()}[*]", options=options)
        return ItemWork(
            work, ((items.root, 0), *waits, (items.split, 0)), values[0] if values else items.root
        )

    def take(self, task: GraphTask, template: Future[Any] | None) -> None:
        """Take that a node was added, and its template if it is one; raises GraphError."""
        for edge in task.edges:
            if edge.is_each and edge.source not in self._columns:
                self._stand_for(edge.source, self._results[edge.source])
        if template is None:
            return
        assert self._items is not None, "`template_of` comes first"
        is_joined = task.is_command() and (task.has_items() or task.key in self._feed_commands)
        collect = splitting.concatenate if is_joined else splitting.collect
        self._columns[task.key] = _Column(self._items, task.name(), template.task, collect)
        self._builder.graph.fan_outs[task.key] = [template.task]
        if len(self._columns) + len(self._lists) >= COLUMNS_MAX:
            raise GraphError(f"a graph has at most {COLUMNS_MAX // 2:,} nodes that fan out; split it")

    def finish(self) -> None:
        """Let each node stand for its collector, if it has one."""
        for node, column in self._columns.items():
            collector = self._collectors.get((node, False)) or self._collectors.get((node, True))
            self._builder.graph.nodes[node] = collector.task if collector else column.template
            self._builder.graph.fan_outs[node] += [collector.task] if collector else []
        names = [task.name() for task in self._tasks.values() if task.fans_out()]
        self._job.meta[FAN_OUTS] = names

    def join(self, node: Hashable, is_tolerant: bool) -> int:
        """Return the task that stands for all tasks of a node, which may have failed if it `is_tolerant`."""
        if (node, is_tolerant) not in self._joins:
            column = self._columns[node]
            options = changed(_OPTIONS, tags=(TEMPLATE_TAG,), tolerated=(0,) if is_tolerant else ())
            name = f"the items of {column.name}{' and their errors' if is_tolerant else ''}"
            self._joins[node, is_tolerant] = self._builder.add_template(
                name, b"", (column.template, 0), options
            )
        return self._joins[node, is_tolerant]

    def collector(self, node: Hashable, is_tolerant: bool = False) -> Future[Any]:
        """Return the task that makes one result of those of a node's items."""
        if (node, is_tolerant) not in self._collectors:
            column = self._columns[node]
            join = Future[Any](self._job, self.join(node, is_tolerant))
            args = (
                Future[Any](self._job, column.items.split, KEYS),
                Group(Members((join,), None, ITEMS_MAX)),
            )
            name = f"{column.name} (with errors)" if is_tolerant else column.name
            self._builder.next.tolerated = set()
            self._collectors[node, is_tolerant] = self._builder.add_call(
                column.collect, args, {}, _OPTIONS, name
            )
            self._builder.graph.collectors[node, is_tolerant] = self._collectors[node, is_tolerant].task
        return self._collectors[node, is_tolerant]

    def _stand_for(self, node: Hashable, task: int) -> None:
        self._builder.graph.nodes[node] = task
        work = self._tasks[node].attributes.get("task")
        if isinstance(work, (Call, Program)) and work.future is not None:
            work.future = Future(self._job, task)

    def _common_items(self, task: GraphTask) -> _Items:
        if task.has_items():
            raise GraphError(
                "it has an edge with each=True, and for_each or for_files; leave out one of them"
            )
        sources = [edge.source for edge in task.edges if edge.is_each]
        found = [
            self._columns[node].items if node in self._columns else self._lists[node] for node in sources
        ]
        for other in found:
            if other != found[0]:
                raise GraphError(
                    f"its edges with each=True bring the items of {found[0].node!r} and of {other.node!r}; "
                    "let a task return the pairs, and fan out over that"
                )
        return found[0]

    def _items_of(self, node: Hashable) -> _Items:
        """Return those in the result of a node that does not fan out."""
        if node not in self._lists:
            task = self._tasks[node]
            result = self._results[node] = self._builder.graph.nodes[node]
            function = splitting.split_lines if task.is_command() else splitting.split
            self._builder.next.tolerated = set()
            self._lists[node] = self._add_split(task, function, (Future(self._job, result),), ())
        return self._lists[node]

    def _own_items(self, task: GraphTask, work: Call | Program, waits: Sources) -> _Items:
        """Return those of ``for_files`` and ``for_each``."""
        patterns = patterns_of(task.attributes)
        waits = waits if patterns else ()
        given: Any = task.attributes.get("for_each")
        if isinstance(work, Program):
            is_numbered = any([isinstance(word, str) and "{#}" in word for word in work.argv])
            args = (patterns, *values_of(task.attributes), is_numbered)
            return self._add_split(task, splitting.split_rows, args, waits)
        if patterns and given is not None:
            raise GraphError("a function takes for_files or for_each; leave out one of them")
        if patterns:
            return self._add_split(task, splitting.split_files, (patterns,), waits)
        if isinstance(given, str | bytes | os.PathLike) or not hasattr(given, "__iter__"):
            values_of(task.attributes)  # which says what is wrong
        items = listed(given)
        values = given if isinstance(given, Mapping | set | frozenset) else items
        return self._add_split(task, splitting.split, (values,), waits)

    def _add_split(
        self, task: GraphTask, function: Callable[..., Any], args: tuple[Any, ...], waits: Sources
    ) -> _Items:
        builder = self._builder
        name = f"{task.name()} (split)"
        split = builder.add_call(
            function, (*args, task.name()), {}, _OPTIONS, name, numbered(SPLIT_OUTPUTS), waits
        ).task
        builder.graph.splits[task.key] = split
        options = changed(_OPTIONS, tags=(TEMPLATE_TAG,))
        root = builder.add_template(f"the list of {task.name()}", ROOT_MARK, (split, TABLE), options)
        return _Items(task.key, split, root)
