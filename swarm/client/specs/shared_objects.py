"""Which arguments of a call have an object in common, and so must be pickled together to keep it one."""

from __future__ import annotations

import contextlib
import enum
import pickle
from collections.abc import Iterable
from pathlib import PurePath
from types import FunctionType, ModuleType, WrapperDescriptorType
from typing import Any, Final, final

from swarm.serialization.buffers import Nowhere
from swarm.serialization.serialize import PROTOCOL, Reference

_ATOMS: Final = frozenset([int, float, complex, bool, str, bytes, type(None)])
_ALWAYS_ONE: Final = (type, FunctionType, ModuleType, enum.Enum, PurePath, Reference)
"""These cannot be changed, or arrive as one object however often they are pickled."""


def may_share(args: tuple[object, ...], kwargs: dict[str, object]) -> bool:
    """Return False if the arguments of a call are sure to have no object in common with anything."""
    values = (*args, *kwargs.values())
    return not all([type(value) in _ATOMS or isinstance(value, Reference) for value in values])


def sharing_groups(values: Iterable[object]) -> list[list[object]]:
    """Return the distinct values in groups, so that no mutable object is inside two groups."""
    distinct = list({id(value): value for value in values}.values())
    groups = {position: [value] for position, value in enumerate(distinct)}
    searched = [position for position, value in enumerate(distinct) if type(value) not in _ATOMS]
    if len(searched) < 2:
        return list(groups.values())
    group_of = list(groups)
    owners: dict[int, tuple[int, object]] = {}  # the object is kept, so that no other gets its id
    for position in searched:
        found = _Search().mutables_in(distinct[position])
        met = {owners.setdefault(key, (position, item))[0] for key, item in found.items()}
        first, *others = sorted({position, *[group_of[owner] for owner in met]})
        for other in others:
            groups[first] += groups.pop(other)
        if others:
            group_of = [first if group in others else group for group in group_of]
    return list(groups.values())


@final
class _Search(pickle.Pickler):
    """Visits what pickle would write, and writes nothing."""

    def __init__(self) -> None:
        super().__init__(Nowhere(), PROTOCOL, buffer_callback=lambda _buffer: False)
        self._found: dict[int, object] = {}
        self._waiting: list[object] = []

    def mutables_in(self, value: object) -> dict[int, object]:
        self._waiting.append(value)
        while self._waiting:
            with contextlib.suppress(Exception):  # whoever pickles it in earnest reports the error
                self.dump(self._waiting.pop())
        return self._found

    def persistent_id(self, item: Any) -> int | None:
        kind = type(item)
        if kind in _ATOMS or id(item) in self._found:
            return 0
        if kind is FunctionType and "<locals>" in item.__qualname__:
            for cell in item.__closure__ or ():
                if id(cell) not in self._found:
                    self._found[id(cell)] = cell
                    with contextlib.suppress(ValueError):  # nothing was assigned yet
                        self._waiting.append(cell.cell_contents)
        if isinstance(item, _ALWAYS_ONE):
            return 0
        hashing: object = kind.__hash__
        if hashing is object.__hash__ or not isinstance(hashing, WrapperDescriptorType):
            self._found[id(item)] = item  # else it is a built-in value, such as a tuple, a date or a dtype
        # Tables share their indexes and dtypes with every column and slice, and never change them.
        return 0 if str(kind.__module__).startswith("pandas") else None
