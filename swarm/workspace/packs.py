"""Content as chunks that are named by their digests, and packs of such chunks.

Files are cut where their content says, as in LBFS (Muthitacharoen et al., 2001), so an edit changes only the
chunks around it. A file's *recipe* is its digest, followed by those of its chunks if it has several.

A pack is `MAGIC` and then records: a digest, a u32 length, a byte that is 1 for zlib, and the bytes. A length
of 0 ends it. The first record of a job's pack is its manifest.

Other objects may list their chunks in a *trailer*: an index, its u32 length, and `MAGIC`.
"""

from __future__ import annotations

import contextlib
import hashlib
import struct
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Final, final

from swarm.core.ids import DIGEST_SIZE
from swarm.wire.facts import digest_of

MAGIC: Final = b"swarm chunks 1\n"
LOG: Final = "chunks"
"""The name of the pack to which a node adds what it fetches for a job."""
CHUNK_BYTES_MIN: Final = 16 * 1024
CHUNK_BYTES_MAX: Final = 192 * 1024
FIXED_CHUNK_BYTES: Final = 128 * 1024
"""Snapshots and journals cut files at its multiples, so they have the same chunks."""

_HEAD: Final = struct.Struct(f"<{DIGEST_SIZE}sI?")
_ZIP_HEAD: Final = struct.Struct("<4s14xI4xHH")
"""The signature, and the sizes of a member's content, name and extra field."""
_INDEX_ROW: Final = struct.Struct("<8sQQ")
_FOOT: Final = struct.Struct(f"<I{len(MAGIC)}s")
_STEP: Final = 8192
_WINDOW: Final = 15
_FACTOR: Final = 0x9E3779B97F4A7C15F39CC0605CEDC9
_CUTS: Final = (b"\x5a\xa5", b"\xc3\x3c")
_SAMPLE_BYTES: Final = 2048


def recipe_of(file: IO[bytes], take: Callable[[bytes, bytes], object]) -> bytes:
    """Read a file to its end and return its recipe; `take` gets the digest and the bytes of each chunk."""
    whole, digests, data = hashlib.blake2b(digest_size=DIGEST_SIZE), [], b""
    while data := data + file.read(CHUNK_BYTES_MAX - len(data)):
        end = _cut(data)
        chunk, data = data[:end], data[end:]
        whole.update(chunk)
        digests.append(digest_of(chunk))
        take(digests[-1], chunk)
    return whole.digest() + b"".join(digests) * (len(digests) > 1)


def chunks_in(recipe: bytes) -> list[bytes]:
    """Return the digests of the chunks of a file that is not empty."""
    return split_digests(recipe[DIGEST_SIZE:] or recipe)


def split_digests(data: bytes) -> list[bytes]:
    """Return the digests that were joined."""
    return [data[at : at + DIGEST_SIZE] for at in range(0, len(data), DIGEST_SIZE)]


def _cut(data: bytes) -> int:
    """Return the size of the first chunk.

    Each byte of a long number's product with a short one depends on the few bytes before it. So one
    multiplication computes a rolling hash at the speed of C.
    """
    for start in range(CHUNK_BYTES_MIN, len(data), _STEP):
        piece = data[start : start + _STEP + 2 * _WINDOW]
        hashes = (int.from_bytes(piece, "little") * _FACTOR).to_bytes(len(piece) + _WINDOW, "little")
        if found := [at for cut in _CUTS if (at := hashes.find(cut, _WINDOW, len(piece))) >= 0]:
            return start + min(found)
    return len(data)


def record_of(digest: bytes, chunk: bytes, may_compress: bool = True) -> bytes:
    """Return a chunk as a pack has it."""
    sample = chunk[-_SAMPLE_BYTES:]
    is_compressed = may_compress and len(zlib.compress(sample, 1)) < 0.95 * len(sample)
    body = zlib.compress(chunk, 4) if is_compressed else chunk
    return _HEAD.pack(digest, len(body), is_compressed) + body


def pack_start(manifest: bytes) -> bytes:
    """Return what comes before the chunks in the pack of a job."""
    return MAGIC + _HEAD.pack(digest_of(manifest), len(manifest), False) + manifest


def manifest_in(file: IO[bytes]) -> bytes:
    """Read the manifest from the pack of a job, or from a file that has nothing else."""
    start = file.read(size := len(MAGIC) + _HEAD.size)
    if start.startswith(MAGIC) and len(start) == size:
        return file.read(_HEAD.unpack_from(start, len(MAGIC))[1])
    return start + file.read()


def trailer_of(chunks: Iterable[tuple[bytes, int, int]]) -> bytes:
    """Return the trailer of an object, given the digest, offset and size of each chunk."""
    index = b"".join([_INDEX_ROW.pack(*one) for one in chunks if one[2] >= CHUNK_BYTES_MIN])
    return index + _FOOT.pack(len(index), MAGIC)


def without_trailer(data: bytes) -> bytes:
    """Return what precedes the trailer of an object."""
    return data[: -_FOOT.size - _FOOT.unpack(data[-_FOOT.size :])[0]]


def index_of(file: IO[bytes]) -> bytes:
    """Read a digest, offset and size for each record of a pack or member of a zip archive; else b"".

    The digest covers only the header, so whoever relies on it has to check the whole. An object with a
    trailer gives the index in that.
    """
    end = file.seek(max(file.seek(0, 2) - _FOOT.size, 0))
    size, mark = _FOOT.unpack(file.read(_FOOT.size).ljust(_FOOT.size))
    if mark == MAGIC and size <= min(end, CHUNK_BYTES_MAX):
        file.seek(end - size)
        return file.read(size)
    file.seek(0)
    index, is_pack = bytearray(), file.read(len(MAGIC)) == MAGIC
    offset, form = file.seek(len(MAGIC) * is_pack), _HEAD if is_pack else _ZIP_HEAD
    while len(head := file.read(form.size)) == form.size:
        mark, size, *more = form.unpack(head)
        if not (size if is_pack else mark == b"PK\3\4"):
            break
        head += b"" if is_pack else file.read(sum(more))
        index += _INDEX_ROW.pack(digest_of(head), offset, len(head) + size)
        offset = file.seek(size, 1)
    return bytes(index)


def records_in(index: bytes) -> Iterator[tuple[bytes, int, int]]:
    """Yield the rows of an index."""
    return _INDEX_ROW.iter_unpack(index[: len(index) - len(index) % _INDEX_ROW.size])


@final
class Pack:
    """Reads a pack, which may be damaged or still growing.

    Attributes:
        places: where each chunk's record begins, by digest.
        end: of the last whole record.
    """

    def __init__(self, file: IO[bytes]) -> None:
        self.file: Final = file
        self.places: Final[dict[bytes, int]] = {}
        self.end = len(MAGIC)
        self.refresh()

    def refresh(self) -> None:
        """Find the records that were added."""
        self.places.update(self._records(self.file.seek(0, 2)))

    def read(self, digest: bytes) -> bytes | None:
        """Return a chunk, None if it is missing or damaged."""
        if digest not in self.places:
            return None
        with contextlib.suppress(zlib.error, struct.error):
            self.file.seek(self.places[digest])
            _, size, is_compressed = _HEAD.unpack(self.file.read(_HEAD.size))
            body = self.file.read(min(size, 2 * CHUNK_BYTES_MAX))
            chunk = zlib.decompressobj().decompress(body, CHUNK_BYTES_MAX) if is_compressed else body
            if digest_of(chunk) == digest:
                return chunk
        del self.places[digest]
        return None

    def _records(self, file_size: int) -> Iterator[tuple[bytes, int]]:
        while True:
            self.file.seek(self.end)
            digest, size, _ = _HEAD.unpack(self.file.read(_HEAD.size).ljust(_HEAD.size, b"\0"))
            if not size or self.end + _HEAD.size + size > file_size:
                return
            yield digest, self.end
            self.end += _HEAD.size + size
