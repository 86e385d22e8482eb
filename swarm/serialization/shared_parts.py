"""Objects that are both in the arguments of a call and part of its function, and have to stay one object.

A function is pickled apart from the arguments, so that many calls send it once. For a call such as
``graph.has(node)`` it is pickled together with a list of all its *parts*, the objects in it that have an
identity, and the arguments name them by position. The list does not depend on the arguments, so the function
is still sent once. As in a process pool, what belongs to a module other than the script is no part.
"""

from __future__ import annotations

import contextlib
import enum
import pickle
from collections.abc import Callable, Iterable, Mapping
from pathlib import PurePath
from types import FunctionType, ModuleType, WrapperDescriptorType
from typing import Any, Final, TypeAlias, final

import cloudpickle

from swarm.serialization.buffers import Nowhere
from swarm.serialization.fingerprint import is_importable
from swarm.serialization.serialize import ALL_PARTS, PROTOCOL, Reference, load_call, pickled_objects

Objects: TypeAlias = dict[int, tuple[int, object]]
"""The memo of a pickler: by `id`, the position of an object and the object, which so keeps its `id`."""

_ALWAYS_ONE: Final = (type, ModuleType, enum.Enum, PurePath, Reference)
"""These cannot be changed, or arrive as one object however often they are pickled."""


@final
class WithParts:
    """A function and its parts. Its name stands in pickles."""

    def __init__(self, func: Callable[..., Any], parts: list[object]) -> None:
        self.func = func
        self.parts = parts

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        """Call the function."""
        return self.func(*args, **kwargs)


def shares_objects(candidates: Mapping[int, object], value: object) -> bool:
    """Return whether an object that has an identity is inside a value, and its `id` among the candidates."""
    search = _Search(Nowhere(), PROTOCOL, buffer_callback=lambda _buffer: False)
    with contextlib.suppress(Exception):  # whoever pickles it in earnest reports the error
        search.dump(value)
    found: Objects = search.memo.copy()
    return any([_has_identity(found[key][1]) for key in found.keys() & candidates.keys()])


def with_parts(function: Callable[..., Any], candidates: Objects) -> tuple[WithParts, dict[int, int]]:
    """Return a function with its parts, and what stands for each of them in a call, by `id`.

    Args:
        function: it can be pickled.
        candidates: its `script_objects`, among which are temporary ones and some that do not travel.
    """
    travelling = sorted(pickled_objects(function).values(), key=lambda entry: entry[0])
    parts = [item for _, item in travelling if id(item) in candidates and _has_identity(item)]
    ids = {id(part): ALL_PARTS - 1 - position for position, part in enumerate(parts)}
    return WithParts(function, parts), {**ids, id(parts): ALL_PARTS}


def part_of(parts: list[object], which: int) -> object:
    """Return what a number of :func:`with_parts` stands for."""
    return parts if which == ALL_PARTS else parts[ALL_PARTS - 1 - which]


def load_with_parts(data: bytes, parts: list[object]) -> object:
    """Return a large argument that names parts, from the bytes of a call. Its name stands in pickles."""
    return load_call(data, lambda which: part_of(parts, which) if isinstance(which, int) else None)[0][0]


def _has_identity(item: object) -> bool:
    kind = type(item)
    if kind is FunctionType:
        return not is_importable(item)
    if kind is object or isinstance(item, _ALWAYS_ONE):
        return False
    hashing: object = kind.__hash__  # a built-in value, such as a text, a date or a dtype, has its own
    return hashing is object.__hash__ or not isinstance(hashing, WrapperDescriptorType)


@final
class _Search(pickle.Pickler):
    """Visits what is a value's own: not classes and globals, which arguments share with the function."""

    dispatch_table = cloudpickle.Pickler.dispatch_table

    def reducer_override(self, item: Any) -> Any:
        if type(item) is FunctionType:
            return tuple, (), [item.__defaults__, item.__kwdefaults__, *_contents(item.__closure__ or ())]
        # Tables share their indexes and dtypes with every column and slice, and never change them.
        is_leaf = isinstance(item, _ALWAYS_ONE) or str(type(item).__module__).startswith("pandas")
        return (tuple, ()) if is_leaf and item is not tuple else NotImplemented


def _contents(cells: Iterable[Any]) -> list[object]:
    found: list[object] = []
    for cell in cells:
        with contextlib.suppress(ValueError):  # nothing was assigned yet
            found.append(cell.cell_contents)
    return found
