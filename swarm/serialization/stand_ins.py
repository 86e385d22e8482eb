"""What stands in a pickle by value for a thing that is found or made where the pickle is loaded.

That is so for some names of the library, and for the global variables of modules: cloudpickle would give the
functions of a module one copy of them and the module another, so that neither saw what the other sets.

What this module's functions are called stands in pickles: they keep their names.
"""

from __future__ import annotations

import builtins
import dataclasses
import functools
import inspect
import itertools
import math
import os
import pathlib
import re
import sys
import threading
import typing
import warnings
from collections.abc import Callable
from types import CellType, ModuleType
from typing import Any, Final

from swarm.serialization.namespaces import is_shared

ATOMS: Final = frozenset([int, float, complex, bool, str, bytes, type(None)])
"""The types whose objects never change and refer to no others."""


class Called(typing.NamedTuple):
    """In a value that is digested, a function that is only called, so that its docstring does not count."""

    function: object


class StandIn:
    """Is loaded as what a function returns; that is called once, however often this is in a pickle."""

    def __init__(self, function: Callable[..., object], *arguments: object) -> None:
        self._call = (function, arguments)

    def __reduce__(self) -> tuple[Any, ...]:
        return self._call


# Names of the library

MOVED: Final = {
    id(getattr(module, name)): StandIn(getattr, module, name)
    for module, names in (
        (pathlib, "Path PosixPath WindowsPath PurePath PurePosixPath PureWindowsPath"),
        (dataclasses, "MISSING"),
        (math, "comb factorial gcd isqrt lcm perm"),
        (os.path, "islink lexists"),
        (re, "error"),
        (threading, "Lock"),
        (inspect, "get_annotations"),
        (typing, "ForwardRef"),
        (warnings, "catch_warnings filterwarnings resetwarnings simplefilter"),
    )
    for name in names.split()
}
"""What pickle would call by a name that only some versions have, such as ``pathlib._local.Path``, or would
copy though it is compared with ``is``; by `id`."""
MOVED.update(
    (id(method), StandIn(getattr, pathlib.Path, name))
    for name, method in inspect.getmembers(pathlib.Path, inspect.isfunction)
    if name[0] != "_"
)

if os.name == "nt":  # pickle would name `ntpath` and `nt`, where the program means the system that it runs on
    MOVED[id(os.path)] = StandIn(getattr, os, "path")
    MOVED.update(
        (id(function), StandIn(getattr, module, name))
        for module in (os, os.path)
        for name, function in vars(module).items()
        if name[0] != "_" and getattr(function, "__module__", "") in ("nt", "ntpath")
    )


_GENERATORS: Final = {"Random": ("random", "_inst"), "RandomState": ("numpy.random.mtrand", "_rand")}
"""Where the generator behind functions like `random.gauss` is, by the name of its class."""


def shared_generator(item: object) -> tuple[Any, ...] | None:
    """Return how to find the node's generator if this is ours: with copies, all tasks would draw alike."""
    module, name = _GENERATORS.get(type(item).__name__, ("", ""))
    if module and getattr(sys.modules.get(module), name, None) is item:
        return getattr, (sys.modules[module], name)
    return None


def leave_environ(variables: dict[str, Any]) -> None:
    """Have global variables that are `os.environ` be that of the node: ours has secrets, no `env_vars`."""
    for name, value in variables.items():
        if value is os.environ:
            variables[name] = StandIn(getattr, os, "environ")
        elif name == "ntpath" and value is os.path:  # here the program does mean the paths of Windows
            variables[name] = StandIn(__import__, name)


# Sentinels

SENTINELS_MAX: Final = 10_000
"""They are kept for ever, as nothing can refer to them weakly; further ones are copied."""

_process_name: Final = functools.cache(lambda: os.urandom(8).hex())
"""Is drawn at its first use, since a template may not draw while it imports."""
_sentinels: Final[dict[str, object]] = {}
_sentinel_keys: Final[dict[int, str]] = {}
_numbers: Final = itertools.count()


def reduce_sentinel(item: Any, job: str | None) -> tuple[Any, ...]:
    """Return how to find an ``object()`` or a `Sentinel` again, which is good for nothing but being itself.

    Args:
        item: the object.
        job: of a script in the mesh, whose pickles are equal in all its lives.
    """
    if type(item) is not object and item is _global(item.__module__, item.__name__):
        module = "__main__" if item.__module__ == "__mp_main__" else item.__module__
        return named_sentinel, (f"{module} {item.__name__} {item!r}", item.__name__, repr(item))
    while id(item) not in _sentinel_keys:  # a number may be taken by what an earlier life sent
        if len(_sentinels) >= SENTINELS_MAX and type(item) is object:
            return object, ()
        origin = f"{_process_name()}:{os.getpid()}" if job is None else job  # executors are forks
        _keep_sentinel(f"{origin}:{next(_numbers)}", item)
    key = _sentinel_keys[id(item)]
    return (sentinel, (key,)) if type(item) is object else (named_sentinel, (key, item.__name__, repr(item)))


def sentinel(key: str) -> object:
    """Return the one object that this process has for a sentinel."""
    if key in _sentinels:
        return _sentinels[key]
    return object() if len(_sentinels) >= SENTINELS_MAX else _keep_sentinel(key, object())


def named_sentinel(key: str, name: str, text: str) -> object:
    """Return the one `Sentinel` of a key, which may begin with the module that has it; `text` is its repr."""
    own = _sentinels.get(key) or _global(key.partition(" ")[0], name)
    return own if type(own) is Sentinel else _keep_sentinel(key, Sentinel(name, repr=text))


def _global(module: str, name: str) -> Any:
    return getattr(sys.modules.get(module), name, None)


class _Sentinel:
    """The ``sentinel`` of Python 3.15, for older ones."""

    def __init__(self, name: str, repr: str) -> None:  # noqa: A002 - as in Python
        self.__name__, self._text = name, repr

    def __repr__(self) -> str:
        return self._text

    def __reduce__(self) -> str:
        return self.__name__  # so copying returns it


Sentinel: Final[type] = getattr(builtins, "sentinel", _Sentinel)


def _keep_sentinel(key: str, item: object) -> object:
    kept = _sentinels.setdefault(key, item)
    _sentinel_keys.setdefault(id(kept), key)
    return kept


# Variables of functions


class EmptyCells:
    """The variables of enclosing functions in one pickle: cloudpickle would give each function its own."""

    def __init__(self) -> None:
        self._made: dict[int, tuple[CellType, CellType]] = {}

    def like(self, cell: CellType) -> CellType:
        """Return the empty cell that stands for one; the functions that have it fill it."""
        return self._made.setdefault(id(cell), (CellType(), cell))[0]  # kept, so that no other gets its id


# Variables of modules


class EmptyModules:
    """The modules of one pickle: each is filled by its functions, and by itself if it travels too.

    Args:
        make: returns the module for a name where the pickle is loaded. A copy of a module, such as the
            globals of a function that a task returned, is loaded as a module of its own.
    """

    def __init__(self, make: Callable[[str], ModuleType]) -> None:
        self._make = make
        self._made: dict[int, tuple[StandIn, object]] = {}

    def having(self, variables: dict[str, Any]) -> StandIn:
        """Return what stands for the module that has these global variables here."""
        if id(variables) not in self._made:  # they are kept, so that nothing else gets their id
            make = self._make if is_shared(variables) else ModuleType
            self._made[id(variables)] = StandIn(make, str(variables.get("__name__"))), variables
        return self._made[id(variables)][0]


def variables_of(module: ModuleType, first: dict[str, Any]) -> dict[str, Any]:
    """Return the global variables of a module, with those that say where it came from."""
    vars(module).update(first)
    return vars(module)


def itself(module: ModuleType) -> ModuleType:
    """Return the module: pickle wants a call for what it fills afterwards."""
    return module
