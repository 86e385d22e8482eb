"""Writes the snapshots of one attempt into the node's store; each stores only what the last one lacks.

Files are cut into chunks, which are known by their digests. New chunks are appended to segments, as in a
log-structured file system (Rosenblum and Ousterhout, 1992), and likewise what keeps changing is kept apart
from what is written once. A segment that is mostly obsolete, or one of many small ones, is *retired*: its
chunks count as new again. A segment that one snapshot lacks is never used by a later one.
"""

from __future__ import annotations

import contextlib
import os
import stat
import time
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from hashlib import blake2b
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.core.ids import DIGEST_SIZE, OBJECT_MODE
from swarm.exec.runtime.data.store_room import make_room
from swarm.serialization.folders.snapshots import TAR_BLOCK, Extents, SavedFile, SnapshotReader, pack_index
from swarm.trees.changes import Written, version_of
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_RAW
from swarm.wire.snapshots import pack_head
from swarm.workspace.packs import FIXED_CHUNK_BYTES, trailer_of

CHUNK_BYTES: Final = FIXED_CHUNK_BYTES
"""An append stores at most so much again. Each chunk takes about 300 bytes of memory."""
SEGMENT_BYTES: Final = 8 * 1024 * 1024
INLINE_BYTES: Final = 24 * 1024
"""A smaller segment is part of the head. There are two at most, so a head is about a small output."""
SMALL_BYTES: Final = 1024 * 1024
SMALL_COUNT_MAX: Final = 32
CLOCK_STEP_S: Final = 2.0
"""Of the coarsest file system. A file that is read sooner after a change may change again unnoticed."""
STDOUT: Final = ""
"""The name of standard output among the files."""


@final
class _Segment:
    """A segment, which is in memory while it is small, and in a temporary file until it is published."""

    def __init__(self, path: Path, output: Output | None = None) -> None:
        self.path, self.output, self.size = path, output, output.size if output else 0
        self._unwritten, self._hash = bytearray(), blake2b(digest_size=DIGEST_SIZE)
        self.chunks: list[tuple[bytes, int, int]] = []

    def append(self, data: bytes) -> None:
        self._hash.update(data)
        self._unwritten += data
        self.size += len(data)
        if len(self._unwritten) >= SMALL_BYTES:
            self._write()

    def close(self) -> Output:
        if self.output is None:
            if self.size > INLINE_BYTES:
                self.append(os.urandom(8))  # the leader may be deleting an earlier one with the same content
                self.append(trailer_of(self.chunks))
                self.chunks.clear()
                self._write()
                self.path.chmod(OBJECT_MODE)
            self.output = Output(self._hash.digest(), self.size, ENCODING_RAW, bytes(self._unwritten) or None)
        return self.output

    def _write(self) -> None:
        make_room(self.path.parent, len(self._unwritten))
        with self.path.open("ab") as file:
            file.write(self._unwritten)
        self._unwritten.clear()


class _Chunk(NamedTuple):
    digest: bytes
    segment: _Segment
    offset: int
    size: int


class _Stored(NamedTuple):
    """The content of a file, and the status by which it is known to be unchanged; None if none proves it."""

    chunks: list[_Chunk]
    version: object = None


class Taken(NamedTuple):
    """A snapshot: its head, its new stored segments, and the bytes of those that it no longer needs."""

    head: bytes
    segments: list[Output]
    obsolete_bytes: int


class FileChanged(OSError):
    """A file was rewritten or removed while it was read."""


@final
class SnapshotWriter:
    """See the module's text; for one thread at a time.

    Args:
        store: of the node.
        place_of: returns where the segment with a digest is to be.

    Attributes:
        since: as for `pack_directory`.
    """

    def __init__(self, store: Path, place_of: Callable[[bytes], Path]) -> None:
        self._store, self._place_of = store, place_of
        self.since: float | None = time.time()
        self._files: dict[str, _Stored] = {}
        self._segments: list[_Segment] = []
        self._known: dict[bytes, _Chunk] = {}
        self._new: list[_Segment] = []
        self._open: dict[bool, _Segment] = {}

    def adopt(self, snapshot: SnapshotReader) -> None:
        """Go on from a snapshot of the same job, whose segments are in the store."""
        self._segments = [_Segment(self._place_of(one.digest), one) for one in snapshot.head.segments]
        for name, extents in [
            (STDOUT, snapshot.stdout),
            *[(one.name, one.extents) for one in snapshot.files],
        ]:
            self._files[name] = _Stored(chunks := [])
            for number, start, length in extents:
                for offset in range(start, start + length, CHUNK_BYTES):
                    (data,) = snapshot.read([[number, offset, min(CHUNK_BYTES, start + length - offset)]])
                    chunks.append(_Chunk(digest_of(data), self._segments[number], offset, len(data)))

    def reread_stdout(self) -> None:
        """Take that standard output was cut. Its chunks stay known, under a name that no file has."""
        self._files["/"] = self._files.pop(STDOUT, _Stored([]))

    def take(
        self,
        files: Mapping[str, Written | None] | None,
        stdout: Callable[[int], Iterable[bytes]],
        note: dict[str, object],
        *,
        unsure: Container[str] = (),
        volatile: Container[str] = (),
        skipped: Container[str] | None = None,
    ) -> Taken:
        """Take a snapshot.

        Args:
            files: by name, None for a deleted one. Without them it lists none, but keeps their segments.
            stdout: yields the chunks of standard output from an offset on.
            note: for the reader.
            unsure: the files that may have changed although their status has not.
            volatile: those that are expected to change again.
            skipped: those that are not read now. If it is given, so are those that change while they are
                read; the note names both kinds as ``skipped``.

        Raises:
            OSError: the store has no room, or a file cannot be read or has changed. Nothing is stored then.
        """
        try:
            self._begin(cleans=files is not None)
            stored = {**(self._files if files is None else {}), STDOUT: self._store_stdout(stdout)}
            listed = dict(sorted((files or {}).items(), key=_order))
            for name, one in list(listed.items()):
                if one is None or not stat.S_ISREG(one.status.st_mode):
                    continue
                with contextlib.suppress(*([] if skipped is None else [FileChanged])):
                    if name not in (skipped or ()):
                        stored[name] = self._store_file(name, one, name in unsure, name in volatile)
                if name not in stored:
                    stored[name] = self._files.get(name, _Stored([]))
                    del listed[name]
            left_out = [name for name in files or () if name not in listed]
            return self._finish(listed, stored, {**note, "skipped": left_out})
        except BaseException:
            for segment in self._new:
                segment.path.unlink(missing_ok=True)
            raise
        finally:
            self._known, self._new, self._open = {}, [], {}

    def _begin(self, cleans: bool) -> None:
        chunks = {chunk for one in self._files.values() for chunk in one.chunks}
        used = Counter[_Segment]()
        for chunk in chunks:
            used[chunk.segment] += chunk.size
        usable = {one for one in used if one.size > INLINE_BYTES and one.path.exists()}
        if cleans:
            usable = {one for one in usable if 2 * used[one] >= one.size}
            small = sorted([one for one in usable if one.size < SMALL_BYTES], key=lambda one: one.size)
            usable.difference_update(small[: -SMALL_COUNT_MAX // 4] if len(small) > SMALL_COUNT_MAX else ())
        self._known = {chunk.digest: chunk for chunk in chunks if chunk.segment in usable}

    def _store_stdout(self, read: Callable[[int], Iterable[bytes]]) -> _Stored:
        """It only grows, so the full chunks at its start are not read again."""
        chunks: list[_Chunk] = []
        for chunk in self._files.get(STDOUT, _Stored([])).chunks:
            if chunk.size < CHUNK_BYTES or chunk.digest not in self._known:
                break
            chunks.append(self._known[chunk.digest])
        rest = read(len(chunks) * CHUNK_BYTES)
        return _Stored(chunks + [self._put(data, len(data) < CHUNK_BYTES) for data in rest])

    def _store_file(self, name: str, file: Written, is_unsure: bool, is_volatile: bool) -> _Stored:
        before, status = self._files.get(name, _Stored([])), file.status
        is_sure = not is_unsure and abs(time.time() - status.st_ctime) > CLOCK_STEP_S
        version = (version_of(status), status.st_ctime_ns) if is_sure else None
        if (
            is_sure
            and version == before.version
            and all([one.digest in self._known for one in before.chunks])
        ):
            return _Stored([self._known[one.digest] for one in before.chunks], version)
        earlier = {one.digest for one in before.chunks}
        return _Stored([self._put(data, is_volatile, earlier) for data in _chunks_of(file)], version)

    def _put(self, data: bytes, is_volatile: bool, earlier: set[bytes] | None = None) -> _Chunk:
        """Return where some bytes are; `earlier` has the digests of the last version of their file."""
        digest = digest_of(data)
        if digest not in self._known:
            is_volatile = digest not in earlier if earlier else is_volatile
            segment = self._open.get(is_volatile)
            if segment is None or segment.output is not None:
                # The node deletes files of such names when their process is gone.
                segment = _Segment(self._store / f".segment.{os.urandom(8).hex()}.0.{os.getpid()}")
                self._open[is_volatile] = segment
                self._new.append(segment)
            self._known[digest] = _Chunk(digest, segment, segment.size, len(data))
            segment.chunks.append((digest, segment.size, len(data)))
            segment.append(data)
            if segment.size >= SEGMENT_BYTES:
                segment.close()
        return self._known[digest]

    def _finish(
        self, listed: Mapping[str, Written | None], stored: dict[str, _Stored], note: dict[str, object]
    ) -> Taken:
        numbers: dict[_Segment, int] = {}
        extents = {name: _extents_of(one.chunks, numbers) for name, one in stored.items()}
        rows, tar_bytes = list[SavedFile](), 2 * TAR_BLOCK * bool(listed or note.get("comment"))
        for name, one in listed.items():
            chunks = stored[name].chunks if name in stored else []
            digest = digest_of(b"".join([chunk.digest for chunk in chunks])).hex()
            mode, is_tail, goal = (one.status.st_mode, one.is_tail, one.goal) if one else (0, False, "")
            mtime = self._time_of(one) if one else 0
            rows.append(SavedFile(name, mode, is_tail, goal, mtime, digest, extents.get(name, [])))
            tar_bytes += TAR_BLOCK + (size := sum([chunk.size for chunk in chunks])) + -size % TAR_BLOCK
        index = _extents_of([self._put(pack_index(note, extents[STDOUT], rows), True)], numbers)
        outputs, published = [segment.close() for segment in numbers], list[Output]()
        for segment in self._new:
            if segment not in numbers:  # it has only parts of a file that was skipped
                segment.path.unlink(missing_ok=True)
            elif (output := segment.close()).data is None:
                segment.path = segment.path.replace(self._place_of(output.digest))
                published.append(output)
        obsolete_bytes = sum([one.size for one in self._segments if one not in numbers])
        self._files, self._segments = stored, list(numbers)
        stdout_bytes = sum([chunk.size for chunk in stored[STDOUT].chunks])
        head = pack_head(outputs, index, tar_bytes, stdout_bytes, str(note.get("doubt", "")), "edits" in note)
        return Taken(head, published, obsolete_bytes)

    def _time_of(self, file: Written) -> float:
        mtime = file.status.st_mtime
        is_now = self.since is None or self.since - CLOCK_STEP_S <= mtime <= time.time() + CLOCK_STEP_S
        return 0 if is_now else mtime


def _order(item: tuple[str, Written | None]) -> tuple[bool, int]:
    file = item[1]
    return (True, file.status.st_mtime_ns) if file and stat.S_ISREG(file.status.st_mode) else (False, 0)


def _extents_of(chunks: list[_Chunk], numbers: dict[_Segment, int]) -> Extents:
    """Return where some chunks are, and give their segments numbers."""
    extents: Extents = []
    for _, segment, offset, size in chunks:
        number = numbers.setdefault(segment, len(numbers))
        if extents and (extents[-1][0], sum(extents[-1][1:])) == (number, offset):
            extents[-1][2] += size
        else:
            extents.append([number, offset, size])
    return extents


def _chunks_of(one: Written) -> Iterator[bytes]:
    """Yield a file as it was listed; raises FileChanged if it has changed since, other than by growing."""
    size = left = one.status.st_size
    with (
        contextlib.suppress(FileNotFoundError, NotADirectoryError, IsADirectoryError),
        one.path.open("rb") as file,
    ):
        while data := file.read(min(left, CHUNK_BYTES)):
            left -= len(data)
            yield data
        now = os.fstat(file.fileno())
        has_grown = now.st_ino == one.status.st_ino and now.st_size > size
        if not left and (has_grown or version_of(now) == version_of(one.status)):
            return
    raise FileChanged(f"{one.path.name!r} has changed while it was read")
