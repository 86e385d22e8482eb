"""Suppressing warnings in one thread, inside a user's process.

`warnings.catch_warnings` acts on all threads: it hides the program's warnings, drops the filters that the
program adds meanwhile, and makes Python repeat warnings that it has already shown.
"""

from __future__ import annotations

import contextlib
import warnings
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Any, Final

_is_suppressed: Final = ContextVar("is_suppressed", default=False)


class _Matcher(type):
    def __subclasscheck__(cls, subclass: type) -> bool:
        return _is_suppressed.get()


class _Suppressed(Warning, metaclass=_Matcher):
    """A category that includes every warning inside `suppress_warnings`, and none elsewhere."""


_FILTER: Final = ("ignore", None, _Suppressed, None, 0)


@contextlib.contextmanager
def suppress_warnings() -> Iterator[None]:
    """Ignore the warnings that this thread issues inside the block."""
    filters: Any = warnings.filters
    token = _is_suppressed.set(True)
    filters.insert(0, _FILTER)
    try:
        yield
    finally:
        _is_suppressed.reset(token)
        with contextlib.suppress(ValueError):  # the program has reset its filters
            filters.remove(_FILTER)
