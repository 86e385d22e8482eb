"""Several objects of medium size in one request: its headers, and its files on the node.

``GET /batch`` names objects in ``X-Swarm-Objects``. The answer's ``X-Swarm-Sizes`` has the size of each, "-"
for one that does not come, and its body their bytes one after the other. ``PUT /batch`` lists
``name:size:encoding`` in ``X-Swarm-Objects``, has such a body, and is answered with the digests. All lists
are separated by commas. Whoever is refused, as by a node of 0.1.0, moves the objects one by one.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from swarm.core.ids import ObjectName, object_path, parse_object_path
from swarm.net.fsync import sync_folder
from swarm.net.object_files import IncomingObject, open_in_store
from swarm.wire.messages import ENCODINGS

BATCH_PATH: Final = "/batch"
HEADER_OBJECTS: Final = b"x-swarm-objects"
HEADER_SIZES: Final = b"x-swarm-sizes"
BATCH_BYTES_MAX: Final = 4 * 1024 * 1024
"""Both sides have a whole batch in memory."""
BATCH_COUNT_MAX: Final = 200
"""So many names fit into the header."""
MEDIUM_BYTES_MAX: Final = 1024 * 1024
"""A larger object travels alone."""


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


def read_batch(store: Path, names: Sequence[ObjectName]) -> tuple[bytes, bytes]:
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
    return b",".join(sizes), b"".join(pieces)


def write_batch(store: Path, objects: Sequence[Announced], body: bytes, number: int) -> list[bytes]:
    """Bring the objects of a PUT onto the disk and return their digests.

    All are written before the first is synced, so that the file system can commit them together.

    Raises:
        ObjectConflict: another object has one of the names.
        OSError: the store cannot be written.
    """
    store.mkdir(parents=True, exist_ok=True)
    rest, files = memoryview(body), []
    with contextlib.ExitStack() as stack:
        for item in objects:
            files.append(IncomingObject(store / object_path(item.name), number))
            stack.callback(files[-1].abandon)
            files[-1].write(rest[: item.size])
            rest = rest[item.size :]
        for file in files:
            file.place()
    sync_folder(store)
    return [file.digest() for file in files]
