"""Reading blocks from a disk that may be failing, and putting one together from damaged copies."""

from __future__ import annotations

import contextlib
import errno
import itertools
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import trio

from swarm.core.effects import RepairBlock
from swarm.core.errors import ConnectFailed, RemoteProtocolError, TransportError
from swarm.core.ids import ObjectName, object_path, parse_object_path
from swarm.formats.keyed_digests import ObjectHash
from swarm.net.fsync import full_fsync, sync_folder
from swarm.net.object_files import IncomingObject, open_in_store
from swarm.net.transfer.chunks import chunks_in, fetch_chunks, is_intact
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.files import is_block

_READ_BYTES: Final = 256 * 1024
_PAGE_BYTES: Final = 4096
_UNREADABLE: Final = (errno.EIO, errno.EBADMSG)


class Stored(NamedTuple):
    """An object as it is on the disk."""

    digest: bytes
    size: int
    modified_ns: int
    inode: int


def blocks_in(store: Path) -> list[ObjectName]:
    """Return the blocks in a store, as far as it can be read."""
    found: list[ObjectName] = []
    with contextlib.suppress(OSError), os.scandir(store) as entries:
        for entry in entries:
            with contextlib.suppress(ValueError):
                name = parse_object_path(entry.name)
                found += [name] if is_block(name[0]) else []
    return found


def inspect(path: Path, like: bytes = b"") -> Stored:
    """Sync a file and read it back from the disk, past the page cache where possible; raises OSError.

    `like` is as for `ObjectHash`.
    """
    digest = ObjectHash(like)
    with open_in_store(path) as file:
        about = os.fstat(file.fileno())
        full_fsync(file.fileno())
        if hasattr(os, "posix_fadvise"):
            with contextlib.suppress(OSError):
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        for piece in _pieces(file.fileno(), range(about.st_size), _READ_BYTES):
            digest.update(piece)
    return Stored(digest.digest(), about.st_size, about.st_mtime_ns, about.st_ino)


def _pieces(descriptor: int, span: range, step: int) -> Iterator[bytes]:
    """Yield a span of a file, with filler in place of unreadable pages and of a missing end."""
    for start in span[::step]:
        size = min(step, span.stop - start)
        try:
            yield os.pread(descriptor, size, start).ljust(size, b"?")
        except OSError as error:
            if error.errno not in _UNREADABLE:
                raise
            is_page = step == _PAGE_BYTES
            yield from (
                [b"?" * size] if is_page else _pieces(descriptor, range(start, start + size), _PAGE_BYTES)
            )


async def repair(objects: ObjectClient, order: RepairBlock, store: Path) -> bool:
    """Give the own copy of a block every intact chunk that it lacks; return whether it was written.

    Raises:
        OSError: the store cannot be read or written; the own copy is as it was.
    """
    path, cuts = store / object_path(order.name), sorted({0, *order.starts, order.size})
    own = await trio.to_thread.run_sync(_read, path, order.size)
    block = memoryview(own or bytearray(order.size))
    places = [one for start, end in itertools.pairwise(cuts) for one in chunks_in(range(start, end))]
    lacking = [one for one in places if not is_intact(block[one.start : one.stop], one)]
    is_better = not lacking  # it has bytes too many, or could be read this time
    for source in order.sources:
        for place in list(lacking):  # one by one: a bad sector breaks off the answer
            try:
                chunk = (await fetch_chunks(objects, source, order.name, [place]))[place]
            except ConnectFailed:
                break
            except (TransportError, RemoteProtocolError):
                continue
            if is_intact(chunk, place):
                lacking.remove(place)
                block[place.start : place.stop], is_better = chunk, True
            elif own is None and len(chunk) == len(place):  # equal copies tell the leader that all is done
                block[place.start : place.stop], is_better = chunk, True
    if is_better:
        await trio.to_thread.run_sync(_replace, path, block)
    return is_better


def _read(path: Path, size: int) -> bytearray | None:
    with contextlib.suppress(FileNotFoundError), open_in_store(path) as file:
        return bytearray().join(_pieces(file.fileno(), range(size), _READ_BYTES))
    return None


def _replace(path: Path, block: memoryview) -> None:
    file = IncomingObject(path, 0, may_replace=True)
    try:
        file.write(block)
        file.sync()
        file.place()
    finally:
        file.abandon()
    sync_folder(path.parent)
