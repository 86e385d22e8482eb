"""Whether calls share mutable objects, and whether those have changed."""

from __future__ import annotations

import functools
import itertools
import math
import pickle
import zlib
from collections.abc import Callable, Sequence
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any, Final, final

CACHED_FUNCTION: Final = type(functools.cache(len))
_ATOMS: Final = frozenset([int, float, complex, bool, str, bytes, range, type(None), type, FunctionType])
"""Immutable, or pickled by name."""
_DEFINITIONS: Final = (type, FunctionType, ModuleType, CACHED_FUNCTION)


def is_immutable(values: Sequence[Any]) -> bool:
    """Return whether nothing that some values consist of can change."""
    while kinds := set(map(type, values)) - _ATOMS:
        if not kinds <= {tuple, frozenset}:
            return False
        values = list(itertools.chain.from_iterable([one for one in values if type(one) in kinds]))
    return True


def is_stateless(function: Any) -> bool:
    """Return whether the copy of a callable in a worker cannot change."""
    if type(function) is functools.partial:
        return is_stateless(function.func) and is_immutable([*function.args, *function.keywords.values()])
    if type(function) is BuiltinFunctionType:
        return isinstance(function.__self__, ModuleType)
    return isinstance(function, _DEFINITIONS)


@final
class _Checksum:
    def __init__(self, bytes_max: float) -> None:
        self.value, self.size_bytes, self._bytes_max = 0, 0, bytes_max

    def write(self, data: bytes | pickle.PickleBuffer) -> None:
        view = pickle.PickleBuffer(data).raw()
        self.size_bytes += len(view)
        if self.size_bytes > self._bytes_max:
            raise OverflowError
        self.value = zlib.crc32(view, self.value)


class _StatePickler(pickle.Pickler):
    held_by: Callable[[Any], object] | None = None

    def reducer_override(self, item: Any) -> Any:
        if not isinstance(item, _DEFINITIONS):
            return NotImplemented
        return id, (id(item),), self.held_by and self.held_by(item)


def digest_of(
    value: object, bytes_max: float = math.inf, held_by: Callable[[Any], object] | None = None
) -> int | None:
    """Return a checksum of a value's state in this process; None if it has no pickle, or a larger one.

    A function, class or module counts by its identity, and by what `held_by` returns for it.
    """
    pickler = _StatePickler(checksum := _Checksum(bytes_max), 5)
    pickler.held_by = held_by
    try:
        pickler.dump(value)
    except Exception:
        return None
    return checksum.value


def added_bytes(first: object, second: object) -> int:
    """Return about how much memory a value takes besides what it shares with an earlier one."""
    sizes: list[int] = []
    pickler = _StatePickler(
        file := _Checksum(math.inf), 5, buffer_callback=lambda one: sizes.append(one.raw().nbytes)
    )
    try:
        pickler.dump(first)
        before = file.size_bytes + sum(sizes)
        pickler.dump(second)
    except Exception:
        return 0
    return file.size_bytes + sum(sizes) - before


def shared_objects(first: object, second: object) -> list[Any]:
    """Return the mutable objects that the pickles of two values both contain; raises what pickling does."""
    memos = []
    for value in (first, second):
        pickler = _StatePickler(_Checksum(math.inf), 5, buffer_callback=lambda _: False)
        pickler.dump(value)
        memos.append(pickler.memo.copy())
    return [one for key, (_, one) in memos[0].items() if key in memos[1] and type(one) not in _ATOMS]
