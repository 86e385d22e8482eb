"""Indexed objects: several outputs of a task in one object, of which a reader fetches single *slices*.

An indexed object has the bytes of its slices, then an entry for each (the last slice first), then their
number as a u32. An entry is u64 offset, u64 size, u8 encoding and the slice's digest; all is little-endian.
So an object is written in one pass, and an entry is found from the end without reading the others.

A call asks for an indexed output with a trailer behind its pickled arguments: u32 number of slices, and u8 1
if the object stays in the store whatever its size, else 0. A pickle ends with neither byte.
"""

from __future__ import annotations

import struct
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE

_ENTRY: Final = struct.Struct(f"<QQB{DIGEST_SIZE}s")
ENTRY_SIZE: Final = _ENTRY.size
COUNT_SIZE: Final = 4


@final
class SliceEntry:
    """Where a slice is in its object; `digest` is BLAKE2b of its bytes, salted with its encoding."""

    __slots__ = ("digest", "encoding", "offset", "size")

    def __init__(self, offset: int, size: int, encoding: int, digest: bytes) -> None:
        self.offset: Final = offset
        self.size: Final = size
        self.encoding: Final = encoding
        self.digest: Final = digest

    def to_wire(self) -> bytes:
        """Return its `ENTRY_SIZE` bytes."""
        return _ENTRY.pack(self.offset, self.size, self.encoding, self.digest)


def entry_untrusted(data: bytes) -> SliceEntry:
    """Return the entry in `ENTRY_SIZE` bytes; raises DecodeError."""
    if len(data) != ENTRY_SIZE:
        raise DecodeError(f"an entry of an index has {ENTRY_SIZE} bytes, not {len(data)}")
    offset, size, encoding, digest = _ENTRY.unpack(data)
    return SliceEntry(offset, size, encoding, digest)


def member_of(pack: int, entry: SliceEntry) -> bytes:
    """Return the bytes that stand for an input in a pack: a u32 that tells the pack from others, an entry.

    A pack has no index, and the digest is not salted.
    """
    return pack.to_bytes(COUNT_SIZE, "little") + entry.to_wire()


def member_untrusted(data: bytes) -> tuple[int, SliceEntry]:
    """Return what :func:`member_of` was given; raises DecodeError."""
    return int.from_bytes(data[:COUNT_SIZE], "little"), entry_untrusted(data[COUNT_SIZE:])


def pack_index(entries: list[SliceEntry]) -> bytes:
    """Return what follows the slices of an object."""
    packed = [entry.to_wire() for entry in reversed(entries)]
    return b"".join(packed) + len(entries).to_bytes(COUNT_SIZE, "little")


def index_size(count: int) -> int:
    """Return the bytes of an index of so many slices: so far from the end lies the entry of the last."""
    return COUNT_SIZE + ENTRY_SIZE * count


def index_untrusted(tail: bytes, size: int) -> list[SliceEntry]:
    """Return the entries of an object of `size` bytes, whose index `tail` ends with; raises DecodeError."""
    length = index_size(int.from_bytes(tail[-COUNT_SIZE:], "little"))
    if length > len(tail):
        raise DecodeError("an indexed object is shorter than its index")
    ends = range(len(tail) - COUNT_SIZE, len(tail) - length, -ENTRY_SIZE)
    entries = [entry_untrusted(tail[end - ENTRY_SIZE : end]) for end in ends]
    if any([entry.offset + entry.size > size - length for entry in entries]):
        raise DecodeError("a slice lies outside its object")
    return entries


def slices_untrusted(data: bytes) -> list[tuple[bytes, int]]:
    """Return (bytes, encoding) of each slice of an object in memory; raises DecodeError."""
    return [
        (data[one.offset : one.offset + one.size], one.encoding) for one in index_untrusted(data, len(data))
    ]


def slices_trailer(count: int, is_stored: bool) -> bytes:
    """Return what follows the arguments of a call whose outputs are slices."""
    return count.to_bytes(COUNT_SIZE, "little") + (b"\1" if is_stored else b"\0")


def slices_asked(payload: bytes) -> int:
    """Return the number of slices that a call asks for, 0 for ordinary outputs."""
    return int.from_bytes(payload[-1 - COUNT_SIZE : -1], "little") if payload and payload[-1] <= 1 else 0
