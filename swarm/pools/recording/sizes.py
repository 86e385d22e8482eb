"""Estimates the pickled size of values. Pickling them would take time, and would run the program's code."""

from __future__ import annotations

import builtins
import gc
import sys
from collections import deque
from types import BuiltinFunctionType, FunctionType, GetSetDescriptorType, MethodDescriptorType, ModuleType
from typing import Any, Final

_OBJECTS_MAX: Final = 500
_PARTS_MAX: Final = 16
_BY_NAME: Final = (type, FunctionType, BuiltinFunctionType, ModuleType)
_SMALL_BYTES: Final = 8
_HAS_GC: Final = 1 << 14


def object_sizes(value: object, opaque: set[str] | None = None) -> dict[int, float]:
    """Return the bytes of the objects in a value, by id. A few parts of a large container stand for all.

    `opaque` gets the names of the types whose data cannot be seen.
    """
    sizes: dict[int, float] = {}
    waiting = deque[tuple[Any, float]]([(value, 1.0)])
    while waiting:
        one, weight = waiting.popleft()
        if id(one) in sizes or issubclass(type(one), _BY_NAME):
            continue
        sizes[id(one)] = weight * (_SMALL_BYTES if (size := _own_bytes(one)) is None else size)
        if size is None and opaque is not None and _is_opaque(one):
            opaque.add(type(one).__name__)
        if size is None and len(sizes) + len(waiting) < _OBJECTS_MAX:
            parts = one if type(one) in (list, tuple) else gc.get_referents(one)
            some = parts[:: len(parts) // _PARTS_MAX | 1]  # an odd step meets both keys and values
            waiting += [(part, weight * len(parts) / len(some)) for part in some]
    return sizes


def _is_opaque(one: object) -> bool:
    """Return whether an object is of a package's C type, and holds no Python object."""
    kind = type(one)
    # C types that name no module claim "builtins".
    if kind.__module__ == "builtins":
        is_standard = one is None or hasattr(builtins, kind.__name__)
    else:
        package = str(kind.__module__).partition(".")[0]
        is_standard = package in sys.stdlib_module_names or package == "numpy"
    return not (is_standard or kind.__flags__ & _HAS_GC)


def _own_bytes(one: Any) -> int | None:
    kind = type(one)
    try:
        if kind in (str, bytes, bytearray, getattr(sys.modules.get("mmap"), "mmap", None)):
            return len(one) + 2
        if isinstance(getter := getattr(kind, "nbytes", None), GetSetDescriptorType):  # an array in C
            return int(getter.__get__(one))
        if isinstance(kind.__sizeof__, MethodDescriptorType) and hasattr(kind, "itemsize"):
            return sys.getsizeof(one)
    except Exception:  # such as a released view
        return 0
    return None
