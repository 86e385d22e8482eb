"""Replacements for parts of pyspark, which take effect only when the adapter is installed."""

from __future__ import annotations

import functools
import types
from collections.abc import Callable
from typing import Any, TypeVar

F = TypeVar("F", bound=Callable[..., Any])


class Patches:
    """The replacements that one module makes."""

    def __init__(self) -> None:
        self._waiting: list[tuple[object, str, object]] = []

    def set(self, owner: object, name: str, value: object) -> None:
        """Replace an attribute of a class or module."""
        self._waiting.append((owner, name, value))

    def method(self, owner: type, *others: str) -> Callable[[F], F]:
        """Return a decorator that replaces the method of the same name and `others`; they keep their help."""

        def note(function: F) -> F:
            for name in (function.__name__, *others):
                copy = types.FunctionType(
                    function.__code__, function.__globals__, name, function.__defaults__
                )
                self.set(owner, name, functools.update_wrapper(copy, getattr(owner, name)))
            return function

        return note

    def apply(self) -> None:
        """Make the replacements, unless they are made."""
        while self._waiting:
            setattr(*self._waiting.pop())
