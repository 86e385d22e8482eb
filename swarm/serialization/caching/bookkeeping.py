"""What libraries note for themselves, differently in each run. No result depends on it, and no digest."""

from __future__ import annotations

from typing import Any, Final

_OF_PYDANTIC: Final = frozenset(
    [
        *("__pydantic_core_schema__", "__pydantic_parent_namespace__", "__pydantic_serializer__"),
        *("__pydantic_setattr_handlers__", "__pydantic_validator__", "__signature__"),
    ]
)
"""What pydantic derives from the fields, settings and validators of a class."""


def counted_members(kind: type) -> dict[str, Any]:
    """Return the members of a class without those."""
    derived = _OF_PYDANTIC if "__pydantic_fields__" in vars(kind) else ()
    return {name: value for name, value in vars(kind).items() if name not in derived}


def counted_state(item: object) -> dict[str, Any] | None:
    """Return the attributes of an object that count, or None if all of it does."""
    match type(item).__module__, type(item).__name__:
        case "pydantic._internal._decorators", "Decorator":
            names = ("cls_var_name", "func", "shim", "info")  # its `cls_ref` has the address of the class
            return {name: getattr(item, name) for name in names}
        case "sklearn.callback._callback_context", "CallbackContext" if vars(item).get("_callbacks") == []:
            return {}  # it has a random id and the time, which only callbacks read
        case _:
            return None
