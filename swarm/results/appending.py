"""Adds a staged part to a file that other programs may append to, and goes on after an interruption."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import IO, Final

from swarm.trees.descriptors import appending, reading

WRITE_BYTES_MAX: Final = 8 * 1024 * 1024
"""Other writers cannot split one write. A larger part is split where a line ends."""
_PROBE_BYTES: Final = 4096


def append(part: str, start: int, target: str) -> None:
    """Append a file from an offset on; raises OSError, after taking back what it can."""
    with open(part, "rb") as source, appending(target) as file:
        source.seek(start)
        began, count = 0, 0
        try:
            for piece in _pieces(source):
                rest = memoryview(piece)
                while rest:  # to learn why a write was short
                    written = file.write(rest)
                    began = began if count else file.tell() - written
                    count += written
                    rest = rest[written:]
        except OSError:
            # Half a part is taken back only if no other writer's bytes lie within it or behind it.
            if count and os.fstat(file.fileno()).st_size == began + count:
                file.truncate(began)
            raise


def appended_bytes(part: str, start: int, target: str, size: int) -> int:
    """Return how much of a part an interrupted :func:`append` has added to a file that had `size` bytes.

    Raises:
        OSError: either cannot be read.
    """
    with open(part, "rb") as source, reading(target) as file:
        source.seek(start)
        file.seek(size)
        # Another program may have appended first.
        file.seek(size + max(file.read(WRITE_BYTES_MAX).find(source.read(_PROBE_BYTES)), 0))
        source.seek(start)
        count = 0
        for piece in _pieces(source):
            present = file.read(len(piece))
            if present == piece:
                count += len(piece)
            elif piece.startswith(present):
                return count + len(present)
            else:  # another program's bytes follow, and its line may begin as ours does
                return count + piece.rfind(b"\n", 0, _common_bytes(piece, present)) + 1
        return count


def _pieces(source: IO[bytes]) -> Iterator[bytes]:
    while piece := source.read(WRITE_BYTES_MAX):
        end = piece.rfind(b"\n") + 1
        if end and len(piece) == WRITE_BYTES_MAX:
            source.seek(end - len(piece), os.SEEK_CUR)
            piece = piece[:end]
        yield piece


def _common_bytes(one: bytes, other: bytes) -> int:
    pairs = zip(one, other, strict=False)
    return next(at for at, (first, second) in enumerate(pairs) if first != second)
