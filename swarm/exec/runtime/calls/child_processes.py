"""Lets `multiprocessing` inside a task pickle the functions and classes that came with the task.

Plain pickle looks for them in modules that the executor does not have. A forked child has inherited them, and
finds them by name, with the globals that the task or the pool's initializer has set. Any other child loads
them by value.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import sys
from importlib.machinery import ModuleSpec, PathFinder
from types import FunctionType, ModuleType
from typing import Any, Final, final

from swarm.core.errors import SerializationError
from swarm.exec.runtime.calls.plain_pickle import StandInModules
from swarm.serialization.bare_classes import class_of_key, key_of_class
from swarm.serialization.namespaces import Namespaces
from swarm.serialization.serialize import dump_function

_CACHED_NAME: Final = "_lru_cache_wrapper"
_PICKLER_HOME: Final = "multiprocessing.reduction"


@final
class _Call:
    """The call that this process works for: its own, or that of the process which sent it something."""

    def __init__(self) -> None:
        self.token = b""
        self.namespaces = Namespaces()
        self.pickles: dict[tuple[str, str], bytes] = {}


_call: Final = _Call()
_stand_ins: Final = StandInModules(lambda: _call.namespaces)


@final
class _ImportHook:
    """Waits for a task to import `multiprocessing`, which most executors never need to load."""

    def find_spec(self, name: str, path: Any = None, target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name == _PICKLER_HOME else None
        if spec is not None:
            loader: Any = spec.loader
            execute = loader.exec_module

            def execute_and_install(module: ModuleType) -> None:
                execute(module)
                install()

            loader.exec_module = execute_and_install
        return spec


def install() -> None:
    """Have the pickler of `multiprocessing` ask this module about functions and classes when it loads."""
    _stand_ins.install()
    loaded = sys.modules.get(_PICKLER_HOME)
    if loaded is None:
        sys.meta_path.insert(0, _ImportHook())
    else:
        loaded.ForkingPickler.reducer_override = _reduce


def enter_call(namespaces: Namespaces) -> None:
    """Take the modules and classes of the call that begins."""
    _call.token, _call.namespaces, _call.pickles = b"", namespaces, {}
    if _stand_ins.made:
        _stand_ins.clear()


def call_namespaces() -> Namespaces:
    """Return the modules and classes of the call in progress."""
    return _call.namespaces


def _reduce(_pickler: object, item: Any) -> Any:
    if not isinstance(item, (type, FunctionType)) and type(item).__name__ != _CACHED_NAME:
        return NotImplemented
    if item.__module__ == "builtins" or _is_imported(item):
        return NotImplemented
    _call.token = _call.token or os.urandom(8)
    name = ("", key_of_class(item)) if isinstance(item, type) else (item.__module__, item.__qualname__)
    if _find(*name) is not item:
        return _rebuild, (_call.token, None, _dumped(item))
    if name not in _call.pickles:
        _call.pickles[name] = b""
        with contextlib.suppress(SerializationError):  # a global lock, which a forked child has inherited
            _call.pickles[name] = _dumped(item)
    return _rebuild, (_call.token, name, _call.pickles[name])


def _dumped(item: Any) -> bytes:
    with Namespaces(_call.namespaces):  # so that the child, too, has one copy of each module
        return dump_function(item)[0]


def _is_imported(item: Any) -> bool:
    """Return whether plain pickle finds a function or class."""
    try:
        pickle.dumps(item)
    except (pickle.PicklingError, AttributeError):
        return False
    return True


def _find(module: str, name: str) -> object:
    """Return what the call has under a name, None for nothing; a class has no module, and its key as name."""
    if not module:
        kind = class_of_key(name)
        return kind if kind in _call.namespaces.classes else None
    found: object = _call.namespaces.modules.get(module)
    for part in name.split("."):
        found = getattr(found, part, None)
    return found


def _rebuild(token: bytes, name: tuple[str, str] | None, data: bytes) -> object:
    if token != _call.token:  # a spawned child, or one of a pool that an earlier task has left
        install()
        enter_call(Namespaces())
        _call.token = token
    found = None if name is None else _find(*name)
    if found is not None:
        return found
    if not data:
        raise SerializationError(
            f"{name and name[1]!r} uses a global variable that cannot be pickled; pass it to the "
            f"initializer of the pool, or use the start method 'fork'"
        )
    with Namespaces(_call.namespaces) as loaded:
        found = pickle.loads(data)
    _call.namespaces = loaded
    return found


def _before_fork() -> None:
    _call.token = _call.token or os.urandom(8)


if hasattr(os, "register_at_fork"):  # not on Windows, where clients import this module
    os.register_at_fork(before=_before_fork)
