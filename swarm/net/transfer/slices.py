"""Slices of indexed objects (`swarm.wire.slices`) on their way from holders to a reader.

``GET /slices/<job>.0.<number>`` lists ``task:digest`` in ``X-Swarm-Objects``. The answer is a batch: its
``X-Swarm-Entries`` has the index entry of that slice of each object, together in Base64, and its body their
bytes. An entry of zeroes stands for an object that the holder lacks, or has with another digest. The reader
checks each slice against the digest in its entry.
"""

from __future__ import annotations

import base64
import contextlib
import errno
import functools
import io
import os
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from hashlib import blake2b
from pathlib import Path
from typing import BinaryIO, Final, final

import trio

from swarm.core.effects import GatherSlices
from swarm.core.errors import ConnectionLost, DecodeError, RemoteProtocolError, TransportError
from swarm.core.ids import DIGEST_ATTRIBUTE, DIGEST_SIZE, GATHERED, ObjectName, object_path, parse_object_path
from swarm.net.object_files import digest_file, open_in_store, placed_path
from swarm.net.streams.bulk import Sink, Span, SpanReader
from swarm.net.transfer.batches import BATCH_COUNT_MAX, HEADER_OBJECTS, cutter
from swarm.net.transfer.block_fetch import Source
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.slices import (
    COUNT_SIZE,
    ENTRY_SIZE,
    SliceEntry,
    entry_untrusted,
    index_size,
    pack_index,
    slices_untrusted,
)

SLICES_PATH: Final = "/slices/"
HEADER_ENTRIES: Final = b"x-swarm-entries"
_PAGE_ENTRIES: Final = 64
_PAGE_AGE_S: Final = 10.0
"""Pages of indexes are cached for so long at most: a damaged one must not outlive its file."""
_MISSING: Final = bytes(ENTRY_SIZE)

Wanted = tuple[ObjectName, bytes]
"""An object and its digest."""
Reserve = Callable[[int], Awaitable[None]]
"""Makes room for so many bytes, or raises OSError."""


def request_untrusted(target: str, header: bytes) -> tuple[int, list[Wanted]]:
    """Return the slice and the objects that a request names; raises ValueError."""
    job, _, number = parse_object_path(target)
    pairs = [word.split(":") for word in header.decode("ascii").split(",")]
    return number, [((job, int(task), 0), bytes.fromhex(digest)) for task, digest in pairs]


def locate(store: Path, number: int, wanted: Sequence[Wanted]) -> tuple[bytes, list[Span]]:
    """Return the header of entries and the body for one slice of each object of a store; blocks."""
    listed, spans = [_MISSING] * len(wanted), []
    era = time.monotonic() // _PAGE_AGE_S
    for position, (name, digest) in enumerate(wanted):
        path = f"{store}/{object_path(name)}"
        with contextlib.suppress(OSError, DecodeError):
            entries, size = _index_page(path, digest, number // _PAGE_ENTRIES, era)
            end = max(len(entries) - number % _PAGE_ENTRIES * ENTRY_SIZE, 0)
            entry = entry_untrusted(entries[end - ENTRY_SIZE : end])
            if entry.offset + entry.size <= size:
                listed[position] = entries[end - ENTRY_SIZE : end]
                spans.append(Span(path, entry.offset, entry.size))
    return base64.b64encode(b"".join(listed)), spans


def entries_untrusted(header: bytes, count: int) -> list[SliceEntry]:
    """Return the entries in the answer about `count` objects; RemoteProtocolError for anything else."""
    with contextlib.suppress(ValueError):
        if len(data := base64.b64decode(header)) == count * ENTRY_SIZE:
            return [entry_untrusted(data[at : at + ENTRY_SIZE]) for at in range(0, len(data), ENTRY_SIZE)]
    raise RemoteProtocolError("the holder gave no slices")


@functools.lru_cache(2048)
def _index_page(path: str, digest: bytes, page: int, _era: float) -> tuple[bytes, int]:
    """Return some entries of an object's index, the last first, and the object's size.

    Raises:
        OSError, DecodeError: the file is gone or damaged, or is the output of another attempt.
    """
    with open_in_store(Path(path)) as file:
        about, found = os.fstat(file.fileno()), digest_of_object(path, file.fileno(), digest)
        file.seek(-COUNT_SIZE, os.SEEK_END)
        last = min(int.from_bytes(file.read(), "little"), (page + 1) * _PAGE_ENTRIES)
        file.seek(-index_size(last), os.SEEK_END)
        entries = file.read(ENTRY_SIZE * max(last - page * _PAGE_ENTRIES, 0))
    if found != digest:
        raise DecodeError(f"{path} is not the object that was asked for")
    return entries, about.st_size


def digest_of_object(path: str, descriptor: int, like: bytes) -> bytes:
    """Return the digest of an open file of the store, as `digest_file` does; blocks, and raises OSError."""
    try:
        return os.getxattr(descriptor, DIGEST_ATTRIBUTE)
    except (OSError, AttributeError):  # it is a copy, or the file system has no attributes
        about = os.fstat(descriptor)
        return _digest_of_file(path, like, (about.st_ino, about.st_size, about.st_mtime_ns))


@functools.lru_cache(4096)
def _digest_of_file(path: str, like: bytes, _version: tuple[int, int, int]) -> bytes:
    return digest_file(Path(path), like)


@final
class SliceReceiver:
    """Appends slices to a file.

    Args:
        file: empty.
        number: which slice of each object.
        reserve: is awaited before bytes are appended.

    Attributes:
        entries: of the slices that came with the right digest, by object.
    """

    def __init__(self, file: BinaryIO, number: int, reserve: Reserve | None = None) -> None:
        self.entries: Final[dict[ObjectName, SliceEntry]] = {}
        self._file = file
        self._number = number
        self._reserve = reserve

    def add(self, name: ObjectName, data: bytes, encoding: int) -> None:
        """Append a slice that is at hand."""
        self.entries[name] = SliceEntry(self._file.tell(), len(data), encoding, b"")
        self._file.write(data)

    @contextlib.contextmanager
    def receiving(self, wanted: Sequence[Wanted], entries: list[SliceEntry]) -> Iterator[Sink]:
        """Give what takes the body of an answer; if that breaks off, the slices before count."""
        hashes = [blake2b(digest_size=DIGEST_SIZE, salt=bytes([entry.encoding])) for entry in entries]
        cut = cutter([entry.size for entry in entries], lambda at, piece: hashes[at].update(piece))
        start = self._file.tell()
        try:
            yield lambda piece: (self._file.write(piece), cut(piece))
        finally:
            for (name, _), entry, found in zip(wanted, entries, hashes, strict=True):
                if found.digest() == entry.digest:
                    self.entries[name] = SliceEntry(start, entry.size, entry.encoding, entry.digest)
                start += entry.size

    async def copy(self, store: Path, wanted: Sequence[Wanted]) -> None:
        """Append the slices of objects in the own store. Failures to read leave gaps."""
        header, spans = await trio.to_thread.run_sync(locate, store, self._number, wanted)
        reader = SpanReader(spans)
        if self._reserve:
            await self._reserve(reader.left)
        with self.receiving(wanted, entries_untrusted(header, len(wanted))) as write:
            while reader.left:
                await trio.to_thread.run_sync(lambda: write(reader.read()))

    async def fetch(self, client: ObjectClient, source: Source, wanted: Sequence[Wanted]) -> None:
        """Append the slices of objects that a holder has. Its failures leave gaps."""
        with contextlib.suppress(TransportError, RemoteProtocolError):
            for start in range(0, len(wanted), BATCH_COUNT_MAX):
                batch = wanted[start : start + BATCH_COUNT_MAX]
                listed = ",".join([f"{name[1]}:{digest.hex()}" for name, digest in batch])
                target = SLICES_PATH + object_path((batch[0][0][0], 0, self._number))
                async with client.request(source, "GET", target, [(HEADER_OBJECTS, listed.encode())]) as http:
                    entries = entries_untrusted(http.headers.get(HEADER_ENTRIES, b""), len(batch))
                    size = sum([entry.size for entry in entries])
                    if self._reserve and size == http.size:
                        await self._reserve(size)
                    with self.receiving(batch, entries) as write:
                        await http.receive_body(write, size)


async def fetch_slice(
    client: ObjectClient, name: ObjectName, digest: bytes, sources: Sequence[Source]
) -> bytes:
    """Return a slice behind a byte with its encoding; ConnectionLost when no source gives it."""
    whole = (name[0], name[1], 0)
    for source in sources:
        file = io.BytesIO()
        receiver = SliceReceiver(file, name[2] - GATHERED)
        await receiver.fetch(client, source, [(whole, digest)])
        if entry := receiver.entries.get(whole):
            return bytes([entry.encoding]) + file.getbuffer()
    raise ConnectionLost(f"no holder gave slice {name[2] - GATHERED} of {object_path(whole)}")


async def gather_slices(
    client: ObjectClient, effect: GatherSlices, store: Path, make_room: Callable[[int], Awaitable[bool]]
) -> list[ObjectName]:
    """Put one slice of each member of a group into one indexed object; return the members that nobody gave.

    Raises:
        OSError: the store cannot be written, or has no room.
    """
    path, number = store / object_path(effect.name), effect.name[2] - GATHERED
    draft = placed_path(path, os.getpid())

    async def reserve(size: int) -> None:
        if not await make_room(size):
            raise OSError(errno.ENOSPC, "it has no room")

    try:
        with open_in_store(draft, "wb") as file:
            receiver = SliceReceiver(file, number, reserve)
            for name, data in effect.inline:
                with contextlib.suppress(DecodeError, IndexError):
                    receiver.add(name, *slices_untrusted(data)[number])
            for node, addresses, held in effect.sources:
                wanted = [one for one in held if one[0] not in receiver.entries]
                if addresses:
                    await receiver.fetch(client, (node, addresses), wanted)
                else:
                    await receiver.copy(store, wanted)
            missing = [name for name in effect.members if name not in receiver.entries]
            if missing:
                return missing
            file.write(pack_index([receiver.entries[name] for name in effect.members]))
        draft.replace(path)
        return []
    finally:
        draft.unlink(missing_ok=True)
