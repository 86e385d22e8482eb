"""The classes and modules that a function brings into an executor, and how its arguments share them.

A class is there once in a process, however many functions use it, so that what one made is an instance for
the next. But its attributes, and the globals of its methods, may have changed between two functions. So each
function keeps what was in its classes, and puts it back before it runs.

A function and its arguments are pickled apart, but in the program they had the same global variables. So
arguments are loaded into the modules of the function, and add only the variables that those lack.
"""

from __future__ import annotations

import sys
from contextvars import ContextVar
from types import ModuleType
from typing import Any, Final, Self, final

_loading: Final[ContextVar[Namespaces | None]] = ContextVar("loading", default=None)


def note_class(kind: type) -> None:
    """Take that a class is about to be filled with what it had elsewhere."""
    loading = _loading.get()
    if loading is not None:
        loading.note_class(kind)


def shared_module(name: str) -> ModuleType:
    """Return the module into which the variables of the sender's module of this name are loaded."""
    loading = _loading.get()
    return ModuleType(name) if loading is None else loading.module(name)


def is_shared(variables: dict[str, Any]) -> bool:
    """Return whether these are the globals of the one module of their name, and not of a copy of it."""
    loading = _loading.get()
    modules = sys.modules if loading is None else loading.modules
    return getattr(modules.get(str(variables.get("__name__"))), "__dict__", None) is variables


def is_special(name: str) -> bool:
    """Return whether an attribute of a class belongs to Python's own machinery."""
    return name.startswith(("__", "_abc_"))


def put_back(kind: type, members: dict[str, Any]) -> None:
    """Give a class the attributes that it had, and no others."""
    now = vars(kind)
    for name in now.keys() - members.keys():
        if not is_special(name):
            delattr(kind, name)
    for name, value in members.items():
        if name not in now or now[name] is not value:
            setattr(kind, name, value)


@final
class Namespaces:
    """The modules and classes of a function or a call: those that are loaded inside ``with``.

    What they hold already is the same after the block.

    Args:
        outer: of the function, if these are for one call of it.

    Attributes:
        modules: by name.
        classes: all that were loaded, also by `outer`.
    """

    __slots__ = ("_added", "_kept_classes", "_kept_modules", "_token", "classes", "modules")

    def __init__(self, outer: Namespaces | None = None) -> None:
        self.modules: dict[str, ModuleType] = {} if outer is None else outer.modules.copy()
        self.classes: dict[type, None] = {} if outer is None else outer.classes.copy()
        self._added: list[tuple[dict[str, Any], str]] = []

    def __enter__(self) -> Self:
        self._kept_modules: dict[str, dict[str, Any] | None] = {}
        self._kept_classes: dict[type, dict[str, Any] | None] = {}
        self._token = _loading.set(self)
        return self

    def __exit__(self, *_error: object) -> None:
        _loading.reset(self._token)
        for name, before in self._kept_modules.items():
            if before is not None:
                space = vars(self.modules[name])
                self._added += [(space, key) for key in space.keys() - before.keys()]
                space.update(before)
        for kind, members in self._kept_classes.items():
            self.classes[kind] = None
            if members is not None:
                put_back(kind, members)

    def module(self, name: str) -> ModuleType:
        """Return the module of a name, a new one if there is none."""
        if name not in self.modules:
            self.modules[name] = ModuleType(name)
            self._kept_modules[name] = None
        elif name not in self._kept_modules:
            self._kept_modules[name] = vars(self.modules[name]).copy()
        return self.modules[name]

    def note_class(self, kind: type) -> None:
        """Take that a class is about to be filled."""
        if kind not in self._kept_classes:
            self._kept_classes[kind] = dict(vars(kind)) if kind in self.classes else None

    def remove_added(self) -> None:
        """Take the variables out of the modules that arguments have added."""
        for space, name in self._added:
            space.pop(name, None)
