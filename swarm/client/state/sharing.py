"""What the tasks of a graph share with the script and with each other, at the moment of its submission."""

from __future__ import annotations

import functools
from collections import Counter, defaultdict
from collections.abc import Callable, Hashable, Iterator, Mapping
from dataclasses import replace
from types import FunctionType
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.specs.item_attributes import listed
from swarm.client.specs.pickling.capture import seeded_generators
from swarm.client.specs.tasks import Call, Preset, Program
from swarm.client.state.orders import are_in_line, shared_with_descendants
from swarm.client.state.privacy import is_private
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.serialize import Reference
from swarm.serialization.stand_ins import ATOMS
from swarm.state.contents import contents_of
from swarm.state.declarations import declared
from swarm.state.variables import VariableWatch, held_by, kind_of

if TYPE_CHECKING:
    from swarm.client.jobs.graph_import import GraphTask
    from swarm.client.jobs.graph_plans import GraphPlan


def own_modules() -> set[str]:
    """Return the names of this program's modules."""
    return {"__main__", *[name.decode() for name in LOCAL_MODULES.names()]}


@final
class Sharing:
    """That of one graph. Nodes are given by their keys.

    Args:
        is_judged: whether the script hears what tasks draw, and can let them run again.
        function_of: returns that of a node that names it in a text.

    Attributes:
        plan: with copies of the nodes' attributes, which the script may change meanwhile.
        functions: of the nodes that call one.
        arguments: the positions and keywords of those that the script or another task may refer to.
        has_shared_items: the nodes of whose ``for_each`` that is true.
        private: the labels of what only the function of a node holds.
        inputs: see `shared_with_descendants`.
        drawers: by the id of a generator, the last node that has gone on from its state.
        bases: by the id of a generator, the digest of the state from which its streams follow.
    """

    def __init__(self, plan: GraphPlan, is_judged: bool, function_of: Callable[[GraphTask], object]) -> None:
        self.is_judged: Final = is_judged
        self.functions: Final[dict[Hashable, Any]] = {}
        self.arguments: Final[dict[Hashable, list[int | str]]] = {}
        self.has_shared_items: Final = set[Hashable]()
        self.private: Final[dict[Hashable, tuple[str, ...]]] = {}
        self.inputs: Final = shared_with_descendants(plan.tasks)
        self.drawers: Final[dict[int, Hashable]] = {}
        self.bases: Final[dict[int, bytes]] = {}
        self._own: Final = own_modules()
        self._watches: Final[dict[int, VariableWatch]] = {}  # by the id of a function or an argument
        self._given: Final = defaultdict[Hashable, list[VariableWatch]](list)
        self._repeated: Final = set[int]()  # the generators that several items of a fan-out hold
        self._in_line: Final[dict[tuple[str, int], bool]] = {}
        self._call_counts: Final = Counter([id(task.attributes.get("task")) for task in plan.tasks])
        for task in plan.tasks:
            self._take(task, function_of)
        self._attributes: Final = [{**task.attributes} for task in plan.tasks]
        self._plan = plan
        for at, attributes in enumerate(self._attributes):
            if "for_each" in attributes:
                self._take_items(at, attributes)
        functions = {id(function): function for function in self.functions.values()}
        for key, function in functions.items():
            self._watches[key] = VariableWatch(held_by(function), self._own, (), declared)

    @property
    def submitted_plan(self) -> GraphPlan:
        """The plan from which to build a job at once."""
        return self._plan

    @functools.cached_property
    def plan(self) -> GraphPlan:
        """See the class."""
        pairs = zip(self._plan.tasks, self._attributes, strict=True)
        return self._plan._replace(tasks=[replace(task, attributes=copy) for task, copy in pairs])

    def _take(self, task: GraphTask, function_of: Callable[[GraphTask], object]) -> None:
        attributes = task.attributes
        work: Any = attributes["task"] if "task" in attributes else function_of(task)
        if type(work) is FunctionType:
            self.functions[task.key] = work
        elif isinstance(work, Call):
            if type(work.function) is not FunctionType:
                self._take_held(task, lambda: work.function, 1)
            self.functions[task.key] = work.function
            if work.kwargs or not ATOMS.issuperset(map(type, work.args)):
                self._take_arguments(task, work)
        elif isinstance(work, Preset):
            self.functions[task.key] = work.function
        elif callable(work) and not isinstance(work, Program | Reference):
            self._take_held(task, lambda: work, 2)
            self.functions[task.key] = work

    def _is_alone(self, task: GraphTask) -> bool:
        return self._call_counts[id(task.attributes.get("task"))] == 1 and not task.fans_out()

    def _take_held(self, task: GraphTask, get: Callable[[], object], holder_count: int) -> None:
        if self._is_alone(task) and is_private(get, holder_count):
            if labels := tuple(filter(None, held_by(get()))):
                self.private[task.key] = labels

    def _take_arguments(self, task: GraphTask, call: Call) -> None:
        is_alone = self._is_alone(task)
        places: list[int | str] = [*range(len(call.args)), *call.kwargs]
        for place in places:
            holder: Any = call.args if isinstance(place, int) else call.kwargs
            get = functools.partial(holder.__getitem__, place)
            if type(get()) in ATOMS or isinstance(get(), Reference):
                continue
            if id(get()) in self._watches or not is_private(get, 1 if is_alone else -1):
                self.arguments.setdefault(task.key, []).append(place)
                self._given[task.key].append(self._watch_of(get(), f"an argument of {task.name()}"))

    def _take_items(self, at: int, attributes: dict[str, Any]) -> None:
        task = self._plan.tasks[at]
        if isinstance(attributes["for_each"], Iterator):  # it may be needed twice
            attributes["for_each"] = listed(attributes["for_each"])
            self._plan = self._plan._replace(tasks=self._plan.tasks.copy())
            self._plan.tasks[at] = replace(task, attributes=attributes.copy())
        if task.key not in self.functions or is_private(lambda: attributes["for_each"], 2):
            return
        items = attributes["for_each"]
        if isinstance(items, list | dict):
            items = attributes["for_each"] = items.copy()
        if isinstance(items, list | tuple | dict):
            values: Any = items.values() if isinstance(items, dict) else items
            if ATOMS.issuperset(map(type, values)):
                return
        self.has_shared_items.add(task.key)
        self._given[task.key].append(watch := self._watch_of(items, f"the items of {task.name()}"))
        if watch.generators:
            values = items.values() if isinstance(items, Mapping) else items
            counts = Counter([id(one) for item in values for one in contents_of(item, self._own).generators])
            self._repeated.update([key for key, count in counts.items() if count > 1])

    def _watch_of(self, value: object, label: str) -> VariableWatch:
        if id(value) not in self._watches:
            self._watches[id(value)] = VariableWatch({label: value}, self._own, (), declared)
        return self._watches[id(value)]

    def all_watches(self) -> list[VariableWatch]:
        """Return those of all functions and arguments."""
        return list(self._watches.values())

    def watches_of(self, node: Hashable) -> list[VariableWatch]:
        """Return those of all that a node's task can reach."""
        own = [self._watches[id(self.functions[node])]] if node in self.functions else []
        return own + self._given.get(node, [])

    def kind_of(self, node: Hashable) -> str:
        """Return what is equal for the nodes of one function."""
        return self._kinds.get(node) or f"node {node!r}"

    @functools.cached_property
    def _kinds(self) -> dict[Hashable, str]:
        kinds = {key: kind_of(one) for key, one in {id(one): one for one in self.functions.values()}.items()}
        return {node: kinds[id(function)] for node, function in self.functions.items()}

    def kinds(self) -> set[str]:
        """Return those of all its functions."""
        return set(self._kinds.values())

    def generators(self) -> list[Any]:
        """Return the generators that any task can reach, as far as the script may have seeded them."""
        found = [one for watch in self._watches.values() for one in watch.generators]
        return list({id(one): one for one in [*seeded_generators(), *found]}.values())

    def generators_of(self, node: Hashable) -> tuple[list[Any], list[Any]]:
        """Return the generator objects that a node's function reaches, and those among its arguments."""
        watches = self.watches_of(node)
        given = [one for watch in watches[1:] for one in watch.generators]
        return (watches[0].generators if watches else []), given

    def is_exact(self, node: Hashable, generator: Any) -> bool:
        """Return whether a task goes on from a generator's state, and so has the numbers of a local run."""
        if (last := self.drawers.get(id(generator), node)) != node and not self._is_behind(node, last):
            return False
        if node in self.has_shared_items and any(
            [one is generator for one in self._given[node][-1].generators]
        ):
            return id(generator) not in self._repeated
        kind = self.kind_of(node) if self.is_judged else ""
        if (kind, id(generator)) not in self._in_line:
            positions = self._users.get((kind, id(generator))) or self._users[kind, 0]
            is_line = (self.is_judged or len(positions) == 1) and are_in_line(self._plan.tasks, positions)
            self._in_line[kind, id(generator)] = is_line
        return self._in_line[kind, id(generator)]

    def _is_behind(self, node: Hashable, other: Hashable) -> bool:
        return are_in_line(self._plan.tasks, [self.positions[other], self.positions[node]])

    @functools.cached_property
    def positions(self) -> dict[Hashable, int]:
        """Those of the nodes in the plan."""
        return {task.key: position for position, task in enumerate(self._plan.tasks)}

    @functools.cached_property
    def _users(self) -> dict[tuple[str, int], list[int]]:
        """The positions of nodes by their kind and the id of a generator; 0 stands for those of modules."""
        found = defaultdict[tuple[str, int], list[int]](list)
        for position, task in enumerate(self._plan.tasks):
            if task.key in self.functions:
                kind = self.kind_of(task.key) if self.is_judged else ""
                reached, given = self.generators_of(task.key)
                for key in {0, *map(id, reached), *map(id, given)}:
                    found[kind, key].append(position)
        return dict(found)

    @functools.cached_property
    def repeated_names(self) -> set[str]:
        """The names that several nodes have."""
        return {
            name for name, count in Counter([task.name() for task in self._plan.tasks]).items() if count > 1
        }
