"""Several objects of medium size in one request: its headers, and its files on the node.

``GET /batch`` names objects in ``X-Swarm-Objects``. The answer's ``X-Swarm-Sizes`` has the size of each, "-"
for one that does not come, and its body their bytes one after the other. ``PUT /batch`` lists
``name:size:encoding`` in ``X-Swarm-Objects``, has such a body, and is answered with the digests. All lists
are separated by commas. Whoever is refused, as by a node of 0.1.0, moves the objects one by one.
"""

from __future__ import annotations

import contextlib
import os
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, TypeVar, final

import trio

from swarm.core.ids import ObjectName, object_path, parse_object_path
from swarm.net.fsync import sync_folder
from swarm.net.object_files import IncomingObject, open_in_store
from swarm.wire.messages import ENCODINGS

T = TypeVar("T")

BATCH_PATH: Final = "/batch"
HEADER_OBJECTS: Final = b"x-swarm-objects"
HEADER_SIZES: Final = b"x-swarm-sizes"
BATCH_BYTES_MAX: Final = 4 * 1024 * 1024
"""The sender has a whole batch in memory."""
BATCH_COUNT_MAX: Final = 200
"""So many names fit into the header."""
MEDIUM_BYTES_MAX: Final = 1024 * 1024
"""A larger object travels alone."""
SYNC_THREADS: Final = 8


class Outgoing(NamedTuple):
    """An object to be put; its digest is b"" when nobody has computed it yet."""

    name: ObjectName
    data: bytes
    encoding: int
    digest: bytes


class Announced(NamedTuple):
    """An object in the body of a PUT."""

    name: ObjectName
    size: int
    encoding: int

    def to_header(self) -> bytes:
        """Return its entry in the list."""
        return f"{object_path(self.name)}:{self.size}:{self.encoding}".encode()


def names_untrusted(header: bytes) -> list[ObjectName]:
    """Return the objects that a GET asks for; ValueError for anything else."""
    return [parse_object_path(word) for word in _words(header)]


def announced_untrusted(header: bytes) -> list[Announced]:
    """Return the objects that a PUT brings; ValueError for anything else."""
    found = []
    for word in _words(header):
        name, size, encoding = word.split(":")
        if not size.isdecimal() or int(encoding) not in ENCODINGS:
            raise ValueError(f"{word!r} is not name:size:encoding")
        found.append(Announced(parse_object_path(name), int(size), int(encoding)))
    if sum([item.size for item in found]) > BATCH_BYTES_MAX:
        raise ValueError(f"a batch has at most {BATCH_BYTES_MAX} bytes")
    return found


def sizes_untrusted(header: bytes, count: int) -> list[int | None]:
    """Return the sizes in the answer to a GET of `count` objects; ValueError for anything else."""
    sizes = [None if word == "-" else int(word) for word in _words(header)]
    given = [size for size in sizes if size is not None]
    if len(sizes) != count or min(given, default=0) < 0 or sum(given) > BATCH_BYTES_MAX:
        raise ValueError("the sizes are not those of the batch")
    return sizes


def _words(header: bytes) -> list[str]:
    words = header.decode("ascii").split(",")
    if len(words) > BATCH_COUNT_MAX:
        raise ValueError(f"a batch has at most {BATCH_COUNT_MAX} objects")
    return words


def read_batch(store: Path, names: Sequence[ObjectName]) -> tuple[bytes, list[bytes]]:
    """Return the header of sizes and the body for those objects that are here, until the batch is full."""
    pieces: list[bytes] = []
    sizes = [b"-"] * len(names)
    room = BATCH_BYTES_MAX
    for number, name in enumerate(names):
        with contextlib.suppress(OSError), open_in_store(store / object_path(name)) as file:
            size = os.fstat(file.fileno()).st_size
            if size > room:
                break
            pieces.append(file.read(size))
            sizes[number] = b"%d" % len(pieces[-1])
            room -= size
    return b",".join(sizes), pieces


async def sync_together(sync: Callable[[T], None], items: Sequence[T]) -> None:
    """Call `sync` for each item in several threads, so that file system and disk commit them together.

    Raises:
        OSError: the first that a call has raised.
    """
    waiting = deque(items)
    errors: list[OSError] = []

    def work() -> None:
        try:
            while not errors:
                sync(waiting.popleft())
        except IndexError:
            return
        except OSError as error:
            errors.append(error)

    async with trio.open_nursery() as nursery:
        for _ in items[:SYNC_THREADS]:
            nursery.start_soon(trio.to_thread.run_sync, work)
    if errors:
        raise errors[0]


def cutter(sizes: Sequence[int], write: Callable[[int, memoryview], object]) -> Callable[[memoryview], None]:
    """Return a function that takes a body piece by piece, and calls `write(number of the object, bytes)`."""
    lacking = deque([[number, size] for number, size in enumerate(sizes) if size])

    def cut(piece: memoryview) -> None:
        while piece:
            number, size = lacking[0]
            write(number, piece[:size])
            lacking[0][1] -= len(piece)
            if size <= len(piece):
                lacking.popleft()
            piece = piece[size:]

    return cut


@final
class IncomingBatch:
    """The files of a PUT; as `IncomingObject`, whose arguments it takes for each."""

    def __init__(self, store: Path, objects: Sequence[Announced], number: int) -> None:
        self._store = store
        self._objects = objects
        self._number = number
        self._files: dict[int, IncomingObject] = {}

    def write(self, position: int, data: memoryview) -> None:
        """Append to one of the objects."""
        self._file(position).write(data)

    async def finish(self) -> list[bytes]:
        """Bring the objects onto the disk and return their digests.

        Raises:
            ObjectConflict: another object has one of the names.
            OSError: the store cannot be written.
        """
        files = [self._file(position) for position in range(len(self._objects))]
        await sync_together(IncomingObject.sync, files)
        await trio.to_thread.run_sync(self._place)
        return [file.digest() for file in files]

    def _place(self) -> None:
        for file in self._files.values():
            file.place()
        sync_folder(self._store)

    def abandon(self) -> None:
        """Remove what is not in place."""
        for file in self._files.values():
            file.abandon()

    def _file(self, position: int) -> IncomingObject:
        if position not in self._files:
            path = self._store / object_path(self._objects[position].name)
            self._files[position] = IncomingObject(path, self._number)
        return self._files[position]
