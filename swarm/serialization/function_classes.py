"""The classes that functions bring into an executor, each function's as it has them.

A class is there once in a process, however many functions use it, so that what one made is an instance for
the next. But its methods come with the global variables of their script, and those may have changed between
two functions. So each function keeps what was in its classes, and puts it back when others ran meanwhile.
"""

from __future__ import annotations

from typing import Any, Final, Self

_loading: Final[list[FunctionClasses]] = []


def note_class(kind: type) -> None:
    """Take that a class was just filled with what it had elsewhere."""
    for classes in _loading:
        classes.add(kind)


class FunctionClasses:
    """The classes of one function: those that are filled inside ``with``, while it is loaded."""

    def __init__(self) -> None:
        self._members: dict[type, dict[str, Any]] = {}

    def __enter__(self) -> Self:
        _loading.append(self)
        return self

    def __exit__(self, *_error: object) -> None:
        _loading.remove(self)

    def add(self, kind: type) -> None:
        """Take a class; what is in it is kept later."""
        self._members[kind] = {}

    def keep(self) -> None:
        """Keep what is in the classes now, before another function runs."""
        for kind in self._members:
            self._members[kind] = dict(kind.__dict__)

    def put_back(self) -> None:
        """Give the classes what was kept."""
        for kind, members in self._members.items():
            for name, value in members.items():
                if kind.__dict__.get(name) is not value:
                    setattr(kind, name, value)
