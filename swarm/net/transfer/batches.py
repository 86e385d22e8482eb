"""Several objects of medium size in one request: its headers, and its files on the node.

``GET /batch`` names objects in ``X-Swarm-Objects``. The answer's ``X-Swarm-Sizes`` has the size of each, "-"
for one that does not come, and its body their bytes one after the other. ``PUT /batch`` lists
``name:size:encoding`` in ``X-Swarm-Objects``, has such a body, and is answered with the digests. All lists
are separated by commas. Whoever is refused moves the objects one by one.

On the node's own host, ``GET /store`` gives the store's path. A client that has copied objects of any size
there lists them as ``name:size:encoding:digest`` in ``PUT /store/<its process id>``, without a body.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import trio

from swarm.core.ids import DIGEST_SIZE, ObjectName, object_path, parse_object_path
from swarm.net.fsync import sync_folder
from swarm.net.object_files import IncomingObject
from swarm.net.streams.bulk import Sink, Span
from swarm.wire.messages import ENCODINGS

BATCH_PATH: Final = "/batch"
STORE_PATH: Final = "/store"
HEADER_OBJECTS: Final = b"x-swarm-objects"
HEADER_SIZES: Final = b"x-swarm-sizes"
HEADER_DIGEST: Final = b"x-swarm-digest"
"""Of the object that is wanted, or of one that is put with a keyed digest; hexadecimal."""
HEADER_DRAFT: Final = b"x-swarm-draft"
"""In any PUT: its client can send it again, so it is neither synced nor kept across a restart."""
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
    """An object in the body of a PUT; or, with a digest, in a file of the store."""

    name: ObjectName
    size: int
    encoding: int
    digest: bytes = b""


def names_untrusted(header: bytes) -> list[ObjectName]:
    """Return the objects that a GET asks for; ValueError for anything else."""
    return [parse_object_path(word) for word in _words(header)]


def announced_untrusted(header: bytes, is_placed: bool = False) -> list[Announced]:
    """Return the objects that a PUT brings, or that are in the store; ValueError for anything else."""
    found = []
    for word in _words(header):
        name, size, encoding, digest = word.split(":") if is_placed else (*word.split(":"), "")
        if (
            not size.isdecimal()
            or int(encoding) not in ENCODINGS
            or len(digest) != 2 * DIGEST_SIZE * is_placed
        ):
            raise ValueError(f"{word!r} is not name:size:encoding{':digest' * is_placed}")
        found.append(Announced(parse_object_path(name), int(size), int(encoding), bytes.fromhex(digest)))
    if sum([item.size for item in found]) > BATCH_BYTES_MAX and not is_placed:
        raise ValueError(f"a batch has at most {BATCH_BYTES_MAX} bytes")
    return found


def sizes_untrusted(header: bytes, count: int) -> list[int]:
    """Return the sizes in the answer to a GET of `count` objects; ValueError for anything else."""
    sizes = [0 if word == "-" else int(word) for word in _words(header)]
    if len(sizes) != count or min(sizes) < 0 or sum(sizes) > BATCH_BYTES_MAX:
        raise ValueError("the sizes are not those of the batch")
    return sizes


def _words(header: bytes) -> list[str]:
    words = header.decode("ascii").split(",")
    if len(words) > BATCH_COUNT_MAX:
        raise ValueError(f"a batch has at most {BATCH_COUNT_MAX} objects")
    return words


def locate_batch(store: Path, names: Sequence[ObjectName]) -> tuple[bytes, list[Span]]:
    """Return the header of sizes and the body for those objects that are here, until the batch is full."""
    spans: list[Span] = []
    sizes = [b"-"] * len(names)
    room = BATCH_BYTES_MAX
    for number, name in enumerate(names):
        path = f"{store}/{object_path(name)}"
        with contextlib.suppress(OSError):
            if stat.S_ISREG((about := os.lstat(path)).st_mode):
                room -= about.st_size
                if room < 0:
                    break
                spans.append(Span(path, 0, about.st_size))
                sizes[number] = b"%d" % about.st_size
    return b",".join(sizes), spans


async def keep_together(store: Path, files: Sequence[IncomingObject], is_draft: bool = False) -> None:
    """Give files their names, on the disk unless they are drafts; threads let it commit them together.

    Raises:
        ObjectConflict: another object has one of the names.
        OSError: the store cannot be written.
    """
    waiting = deque(files)
    errors: list[OSError] = []

    def sync() -> None:
        try:
            while not errors:
                waiting.popleft().sync()
        except IndexError:
            return
        except OSError as error:
            errors.append(error)

    def place() -> None:
        for file in files:
            file.place()
        if not is_draft:
            sync_folder(store)

    async with trio.open_nursery() as nursery:
        for _ in [] if is_draft else files[:SYNC_THREADS]:
            nursery.start_soon(trio.to_thread.run_sync, sync)
    if errors:
        raise errors[0]
    await trio.to_thread.run_sync(place)


def cutter(sizes: Sequence[int], write: Callable[[int, memoryview], object]) -> Sink:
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
