"""What a function uses outside of itself, and whether that is still the same.

A function travels once for all its calls. When a variable that it uses has got another value since, as in a
notebook where another cell ran again, it has to travel anew. That is noticed for variables, not for what
changes inside of a value.
"""

from __future__ import annotations

import dis
import functools
import sys
from collections.abc import Mapping
from types import CellType, CodeType, FunctionType, ModuleType
from typing import Any, Final, final

from swarm.serialization.labels import Labelled

_MISSING: Final = object()
_LOADS: Final = ("LOAD_GLOBAL", "LOAD_NAME")


@final
class Surroundings:
    """The values of the variables that a function refers to, and of the own code in them.

    Of a module only those count that some of this code names: looking at all would slow every call down.
    """

    __slots__ = ("_cells", "_globals")

    def __init__(self, function: object) -> None:
        self._globals: Final[list[tuple[Mapping[str, Any], str, object]]] = []
        self._cells: Final[list[tuple[CellType, object]]] = []
        own, waiting, looked_at = _own_modules(), [function], set[int]()
        named = set[str]()
        unseen: list[tuple[ModuleType, set[str]]] = []
        while waiting or (waiting := self._see_named(unseen, named)):
            item = waiting.pop()
            if id(item) in looked_at:
                continue
            looked_at.add(id(item))
            if isinstance(item, Labelled):
                waiting.append(item.function)
            elif isinstance(item, functools.partial):
                waiting.append(item.func)
            elif isinstance(item, FunctionType):
                if item.__globals__.get("__name__") in own:
                    waiting += self._see(item.__globals__, _global_names(item.__code__))
                    named.update(_all_names(item.__code__))
                for cell in item.__closure__ or ():
                    waiting.append(_content(cell))
                    self._cells.append((cell, waiting[-1]))
            elif isinstance(item, type) and item.__module__ in own:
                waiting += self._see(vars(item), tuple(vars(item)))
            elif isinstance(item, ModuleType) and vars(item).get("__name__") in own:
                unseen.append((item, set(vars(item))))

    def _see_named(self, unseen: list[tuple[ModuleType, set[str]]], named: set[str]) -> list[object]:
        """Return the values of those variables of modules that are named, and were unseen until now."""
        values: list[object] = []
        for module, names in unseen:
            values += self._see(vars(module), tuple(names & named))
            names.difference_update(named)
        return values

    def _see(self, space: Mapping[str, Any], names: tuple[str, ...]) -> list[object]:
        values = [space.get(name, _MISSING) for name in names]
        self._globals.extend([(space, name, value) for name, value in zip(names, values, strict=True)])
        return values

    def have_changed(self) -> bool:
        """Return whether one of the variables has another value now."""
        for space, name, value in self._globals:
            if space.get(name, _MISSING) is not value:
                return True
        for cell, value in self._cells:  # two plain loops, because this is asked for each call
            if _content(cell) is not value:
                return True
        return False


def _own_modules() -> set[str]:
    """Return the modules whose functions travel by value, with their variables."""
    loaded = sys.modules.get("cloudpickle.cloudpickle")  # without it nothing has travelled so
    return set() if loaded is None else {"__main__", *loaded.list_registry_pickle_by_value()}


def _content(cell: CellType) -> object:
    try:
        return cell.cell_contents
    except ValueError:  # nothing was assigned yet
        return _MISSING


@functools.lru_cache(maxsize=1000)
def _global_names(code: CodeType) -> tuple[str, ...]:
    """Return the global variables that code reads, also in the functions inside of it."""
    names = {str(step.argval) for step in dis.get_instructions(code) if step.opname in _LOADS}
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            names.update(_global_names(constant))
    return tuple(sorted(names))


def _all_names(code: CodeType) -> set[str]:
    """Return the names of variables and attributes in code, also in the functions inside of it."""
    inner = [_all_names(constant) for constant in code.co_consts if isinstance(constant, CodeType)]
    return set(code.co_names).union(*inner)
