"""The items of a generator task: a list for the program, and a generator again for the next task."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import Any, Final, final

AS_ARGUMENT: Final = ContextVar("as_argument", default=False)
"""Whether the arguments of a user's function are being loaded."""


@final
class Items:
    """Is pickled as the result of a generator."""

    def __init__(self, items: list[Any], is_async: bool) -> None:
        self._fields = items, is_async

    def __reduce__(self) -> Any:
        return load_items, self._fields


def load_items(items: list[Any], is_async: bool) -> object:
    """Return what stands for the result here. Its name stands in pickles."""
    if not AS_ARGUMENT.get():
        return items
    return _yield_slowly(items) if is_async else (item for item in items)


async def _yield_slowly(items: list[Any]) -> AsyncIterator[Any]:
    for item in items:
        yield item
