"""Notices tasks that change what Dask's threads would share: the program's variables, and arguments.

On a node those are copies. So the first call of each function that could change them runs in the program,
and if it does, the whole graph stays there. So does one whose code plainly changes them for some inputs.
A later call that does so on a node all the same raises an error.
"""

from __future__ import annotations

import contextlib
import dis
import functools
import itertools
from collections.abc import Callable, Hashable, Iterable, Iterator
from types import CodeType, FunctionType, MappingProxyType, MethodType, ModuleType
from typing import Any, Final, NamedTuple, final

from dask._task_spec import Alias, DataNode, Task, TaskRef, _execute_subgraph
from dask.utils import apply, key_split, methodcaller

from swarm.adapter.workers import own_modules
from swarm.compat.dask.graphs import Graph, dependents_in
from swarm.errors import SwarmError
from swarm.pools.sharing import digest_of, is_immutable, is_stateless

_TRIAL_TASKS_MAX: Final = 16
"""A first call that needs more tasks is left to the nodes, or they would get little of the graph."""
_ARGUMENT: Final = "an argument"
_CHANGING_METHODS: Final = frozenset(
    {*dir(list), *dir(dict), *dir(set)} - {*dir(tuple), *dir(MappingProxyType), *dir(frozenset)}
)
_changing: Final[dict[Hashable, str]] = {}
"""Why earlier graphs have stayed, by their functions: the next first call may find its memo table filled."""


class SharedStateChanged(SwarmError):
    """A task has changed a node's copy of something that the program or other tasks can see."""


class Watch(NamedTuple):
    """What some tasks must not change.

    Attributes:
        literals: their functions, and the arguments that the graph holds.
        inputs: the keys of the values that others see too.
        modules: the names of the program's own.
    """

    name: str
    literals: list[Any]
    inputs: list[Hashable]
    modules: frozenset[str]

    def run(self, steps: Callable[[Any], Any], inputs: Any) -> tuple[Any, str]:
        """Return the result of the tasks, and a phrase about what they have changed or ""."""
        before, result, after = self._digests(inputs), steps(inputs), self._digests(inputs)
        changed = [name for name in after | before if before.get(name, 0) != after.get(name, 0)]
        changed.sort(key=_ARGUMENT.__eq__)
        return result, f"{self.name!r} changes {changed[0]}" if changed else ""

    def run_on_node(self, steps: Callable[[Any], Any], inputs: Any) -> Any:
        """Return the result of the tasks; raises SharedStateChanged."""
        result, change = self.run(steps, inputs)
        if change:
            cure = "return the new value, or compute with scheduler='threads'"
            raise SharedStateChanged(f"{change}, of which a node has only a copy; {cure}")
        return result

    def has_state(self) -> bool:
        """Return whether the tasks reach anything that can change."""
        values = [*self.literals, *[one for _, one in self._variables()]]
        for one in values:
            if isinstance(one, FunctionType) and _is_own(one, self.modules) and _assigns(one.__code__):
                return True
        return bool(self.inputs) or not all([is_stateless(one) or is_immutable([one]) for one in values])

    def foreseen_change(self) -> str:
        """Return a phrase about a change that the code spells out, else "". It only spares a later error."""
        variables = self._variables()
        data = {name: one for name, one in variables if not is_stateless(one)}
        given = [one for one in self.literals if type(one) in (list, dict, set)]
        for one in [*self.literals, *[value for _, value in variables]]:
            # A library's wrapper, such as a dataclass's `__repr__`, has the program's `__module__`.
            if isinstance(one, FunctionType) and one.__globals__.get("__name__") in self.modules:
                code = one.__code__
                for name, method in _changes_in(code):
                    if name not in (*code.co_varnames, *code.co_cellvars):
                        if not method or (isinstance(data.get(name), (list, dict, set))):
                            return f"{self.name!r} may change {name!r}"
                    elif name in code.co_varnames[: code.co_argcount] and method != "__setitem__":
                        if any([hasattr(argument, method) for argument in given]):
                            return f"{self.name!r} may change its argument {name!r}"
        return ""

    def _variables(self) -> list[tuple[str, Any]]:
        """Return what the program's definitions hold, as far as the literals lead to them."""
        found, seen = [("", one) for one in self.literals], set[int]()

        def note(definition: Any) -> None:
            if id(definition) not in seen and _is_own(definition, self.modules):
                seen.add(id(definition))
                found.extend(_held_by(definition))

        for _, value in found:
            digest_of(value, held_by=note)
        return found[len(self.literals) :]

    def _digests(self, inputs: Any) -> dict[str, list[object]]:
        arguments = [*self.literals, *[inputs[key] for key in self.inputs]]
        digests: dict[str, list[object]] = {_ARGUMENT: list(map(_digest, arguments))}
        for name, value in self._variables():
            digests.setdefault(repr(name), []).append(_digest(value))
        return digests


@final
class SharedState:
    """The tasks of a graph that run the program's code, or are its delayed calls.

    Attributes:
        graph: what is left to compute.
    """

    def __init__(self, graph: Graph, wanted: set[Hashable]) -> None:
        self.graph, self._modules = graph, frozenset(["__main__", *own_modules()])
        self._functions = {key: found for key, node in graph.items() if (found := self._called(key, node))}
        users = dependents_in(graph) if self._functions else {}
        shared = [key for key in users if key in wanted or len(users[key]) > 1 or _is_given(graph, key)]
        for key in shared:
            shared += [one for one in users[key] if isinstance(graph[one], Alias)]
        # The partitions of collections have tuples as keys, and Dask forbids changing them.
        self._shared = {key for key in shared if isinstance(key, str)}

    def watch(self, chain: Graph) -> Watch | None:
        """Return what some tasks that follow each other must not change; None if they need no watching."""
        if not (keys := [key for key in chain if key in self._functions and isinstance(chain[key], Task)]):
            return None
        inputs = {key for node in chain.values() for key in node.dependencies & self._shared}
        literals = [one for key in keys for one in _literals(chain[key])]
        return Watch(key_split(keys[-1]), literals, list(inputs.difference(chain)), self._modules)

    def try_first_calls(self) -> str:
        """Run the first call of each function with state here; return what one has changed, else ""."""
        firsts: dict[Hashable, Hashable] = {}
        for key in {functions: key for key, functions in self._functions.items()}.values():
            if (watch := self.watch({key: self.graph[key]})) and (change := watch.foreseen_change()):
                return change
        for key, functions in self._functions.items():
            if functions in _changing:
                return _changing[functions]
            if functions not in firsts and self._is_near(key):
                firsts[functions] = key
        for first in firsts.values():
            if (watch := self.watch({first: self.graph[first]})) and watch.has_state():
                if change := self._try(first):
                    return change
        return ""

    def _is_near(self, key: Hashable) -> bool:
        """Return whether a task needs so few others that it can be tried."""
        found = [key]
        for one in found:
            found += self.graph[one].dependencies.difference(found)
            if len(found) > _TRIAL_TASKS_MAX:
                return False
        return True

    def _try(self, key: Hashable) -> str:
        """Replace a task and those before it by their values, up to the first that changes something."""
        node = self.graph[key]
        for other in node.dependencies:
            if change := self._try(other):
                return change
        inputs, watch = {one: self.graph[one].value for one in node.dependencies}, self.watch({key: node})
        value, change = watch.run(node, inputs) if watch else (node(inputs), "")
        self.graph[key] = DataNode(key, value)
        if change:
            _changing[self._functions[key]] = change
        return change

    def _called(self, key: Hashable, node: Any) -> frozenset[Hashable]:
        """Return what identifies the functions of a task; nothing if it is a library's own."""
        if not isinstance(node, Task):
            return frozenset()
        functions = [one for one in _literals(node) if callable(one)]
        if any([_module_of(one).startswith("dask.bag") for one in functions]):  # bags run in processes
            return frozenset()
        if own := [one for one in functions if _is_own(one, self._modules)]:
            codes: list[Any] = [getattr(one, "__code__", type(one)) for one in own]
            return frozenset(codes)
        is_call = node.func is apply or isinstance(node.func, methodcaller)
        is_call = is_call or not _module_of(node.func).startswith(("dask.", "xarray."))
        return frozenset([key_split(key)] if is_call and isinstance(key, str) else [])


def _is_given(graph: Graph, key: Hashable) -> bool:
    return isinstance(node := graph[key], DataNode) and not is_immutable([node.value])


def _literals(item: Any) -> Iterator[Any]:
    inner: Iterable[Any] = ()
    if isinstance(item, Task) and item.func is _execute_subgraph:
        inner = [*item.args[0].values(), *item.args[3:]]
    elif isinstance(item, Task):
        inner = [item.func, *item.args, *item.kwargs.values()]
    elif isinstance(item, functools.partial):
        inner = [item.func, *item.args, *item.keywords.values()]
    elif isinstance(item, DataNode):
        inner = [item.value]
    elif not isinstance(item, (Alias, TaskRef)):
        yield item
        inner = filter(callable, item.values()) if type(item) is dict else ()  # as `map_partitions` has it
    for one in inner:
        yield from _literals(one)


def _module_of(value: Any) -> str:
    return str(value.__name__ if isinstance(value, ModuleType) else getattr(value, "__module__", ""))


def _is_own(value: Any, modules: frozenset[str]) -> bool:
    return _module_of(value) in modules


def _held_by(definition: Any) -> Iterator[tuple[str, Any]]:
    """Yield the variables of a function, a class or a module."""
    for name, one in list(vars(definition).items()):
        inner = one.__func__ if isinstance(one, (staticmethod, classmethod)) else one
        inner = one.fget if isinstance(one, property) else inner
        if isinstance(inner, FunctionType) or not name.startswith(("__", "_abc_")):
            if not name.startswith("__annotate"):  # Python 3.14 makes that one on demand
                yield name, inner
    if isinstance(definition, type):
        yield definition.__name__, definition.__bases__
    elif isinstance(definition, FunctionType):
        code, known = definition.__code__, definition.__globals__
        yield from [(name, known[name]) for name in _globals_of(code) if name in known]
        for one in (*(definition.__defaults__ or ()), *(definition.__kwdefaults__ or {}).values()):
            yield definition.__name__, one
        for name, cell in zip(code.co_freevars, definition.__closure__ or (), strict=True):
            with contextlib.suppress(ValueError):  # it is empty
                yield name, cell.cell_contents


def _instructions(code: CodeType) -> Iterator[dis.Instruction]:
    yield from dis.get_instructions(code)
    for one in code.co_consts:
        yield from _instructions(one) if isinstance(one, CodeType) else ()


@functools.lru_cache(1024)
def _globals_of(code: CodeType) -> list[str]:
    return sorted(
        {one.argval for one in _instructions(code) if one.opname.endswith(("_GLOBAL", "LOAD_NAME"))}
    )


def _changes_in(code: CodeType) -> Iterator[tuple[str, str]]:
    """Yield the variables that code changes by name, each with the method; "" binds a global."""
    loaded: dict[object, str] = {}  # by line and column, where `name[key]` begins too
    for one, following in itertools.pairwise(_instructions(code)):
        start = one.positions and one.positions[::2]
        if one.opname == "STORE_GLOBAL":
            yield one.argval, ""
        elif one.opname == "STORE_SUBSCR" and start in loaded:
            yield loaded[start], "__setitem__"
        elif one.opname.endswith(("LOAD_GLOBAL", "LOAD_DEREF", "LOAD_FAST", "LOAD_FAST_BORROW")):
            name = loaded[start] = one.argval if isinstance(one.argval, str) else one.argval[-1]
            if following.opname in ("LOAD_METHOD", "LOAD_ATTR") and following.argval in _CHANGING_METHODS:
                yield name, following.argval


def _assigns(code: CodeType) -> bool:
    """Return whether code may bind a name that outlasts its call."""
    return any(
        one.opname in ("STORE_GLOBAL", "STORE_ATTR")
        or (one.opname == "STORE_DEREF" and one.argval in code.co_freevars)
        for one in _instructions(code)
    )


def _digest(value: Any, depth: int = 4) -> object:
    """Return a checksum; for a value without a pickle, such as an object with a lock, those of its parts."""
    if (whole := digest_of(value)) is not None or not depth:
        return whole
    if isinstance(value, MethodType):
        return _digest(value.__self__, depth)
    parts = value if isinstance(value, (dict, list, tuple, set)) else getattr(value, "__dict__", ())
    return [_digest(one, depth - 1) for one in list(parts.values() if isinstance(parts, dict) else parts)]
