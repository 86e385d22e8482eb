"""A module travels with all its variables. One that may be a secret goes only with code that names it."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import sys
from collections.abc import Callable, Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final, Generic, TypeVar, final

from swarm.formats.secrets import is_password, looks_secret, names_password, secret_values
from swarm.serialization.late_modules import UNNAMED_SECRET, Unsent
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.stand_ins import StandIn

_Withheld = TypeVar("_Withheld")
_CONTAINERS: Final = (dict, list, tuple)
_DEPTH_MAX: Final = 3
_ITEMS_MAX: Final = 100
_WRAPPERS: Final = (
    type(functools.lru_cache(len)),
    staticmethod,
    classmethod,
    property,
    functools.partial,
    functools.cached_property,
)
_WRAPPED: Final = ("__wrapped__", "__func__", "func", "fget", "fset")
"""Where decorators, methods and properties keep their functions."""


@final
class SecretVariables(Generic[_Withheld]):
    """The secrets that one pickle withholds, each as whatever its pickler needs to send it after all."""

    def __init__(self) -> None:
        self._referred: Final[list[object]] = []
        self._withheld: list[tuple[str, _Withheld]] = []

    def refer_to(self, item: object) -> None:
        """Note a function or class that the pickle itself refers to, and not just a module in it."""
        self._referred.append(item)

    def withhold(self, name: str, variable: _Withheld) -> None:
        """Note a secret."""
        self._withheld.append((name, variable))

    def take_named(self) -> list[_Withheld]:
        """Return and forget the secrets whose names occur in the code that can be reached by name."""
        if not self._withheld:
            return []
        words = _words_reached(self._referred)
        named = [variable for name, variable in self._withheld if name in words]
        self._withheld = [(name, variable) for name, variable in self._withheld if name not in words]
        return named


@final
class CopiedSecrets:
    """The secrets of the modules that one pickle has by value.

    No node imports these, and so none has a value of its own. Therefore a name is not enough to withhold a
    variable: it must have the text of a secret environment variable.
    """

    def __init__(self) -> None:
        self._secrets: Final = SecretVariables[tuple[ModuleType, str]]()
        self._names: Final[dict[int, set[str]]] = {}  # that are withheld, by the id of a module's variables

    def withhold_from(self, module: ModuleType, state: dict[str, Any]) -> None:
        """Replace the secrets that nothing has named so far in the state of a module."""
        secrets = [] if "SWARM_JOB" in os.environ else secret_values()  # those of a task have been sent
        names = {name for name, value in state.items() if secrets and _has_secret(value, secrets)}
        for name in sorted(names):
            self._secrets.withhold(name, (module, name))
        if names := names - {name for _, name in self._secrets.take_named()}:
            self._names[id(vars(module))] = names
            state.update({name: Unsent(f"{module.__name__}.{name}", UNNAMED_SECRET) for name in names})

    def settle(self, function: FunctionType, used: dict[str, Any]) -> list[StandIn]:
        """Take withheld secrets out of a function's globals; return what sets those that it names."""
        if withheld := self._names.get(id(function.__globals__)):  # it only comes with its module
            for name in withheld:
                used.pop(name, None)
            return []
        self._secrets.refer_to(function)
        named = self._secrets.take_named()
        for module, name in named:
            self._names[id(vars(module))].discard(name)
        return [StandIn(setattr, module, name, vars(module)[name]) for module, name in named]


def may_be_secret(name: str, value: object, data: bytes) -> bool:
    """Return whether a variable may have a password or a key, given its pickle."""
    if value is None or type(value) in (bool, int, float):
        return False
    if is_password(name) or (looks_secret("", value) if type(value) is str else names_password(data)):
        return True
    return any([os.fsencode(secret) in data for secret in secret_values()])


def _has_secret(value: object, secrets: list[str], depth: int = _DEPTH_MAX) -> bool:
    """Return whether a text, or a small container or object around it, has one of the `secret_values`."""
    kind = type(value)
    if kind is str:
        return any([secret in str(value) for secret in secrets])
    if _is_own(kind.__module__):
        value = getattr(value, "__dict__", None)
    if not depth or type(value) not in _CONTAINERS or not isinstance(value, _CONTAINERS):
        return False
    items = value.values() if isinstance(value, dict) else value
    return len(value) <= _ITEMS_MAX and any([_has_secret(item, secrets, depth - 1) for item in items])


def parts_of(item: object, is_own: Callable[[object], bool]) -> Iterator[object]:
    """Yield the functions and classes that something leads to, given which modules are looked into."""
    kind = type(item)
    if kind in _CONTAINERS and isinstance(item, _CONTAINERS):  # such as a table of functions
        yield from filter(callable, item.values() if isinstance(item, dict) else item)
    elif issubclass(kind, type) and isinstance(item, type):
        yield from item.__bases__
        yield from vars(item).values() if is_own(item.__module__) else ()
    elif type(item) is FunctionType:
        for cell in item.__closure__ or ():
            with contextlib.suppress(ValueError):  # it is empty
                yield from filter(callable, [cell.cell_contents])
    elif kind in _WRAPPERS:
        yield from filter(None, [getattr(item, name, None) for name in _WRAPPED])
    elif is_own(kind.__module__):
        yield kind


def _is_own(module: object) -> bool:
    return isinstance(module, str) and (module == "__main__" or LOCAL_MODULES.is_local(module))


def _words_reached(first: list[object]) -> set[str]:
    """Return the words in some functions, and in all that these words name in the program's modules."""
    modules = [sys.modules[name] for name in list(sys.modules) if _is_own(name)]
    namespaces = [vars(module) for module in modules if type(module) is ModuleType]
    words: set[str] = set()
    seen: set[int] = set()
    waiting = list(first)
    for item in waiting:
        if id(item) in seen:
            continue
        seen.add(id(item))
        waiting += parts_of(item, _is_own)
        if type(item) is FunctionType:
            new = set(_words_in(item.__code__)) - words
            words |= new
            waiting += [variables[word] for variables in namespaces for word in new & variables.keys()]
    return words


def _words_in(code: CodeType) -> Iterator[str]:
    """Yield the names and texts of some code and of the functions in it."""
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _words_in(constant)
        elif isinstance(constant, str | tuple):
            yield from re.findall(r"\w+", str(constant))
