"""Batches between a client and a node of its own host: the client reads and writes the store's files itself.

``HEAD /batch`` from the same host is answered with ``X-Swarm-Store``, the folder. To put objects, the client
writes and syncs *drafts* there, then sends a ``PUT /batch`` without a body, with its process id in
``X-Swarm-Drafts`` and the digests in ``X-Swarm-Digests``. Drafts are named like the unfinished outputs of
an executor, so the node deletes them if the client dies. Whoever cannot use the files (another user, a
container) uses the network.
"""

from __future__ import annotations

import contextlib
import errno
import os
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import unquote_to_bytes

import trio

from swarm.core.ids import DIGEST_SIZE, OBJECT_MODE, ObjectName, object_path
from swarm.net.fsync import full_fsync, sync_folder
from swarm.net.object_files import open_in_store, place_draft
from swarm.net.transfer.batches import BATCH_BYTES_MAX, Announced, Outgoing, sync_together
from swarm.wire.facts import digest_of

HEADER_STORE: Final = b"x-swarm-store"
HEADER_DRAFTS: Final = b"x-swarm-drafts"
HEADER_DIGESTS: Final = b"x-swarm-digests"


def own_store_untrusted(header: bytes) -> Path | None:
    """Return the folder that a node has named, if it is there and belongs to this user."""
    store = Path(os.fsdecode(unquote_to_bytes(header)))
    with contextlib.suppress(OSError, ValueError, AttributeError):  # Windows has no user ids
        if store.is_absolute() and store.stat().st_uid == os.getuid():
            return store
    return None


def digests_untrusted(header: bytes, count: int) -> list[bytes]:
    """Return the digests of `count` drafts; ValueError for anything else."""
    digests = [bytes.fromhex(word) for word in header.decode("ascii").split(",")]
    if [len(digest) for digest in digests] != [DIGEST_SIZE] * count:
        raise ValueError("the digests are not those of the batch")
    return digests


def read_objects(store: Path, wanted: Mapping[ObjectName, bytes]) -> dict[ObjectName, bytes]:
    """Return those objects with these digests that can be read in a store, until a batch is full."""
    found = {}
    room = BATCH_BYTES_MAX
    for name, digest in wanted.items():
        with contextlib.suppress(OSError), open_in_store(store / object_path(name)) as file:
            size = os.fstat(file.fileno()).st_size
            if size > room:
                break
            data = file.read(size)
            if digest_of(data) == digest:
                found[name] = data
            room -= size
    return found


async def write_drafts(store: Path, objects: Sequence[Outgoing]) -> None:
    """Bring drafts onto the disk; raises OSError."""
    descriptors: list[int] = []

    def write() -> None:  # in one thread: several would fight for the lock of the folder
        for item in objects:
            flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL
            descriptors.append(os.open(_draft(store, item.name, os.getpid()), flags, OBJECT_MODE))
            if os.write(descriptors[-1], item.data) != len(item.data):
                raise OSError(errno.ENOSPC, "a draft was cut short")

    try:
        await trio.to_thread.run_sync(write)
        await sync_together(full_fsync, descriptors)
    finally:
        for descriptor in descriptors:
            os.close(descriptor)


def remove_drafts(store: Path, objects: Sequence[Outgoing]) -> None:
    """Remove the drafts of this process, whatever became of them."""
    for item in objects:
        with contextlib.suppress(OSError):
            _draft(store, item.name, os.getpid()).unlink()


def adopt_drafts(store: Path, objects: Sequence[Announced], digests: Sequence[bytes], process: int) -> None:
    """Make objects of the drafts that a process has written.

    Raises:
        ObjectConflict: another object has one of the names.
        OSError: a draft is not there as announced, or the store cannot be written.
    """
    for item, digest in zip(objects, digests, strict=True):
        draft = _draft(store, item.name, process)
        about = draft.lstat()
        if not stat.S_ISREG(about.st_mode) or about.st_size != item.size:
            raise FileNotFoundError(errno.ENOENT, "a draft is not as announced")
        place_draft(draft, store / object_path(item.name), digest)
    sync_folder(store)


def _draft(store: Path, name: ObjectName, process: int) -> Path:
    return store / f".{object_path(name)}.{process}"
