"""Slices of indexed objects (`swarm.wire.slices`) on their way from holders to a reader.

``GET /slices/<job>.0.<number>`` lists ``task:digest`` in ``X-Swarm-Objects``. The chunked answer has, for the
object of each, the entry of that slice and then its bytes. An entry of zeroes stands for an object that the
holder lacks, or has with another digest. The reader checks each slice against the digest in its entry.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import io
import os
import time
from collections import deque
from collections.abc import Awaitable, Callable, Generator, Iterable, Sequence
from hashlib import blake2b
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final, TypeVar, final

import trio

from swarm.core.effects import GatherSlices
from swarm.core.errors import ConnectionLost, DecodeError, RemoteProtocolError, TransportError
from swarm.core.ids import (
    DIGEST_ATTRIBUTE,
    DIGEST_SIZE,
    GATHERED,
    Address,
    NodeId,
    ObjectName,
    object_path,
    parse_object_path,
)
from swarm.net.object_files import digest_file, open_in_store
from swarm.net.transfer.batches import BATCH_COUNT_MAX, HEADER_OBJECTS
from swarm.wire.slices import (
    COUNT_SIZE,
    ENTRY_SIZE,
    SliceEntry,
    entry_untrusted,
    index_size,
    pack_index,
    slices_untrusted,
)

if TYPE_CHECKING:
    from swarm.net.transfer.object_client import ObjectClient

SLICES_PATH: Final = "/slices/"
CHUNK_SIZE: Final = 256 * 1024
_PAGE_ENTRIES: Final = 64
_PAGE_AGE_S: Final = 10.0
"""Pages of indexes are cached for so long at most: a damaged one must not outlive its file."""
_LIMITER: Final[trio.lowlevel.RunVar[trio.CapacityLimiter | None]] = trio.lowlevel.RunVar("slices")
T = TypeVar("T")
_MISSING: Final = bytes(ENTRY_SIZE)

Wanted = tuple[ObjectName, bytes]
"""An object and its digest."""


def request_untrusted(target: str, header: bytes) -> tuple[int, list[Wanted]]:
    """Return the slice and the objects that a request names; raises ValueError."""
    job, _, number = parse_object_path(target)
    pairs = [word.split(":") for word in header.decode("ascii").split(",")]
    return number, [((job, int(task), 0), bytes.fromhex(digest)) for task, digest in pairs]


async def _in_thread(function: Callable[..., T], *arguments: object) -> T:
    """Call a function in a worker thread, one at a time: threads with many small reads fight for the GIL."""
    limiter = _LIMITER.get(None)
    if limiter is None:
        _LIMITER.set(limiter := trio.CapacityLimiter(1))
    return await trio.to_thread.run_sync(function, *arguments, limiter=limiter)


async def read_slices(
    store: Path, wanted: Sequence[Wanted], number: int, take: Callable[[bytes], Awaitable[None]]
) -> None:
    """Hand `take` one slice of each object of a store, in the form of an answer."""
    with contextlib.closing(_chunks(store, wanted, number)) as chunks:
        is_last = False
        while not is_last:
            chunk, is_last = await _in_thread(next, chunks)
            if chunk:
                await take(chunk)


def _chunks(store: Path, wanted: Sequence[Wanted], number: int) -> Generator[tuple[bytes, bool]]:
    """Yield an answer in chunks, each with whether it is the last."""
    pieces: list[bytes] = []
    folder = os.fspath(store)
    gathered, era = 0, time.monotonic() // _PAGE_AGE_S
    for name, digest in wanted:
        path = f"{folder}/{object_path(name)}"
        try:
            entries, size = _index_page(path, digest, number // _PAGE_ENTRIES, era)
            end = max(len(entries) - number % _PAGE_ENTRIES * ENTRY_SIZE, 0)
            entry = entry_untrusted(entries[end - ENTRY_SIZE : end])
            if entry.offset + entry.size > size:
                raise DecodeError(f"the index of {path} is damaged")
            pieces += [entries[end - ENTRY_SIZE : end], _read(path, entry, 0)]
        except (OSError, DecodeError):
            pieces.append(_MISSING)
            continue
        for start in range(0, entry.size, CHUNK_SIZE):
            if start:
                try:
                    pieces.append(_read(path, entry, start))
                except OSError:  # the reader misses this slice alone, by its digest
                    pieces.append(bytes(min(CHUNK_SIZE, entry.size - start)))
            gathered += len(pieces[-1])
            if gathered >= CHUNK_SIZE:
                yield b"".join(pieces), False
                pieces, gathered = [], 0
    yield b"".join(pieces), True


def _read(path: str, entry: SliceEntry, start: int) -> bytes:
    """Return a chunk of a slice, padded if its file is cut; raises OSError."""
    size, file = (
        min(CHUNK_SIZE, entry.size - start),
        os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK),
    )
    try:
        return os.pread(file, size, entry.offset + start).ljust(size, b"\0")
    finally:
        os.close(file)


@functools.lru_cache(2048)
def _index_page(path: str, digest: bytes, page: int, _era: float) -> tuple[bytes, int]:
    """Return some entries of an object's index, the last first, and the object's size.

    Raises:
        OSError, DecodeError: the file is gone or damaged, or is the output of another attempt.
    """
    with open_in_store(Path(path)) as file:
        about = os.fstat(file.fileno())
        try:
            found = os.getxattr(file.fileno(), DIGEST_ATTRIBUTE)
        except (OSError, AttributeError):  # it is a copy, or the file system has no attributes
            found = _digest_of_file(path, (about.st_ino, about.st_size, about.st_mtime_ns))
        file.seek(-COUNT_SIZE, os.SEEK_END)
        last = min(int.from_bytes(file.read(), "little"), (page + 1) * _PAGE_ENTRIES)
        file.seek(-index_size(last), os.SEEK_END)
        entries = file.read(ENTRY_SIZE * max(last - page * _PAGE_ENTRIES, 0))
    if found != digest:
        raise DecodeError(f"{path} is not the object that was asked for")
    return entries, about.st_size


@functools.lru_cache(4096)
def _digest_of_file(path: str, _version: tuple[int, int, int]) -> bytes:
    return digest_file(Path(path))


@final
class SliceReceiver:
    """Appends answers to a file as they are, and finds the slices in them.

    Attributes:
        entries: of the slices that came with the right digest, by object.
    """

    def __init__(self, file: BinaryIO) -> None:
        self.entries: Final[dict[ObjectName, SliceEntry]] = {}
        self._file = file
        self._end = 0
        self.expect([])

    def expect(self, wanted: Iterable[Wanted]) -> None:
        """Begin with the answer about these objects."""
        self._names = deque([name for name, _ in wanted])
        self._head = b""

    def add(self, name: ObjectName, data: bytes, encoding: int) -> None:
        """Append a slice that is at hand."""
        self.entries[name] = SliceEntry(self._end, len(data), encoding, b"")
        self._end += self._file.write(data)

    def feed(self, chunk: bytes) -> None:
        """Take the next bytes of the answer; RemoteProtocolError when there are too many."""
        rest = memoryview(chunk)
        self._end += self._file.write(chunk)
        while rest:
            if not self._names:
                raise RemoteProtocolError("the holder gave more slices than were asked for")
            if lacking := ENTRY_SIZE - len(self._head):
                self._head, rest = self._head + rest[:lacking], rest[lacking:]
                if len(self._head) < ENTRY_SIZE:
                    return
                self._entry, self._start = entry_untrusted(self._head), self._end - len(rest)
                self._hash = blake2b(digest_size=DIGEST_SIZE, salt=bytes([self._entry.encoding]))
            entry = self._entry
            piece = rest[: min(self._start + entry.size - self._end + len(rest), len(rest))]
            rest = rest[len(piece) :]
            self._hash.update(piece)
            if self._end - len(rest) == self._start + entry.size:
                name, self._head = self._names.popleft(), b""
                if self._hash.digest() == entry.digest:
                    self.entries[name] = SliceEntry(self._start, entry.size, entry.encoding, entry.digest)

    async def fetch(
        self,
        client: ObjectClient,
        source: tuple[NodeId, Sequence[Address]],
        wanted: Sequence[Wanted],
        number: int,
        take: Callable[[bytes], Awaitable[None]] | None = None,
    ) -> None:
        """Ask a holder for one slice of each object; `take` has to call :meth:`feed`. Failures leave gaps."""
        take = take or functools.partial(_in_thread, self.feed)
        with contextlib.suppress(TransportError, RemoteProtocolError):
            for start in range(0, len(wanted), BATCH_COUNT_MAX):
                batch = wanted[start : start + BATCH_COUNT_MAX]
                listed = ",".join([f"{name[1]}:{digest.hex()}" for name, digest in batch])
                self.expect(batch)
                await client.get_chunks(
                    *source,
                    SLICES_PATH + object_path((batch[0][0][0], 0, number)),
                    [(HEADER_OBJECTS, listed.encode())],
                    take,
                )


async def fetch_slice(
    client: ObjectClient, name: ObjectName, digest: bytes, sources: Sequence[tuple[NodeId, Sequence[Address]]]
) -> bytes:
    """Return a slice behind a byte with its encoding; ConnectionLost when no source gives it."""
    whole = (name[0], name[1], 0)
    for source in sources:
        file = io.BytesIO()
        receiver = SliceReceiver(file)
        await receiver.fetch(client, source, [(whole, digest)], name[2] - GATHERED)
        if entry := receiver.entries.get(whole):
            return bytes([entry.encoding]) + file.getbuffer()[entry.offset :]
    raise ConnectionLost(f"no holder gave slice {name[2] - GATHERED} of {object_path(whole)}")


async def gather_slices(
    client: ObjectClient, effect: GatherSlices, store: Path, make_room: Callable[[int], Awaitable[bool]]
) -> list[ObjectName]:
    """Put one slice of each member of a group into one indexed object; return the members that nobody gave.

    Raises:
        OSError: the store cannot be written, or has no room.
    """
    path, number = store / object_path(effect.name), effect.name[2] - GATHERED
    draft = path.with_name(f".{path.name}.{os.getpid()}")

    async def take(chunk: bytes) -> None:
        if not await make_room(len(chunk)):
            raise OSError(errno.ENOSPC, "it has no room")
        await _in_thread(receiver.feed, chunk)

    try:
        with open_in_store(draft, "wb") as file:
            receiver = SliceReceiver(file)
            for name, data in effect.inline:
                with contextlib.suppress(DecodeError, IndexError):
                    receiver.add(name, *slices_untrusted(data)[number])
            for node, addresses, held in effect.sources:
                wanted = [one for one in held if one[0] not in receiver.entries]
                if addresses:
                    await receiver.fetch(client, (node, addresses), wanted, number, take)
                else:
                    receiver.expect(wanted)
                    await read_slices(store, wanted, number, take)
            missing = [name for name in effect.members if name not in receiver.entries]
            if missing:
                return missing
            file.write(pack_index([receiver.entries[name] for name in effect.members]))
        draft.replace(path)
        return []
    finally:
        draft.unlink(missing_ok=True)
