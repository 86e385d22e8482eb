"""What travels of a dataclass: its fields, and not the methods that the decorator made of them."""

from __future__ import annotations

import dataclasses
import enum
import inspect
from types import FunctionType
from typing import Any, Final, TypeAlias

from swarm.serialization.annotations import annotations_of

FieldState: TypeAlias = tuple[str, str, dict[str, Any]]
"""The name of a field, its sort, and the keywords that make it."""

_GENERATOR: Final = "__create_fn__."
"""The function in which the decorator defines methods. Their file name is also that of ``python -c``."""
_PARAMETERS: Final = ("init", "repr", "eq", "order", "unsafe_hash", "frozen")
_CONSTANT: Final = (int, float, str, bytes, type(None), type, enum.Enum, type(dataclasses.MISSING))


def dataclass_state(kind: type, state: Any) -> tuple[Any, dict[str, bool], list[FieldState]]:
    """Return the state of a class without its generated methods, and what generates them."""
    members, slots = state
    members = {name: value for name, value in members.items() if not _is_generated(name, value)}
    if "__doc__" in members:
        members["__doc__"] = kind.__doc__  # Python 3.15 writes it when it is first looked at
    own = annotations_of(kind)
    fields = [
        _field_state(field) for name, field in kind.__dict__["__dataclass_fields__"].items() if name in own
    ]
    parameters = kind.__dict__["__dataclass_params__"]
    chosen = {name: getattr(parameters, name) for name in _PARAMETERS}
    return (members, slots), chosen, fields


def has_constant_defaults(kind: Any) -> bool:
    """Return whether no field of a dataclass has a default or a factory with a state of its own."""
    fields = kind.__dataclass_fields__.values()
    return all(
        [isinstance(one, _CONSTANT) for field in fields for one in (field.default, field.default_factory)]
    )


def remove_generated(kind: type) -> None:
    """Take out of a dataclass what the decorator made, so that it can be applied again."""
    for name, value in list(vars(kind).items()):
        if _is_generated(name, value):
            delattr(kind, name)


def _is_generated(name: str, value: object) -> bool:
    if name in ("__dataclass_fields__", "__dataclass_params__", "__replace__"):
        return True
    function = inspect.unwrap(value) if isinstance(value, FunctionType) else value
    return isinstance(function, FunctionType) and function.__code__.co_qualname.startswith(_GENERATOR)


def _is_missing(value: object) -> bool:
    """Return whether this is `MISSING`, or the copy that a round trip through cloudpickle has left."""
    return value is dataclasses.MISSING or type(value) is getattr(dataclasses, "_MISSING_TYPE", None)


def _field_state(field: Any) -> FieldState:
    """Return the name of a field, its sort, and the keywords that make it."""
    names = ("default", "default_factory", "init", "repr", "hash", "compare", "kw_only")
    keywords = {name: getattr(field, name) for name in names}
    keywords = {name: value for name, value in keywords.items() if not _is_missing(value)}
    if field.metadata:
        keywords["metadata"] = dict(field.metadata)
    return field.name, field._field_type.name, keywords  # noqa: SLF001 - nothing else tells the sort
