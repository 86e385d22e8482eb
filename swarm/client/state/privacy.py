"""Tells for certain that only one task refers to an object, so that nobody could see a change to it."""

from __future__ import annotations

import gc
import sys
from collections import Counter
from collections.abc import Callable
from types import FunctionType
from typing import Any, Final

from swarm.serialization.serialize import Reference
from swarm.state.contents import DEFINITIONS
from swarm.state.variables import is_constant

_OBJECTS_MAX: Final = 2000


def is_private(get: Callable[[], object], holder_count: int) -> bool:
    """Return whether an object has only so many references, and its parts have none from outside it.

    `get` returns the object. As an argument it would have more references, by a number that is not known.
    """
    objects, counts = _parts_of(get)
    if not objects:
        return counts is not None
    assert counts is not None, "it has parts"
    counts[id(get())] += holder_count
    objects[0], counts[0] = [], 0  # whose references are those of the counting itself
    extra = {sys.getrefcount(objects[key]) - counts[key] for key in objects}
    return len(extra) == 1


def _parts_of(get: Callable[[], object]) -> tuple[dict[int, Any], Counter[int] | None]:
    """Return the mutable parts by their ids, and how often they refer to each other; None for doubt."""
    objects: dict[int, Any] = {}
    counts = Counter[int]()
    waiting: list[Any] = [get()]
    while waiting:
        item = waiting.pop()
        if type(item) is FunctionType and item.__closure__:
            return {}, None
        if id(item) in objects or is_constant(item) or isinstance(item, (*DEFINITIONS, Reference)):
            continue
        objects[id(item)] = item
        parts = gc.get_referents(item)
        if type(item).__module__ == "numpy" and hasattr(item, "base"):  # the collector does not know arrays
            if item.dtype.hasobject:
                return {}, None
            parts.append(item.base)
        elif type(item).__name__ in ("Tensor", "memoryview"):  # it may share its memory with any other
            return {}, None
        if len(objects) > _OBJECTS_MAX:
            return {}, None
        counts.update(map(id, parts))
        waiting += parts
    return objects, counts
