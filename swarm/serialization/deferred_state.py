"""What must wait in a pickle until a class is whole.

A class is made empty and filled afterwards, and its methods bring their global variables. If one of those
holds an instance of the class (``ORIGIN = Point(0, 0)``) or a subclass, pickle would make that of the empty
class: without its ``__new__``, ``__hash__``, ``__setstate__`` or fields. So such variables are taken out of
functions, modules and classes, and are set when the class is filled.

What this module's functions are called stands in pickles: they keep their names.
"""

from __future__ import annotations

import gc
from collections.abc import Callable
from types import FunctionType, ModuleType
from typing import Any, Final

from swarm.serialization.stand_ins import StandIn

PARTS_SEEN_MAX: Final = 2000
"""How much of a value is looked at; the rest of a large one is taken to be more of the same."""


class Unfinished:
    """The classes that one pickler is in the midst of, outermost first, and what waits for each."""

    def __init__(self) -> None:
        self._waiting: dict[type, list[StandIn]] = {}
        self._kinds: dict[int, tuple[set[type], object]] = {}

    def begin(self, kind: type) -> None:
        """Take that a class is taken apart; that happens twice when one of its bases leads to it."""
        self._waiting.setdefault(kind, [])

    def is_in_class(self) -> bool:
        """Return whether the pickler is in the midst of a class."""
        return bool(self._waiting)

    def without_waiting(
        self, variables: dict[str, Any], put: Callable[[Any, str, Any], None], place: object
    ) -> dict[str, Any]:
        """Return variables with those empty that must wait; ``put(place, name, value)`` sets them later.

        Empty is how a ``__new__`` that keeps its instances there found them at first.
        """
        if not self._waiting:
            return variables
        ready = {}
        for name, value in variables.items():
            kinds = self._kinds_in(value)
            awaited = [later for kind, later in self._waiting.items() if kind in kinds]
            if awaited:
                awaited[0].append(StandIn(put, place, name, value))
                ready[name] = type(value)() if type(value) in (dict, list, set) else None
            else:
                ready[name] = value
        return ready

    def ended(self, kind: type, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        """Return how to make a class again, and then what has waited for it."""
        make, arguments, state, _, _, fill = reduced
        steps = (StandIn(fill, kind, state), _Later(lambda: self._waiting.pop(kind, [])))
        return make, arguments, steps, None, None, nothing_more

    def _kinds_in(self, value: object) -> set[type]:
        """Return the classes that must be whole before a value is made."""
        if id(value) not in self._kinds:  # it is kept, so that nothing else gets its id
            kinds: set[type] = set()
            parts = [value]
            seen = {id(value)}
            for part in parts:
                kinds.add(type(part))
                if issubclass(type(part), type):
                    kinds.update(part.__bases__)  # type: ignore[attr-defined]  # it is a class
                elif not issubclass(type(part), (FunctionType, ModuleType)):
                    inner = gc.get_referents(part)[: PARTS_SEEN_MAX - len(parts)]
                    parts += [item for item in inner if id(item) not in seen]
                    seen.update(map(id, inner))
            self._kinds[id(value)] = {base for kind in kinds for base in kind.__mro__}, value
        return self._kinds[id(value)][0]


class _Later:
    """Is pickled as the list that a function returns when the pickler has come so far."""

    def __init__(self, take: Callable[[], list[StandIn]]) -> None:
        self._take = take

    def __reduce__(self) -> tuple[Any, ...]:
        return list, (self._take(),)


def nothing_more(_kind: type, _steps: object) -> None:
    """Leave a class as it is: loading its steps has done them."""
