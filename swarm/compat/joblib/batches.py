"""A batch of calls as the arguments of a task: its large values apart, so that the mesh stores each once."""

from __future__ import annotations

import contextlib
import copy
import pickle
from types import NoneType
from typing import IO, Any, Final, TypeAlias, cast

import cloudpickle

Step: TypeAlias = tuple[type, Any, dict[Any, int]]
"""Makes one container again: its type, its small items, and by position or key the number of each other one.

Numbers below 0 count the large values, and the others the containers of earlier steps."""

_LARGE_BYTES: Final = 65536
_CONTAINER_ITEMS_MAX: Final = 32
_CONTAINER_DEPTH_MAX: Final = 4
"""A call, its arguments, and two levels of small tuples, lists and dicts inside them."""


def split_batch(batch: Any) -> tuple[object, ...]:
    """Return the batch without its calls, the steps that make their list, and the large values.

    The client sends arguments together that have an object in common, and recognises each by its content.
    """
    empty = copy.copy(batch)
    empty.items = []
    splitter = _Splitter()
    splitter.open(batch.items, _CONTAINER_DEPTH_MAX + 1)
    parts = (splitter.steps, *splitter.large)
    if not splitter.large or (splitter.own and not splitter.own.isdisjoint(_Probe().visit(parts))):
        return empty, [(list, batch.items, {})]  # an opened container is also inside an object
    return empty, *parts


class _Splitter:
    """Finds the large values in small containers.

    Attributes:
        own: the `id` of each list and dict of the user's that a step makes again.
    """

    def __init__(self) -> None:
        self.steps: list[Step] = []
        self.large: list[object] = []
        self.own: set[int] = set()
        self._numbers: dict[int, int | None] = {}

    def open(self, container: Any, depth: int) -> int | None:
        """Return the number of the step that makes a container, None if nothing in it is large."""
        kind = type(container)
        items: Any = dict(container) if kind is dict else list(container)
        numbers = {
            place: self._number(items[place], depth - 1)
            for place in (items if kind is dict else range(len(items)))
        }
        holes = {place: number for place, number in numbers.items() if number is not None}
        if not holes:
            return None
        for place in holes:
            items[place] = None
        if kind is not tuple and depth < _CONTAINER_DEPTH_MAX - 1:
            self.own.add(id(container))
        self.steps.append((kind, items, holes))
        return len(self.steps) - 1

    def _number(self, value: Any, depth: int) -> int | None:
        kind, key = type(value), id(value)
        if kind not in (int, float, bool, NoneType) and key not in self._numbers:
            self._numbers[key] = None  # a container may be inside itself
            if kind in (tuple, list, dict) and depth and len(value) <= _CONTAINER_ITEMS_MAX:
                self._numbers[key] = self.open(value, depth)
            elif _Probe(_LARGE_BYTES).is_exceeded_by(value):
                self._numbers[key] = ~len(self.large)
                self.large.append(value)
        return self._numbers.get(key)


class _Meter:
    """A file that counts bytes, and raises OverflowError when it has no room for them."""

    def __init__(self, room: float) -> None:
        self.room = room

    def write(self, data: Any) -> None:
        self.room -= data.nbytes if hasattr(data, "nbytes") else memoryview(data).nbytes
        if self.room < 0:
            raise OverflowError


class _Probe(cloudpickle.Pickler):
    """Visits what is in a value, up to a number of bytes."""

    def __init__(self, room: float = float("inf")) -> None:
        self._meter = _Meter(room)
        super().__init__(cast("IO[bytes]", self._meter), pickle.HIGHEST_PROTOCOL)

    def reducer_override(self, item: Any) -> Any:
        if type(item).__name__ != "memmap":
            return super().reducer_override(item)
        self._meter.write(item)  # pickling it would read the whole file
        return tuple, ()

    def visit(self, value: object) -> dict[int, object]:
        """Return the objects that were reached, by `id`."""
        self.is_exceeded_by(value)
        return dict(self.memo.copy())

    def is_exceeded_by(self, value: object) -> bool:
        """Return whether the pickle of a value is larger than the room."""
        with contextlib.suppress(Exception):  # the submission explains what cannot be pickled
            self.dump(value)
        return self._meter.room < 0
