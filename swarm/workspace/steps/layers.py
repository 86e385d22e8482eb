"""A layer has the changes that some steps have made to the workspace, as in an overlay file system.

Each change carries the position of its step in the graph's topological order. So layers can be combined in
any order, and any number of times. A layer is the contents, then their index in msgpack, then the size of
that index as u64; one without changes is empty.
"""

from __future__ import annotations

import io
import os
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from hashlib import blake2b
from pathlib import Path
from typing import IO, Any, Final, NamedTuple, TypeAlias

import msgpack

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE
from swarm.trees.layout import Layout
from swarm.trees.originals import DELETED, Original, pack_originals

FILE, FOLDER, LINK, REMOVED, TAIL, SAVED_TAIL, NOTE, UNSENT = range(8)
"""`UNSENT` is a file of a script that is too large to go along. Its size, in digits, stands for its digest.

A note has the time of a folder. For a file, it has the offset of its time from the start of its step, and
a digest that its hard links share. A note conflicts with nothing. Its name ends with a slash, so that it does
not replace the change of the folder or file."""
TAILS: Final = (TAIL, SAVED_TAIL)
"""Appended bytes. A reused step's are `SAVED_TAIL` if the submitted file has them already."""
_PIECE_BYTES: Final = 1 << 20

Source: TypeAlias = Path | bytes | Callable[[], IO[bytes]]
"""A file, its bytes, or what opens one that other nodes have."""


class Change(NamedTuple):
    """What one run has done at one name.

    Attributes:
        order: the number of its step, and of its item in a fan-out.
        name: relative to the project.
        mtime_ns: 0 unless the step has set another time than the present.
        size, digest: of its content, which for a link is the target.
        original: the digest, if known, size and time of what the submitted folder has there; () for nothing.
        offset, source: where the content is.
    """

    order: tuple[int, int]
    name: str
    kind: int
    mode: int = 0
    mtime_ns: int = 0
    size: int = 0
    digest: bytes = b""
    original: tuple[Any, ...] = ()
    offset: int = 0
    source: Source = b""

    def as_new_mode(self) -> Change:
        """Return a folder's as the change of its mode. Unordered ones conflict if their digests differ."""
        return self._replace(digest=b"mode %o" % self.mode)

    @property
    def is_new_mode(self) -> bool:
        """Whether it changes the mode of a folder that was there."""
        return self.kind == FOLDER and self == self.as_new_mode()

    def pieces(self) -> Iterator[bytes]:
        """Yield its content; raises OSError."""
        digest = blake2b(digest_size=DIGEST_SIZE) if callable(self.source) else None  # others came checked
        with _opened(self.source) as file:
            file.seek(self.offset)
            for at in range(0, self.size, _PIECE_BYTES):
                yield (piece := file.read(min(_PIECE_BYTES, self.size - at)))
                if digest is not None:
                    digest.update(piece)
        if digest is not None and digest.digest() != self.digest:
            raise OSError(f"{self.name!r} has arrived damaged")

    def read(self) -> bytes:
        """Return its content; raises OSError."""
        return b"".join(self.pieces())


def is_recent(time_ns: int, began: float) -> bool:
    """Return whether the time of a file is from this node's clock, and not a date that a run has set."""
    return began - 2 <= time_ns / 1e9 <= time.time() + 2  # FAT's steps


def _opened(source: Source) -> IO[bytes]:
    if callable(source):
        return source()
    return io.BytesIO(source) if isinstance(source, bytes) else source.open("rb")


def packed_layer(changes: Iterable[Change], start: int = 0, first: Change | None = None) -> Iterator[bytes]:
    """Yield the bytes of a layer behind `start` others, which are the content of any change `first`."""
    rows, offset = [], start
    for one in changes:
        rows.append((*one[:-2], 0 if one is first else offset))
        if one is not first:
            yield from one.pieces()
            offset += one.size
    if rows or start:
        index = msgpack.packb(rows, unicode_errors="surrogatepass")
        yield index + len(index).to_bytes(8, "little")


def bulk_among(changes: list[Change]) -> set[str]:
    """Return the names of a layer's largest files, which leave a quarter of its bytes at most."""
    sizes = Counter[str]()
    for change in changes:
        sizes[change.name] += change.size
    smallest = max(sizes.values(), default=0) // 4
    if 4 * sum([size for size in sizes.values() if size <= smallest]) > sizes.total():
        smallest = 0
    return {name for name, size in sizes.items() if size > smallest}


def layer_untrusted(source: Source) -> list[Change]:
    """Return the changes in a layer, without reading their content; raises DecodeError and OSError."""
    with _opened(source) as file:
        if not (size := file.seek(0, os.SEEK_END)):
            return []
        file.seek(max(size - 8, 0))
        end = file.seek(max(size - 8 - int.from_bytes(file.read(), "little"), 0))
        index = file.read()[:-8]
    try:
        rows: Any = msgpack.unpackb(index, use_list=False, unicode_errors="surrogatepass")
        changes = [Change._make((*row, source)) for row in rows]
        for one in changes:
            types = list(map(type, (*one.order, *one[1:7], *(one.original or (b"", 0, 0)), one.offset)))
            if types != [int, int, str, int, int, int, int, bytes, bytes, int, int, int]:
                raise TypeError("a field has the wrong type")
            if not 0 <= one.offset <= one.offset + one.size <= end:
                raise ValueError("a file lies outside it")
    except (ValueError, TypeError) as error:
        raise DecodeError(f"the files of a step are malformed: {error}") from None
    return changes


def stacked(layers: Iterable[list[Change]], first: int = 0) -> list[Change]:
    """Return the changes of some layers, ordered by the positions of those instead of by their steps.

    So the layer of a function needs no number, and is valid in any job.
    """
    found = []
    for position, changes in enumerate(layers, first):
        ranks = {order: rank for rank, order in enumerate(sorted({change.order for change in changes}))}
        found += [change._replace(order=(position, ranks[change.order])) for change in changes]
    return found


def histories(changes: Iterable[Change]) -> dict[str, list[Change]]:
    """Return the changes of each name, each once and in order. The name that changed last comes last."""
    found: dict[str, list[Change]] = {}
    for one in sorted(changes, key=lambda one: one.order):
        history = found[one.name] = found.pop(one.name, [])
        if not history or history[-1].order != one.order:
            history.append(one)
    return found


def combined(changes: Iterable[Change]) -> dict[str, list[Change]]:
    """Return the :func:`histories` without what was replaced later; all changes but a first are tails."""
    return {
        name: history[max([0, *[at for at, one in enumerate(history) if one.kind not in TAILS]]) :]
        for name, history in histories(changes).items()
    }


def kind_of(parts: list[Change]) -> int:
    """Return what the :func:`combined` changes of a name leave there."""
    return FILE if parts[-1].kind in TAILS else parts[-1].kind


def digest_of_pieces(pieces: Iterable[bytes]) -> bytes:
    """Return the digest of some content."""
    digest = blake2b(digest_size=DIGEST_SIZE)
    for piece in pieces:
        digest.update(piece)
    return digest.digest()


def as_archive(
    files: Mapping[str, list[Change]],
    originals: Mapping[str, Original] | None = None,
    doubts: Mapping[str, str] | None = None,
) -> Iterator[bytes]:
    """Yield :func:`combined` changes as the archive that a map's task returns; see `pack_originals`."""
    import tarfile  # half a megabyte that most executors never need

    rename = Layout().result_name
    if originals is None:
        originals = {
            name: Original(b"", 0, DELETED) for name, one in files.items() if kind_of(one) == REMOVED
        }
    comment = pack_originals({rename(name): one for name, one in originals.items()}, doubts)
    yield tarfile.TarInfo.create_pax_global_header({"comment": comment})
    types = {FILE: tarfile.REGTYPE, FOLDER: tarfile.DIRTYPE, LINK: tarfile.SYMTYPE}
    times = {name[:-1]: one[-1].mtime_ns for name, one in files.items() if one[-1].kind == NOTE}
    dated = {name: [Change((0, 0), name, FOLDER)] for name in times if times[name]}
    # A header must be followed by a member.
    for name, parts in {**dated, ".": [Change((0, 0), ".", FOLDER, 0o755)], **files}.items():
        if (kind := kind_of(parts)) not in types:
            continue
        member = tarfile.TarInfo(rename(name))
        mtime_ns = times.get(name, 0) if kind == FOLDER else parts[-1].mtime_ns
        member.type, member.mode, member.mtime = types[kind], parts[-1].mode, mtime_ns / 1e9 or 0
        member.linkname = os.fsdecode(parts[-1].read()) if kind == LINK else ""
        member.size = sum([one.size for one in parts]) if kind == FILE else 0
        yield member.tobuf(tarfile.PAX_FORMAT)
        for one in parts if member.size else ():
            yield from one.pieces()
        if padding := -member.size % tarfile.BLOCKSIZE:
            yield bytes(padding)
    yield bytes(2 * tarfile.BLOCKSIZE)
