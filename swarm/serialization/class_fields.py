"""What travels of a dataclass: its fields, and not the methods that the decorator made of them."""

from __future__ import annotations

import dataclasses
import inspect
from types import FunctionType
from typing import Any, Final, TypeAlias

FieldState: TypeAlias = tuple[str, str, dict[str, Any]]
"""The name of a field, its sort, and the keywords that make it."""

_GENERATED_FILE: Final = "<string>"
_PARAMETERS: Final = ("init", "repr", "eq", "order", "unsafe_hash", "frozen")


def dataclass_state(kind: type, state: Any) -> tuple[Any, dict[str, bool], list[FieldState]]:
    """Return the state of a class without its generated methods, and what generates them."""
    members, slots = state
    members = {name: value for name, value in members.items() if not _is_generated(name, value)}
    if "__doc__" in members:
        members["__doc__"] = kind.__doc__  # Python 3.15 writes it when it is first looked at
    own = inspect.get_annotations(kind)
    fields = [
        _field_state(field) for name, field in kind.__dict__["__dataclass_fields__"].items() if name in own
    ]
    parameters = kind.__dict__["__dataclass_params__"]
    chosen = {name: getattr(parameters, name) for name in _PARAMETERS}
    return (members, slots), chosen, fields


def _is_generated(name: str, value: object) -> bool:
    if name in ("__dataclass_fields__", "__dataclass_params__", "__replace__"):
        return True
    function = inspect.unwrap(value) if isinstance(value, FunctionType) else value
    return isinstance(function, FunctionType) and function.__code__.co_filename == _GENERATED_FILE


def _field_state(field: Any) -> FieldState:
    """Return the name of a field, its sort, and the keywords that make it."""
    names = ("default", "default_factory", "init", "repr", "hash", "compare", "kw_only")
    keywords = {name: getattr(field, name) for name in names}
    keywords = {name: value for name, value in keywords.items() if value is not dataclasses.MISSING}
    if field.metadata:
        keywords["metadata"] = dict(field.metadata)
    return field.name, field._field_type.name, keywords  # noqa: SLF001 - nothing else tells the sort
