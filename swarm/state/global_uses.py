"""Which of the program's globals a function can read, by the names in all the code that it can reach."""

from __future__ import annotations

import dis
import functools
import itertools
from collections.abc import Iterable, Iterator
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any, Final, NamedTuple, final

from swarm.state.global_watch import (
    ATOMS,
    CONTAINERS,
    Variable,
    attributes_of,
    closure_of,
    module_name,
    program_modules,
    unbound,
)

_OBJECTS_MAX: Final = 100
"""So much of a value is searched for functions, as in a table of handlers."""
_LOOKUPS: Final = frozenset(["globals", "eval", "exec", "getattr", "vars"])
_PLAIN_BASES: Final = ("builtins", "abc", "typing")


class Names(NamedTuple):
    """Of some code: the globals that it reads, its attributes and the like, and two kinds of use of either.

    Attributes:
        returned: it hands out the object itself, so its callers read it.
        stored: it sets it.
        is_loader: it tests something that it sets, as in ``if model is None: model = load()``.
    """

    variables: frozenset[str]
    others: frozenset[str]
    returned: frozenset[str]
    stored: frozenset[str]
    is_loader: bool


def steps_of(code: CodeType) -> Iterator[tuple[str, Any]]:
    """Yield the instructions of some code and of the code in it, each with its name or text if it has one."""
    for step in dis.get_instructions(code):
        if step.opname not in ("EXTENDED_ARG", "TO_BOOL"):
            yield step.opname, step.argval if type(step.argval) is str else ""
    for inner in code.co_consts:
        if type(inner) is CodeType:
            yield from steps_of(inner)


@functools.lru_cache(4096)
def names_in(code: CodeType) -> Names:
    """Return the names that some code uses."""
    steps = [one for one in itertools.pairwise(steps_of(code)) if one[0][1] and "FAST" not in one[0][0]]

    def having(starts: str | tuple[str, ...], then: str = "") -> frozenset[str]:
        return frozenset(
            [name for (step, name), (after, _) in steps if step.startswith(starts) and then in after]
        )

    variables, texts = having(("LOAD_GLOBAL", "LOAD_NAME")), having("LOAD_CONST")
    looked_up = texts if variables & _LOOKUPS else frozenset()
    is_probing = not variables.isdisjoint(["NameError", "AttributeError", "hasattr", "globals", "getattr"])
    return Names(
        variables | looked_up,
        having(("LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER", "LOAD_DEREF", "IMPORT_")) | looked_up,
        having(("LOAD_GLOBAL", "LOAD_ATTR", "LOAD_DEREF"), "RETURN_VALUE"),
        having("STORE_"),
        bool(having("STORE_") & having("LOAD_", "" if is_probing else "JUMP")),
    )


def objects_within(value: object) -> list[Any]:
    """Return a value and the first objects that it holds, without looking into definitions."""
    found: list[Any] = [value]
    for one in found:  # it grows meanwhile
        kind: Any = type(one)
        inner: Iterable[Any]
        if kind in ATOMS or _is_definition(one):
            continue
        if kind in CONTAINERS:
            inner = one.values() if kind is dict else one
        elif kind is functools.partial:
            inner = one.func, one.args, one.keywords
        elif kind in (MethodType, staticmethod, classmethod, property):
            inner = [getattr(one, name, None) for name in ("__func__", "__self__", "fget", "fset")]
        else:
            inner = attributes_of(one).values()
        found += itertools.islice(inner, (_OBJECTS_MAX - len(found) + 1) // 2)
    return found


def definitions_in(value: object) -> list[Any]:
    """Return the functions, classes and modules that a value is or holds, and the classes of its objects."""
    found = [one if _is_definition(one) else type(one) for one in objects_within(value)]
    return list({id(one): one for one in found}.values())


def _is_definition(item: object) -> bool:
    return issubclass(type(item), FunctionType | type | ModuleType)


@final
class Reach:
    """The program's code that some definitions can run.

    Attributes:
        functions: with the ids of the modules that each has at hand.
    """

    def __init__(self, roots: Iterable[Any], modules: dict[str, ModuleType]) -> None:
        self.functions: dict[FunctionType, set[int]] = {}
        self._modules, self._seen, self._attributes = modules, dict[int, Any](), set[str]()
        self._members: list[tuple[str, Any]] = []
        waiting = list(roots)
        while waiting:
            for one in waiting:  # it grows meanwhile
                if id(one) not in self._seen:
                    self._seen[id(one)] = one
                    waiting += [inner for value in self._visit(one) for inner in definitions_in(value)]
            named = [one for name, one in self._members if name in self._attributes]
            self._members = [one for one in self._members if one[0] not in self._attributes]
            waiting = [inner for value in named for inner in definitions_in(value)]

    def readers(self, variable: Variable) -> set[FunctionType]:
        """Return the functions that read a variable."""
        home, name, attribute = variable
        module = self._modules.get(home)
        if attribute:
            is_reached = module is not None and id(vars(module).get(name)) in self._seen
            return {
                one for one in self.functions if is_reached and attribute in names_in(one.__code__).others
            }
        return {
            one
            for one, at_hand in self.functions.items()
            if (name in names_in(one.__code__).variables and _home_of(one) == home)
            or (name in names_in(one.__code__).others and id(module) in at_hand)
        }

    def values(self) -> list[Any]:
        """Return those of the program's globals, class attributes and closures that the code names."""
        found: list[Any] = []
        for one in self.functions:
            found += map(one.__globals__.get, names_in(one.__code__).variables)
            found += [*dict(closure_of(one)).values(), one.__defaults__, one.__kwdefaults__]
        for one in self._seen.values():
            if self._is_own_class(one) or self._is_own_module(one):
                found += map(vars(one).get, self._attributes)
        return [one for one in found if one is not None]

    def uses(self, variable: Variable) -> bool:
        """Return whether any of the code has the name of a variable, also to set it."""
        return any([_mentions(one.__code__, {variable[2] or variable[1]}) for one in self.functions])

    def depends_on(self, variable: Variable, is_loaded: bool, changer: Reach) -> bool:
        """Return whether this code would miss a change that other code has made in another worker.

        It would not if it can load the value itself, or if helpers of both keep a table or a count to
        themselves. A buffer that one fills and both flush is none.
        """
        name, readers = variable[2] or variable[1], self.readers(variable)
        setters = [one for one in self.functions if is_loaded and name in names_in(one.__code__).stored]
        # A helper may set several variables, and test only one of them.
        if any([one in changer.functions or names_in(one.__code__).is_loader for one in setters]):
            return False
        module = None if variable[2] else self._modules.get(variable[0])
        is_table = issubclass(
            type(vars(module).get(name) if module else None), (dict, int, float, type(None))
        )
        is_private = readers == changer.readers(variable) and not any(
            [name in names_in(one.__code__).returned for one in readers]
        )
        return bool(readers) and not (is_table and is_private)

    def _is_own_module(self, item: Any) -> bool:
        return type(item) is ModuleType and module_name(item.__name__) in self._modules

    def _is_own_class(self, item: Any) -> bool:
        return issubclass(type(item), type) and module_name(item.__module__) in self._modules

    def _visit(self, item: Any) -> list[Any]:
        """Return the values that a definition certainly leads to, and note those that need their name."""
        if type(item) is FunctionType:
            held = [*dict(closure_of(item)).values(), vars(item), item.__defaults__, item.__kwdefaults__]
            return held + (self._visit_code(item) if _home_of(item) in self._modules else [])
        if self._is_own_module(item):
            self._members += vars(item).copy().items()
        elif self._is_own_class(item):
            # A library calls the methods of its subclasses.
            homes = {module_name(base.__module__) for base in item.__mro__}
            is_open = bool(homes.difference(self._modules, _PLAIN_BASES))
            self._members += (members := vars(item).copy().items())
            return [item.__bases__, *[one for name, one in members if is_open or name.endswith("__")]]
        return []

    def _visit_code(self, function: FunctionType) -> list[Any]:
        names = names_in(function.__code__)
        self._attributes |= names.others
        values = [function.__globals__.get(name) for name in names.variables]
        for name, module in self._modules.items():  # imported by the function, or reached through a package
            values += [module] * (name in names.others or name.rpartition(".")[2] in names.others)
        self.functions[function] = {id(one) for one in values if type(one) is ModuleType}
        return values


def own_modules() -> dict[str, ModuleType]:
    """Return the program's modules by name."""
    return {module_name(one.__name__): one for one in reversed(program_modules())}


def aliases_of(variable: Variable, modules: dict[str, ModuleType]) -> set[Variable]:
    """Return a variable, and the other globals with its container or the functions with its closure."""
    home, name, attribute = variable
    value, found = vars(modules[home]).get(name) if home in modules else None, {variable}
    is_shared = attribute or type(value).__hash__ is None or attributes_of(value)
    cells = set(map(id, value.__closure__ or ())) if attribute and type(value) is FunctionType else set()
    for other, module in modules.items() if is_shared and value is not None else ():
        for key, one in vars(module).copy().items():
            if one is value or (type(one) is FunctionType and cells & set(map(id, one.__closure__ or ()))):
                found.add((other, key, attribute))
    return found


def possible_readers(
    variable: Variable, changer: Reach, modules: dict[str, ModuleType]
) -> Iterator[list[Any]]:
    """Yield each other function that names a variable or what reads it, with its class if it has one."""
    names = {variable[2] or variable[1], *[one.__name__ for one in changer.readers(variable)]}
    for home, module in modules.items():
        for value in vars(module).copy().values():
            is_class = issubclass(type(value), type) and module_name(value.__module__) == home
            for member in list(vars(value).values()) if is_class else [value]:
                one = unbound(member)
                if (
                    type(one) is FunctionType
                    and one not in changer.functions
                    and _mentions(one.__code__, names)
                ):
                    yield [one, value]


def _mentions(code: CodeType, names: set[str]) -> bool:
    inner = [one for one in code.co_consts if type(one) is CodeType]
    return not names.isdisjoint(code.co_names + code.co_freevars) or any(
        [_mentions(one, names) for one in inner]
    )


def _home_of(function: FunctionType) -> str:
    return module_name(function.__globals__.get("__name__"))
