"""Estimates the pickled size of values. Pickling them would take time, and would run the program's code."""

from __future__ import annotations

import gc
import sys
from collections import deque
from types import BuiltinFunctionType, FunctionType, GetSetDescriptorType, MethodDescriptorType, ModuleType
from typing import Any, Final

_OBJECTS_MAX: Final = 500
_PARTS_MAX: Final = 16
_BY_NAME: Final = (type, FunctionType, BuiltinFunctionType, ModuleType)
_SMALL_BYTES: Final = 8


def object_sizes(value: object) -> dict[int, float]:
    """Return the bytes of the objects in a value, by id. A few parts of a large container stand for all."""
    sizes: dict[int, float] = {}
    waiting = deque[tuple[Any, float]]([(value, 1.0)])
    while waiting:
        one, weight = waiting.popleft()
        if id(one) in sizes or issubclass(type(one), _BY_NAME):
            continue
        sizes[id(one)] = weight * _own_bytes(one)
        if len(sizes) + len(waiting) < _OBJECTS_MAX:
            parts = one if type(one) in (list, tuple) else gc.get_referents(one)
            some = parts[:: len(parts) // _PARTS_MAX | 1]  # an odd step meets both keys and values
            waiting += [(part, weight * len(parts) / len(some)) for part in some]
    return sizes


def _own_bytes(one: Any) -> int:
    kind = type(one)
    try:
        if kind in (str, bytes, bytearray):
            return len(one) + 2
        if isinstance(getter := getattr(kind, "nbytes", None), GetSetDescriptorType):  # an array in C
            return int(getter.__get__(one))
        if isinstance(kind.__sizeof__, MethodDescriptorType) and hasattr(kind, "itemsize"):
            return sys.getsizeof(one)
    except Exception:  # such as a released view
        return 0
    return _SMALL_BYTES
