"""Values with large buffers (arrays above all) as bytes that can be mapped instead of copied.

Pickle protocol 5 hands out buffers beside the pickle (PEP 574). Here they stand behind it, each at a multiple
of `ALIGNMENT`, so that a task on the node that has the file gets arrays that lie in it: nothing is copied,
tasks share the memory of one, and a page that a task writes to becomes its own (copy-on-write).

Layout, integers little-endian: u64 count of buffers, u64 size of the pickle, u64 size of each buffer; the
pickle; then each buffer after zeros up to the next multiple of `ALIGNMENT`. The head of
`swarm.formats.keyed_digests` may come first.
"""

from __future__ import annotations

import pickle
import struct
from typing import IO, Any, Final, TypeAlias

from swarm.core.ids import KEYED_HEAD_SIZE, KEYED_HEAD_START
from swarm.serialization.private_maps import map_privately

ALIGNMENT: Final = 64
BUFFER_SIZE_MIN: Final = 65536
"""Smaller buffers stay inside the pickle."""
_NUMBER: Final = struct.Struct("<Q")

Piece: TypeAlias = bytes | memoryview


class Buffers:
    """Takes the large buffers of a value while it is pickled.

    Attributes:
        views: them, in order.
        has_read_only: one was read-only, large or small; pickle would have it be so wherever it is loaded.
    """

    def __init__(self) -> None:
        self.views: list[memoryview] = []
        self.has_read_only = False
        self._meant: dict[pickle.PickleBuffer, memoryview] = {}

    def reduce_read_only(self, array: Any) -> Any:
        """Return how to make a read-only array of NumPy again, without that mark.

        Whoever loads it has a copy of its own, and may change it.
        """
        make, arguments, *rest = array.__reduce_ex__(5)
        if not isinstance(arguments[0], pickle.PickleBuffer):  # it has gaps, and is copied
            return make, arguments, *rest
        view = arguments[0].raw()
        is_large = view.nbytes >= BUFFER_SIZE_MIN
        writable = pickle.PickleBuffer(bytearray() if is_large else bytearray(view))
        if is_large:
            self._meant[writable] = view
        return make, (writable, *arguments[1:]), *rest

    def take(self, buffer: pickle.PickleBuffer) -> bool:
        """Keep a buffer, or return True to have it pickled like everything else."""
        try:
            view = self._meant.pop(buffer) if buffer in self._meant else buffer.raw()
        except BufferError:  # it has gaps
            return True
        self.has_read_only = self.has_read_only or view.readonly
        if view.nbytes < BUFFER_SIZE_MIN:
            return True
        self.views.append(view)
        return False

    def pieces(self, pickled: bytes) -> list[Piece]:
        """Return what belongs into the object, in order; the buffers are not copied."""
        sizes = [len(self.views), len(pickled), *[view.nbytes for view in self.views]]
        head = b"".join([_NUMBER.pack(size) for size in sizes])
        found: list[Piece] = [head, pickled]
        at = len(head) + len(pickled)
        for view in self.views:
            gap = -at % ALIGNMENT
            found += [bytes(gap), view]
            at += gap + view.nbytes
        return found


class Nowhere:
    """A file for a pickler that is only to visit objects."""

    def write(self, data: Any) -> None:
        """Drop the bytes."""


def load_views(data: memoryview) -> tuple[memoryview, list[memoryview]]:
    """Return the pickle and the buffers that lie in `data`.

    Raises:
        ValueError: it is cut, or something else.
    """
    if bytes(data[: len(KEYED_HEAD_START)]) == KEYED_HEAD_START:
        data = data[KEYED_HEAD_SIZE:]
    size = len(data)
    count = _NUMBER.unpack_from(data, 0)[0] if size >= _NUMBER.size else size
    at = (2 + count) * _NUMBER.size
    if at > size:
        raise ValueError("an object with buffers is cut in its head")
    sizes = [_NUMBER.unpack_from(data, (1 + index) * _NUMBER.size)[0] for index in range(1 + count)]
    pickled = data[at : at + sizes[0]]
    at += sizes[0]
    views: list[memoryview] = []
    for length in sizes[1:]:
        at += -at % ALIGNMENT
        views.append(data[at : at + length])
        at += length
    if at != size:
        raise ValueError(f"an object with buffers has {size} bytes in place of {at}")
    return pickled, views


def load_copied(data: bytes) -> Any:
    """Return the value; its buffers are copies, and may be written to."""
    pickled, views = load_views(memoryview(data))
    return pickle.loads(pickled, buffers=[bytearray(view) for view in views])


def load_mapped(file: IO[bytes]) -> Any:
    """Return the value of a file; its buffers lie in the file, and writing to them changes only this copy."""
    pickled, views = load_views(map_privately(file.fileno()))
    return pickle.loads(pickled, buffers=views)
