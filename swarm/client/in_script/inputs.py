"""Gives a unit the results that its references stand for, in the script or on its way to a node."""

from __future__ import annotations

import functools
from collections import defaultdict
from collections.abc import Collection, Hashable
from typing import Any, Final, final

import networkx

from swarm.client.in_script.calls import Scratch, run_work
from swarm.client.in_script.items import item_source, with_item
from swarm.client.in_script.units import Role, Unit, Units
from swarm.client.in_script.values import Value, value_of
from swarm.client.jobs.futures import Future, FutureProxy
from swarm.client.specs.groups import Members
from swarm.client.specs.parts import Data
from swarm.client.specs.tasks import Call, OutputOf, Program, ResultOf
from swarm.client.state.sharing import Sharing
from swarm.core.errors import GraphError
from swarm.exec.runtime.steps import splitting
from swarm.serialization.serialize import FileOf, Reference, load_value


@final
class UnitInputs:
    """Those of one graph. Its methods raise GraphError for a reference that stands for nothing."""

    def __init__(self, units: Units, sharing: Sharing) -> None:
        self._units: Final = units
        self._sharing: Final = sharing
        self._changers: Final = defaultdict[Hashable, set[Hashable]](set)  # by source, its sharing readers
        self._inner: Final[dict[Call | Program, list[Value]]] = {}  # of tasks that are no nodes
        self._descendants = functools.cache(functools.partial(networkx.descendants, sharing.plan.graph))

    def for_script(self, unit: Unit, scratch: Scratch) -> Call | Program:
        """Return the work of a unit with values; raises AttemptFailed if a task among those fails."""
        loaded: dict[tuple[Hashable, int], object] = {}

        def new(reference: Any) -> object:
            if (place := self._place_of(unit, reference)) is not None:
                if place not in loaded:
                    loaded[place] = self.read(unit, *place)
                return loaded[place]
            if isinstance(reference, FileOf):
                content = new(reference.source)
                return (
                    content if reference.is_writable is None and type(content) is bytes else scratch(content)
                )
            if isinstance(reference, Members):
                return [new(_output_of(one, reference.number)) for one in reference.references]
            if isinstance(reference, Call | Program | OutputOf):
                work, at = (
                    (reference.work, reference.position) if type(reference) is OutputOf else (reference, 0)
                )
                if work not in self._inner:
                    self._inner[work] = run_work(self._units.replacer.in_work(work, new), work.name, scratch)
                return self._inner[work][at].copy()
            if isinstance(reference, Data):
                return load_value(reference.read(), reference.encoding)
            if isinstance(reference, Future | FutureProxy):
                future: Any = getattr(reference, "sync", reference)
                return Value(future.fetched()).copy()
            raise GraphError(f"{reference!r} is understood only in a graph, behind an edge from that node")

        return self._units.replacer.in_work(self._with_item(unit), new)

    def for_node(self, unit: Unit) -> Call | Program:
        """Return the work of a unit with the bytes of ended units, and references to the others."""
        made: dict[int, tuple[object, object]] = {}

        def new(reference: Any) -> object:
            if (place := self._place_of(unit, reference)) is not None:
                source = unit.sources[place[0]]
                if not source.has_ended():
                    return ResultOf(source, _output_names(source)[place[1]] if place[1] else "")
                return self._version(unit, *place).as_argument()
            if id(reference) not in made:
                made[id(reference)] = reference, inside(reference)
            return made[id(reference)][1]

        def inside(reference: Any) -> object:
            if isinstance(reference, FileOf):
                return FileOf(as_reference(new(reference.source)), reference.is_writable)
            if isinstance(reference, Members):
                members = [new(_output_of(one, reference.number)) for one in reference.references]
                return Members(tuple(map(as_reference, members)), None)
            if isinstance(reference, OutputOf):
                work: Any = new(reference.work)
                return OutputOf(work, reference.position)
            if isinstance(reference, Call | Program):
                return self._units.replacer.in_work(reference, new)
            return reference

        def as_reference(value: Any) -> Any:
            return value if isinstance(value, Reference) else value_of(value).as_argument()

        return self._units.replacer.in_work(self._with_item(unit), new)

    def may_leave(self, unit: Unit) -> bool:
        """Return False for a command whose item is not known yet."""
        return (source := item_source(unit)) is None or unit.sources[source].has_ended()

    def is_tied(self, unit: Unit) -> bool:
        """Return whether a unit takes a result that has no pickle."""
        values = [value for source in unit.sources.values() for value in source.values or ()]
        return any([value.stored is None and not value.is_given for value in values])

    def watched(self, unit: Unit) -> Collection[Hashable]:
        """Return the sources of the results that a unit shares with other readers."""
        return self._sharing.inputs.get(unit.node.key, ()) if unit.role is Role.TASK else ()

    def read(self, unit: Unit, node: Hashable, position: int) -> Any:
        """Return an input of a unit that runs in the script."""
        source = unit.sources[node]
        if node not in self.watched(unit) or source.values is None:
            return self._version(unit, node, position).copy()
        self._changers[node].add(unit.node.key)
        self._join_list(source)
        return source.values[position].shared()

    def _version(self, unit: Unit, node: Hashable, position: int) -> Value:
        source = unit.sources[node]
        if source.values is None:
            return value_of(source.error)
        if unit.role is Role.COLLECTOR:
            return source.values[position].as_changed()
        changers = self._changers.get(node, ()) if unit.role is Role.TASK else ()
        if changers and (
            node in self.watched(unit) or any([unit.node.key in self._descendants(one) for one in changers])
        ):
            self._join_list(source)
            return source.values[position].as_changed()
        return source.values[position]

    def _join_list(self, item: Unit) -> None:
        """Let the readers of an item share it with those of its list."""
        whole, items = self._units.list_of(item)
        if whole is None or not whole.values or not item.values or item.values[0].find_live is not None:
            return
        parts = splitting.split(whole.values[0].shared(), whole.name).items
        for other, part in zip(items, parts, strict=True) if len(items) == len(parts) else ():
            for value in other.values or ():
                value.find_live = functools.partial(_itself, part)

    def _with_item(self, unit: Unit) -> Call | Program:
        assert unit.work is not None, "only tasks and collectors run"
        if (source := item_source(unit)) is None:
            return unit.work
        return with_item(unit.work, self._version(unit, source, 0).copy())

    def _place_of(self, unit: Unit, reference: Reference) -> tuple[Hashable, int] | None:
        """Return the node and the number of the output that a reference stands for, if it is one's."""
        standing = self._units.standing
        if isinstance(reference, ResultOf) and reference.node in unit.sources:
            names = _output_names(unit.sources[reference.node])
            if reference.output in ("", "0") and reference.output not in names:
                return reference.node, 0
            if reference.output not in names:
                known = ", ".join(names) or "only its result"
                raise GraphError(
                    f"task {reference.node!r} has no output {reference.output!r}; it has {known}"
                )
            return reference.node, names.index(reference.output)
        work, at = (reference.work, reference.position) if isinstance(reference, OutputOf) else (reference, 0)
        if isinstance(work, Call | Program) and work in standing and standing[work] in unit.sources:
            return standing[work], at
        return None


def _itself(value: object) -> object:
    return value


def _output_names(unit: Unit) -> tuple[str, ...]:
    return unit.work.output_names() if unit.work is not None else ()


def _output_of(member: Any, number: int | None) -> Any:
    if number is None:
        return member
    return ResultOf(member.node, str(number)) if isinstance(member, ResultOf) else member[number]
