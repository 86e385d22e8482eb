"""Copies the instances of classes that mypyc has compiled.

Their `__new__` also calls `__init__`, so pickle writes them and then cannot load them.
"""

from __future__ import annotations

import copyreg
from typing import Any, Final

_ALLOCATOR: Final = "__internal_mypyc_setup"
_PY_TP_METHODS: Final = 64


def reduce_compiled(item: Any) -> Any:
    """Return how to make such an instance again; NotImplemented for any other object."""
    if _ALLOCATOR not in vars(kind := type(item)) or kind in copyreg.dispatch_table:
        return NotImplemented
    reduced = item.__reduce_ex__(2)
    is_default = reduced[:2] == (vars(copyreg)["__newobj__"], (kind,))
    return (allocate, *reduced[1:]) if is_default else NotImplemented


def allocate(kind: Any) -> Any:
    """Return an instance without calling `__init__`. A node's build of the class may be plain Python."""
    if _ALLOCATOR in vars(kind):
        import ctypes

        # The allocator is listed as a method of instances. As mypyc does, take it from the head of the table.
        pointer, value = ctypes.c_void_p, ctypes.py_object
        slot = ctypes.PYFUNCTYPE(pointer, value, ctypes.c_int)(("PyType_GetSlot", ctypes.pythonapi))
        bind = ctypes.PYFUNCTYPE(value, pointer, value, pointer)(("PyCFunction_NewEx", ctypes.pythonapi))
        if (table := slot(kind, _PY_TP_METHODS)) and (
            first := bind(table, kind, None)
        ).__name__ == _ALLOCATOR:
            return first(kind)
    return kind.__new__(kind)
