"""Pickling by name what the modules of an environment define; see `swarm.serialization.sent_modules`."""

from __future__ import annotations

import contextlib
import enum
import functools
import linecache
import mmap
import os
import pickle
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FunctionType, ModuleType
from typing import Any, Final, final

from cloudpickle import cloudpickle as tracking

from swarm.core.errors import SwarmError
from swarm.serialization.hidden_globals import late_modules
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.modules.secret_variables import SecretVariables, may_be_secret, parts_of
from swarm.serialization.namespaces import is_special
from swarm.serialization.sent_modules import (
    UNSENT,
    Roots,
    SentModules,
    Variable,
    home_of,
    imported,
    kind_and_content,
    kind_of_secret,
    late_variable,
    roots_of,
    with_variables,
)
from swarm.serialization.stand_ins import ATOMS, Sentinel, StandIn

_CACHED: Final = type(functools.lru_cache(len))
_DEFINITIONS: Final = (ModuleType, FunctionType, _CACHED, Sentinel)
_SMALL_BYTES: Final = 16 * 1024


@final
class Imports:
    """The references to sent modules in one pickle.

    Args:
        modules: which are sent.
        dump: pickles a variable by value; None if no variables are to come along.
        named: gets the sent modules that the pickle imports.
    """

    def __init__(self, modules: SentModules, dump: Callable[[object], bytes] | None, named: set[str]) -> None:
        self.modules: Final = modules
        self._named = named
        self._dump = dump
        self._visited: dict[object, object] = {}
        self._late: set[str] = set()
        self._secrets: Final = SecretVariables[Variable]()

    def reduce(self, item: Any) -> Any:
        """Return how to import a module, a function or a class; NotImplemented if it cannot be imported."""
        is_definition = type(item) in _DEFINITIONS or issubclass(type(item), type)
        reference = self._reference(item) if is_definition else None
        return NotImplemented if reference is None else (with_variables, (reference, self._variables(item)))

    def globals_of(self, function: FunctionType) -> StandIn | None:
        """Return the globals for a lambda or a nested function of a sent module, None for any other."""
        module = _module_of(function)
        reference = None if module is None else self._reference(module)
        return reference and StandIn(vars, StandIn(with_variables, reference, self._variables(function)))

    def made_on_import(self, value: object) -> StandIn | None:
        """Return how to import an object that has no pickle, such as an engine; None for any other."""
        if type(value) in ATOMS or issubclass(type(value), (*_DEFINITIONS, type)) or self._dump is None:
            return None
        for module, name in self._homes.get(id(value), ()):
            if reference := self._reference(module):
                marks = self._variable(reference, module, name) if not self._pickled(value) else []
                if marks:
                    return StandIn(getattr, StandIn(with_variables, reference, marks), name)
        return None

    @functools.cached_property
    def _homes(self) -> dict[int, list[tuple[ModuleType, str]]]:
        """The variables of sent modules, by the ids of their values."""
        found: dict[int, list[tuple[ModuleType, str]]] = {}
        for module in [sys.modules.get(name.decode()) for name in sorted(LOCAL_MODULES.names())]:
            if module is not None and self._is_sent(module.__name__):
                for name, value in vars(module).items():
                    found.setdefault(id(value), []).append((module, name))
        return found

    def late_variables_of(self, function: FunctionType) -> StandIn:
        """Return what gives the modules that a function imports in its body their variables."""
        return StandIn(with_variables, None, self._late_variables(function) if self._dump else [])

    def secrets_named_by(self, function: FunctionType) -> StandIn | None:
        """Note a function that is pickled by value; return what sets the withheld secrets that it names."""
        self._secrets.refer_to(function)
        named = self._secrets.take_named()
        return StandIn(with_variables, None, named) if named else None

    def small_variables_of(self, module: ModuleType) -> list[Variable]:
        """Return the `own_variables` of a sent module. A large one counts as one that cannot be sent."""
        found: list[Variable] = []
        for owner, name in own_variables(module):
            if reference := self._reference(owner):
                with contextlib.suppress(SwarmError):  # it holds a future
                    found += self._variable(reference, owner, name, _is_small(vars(owner)[name]))
        return found

    def _late_variables(self, function: FunctionType) -> list[Variable]:
        found: list[Variable] = []
        for name, module in late_modules(function).items():
            if name not in self._late:
                # Pickled apart, since loading a variable imports its module.
                apart = Imports(self.modules, self._dump, set())
                apart._secrets.refer_to(function)
                apart._late = self._late = {*self._late, name}
                found.append(late_variable(name, apart._variables(module)))
        return found

    def _is_sent(self, module: object) -> bool:
        return self.modules.subfolder_of(module) is not None

    def _reference(self, item: Any) -> StandIn | None:
        is_module = isinstance(item, ModuleType)
        module = getattr(item, "__name__" if is_module else "__module__", "")
        subfolder = self.modules.subfolder_of(module)
        if subfolder is None:
            return None
        name = "" if is_module else getattr(item, "__qualname__", item.__name__)
        with contextlib.suppress(AttributeError):
            if imported(module, "", name) is item:
                self._named.add(module)
                return StandIn(imported, module, subfolder, name)
        return None

    def _variables(self, first: object) -> list[Variable]:
        """Return the variables of sent modules and classes that something reaches, once in a pickle."""
        found: list[Variable] = []
        waiting = [first] if self._dump else []
        self._secrets.refer_to(first)
        for item in waiting:
            if id(item) in self._visited:
                continue
            self._visited[id(item)] = item
            waiting += parts_of(item, self._is_sent)
            if type(item) is FunctionType and self._is_sent(item.__module__):
                found += self._late_variables(item)
            owner, names = _variables_of(item)
            reference = owner and self._reference(owner)
            for name in names if reference else ():
                if (id(owner), name) not in self._visited:
                    value = self._visited[id(owner), name] = vars(owner)[name]
                    waiting.append(value)
                    if not _is_imported_too(owner, name, value):
                        found += self._variable(reference, owner, name)
        named = self._secrets.take_named()
        marks = [(owner, UNSENT + name) for owner, name, *_ in named]
        return [variable for variable in found if variable[:2] not in marks] + named

    def _variable(self, reference: object, owner: Any, name: str, may_send: bool = True) -> list[Variable]:
        value = vars(owner)[name]
        if may_send and (data := self._pickled(value)):
            variable = (reference, name, data, self._roots_in(owner, data))
            if not may_be_secret(name, value, data):
                return [variable]
            self._secrets.withhold(name, variable)
            return [(reference, UNSENT + name, pickle.dumps(kind_of_secret(value), 5), None)]
        if not isinstance(owner, ModuleType) or _assigns_itself(owner, name):
            return []
        kind = type(value).__name__ if may_send else kind_and_content(value)
        return [(reference, UNSENT + name, pickle.dumps(kind, 5), None)]

    def _pickled(self, value: object) -> bytes:
        """Return the pickle of a variable; b"" if it has none, such as a lock, so that the node's stays."""
        assert self._dump is not None, "else no variables are looked for"
        for dump in (functools.partial(pickle.dumps, protocol=5), self._dump):
            try:
                data = dump(value)
            except SwarmError:
                raise
            except Exception:  # noqa: S112 - pickling runs the user's code
                continue
            if dump is self._dump or not self._needs_unsent(data):
                return data
        return b""

    def _roots_in(self, owner: object, data: bytes) -> Roots | None:
        """Return where the project is on this computer, if a pickle may hold a path in it."""
        subfolder = self.modules.subfolder_of(home_of(owner))
        roots = roots_of(home_of(owner), subfolder.count("/") + 1 if subfolder else 0)
        return roots if any([os.fsencode(Path(root).name) in data for root in roots.folders]) else None

    def _needs_unsent(self, data: bytes) -> bool:
        names = LOCAL_MODULES.names() if pickle.STACK_GLOBAL in data else ()
        return any([name in data and not self._is_sent(name.decode()) for name in names])


def own_variables(module: ModuleType) -> Iterator[tuple[Any, str]]:
    """Yield the owner and name of each variable of a module and its classes, apart from definitions."""
    values = list(vars(module).values())
    classes = [
        value for value in values if issubclass(type(value), type) and home_of(value) == module.__name__
    ]
    for owner in (module, *classes):
        for name in _variables_of(owner)[1]:
            with contextlib.suppress(Exception):  # a lazy proxy may refuse to tell its class
                if not _is_imported_too(owner, name, vars(owner)[name]):
                    yield owner, name


def _is_small(value: object) -> bool:
    """Return False as soon as a value's pickle turns out large."""
    with contextlib.suppress(Exception), mmap.mmap(-1, _SMALL_BYTES) as file:  # pickling runs the user's code
        pickle.dump(value, file, 5)
        return True
    return False


def _assigns_itself(module: ModuleType, name: str) -> bool:
    """Return whether a function of a module sets a variable, as one does that connects at first use."""
    source = "".join(linecache.getlines(module.__file__ or ""))
    return re.search(rf"\bglobal\b.*\b{re.escape(name)}\b", source) is not None


def _module_of(function: FunctionType) -> ModuleType | None:
    module = sys.modules.get(function.__globals__.get("__name__", ""))
    return module if getattr(module, "__dict__", None) is function.__globals__ else None


def _variables_of(item: Any) -> tuple[Any, list[str]]:
    """Return the module or class whose variables something uses, and their names."""
    if type(item) is FunctionType:
        owner: Any = _module_of(item)
        names = tracking._extract_code_globals(item.__code__)  # noqa: SLF001 - it knows every Python's opcodes
        return owner, [name for name in names if name in item.__globals__ and not is_special(name)]
    is_plain_class = issubclass(type(item), type) and not issubclass(item, enum.Enum)
    if type(item) is ModuleType or is_plain_class:
        return item, [name for name in vars(item) if not is_special(name)]
    return None, []


def _is_imported_too(owner: Any, name: str, value: Any) -> bool:
    """Return whether a variable is what the import makes in any case: a definition, or a module."""
    if isinstance(value, ModuleType) or value is os.environ:
        return True
    if not isinstance(owner, ModuleType):
        is_member = hasattr(type(value), "__get__") or issubclass(type(value), type)
        return is_member and getattr(value, "__module__", "") != "__main__"
    is_definition = type(value) in (FunctionType, _CACHED) or issubclass(type(value), type)
    return is_definition and (value.__module__, value.__qualname__) == (owner.__name__, name)
