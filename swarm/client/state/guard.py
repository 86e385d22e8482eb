"""Fails a job whose tasks would have seen each other's changes in memory, had they run in the script.

A task that has drawn from one of the script's generators moves it on here too, as it would have in a local
run. A second task that has started from the same state has drawn the same numbers.
"""

from __future__ import annotations

import bisect
import functools
import itertools
import logging
import os
import pickle
import sys
from collections import defaultdict, deque
from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final, NamedTuple, final

from swarm.client.state.readers import Caller, Change
from swarm.core.errors import GraphError
from swarm.serialization.serialize import function_name
from swarm.state import generators
from swarm.state.global_uses import own_modules
from swarm.state.global_watch import Variable, fingerprint
from swarm.state.loggers import handle_record
from swarm.state.script_state import ARGUMENTS, CURE_FOR_DRAWS, ENVIRON, Report
from swarm.state.slots import HELD, shown, value_of

if TYPE_CHECKING:
    import networkx

_SESSION_RUNS_MAX: Final = 32
"""A session remembers only its latest functions, since they may hold large data."""
EXAMPLES_MAX: Final = 8
"""So many of the closures or bound methods of one function stand for all."""


class _Run(NamedTuple):
    """Tasks of one function that follow each other: the first, and the generators among its arguments.

    The function is None for commands, and for swarm's own functions.
    """

    first: int
    function: Any
    generators: list[Any]


_drawers: Final[dict[tuple[int, bytes], tuple[int, int, str]]] = {}
"""By the `id` of a generator and its stream: the `id` of the guard, the task and its name."""


@final
class StateGuard:
    """That of one job.

    Args:
        nodes: the task of each node, if the job is a graph.
        fan_outs: all tasks of the nodes that have several.
        task_name, template_of: return the name of a task, and what stands for an item of a fan-out.

    Attributes:
        last: the function of the latest task.
    """

    def __init__(
        self,
        nodes: Mapping[Hashable, int],
        fan_outs: Mapping[Hashable, list[int]],
        task_name: Callable[[int], str],
        template_of: Callable[[int], int],
    ) -> None:
        self._fan_outs = fan_outs
        self._template_of = template_of
        self.last: object = None
        self._graph: networkx.DiGraph[Any] | None = None
        self._is_used = False
        self._nodes = nodes
        self._task_name = task_name
        self._runs: deque[_Run] | list[_Run] = deque(maxlen=_SESSION_RUNS_MAX)
        self._callers: dict[int, Caller] = {}  # by the `id` of the function
        self._changes: dict[Variable, tuple[Change, object, object]] = {}  # with changer and `_mark_of`
        self._searched = defaultdict[object, set[Hashable]](set)  # the nodes behind some changers
        self._inputs: dict[
            int, list[object]
        ] = {}  # of each task by position, the results among its arguments
        self._continuing: dict[tuple[Variable, int], list[int]] = {}  # see `_tasks_continuing`
        self._seeders: dict[tuple[str, int], int] = {}  # by module and task: an ancestor that has seeded it

    def order_by(self, graph: networkx.DiGraph[Any]) -> None:
        """Take the graph of an empty job. Without one, a task comes before all that are submitted later."""
        self._graph = graph
        self._runs = []

    def add(self, first: int, function: object, arguments: object = None) -> None:
        """Take the function of the next tasks, and the arguments of one if a generator may be among them.

        Raises:
            GraphError: it reads what an earlier task has changed.
        """
        if function is self.last and not arguments:
            return
        for variable, (change, changer, mark) in self._changes.copy().items():
            is_missed = kind_of(function) != kind_of(changer) and change.is_missed_by(self._caller(function))
            if is_missed:
                self._changes.pop(variable, None)  # or a notebook could never go on
                if mark == _mark_of(variable, changer):  # else the program has set it since
                    raise GraphError(why_missed(function, changer, variable))
        self._is_used = True
        self._runs.append(_Run(first, function, generators.generators_in(arguments) if arguments else []))
        self.last = None if arguments else function

    def add_other(self, first: int) -> None:
        """Record that the tasks from `first` on call no function of the user."""
        if self._graph is not None and self._runs and self._runs[-1].function is not None:
            self._runs.append(_Run(first, None, []))
            self.last = None

    def add_inputs(self, task: int, sources: Sequence[object]) -> None:
        """Take the inputs among a task's arguments; a result is a tuple that begins with its task."""
        if sources and self._graph is not None:
            self._inputs[task] = [source if type(source) is tuple else None for source in sources]

    def forget(self, task_count: int) -> None:
        """Let go of the functions, which may hold large data: the first so many tasks have all ended."""
        if self._runs and self._runs[-1].first < task_count:
            self.last = None
            self._runs.clear()

    def take(self, task: int, data: bytes) -> str:
        """Take a log record or a `Report` of a task; return why the job has to fail, else ""."""
        if not self._is_used:  # this program only watches the job
            return ""
        told = pickle.loads(data)
        if not isinstance(told, Report):
            handle_record(told, lambda name: logging.getLogger(name).handlers)
            return ""
        runs = self._runs if isinstance(self._runs, list) else list(self._runs)
        template = self._template_of(task)
        run = _run_of(template, runs)
        for module in told.seeded if self._graph is not None else ():
            for later in self._descendants(task, self._searched[module]):
                self._seeders[module, later] = task
        reasons = itertools.chain(
            (self._take_use(task, module) for module in told.drawn_from),
            (self._take_draw(task, run, *place, draw) for place, draw in told.draws.items()),
            (self._take_change(template, run, variable, runs) for variable in sorted(told.changed) if run),
        )
        return next(filter(None, reasons), "")

    def _take_use(self, task: int, module: str) -> str:
        if (seeder := self._seeders.get((module, task))) is None:
            return ""
        who = f"{self._task_name(task)!r} draws from {module}, which {self._task_name(seeder)!r}"
        return f"{who} has seeded only in its own process; {CURE_FOR_DRAWS}"

    def _take_draw(
        self, task: int, run: _Run | None, variable: Variable, position: int, draw: generators.Draw
    ) -> str:
        home = variable[0]
        if home in generators.SHARED:
            found = [generators.shared_generator(home)]
            what = f"{home}, which your program has seeded"
        elif home == ARGUMENTS:
            found = run.generators if run else []
            what = "a generator among their arguments"
        else:
            found = generators.generators_in(value_of(variable, run and run.function))
            what = f"the generator in {shown(variable)!r}"
        own = id(self), task, self._task_name(task)
        if position < len(found):
            key = id(found[position]), draw.stream
            if generators.digest_of_state(generators.state_of(found[position])) == draw.start:
                generators.set_state(found[position], draw.end)
                _drawers[key] = own
        elif home == ARGUMENTS and run:  # it is another task's result
            key = id(self), draw.start
        else:
            return ""
        if (other := _drawers.setdefault(key, own)) == own:
            return ""
        return f"{other[2]!r} and {own[2]!r} draw the same numbers from {what}; {CURE_FOR_DRAWS}"

    def _take_change(self, task: int, run: _Run, variable: Variable, runs: list[_Run]) -> str:
        if variable[0] == ARGUMENTS:
            return self._take_changed_input(task, int(variable[1]))
        changer = run.function
        change = Change(variable, self._caller(changer))
        if self._graph is None:
            self._changes[variable] = change, changer, _mark_of(variable, changer)
            others = [other for other in runs if kind_of(other.function) != kind_of(changer)]
            later = [other.first for other in others if other.first > task]
        else:
            kind = id(changer) if variable[0] == HELD else kind_of(changer)
            if (variable, kind) not in self._continuing:
                self._continuing[variable, kind] = self._tasks_continuing(change)
            later = self._descendants(task, self._searched[variable, kind])
            later += self._not_before(task, self._continuing[variable, kind])
        readers = {id(other.function): other.function for index in later if (other := _run_of(index, runs))}
        for reader in readers.values():
            if change.is_missed_by(self._caller(reader)):
                return why_missed(reader, changer, variable)
        return ""

    def _take_changed_input(self, task: int, position: int) -> str:
        sources = self._inputs.get(task, [])
        source = sources[position] if position < len(sources) else None
        for later in self._descendants(task, set()) if source else ():
            if source in self._inputs.get(later, ()):
                return (
                    f"{self._task_name(later)!r} gets the same argument as {self._task_name(task)!r}, which "
                    "has changed it only in its own process; change a copy, or return it and pass it on"
                )
        return ""

    def _tasks_continuing(self, change: Change) -> list[int]:
        """Return some tasks whose functions would go on from a change, in any order."""
        return [task for task, function in self._examples if change.is_continued_by(self._caller(function))]

    @functools.cached_property
    def _examples(self) -> list[tuple[int, object]]:
        """The first task and the function of a few nodes for each piece of code."""
        found = defaultdict[int, list[tuple[int, object]]](list)
        runs = list(self._runs)
        for node, last in self._nodes.items():
            task = self._fan_outs.get(node, [last])[0]
            if run := _run_of(task, runs):
                found[kind_of(getattr(run.function, "func", run.function))].append((task, run.function))
        return [example for alike in found.values() for example in alike[:EXAMPLES_MAX]]

    def _not_before(self, task: int, others: list[int]) -> list[int]:
        """Return the tasks in `others` that are no ancestors of `task`; its own node only if it fans out."""
        if not others or task not in self._node_of:
            return []
        assert self._graph is not None, "a session has no edges"
        node = self._node_of[task]
        before = set() if node in self._fan_outs else {node}
        waiting = [node]
        for current in waiting:  # it grows meanwhile
            parents = [other for other in self._graph.pred.get(current, ()) if other not in before]
            before.update(parents)
            waiting += parents
        return [other for other in others if self._node_of[other] not in before]

    def _caller(self, function: object) -> Caller:
        if self._graph is None and len(self._callers) > _SESSION_RUNS_MAX:
            self._callers = {}
        return self._callers.get(id(function)) or self._callers.setdefault(id(function), Caller(function))

    def _descendants(self, task: int, searched: set[Hashable]) -> list[int]:
        """Return the tasks behind one, apart from those of some nodes, and add their nodes to those."""
        assert self._graph is not None, "a session has no edges"
        found = [self._node_of[task]] if task in self._node_of else []
        for node in found:  # it grows meanwhile
            successors = [other for other in self._graph.succ.get(node, ()) if other not in searched]
            searched.update(successors)
            found += successors
        return [self._fan_outs.get(node, [self._nodes[node]])[0] for node in found[1:] if node in self._nodes]

    @functools.cached_property
    def _node_of(self) -> dict[int, Hashable]:
        first = {tasks[0]: node for node, tasks in self._fan_outs.items()}
        return {task: node for node, task in self._nodes.items()} | first


def _run_of(task: int, runs: list[_Run]) -> _Run | None:
    at = bisect.bisect(runs, task, key=lambda run: run.first)
    return runs[at - 1] if at and runs[at - 1].function is not None else None


def kind_of(function: object) -> int:
    """Return what is equal for the closures and bound methods of one function."""
    return id(getattr(function, "__code__", function))


def _mark_of(variable: Variable, function: object) -> object:
    if variable[:-1] == ENVIRON:
        return os.environ.get(variable[-1])
    value = value_of(variable, function)
    return sys.modules.get(variable[0]), id(value), fingerprint(value, set(own_modules()))


def why_missed(reader: object, changer: object, variable: Variable) -> str:
    """Return the error for a function that reads what another has changed."""
    return (
        f"{function_name(reader)!r} reads {shown(variable)!r}, which {function_name(changer)!r} has changed "
        "only in its own process; return the value, and pass it on as an argument"
    )
