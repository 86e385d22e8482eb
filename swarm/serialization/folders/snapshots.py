"""Reads a snapshot of what a script or command has written and printed (`swarm.wire.snapshots`).

Its index is ``[note, extents of standard output, files]``, as compressed JSON: names need not be UTF-8.
Folders, links and deletions come first, by name. Regular files follow in the order of their times.
"""

from __future__ import annotations

import functools
import io
import json
import os
import stat
import zlib
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias, final

from swarm.core.errors import DecodeError
from swarm.wire.facts import Output
from swarm.wire.snapshots import Head

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

TAR_BLOCK: Final = 512
_PIECE_BYTES: Final = 1 << 20
_CACHE_BYTES: Final = 16 << 20
"""Files lie in their segments nearly in order, so a few segments are enough to fetch each of them once."""

Extents: TypeAlias = list[list[int]]
"""Each is the number of a segment, an offset and a length."""


class SavedFile(NamedTuple):
    """A file, folder or link in a snapshot.

    Attributes:
        mode: its ``st_mode``, 0 if the task has deleted it.
        is_tail, goal: as for `swarm.trees.changes.Written`.
        mtime: a time that the task has set or kept; 0 for that of the node's clock, which may be wrong.
        digest: differs if the content does.
    """

    name: str
    mode: int
    is_tail: bool
    goal: str
    mtime: float
    digest: str
    extents: Extents


def pack_index(note: dict[str, object], stdout: Extents, files: list[SavedFile]) -> bytes:
    """Return the index of a snapshot."""
    return zlib.compress(json.dumps([note, stdout, files], separators=(",", ":")).encode(), 1)


@final
class SnapshotReader:
    """Opens a snapshot; raises DecodeError if it is damaged, and whatever `fetch` raises.

    Args:
        head: of the snapshot.
        fetch: returns the bytes of a stored segment, which it has checked.
        cache_bytes: of the segments that stay in memory besides the last.

    Attributes:
        note: the ``attempt`` and ``run`` that took it, its ``open`` files, and the ``comment`` of a result.
        stdout, files: its content.
    """

    def __init__(self, head: Head, fetch: Callable[[Output], bytes], cache_bytes: int = _CACHE_BYTES) -> None:
        self.head: Final = head
        self._fetch, self._cache_bytes = fetch, cache_bytes
        self._cache: dict[int, bytes] = {}
        index: Any = head.index
        try:
            note, stdout, rows = json.loads(zlib.decompress(b"".join(self.read(index))))
            self.note: Final[dict[str, Any]] = dict(note)
            self.stdout: Final[Extents] = stdout
            self.files: Final = [SavedFile(*row) for row in rows]
        except (zlib.error, ValueError, TypeError) as error:
            raise DecodeError(f"the index of a task's files is damaged: {error}") from None

    def read(self, extents: Extents, start: int = 0) -> Iterator[bytes]:
        """Yield the bytes of some extents from an offset on, up to 1 MiB at a time."""
        for number, offset, length in extents:
            end, segments = offset + length, self.head.segments
            if not (0 <= number < len(segments) and 0 <= offset <= end <= segments[number].size):
                raise DecodeError(f"a task's files have no {length} bytes at {offset} of segment {number}")
            for at in range(offset + start, end, _PIECE_BYTES):
                yield self._segment(number)[at : min(at + _PIECE_BYTES, end)]
            start = max(start - length, 0)

    def content(self, file: SavedFile) -> Iterator[bytes]:
        """Yield the bytes of a file, or the target of a link."""
        return iter([os.fsencode(file.goal)]) if file.goal else self.read(file.extents)

    def as_tar(self) -> Iterator[bytes]:
        """Yield the files of a result as `pack_directory` would have packed them."""
        import tarfile  # half a megabyte that nodes do not need

        if comment := self.note.get("comment"):
            yield tarfile.TarInfo.create_pax_global_header({"comment": comment})
        kinds = {stat.S_IFDIR: tarfile.DIRTYPE, stat.S_IFLNK: tarfile.SYMTYPE}
        for file in self.files or [SavedFile(".", stat.S_IFDIR | 0o755, False, "", 0, "", [])]:
            member = tarfile.TarInfo(file.name)
            member.type = kinds.get(stat.S_IFMT(file.mode), tarfile.REGTYPE)
            member.mode, member.mtime, member.linkname = file.mode & 0o777, file.mtime, file.goal
            member.size = sum([length for _, _, length in file.extents])
            yield member.tobuf(tarfile.PAX_FORMAT)
            yield from self.read(file.extents)
            yield bytes(-member.size % TAR_BLOCK)
        yield bytes(2 * TAR_BLOCK)

    def _segment(self, number: int) -> bytes:
        segment = self.head.segments[number]
        if segment.data is not None:
            return segment.data
        while number not in self._cache and sum(map(len, self._cache.values())) > self._cache_bytes:
            del self._cache[next(iter(self._cache))]
        data = self._cache[number] = self._cache.pop(number, b"") or self._fetch(segment)
        return data


@final
class PiecesFile(io.RawIOBase):
    """Reads from an iterator of bytes."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces, self._rest = filter(None, pieces), memoryview(b"")

    def readable(self) -> bool:
        """Return True."""
        return True

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        """Fill a buffer from the next piece, and return with how many bytes."""
        rest, target = self._rest or memoryview(next(self._pieces, b"")), memoryview(buffer)
        size = min(len(rest), len(target))
        target[:size], self._rest = rest[:size], rest[size:]
        return size


def files_of_zip(data: bytes) -> Iterator[tuple[SavedFile, Iterator[bytes]]]:
    """Yield the files of a checkpoint that release 0.6.0 has stored, each with its content."""
    import zipfile

    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        for name, mode, is_tail, number in json.loads(archive.read("index"))[1]:
            with archive.open(str(number)) as member:
                pieces = iter(functools.partial(member.read, _PIECE_BYTES), b"")
                yield SavedFile(name, mode, is_tail, "", 0, "", []), pieces
