"""Plain values in little memory, for what a client keeps of each of many tasks and seldom reads."""

from __future__ import annotations

import itertools
import pickle
import zlib
from collections.abc import Iterable, Sequence
from typing import Final, Generic, TypeVar, cast, final, overload

T = TypeVar("T")

CHUNK_COUNT: Final = 100


@final
class Shrunk(Generic[T]):
    """A value as a compressed pickle, which never leaves this process."""

    __slots__ = ("_data",)

    def __init__(self, value: T) -> None:
        self._data = zlib.compress(pickle.dumps(value), 1)

    def restored(self) -> T:
        """Return a copy of the value."""
        return cast(T, pickle.loads(zlib.decompress(self._data)))


@final
class ShrunkList(Sequence[T]):
    """A list that does not change, and is read mostly in order: only the last chunk read is at hand."""

    def __init__(self, values: Iterable[T]) -> None:
        self._count, left = 0, iter(values)
        self._chunks: list[Shrunk[list[T]]] = []
        while chunk := list(itertools.islice(left, CHUNK_COUNT)):
            self._count += len(chunk)
            self._chunks.append(Shrunk(chunk))
        self._open: tuple[int, Sequence[T]] = (-1, ())

    def __len__(self) -> int:
        return self._count

    @overload
    def __getitem__(self, at: int) -> T: ...
    @overload
    def __getitem__(self, at: slice) -> list[T]: ...
    def __getitem__(self, at: int | slice) -> T | list[T]:
        if isinstance(at, slice):
            return [self[one] for one in range(self._count)[at]]
        chunk, within = divmod(range(self._count)[at], CHUNK_COUNT)
        if chunk != self._open[0]:
            self._open = (chunk, self._chunks[chunk].restored())
        return self._open[1][within]
