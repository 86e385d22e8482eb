"""The variables in which a task may leave something for another, named alike in the program and on a node."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Iterable
from types import FunctionType, MethodType, ModuleType
from typing import Any, Final

from swarm.state.global_watch import Variable, attributes_of, closure_of, is_cached, module_name, variables_in

HELD: Final = ""
"""Stands for the module of what a callable holds itself: `self`, its closure, and bound arguments."""


def held_by(function: object) -> dict[str, tuple[object, Any]]:
    """Return what a callable holds, by name: the cell if there is one, and the value."""
    found: dict[str, tuple[object, Any]] = {}
    waiting: list[Any] = [function]
    for item in waiting:  # it grows meanwhile
        if type(item) is functools.partial:
            names = getattr(getattr(item.func, "__code__", None), "co_varnames", ())
            given = dict(zip(names[type(item.func) is MethodType :], item.args, strict=False)) | item.keywords
            found |= {name: (None, value) for name, value in given.items()}
            waiting.append(item.func)
        elif type(item) is FunctionType:
            for name, cell in zip(item.__code__.co_freevars, item.__closure__ or (), strict=True):
                with contextlib.suppress(ValueError):  # it is empty
                    if name not in found:
                        found[name] = cell, cell.cell_contents
                        waiting += [cell.cell_contents] if type(cell.cell_contents) is FunctionType else []
            code = item.__code__
            defaults = zip(
                code.co_varnames[: code.co_argcount][::-1], (item.__defaults__ or ())[::-1], strict=False
            )
            found = {name: (None, value) for name, value in defaults} | found
        elif not isinstance(owner := getattr(item, "__self__", item), ModuleType | type):
            found["self"] = None, owner
    return found


def slots_of(function: object, modules: Iterable[ModuleType]) -> dict[Variable, Any]:
    """Return the values of what a callable holds, and of the variables of the program's modules.

    An instance of one of the program's classes stands there as its `id`, followed by its attributes.
    """
    modules = list(modules)
    own = {module_name(module.__name__) for module in modules} | {"__main__"}
    found = {(HELD, name, ""): value for name, (_, value) in held_by(function).items()}
    found |= variables_in(modules)
    for (home, name, attribute), value in list(found.items()):
        kind: Any = type(value)
        is_plain = module_name(kind.__module__) in own and not issubclass(kind, type | dict | list | set)
        if is_plain and not attribute and (attributes := attributes_of(value)):
            found[home, name, ""] = id(value)
            found |= {(home, name, key): part for key, part in attributes.items() if not is_cached(kind, key)}
    return found


def value_of(variable: Variable, function: object) -> Any:
    """In the program: return the value of one of the :func:`slots_of` a callable, None if it has none."""
    home, name, attribute = variable
    if home == HELD:
        _, value = held_by(function).get(name, (None, None))
    else:
        value = attributes_of(sys.modules.get(home)).get(name)
    if not attribute:
        return value
    return (attributes_of(value) | dict(closure_of(value) if type(value) is FunctionType else ())).get(
        attribute
    )


def shown(variable: Variable) -> str:
    """Return a variable as the program would write it."""
    return ".".join(filter(None, variable)).removeprefix("__main__.")
