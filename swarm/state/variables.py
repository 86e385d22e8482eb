"""The variables that some code can reach, and which of them have changed since a moment.

A *label* names one as the program would: ``ROWS``, ``helper.ROWS``, ``self.rows`` or ``Config.rate``.
Constants and definitions are compared by identity, and all other values by their whole contents.
"""

from __future__ import annotations

import contextlib
import datetime
import decimal
import enum
import functools
import itertools
import operator
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import PurePath
from types import BuiltinFunctionType, CellType, CodeType, FunctionType, MethodType, ModuleType
from typing import Any, Final, NamedTuple, final

from swarm.serialization.hidden_globals import global_names
from swarm.serialization.stand_ins import ATOMS
from swarm.state.contents import (
    CACHED,
    DEFINITIONS,
    cached_attributes,
    connections_in,
    contents_of,
    module_name,
)
from swarm.state.declarations import is_among

ABSENT: Final = object()
_CONSTANTS: Final = (
    PurePath,
    re.Pattern,
    enum.Enum,
    datetime.date,
    datetime.timedelta,
    decimal.Decimal,
    range,
)
_APART_MAX: Final = 4
"""More values than that are compared in one pass first."""


class Variable(NamedTuple):
    """One variable, and its value when the watch began. Its holder is a dictionary, a class or a cell."""

    label: str
    holder: Any
    name: str
    value: Any

    def now(self) -> Any:
        """Return its present value, or `ABSENT`."""
        if type(self.holder) is CellType:
            return _content(self.holder)
        return _mapping_of(self.holder).get(self.name, ABSENT)

    def assign(self, value: object) -> None:
        """Give it a value, or remove it for `ABSENT`."""
        holder, name = self.holder, "cell_contents" if type(self.holder) is CellType else self.name
        if value is ABSENT:
            (operator.delitem if isinstance(holder, dict) else delattr)(holder, name)
        else:
            (operator.setitem if isinstance(holder, dict) else setattr)(holder, name, value)


def is_constant(value: object) -> bool:
    """Return whether nothing in a value can be changed."""
    kind = type(value)
    if kind is tuple or kind is frozenset:
        parts: Any = value
        return ATOMS.issuperset(map(type, parts)) or all(map(is_constant, parts))
    if kind is BuiltinFunctionType:
        return isinstance(getattr(value, "__self__", None), ModuleType | None)
    return kind in ATOMS or issubclass(kind, _CONSTANTS) or value is ABSENT


def held_by(function: Any) -> dict[str, object]:
    """Return a callable's bound arguments and its `self` by their names, and under "" its plain function."""
    found: dict[str, object] = {}
    while type(function) is functools.partial:
        found = named_arguments(function.func, function.args, function.keywords) | found
        function = function.func
    if not is_constant(function) and not isinstance(function, DEFINITIONS):
        found["self"] = function.__self__ if type(function) in (MethodType, BuiltinFunctionType) else function
        function = getattr(function, "__func__", None) if type(function) is MethodType else None
    return found | {"": function}


def kind_of(function: Any) -> str:
    """Return what is equal for the closures, partials and bound methods of one function, in any process."""
    while inner := getattr(function, "func" if type(function) is functools.partial else "__wrapped__", None):
        if type(inner) not in (FunctionType, MethodType, functools.partial, CACHED):
            break
        function = inner
    code = getattr(function, "__code__", None)
    if type(code) is CodeType:
        return f"{function.__module__}.{code.co_qualname}:{code.co_firstlineno}:{' '.join(code.co_names)}"
    kind = function if isinstance(function, type | BuiltinFunctionType) else type(function)
    return f"{kind.__module__}.{kind.__qualname__}"


def named_arguments(function: object, args: Iterable[object], kwargs: Mapping[str, object]) -> dict[str, Any]:
    """Return the arguments of a call by the names of their parameters, as far as those are known."""
    code = getattr(getattr(function, "__wrapped__", function), "__code__", None)
    names = code.co_varnames[type(function) is MethodType : code.co_argcount] if code else ()
    return {names[at] if at < len(names) else f"argument_{at}": one for at, one in enumerate(args)} | {
        **kwargs
    }


@final
class VariableWatch:
    """Compares variables with what they were when it was made.

    Args:
        roots: values by their labels. Functions lead to the globals that they name.
        own: the names of the program's modules. Others are not looked into.
        modules: are watched whole.
        exempt: the labels of the variables that may change.
        covered: the `seen` of other watches.

    Attributes:
        generators: the random ones that it has met. Drawing from them is no change.
        codes: of the program's functions that it has met.
        seen: the ids of all that it has looked into.
        exempt_variables: those that it has met.
    """

    def __init__(
        self,
        roots: Mapping[str, object],
        own: Collection[str],
        modules: Iterable[ModuleType] = (),
        exempt: Collection[str] = (),
        covered: Collection[int] = (),
    ) -> None:
        self.generators: Final[list[Any]] = []
        self.codes: Final[list[CodeType]] = []
        self.seen: Final[dict[int, object]] = {}
        self.exempt_variables: Final[list[Variable]] = []
        self._own = own
        self._exempt = exempt
        self._covered = covered
        self._variables: dict[tuple[int, str], Variable] = {}
        self._whole: list[tuple[str, Any, Collection[str]]] = []  # label, holder, and its ignored names
        self._single: list[Variable] = []
        self._mutable: dict[tuple[int, str], bytes] = {}
        self._connections: dict[int, object] = {}
        self._held: list[object] = []  # whose ids count in digests
        self._waiting: list[Any] = []
        for module in modules:
            self._visit_module(module)
        given = dict(roots)
        for label in given:
            self._add(label, given, label)
        for item in self._waiting:  # it grows meanwhile
            self._visit(item)
        self._views = [_mapping_of(holder).values() for _, holder, _ in self._whole]
        self._bound = self._bindings()
        self._values = [self._variables[key].value for key in self._mutable]
        self._digest = self._digest_of(self._values) if len(self._values) > _APART_MAX else b""

    def is_current(self) -> bool:
        """Return whether all variables still refer to the same objects."""
        now = self._bindings()
        return len(now) == len(self._bound) and all(map(operator.is_, now, self._bound))

    def rebound(self) -> list[Variable]:
        """Return the variables that refer to objects of other contents, and those that are new or gone."""
        if self.is_current():
            return []
        found = [one for key, one in self._variables.items() if not self._is_equal(key, one.now())]
        for prefix, holder, ignored in self._whole:
            for name, value in list(_mapping_of(holder).items()):
                is_new = (id(holder), name) not in self._variables and name not in ignored
                if is_new and _is_data(name, value) and not is_among(prefix + name, self._exempt):
                    found.append(Variable(prefix + name, holder, name, ABSENT))
        return found

    def mutated(self) -> list[Variable]:
        """Return the variables whose first values have been changed in place."""
        if not self._values or (self._digest and self._digest_of(self._values) == self._digest):
            return []
        variables = [(self._variables[key], digest) for key, digest in self._mutable.items()]
        return [one for one, digest in variables if self._digest_of(one.value) != digest]

    def is_steady(self, variable: Variable) -> bool:
        """Return False if looking at a variable changes it, as with a figure, which counts its pickles."""
        return self._digest_of(variable.value) == self._digest_of(variable.value)

    def _bindings(self) -> list[object]:
        return [*itertools.chain.from_iterable(self._views), *map(Variable.now, self._single)]

    def _digest_of(self, value: object) -> bytes:
        return contents_of(value, self._own, self._connections).digest

    def _is_equal(self, key: tuple[int, str], value: object) -> bool:
        before = self._variables[key].value
        if value is before or type(before).__name__ == "lazy_import":
            return True
        if key in self._mutable:
            return self._digest_of(value) == self._mutable[key]
        return is_constant(before) and self._digest_of(value) == self._digest_of(before)

    def _add(self, label: str, holder: Any, name: str, is_single: bool = False) -> None:
        key = (id(holder), name)
        if key in self._variables:
            return
        value = Variable(label, holder, name, None).now()
        variable = Variable(label, holder, name, value)
        if self._exempt and is_among(label, self._exempt):
            self.exempt_variables.append(variable)
            return
        self._variables[key] = variable
        self._single += [variable] if is_single else []
        if issubclass(type(value), DEFINITIONS):
            self._waiting.append(value)
        elif self._has_only_attributes(value):
            kind: Any = type(value)
            self._waiting.append(kind)
            self._add_all(f"{label}.", vars(value), cached_attributes(kind))
        elif not is_constant(value):
            self._add_contents(key, value)

    def _add_contents(self, key: tuple[int, str], value: object) -> None:
        contents = contents_of(value, self._own, self._connections)
        if contents.handles and (connections := connections_in(value, self._own)):
            self._connections.update(zip(map(id, connections), connections, strict=True))
            contents = contents_of(value, self._own, self._connections)
        self._mutable[key] = contents.digest
        self._held += contents.handles
        self._waiting += contents.definitions
        self.generators.extend([one for one in contents.generators if self._is_new(one)])

    def _has_only_attributes(self, value: object) -> bool:
        bases = type(value).__mro__[:-1]
        is_own = all([module_name(base.__module__) in self._own for base in bases])
        return bool(bases) and is_own and not any(["__slots__" in vars(base) for base in bases])

    def _add_all(self, prefix: str, holder: Any, ignored: Collection[str] = ()) -> None:
        if not self._is_new(holder):
            return
        self._whole.append((prefix, holder, ignored))
        for name, value in list(_mapping_of(holder).items()):
            if name in ignored:
                continue
            if _is_data(name, value) and not (isinstance(holder, type) and hasattr(type(value), "__get__")):
                self._add(prefix + name, holder, name)
            elif type(name) is str:
                self._waiting += _functions_in(value)
                if _is_data(name, value):
                    self._variables[id(holder), name] = Variable(prefix + name, holder, name, value)

    def _is_new(self, item: object) -> bool:
        is_new = id(item) not in self.seen and id(item) not in self._covered
        self.seen[id(item)] = item
        return is_new

    def _visit(self, item: Any) -> None:
        kind = type(item)
        if issubclass(kind, ModuleType):
            if module_name(vars(item).get("__name__")) in self._own:
                self._visit_module(item)
        elif issubclass(kind, type):
            if module_name(item.__module__) in self._own and id(item) not in self.seen:
                self._waiting += item.__bases__
                ignored = ("_value2member_map_",) if issubclass(item, enum.Enum) else ("_abc_impl",)
                self._add_all(f"{_prefix_of(item.__module__)}{item.__name__}.", item, ignored)
        elif self._is_new(item):
            self._visit_function(item)

    def _visit_module(self, module: ModuleType) -> None:
        self._add_all(_prefix_of(module.__name__), vars(module))

    def _visit_function(self, function: Any) -> None:
        if type(function) is CACHED:
            self._waiting += _functions_in(function.__wrapped__)
            return
        space = function.__globals__
        cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
        if module_name(space.get("__name__")) not in self._own:  # it may be a library's wrapper
            self._waiting += [one for _, cell in cells for one in _functions_in(_content(cell))]
            return
        self.codes.append(function.__code__)
        prefix = _prefix_of(space.get("__name__"))
        if id(space) not in self.seen and id(space) not in self._covered:
            for name in global_names(function.__code__):
                self._add(prefix + name, space, name, is_single=True)
        for name, cell in cells:
            if not name.startswith("__"):
                self._add(name, cell, name, is_single=True)
        self._add_all(f"{prefix}{function.__name__}.", vars(function))
        names = function.__code__.co_varnames[: function.__code__.co_argcount]
        defaults = dict(zip(names[::-1], (function.__defaults__ or ())[::-1], strict=False))
        defaults |= function.__kwdefaults__ or {}
        self._held.append(defaults)
        for name in defaults:
            self._add(name, defaults, name)


def _mapping_of(holder: Any) -> Mapping[str, Any]:
    return holder if isinstance(holder, dict) else vars(holder)


def _content(cell: CellType) -> Any:
    with contextlib.suppress(ValueError):  # it is empty
        return cell.cell_contents
    return ABSENT


def _prefix_of(module: object) -> str:
    return "" if module_name(module) == "__main__" else f"{module}."


def _is_data(name: object, value: object) -> bool:
    """Return False for what Python keeps in a namespace for itself, and for an imported module."""
    return type(name) is str and not name.endswith("__") and not issubclass(type(value), ModuleType)


def _functions_in(member: object) -> Iterator[Any]:
    """Yield a definition, or the functions of a descriptor."""
    if issubclass(type(member), DEFINITIONS):
        yield member
    elif issubclass(type(member), staticmethod | classmethod | property | functools.cached_property):
        for name in ("__func__", "fget", "fset", "func"):
            yield from _functions_in(getattr(member, name, None))
