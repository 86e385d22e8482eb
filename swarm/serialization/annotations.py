"""Annotations travel as values, although Python 3.14 computes them only when they are read (PEP 649)."""

from __future__ import annotations

import inspect
import sys
from types import FunctionType
from typing import Any, Final

_OF_LAZY_ANNOTATIONS: Final = ("__annotate__", "__annotate_func__", "__annotations_cache__")


def annotations_of(item: type | FunctionType) -> dict[str, Any]:
    """Return the own annotations of a class or function; an undefined name becomes a forward reference."""
    if sys.version_info >= (3, 14):
        from annotationlib import Format, get_annotations

        try:
            return get_annotations(item, format=Format.FORWARDREF)
        except Exception:  # such as `"Node" | None`, which does no harm as long as nobody reads it
            return {}
    else:
        return inspect.get_annotations(item)


def with_readable_annotations(function: FunctionType) -> FunctionType:
    """Return a function, or a copy with :func:`annotations_of` if reading its annotations raises an error."""
    try:
        _ = function.__annotations__
    except Exception:  # mostly a name that is imported only for type checkers
        copy = FunctionType(
            function.__code__, function.__globals__, None, function.__defaults__, function.__closure__
        )
        for name in ("__name__", "__qualname__", "__module__", "__doc__", "__kwdefaults__", "__dict__"):
            setattr(copy, name, getattr(function, name))
        copy.__annotations__ = annotations_of(function)
        return copy
    return function


def reduce_annotate(function: FunctionType) -> Any:
    """Return how to make a table in place of an ``__annotate__`` function; None for any other function.

    `functools.update_wrapper` copies it to any object. The compiler has made it, so it has no source.
    """
    if sys.version_info >= (3, 14) and function.__name__ == "__annotate__":
        from annotationlib import Format, annotations_to_string, call_annotate_function

        try:
            values = call_annotate_function(function, Format.FORWARDREF)
        except Exception:  # as in `annotations_of`
            values = {}
        by_format = {
            int(one): annotations_to_string(values) if one == Format.STRING else values for one in Format
        }
        return getattr, (by_format, "get")
    return None


def with_annotation_values(kind: type, members: dict[str, Any]) -> dict[str, Any]:
    """Return the members of a class with its annotations in place of what computes them."""
    if vars(kind).keys().isdisjoint(_OF_LAZY_ANNOTATIONS):
        return members
    members = {name: value for name, value in members.items() if name not in _OF_LAZY_ANNOTATIONS}
    found = annotations_of(kind)
    return members | {"__annotations__": found} if found else members
