"""Moving a pack of files (`swarm.workspace.packs`) to a node that has cached a similar one, its *base*.

Detached work has all its content in one input, so that it is replicated and repaired like any other. As in
rsync, only what the base lacks travels, and the result is checked against the digest of the whole.
The zip archives of modules and snapshots, which all releases read, count as packs here.

``GET /packs/<object>`` gives the index of a pack, and ``GET /packs/<size>`` that of the best base for one of
that size, with its name in `HEADER_BASE`. Both are empty if there is none. A ``PUT`` of an object with
`HEADER_DELTA` has only the new bytes as its body. All functions block, and raise OSError.
"""

from __future__ import annotations

import contextlib
import functools
import io
import json
import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from swarm.core.ids import object_path, parse_object_path
from swarm.exec.ipc.cached_files import marks_in
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.net.object_files import PLAIN_FILES_ONLY, open_in_store
from swarm.trees.descriptors import reading
from swarm.workspace.packs import index_of, records_in

HEADER_BASE: Final = b"x-swarm-base"
HEADER_DELTA: Final = b"x-swarm-delta"
NEW_BYTES_MAX: Final = 16 * 1024 * 1024
"""They are held in memory. With more, the whole pack travels."""
DISK_BYTES_S: Final = 1_000_000
"""The slowest card that is waited for."""
_COPIES_MAX: Final = 200
_PIECE_BYTES: Final = 1 << 20


class Delta(NamedTuple):
    """How to make a pack.

    Attributes:
        digest, size: of the pack, the former hexadecimal.
        base: the name of a file in the store.
        copies: the offset in the pack, the offset in the base and the size of each common part, in order.
    """

    digest: str
    size: int
    base: str
    copies: list[list[int]]

    def gaps(self) -> list[tuple[int, int]]:
        """Return the offset and size of the new bytes before each copy, and of those behind the last."""
        starts = [0, *[at + size for at, _, size in self.copies]]
        ends = [*[at for at, _, _ in self.copies], self.size]
        return [(start, end - start) for start, end in zip(starts, ends, strict=True)]

    def new_bytes(self) -> int:
        """Return how many bytes have to travel."""
        return sum([size for _, size in self.gaps()])

    def apply(
        self, store: Path, new: bytes | bytearray, write: Callable[[bytes], object], bases: Sequence[str] = ()
    ) -> None:
        """Write the pack, given those bytes; with `bases`, each copy has its own."""
        rest, gaps = io.BytesIO(new), self.gaps()
        for number, (_, start, size) in enumerate(self.copies):
            write(rest.read(gaps[number][1]))
            with open_in_store(store / (bases[number] if bases else self.base)) as base:
                for at in range(start, start + size, _PIECE_BYTES):
                    write(os.pread(base.fileno(), min(_PIECE_BYTES, start + size - at), at))
        write(rest.read(gaps[-1][1]))


def delta_between(base: str, base_index: bytes, index: bytes, digest: bytes, size: int) -> Delta | None:
    """Return the delta from a base to a pack, given their indexes; None if it is of no use."""
    places = {head: at for head, at, _ in records_in(base_index)}
    copies: list[list[int]] = []
    end = end_in_base = 0  # of the last copy
    for head, at, length in records_in(index):
        if head in places and end <= at <= size - length:
            if copies and at == end and places[head] == end_in_base:
                copies[-1][2] += length
            else:
                copies.append([at, places[head], length])
            end = at + length
            end_in_base = places[head] + length
    delta = Delta(digest.hex(), size, base, sorted(sorted(copies, key=lambda one: -one[2])[:_COPIES_MAX]))
    return delta if copies and delta.new_bytes() <= NEW_BYTES_MAX else None


def delta_untrusted(header: bytes) -> Delta:
    """Return the delta in the JSON of `HEADER_DELTA`; raises ValueError."""
    with contextlib.suppress(ValueError, TypeError, AttributeError, RecursionError):
        digest, size, base, copies = json.loads(header)
        delta = Delta(str(digest), size, object_path(parse_object_path(base)), [[*one] for one in copies])
        numbers = [size, *[number for row in (*copies, *delta.gaps()) for number in row]]
        if all([type(one) is int and 0 <= one < 2**48 for one in numbers]):
            if delta.new_bytes() <= NEW_BYTES_MAX:
                return delta
    raise ValueError("the delta is malformed")


def index_at(source: Path | str | bytes) -> bytes:
    """Return the index of a pack, given its path or content; b"" if it is none."""
    with (
        contextlib.suppress(OSError),
        io.BytesIO(source) if isinstance(source, bytes) else reading(source, PLAIN_FILES_ONLY) as file,
    ):
        return index_of(file)
    return b""


def base_for(store: Path, size: int) -> str:
    """Return the name of the cached pack that is closest to a size, "" if none is close."""
    with contextlib.suppress(OSError):
        cached = _cached_sizes(store, (store.parent / ENVIRONMENTS).stat().st_mtime_ns)
        near = [(abs(own - size), name) for name, own in cached.items() if own / 2 < size < own * 2]
        return min(near)[1] if near else ""
    return ""


@functools.lru_cache(1)
def _cached_sizes(store: Path, _version: int) -> dict[str, int]:
    found: dict[str, int] = {}
    for digest in {mark.name.split(".")[1] for mark in marks_in(store)}:
        with contextlib.suppress(OSError, ValueError):  # most marks are those of folders
            name = wheel_file(bytes.fromhex(digest))
            found[name] = (store / name).stat().st_size
    return found
