"""Objects on their way into a store: files with holes, from which others can be served already.

Beside each draft lies a note that says which blocks are in it. A node that was killed in the middle goes on
where it was; the digest, taken of the whole in the end, finds whatever a power loss did to that.
"""

from __future__ import annotations

import contextlib
import io
import os
import time
from pathlib import Path
from typing import BinaryIO, Final, cast, final

import trio

from swarm.exec.ipc.spare_files import take_spare
from swarm.formats.keyed_digests import ObjectHash
from swarm.net.object_files import open_in_store, open_no_link, seal_file
from swarm.net.transfer.blocks import BLOCK_COUNT_MAX, Blocks, write_blocks

DRAFT_PREFIX: Final = ".part-"
DRAFT_AGE_MAX_S: Final = 900.0
"""What nobody has gone on with for so long is deleted."""
_NOTE_ENDING: Final = ".blocks"
_NOTE_SIZE: Final = BLOCK_COUNT_MAX // 4
_NOTE_FLAGS: Final = os.O_WRONLY | os.O_CREAT
"""The note is overwritten, not emptied first: its node may be killed in between."""
_HASHED_SIZE: Final = 1024 * 1024
"""Bytes digested at a time: the digest is slower than any cache, and each piece waits for the interpreter."""


@final
class Draft:
    """One object that is being received; only its fetch writes into it.

    Each writer and reader opens the file for itself: Windows has no `pwrite`, and renames no open file.

    Attributes:
        blocks: how it is cut.
        here: the set of blocks that have arrived.
        path: of the file with holes.
    """

    def __init__(self, store: Path, file_name: str, digest: bytes, size: int) -> None:
        """Open it, with what an earlier attempt has left; OSError when the store cannot be written."""
        self.blocks: Final = Blocks(size)
        self.path: Final = _draft_path(store, file_name, digest)
        self._digest: Final = digest
        self._target: Final = store / file_name
        self._note_path: Final = self.path.with_name(self.path.name + _NOTE_ENDING)
        is_begun = os.path.lexists(self.path)
        if not is_begun:
            take_spare(self.path, size)
        with open_in_store(self.path, "ab") as file:
            self.here = self._noted() if is_begun and file.tell() == size else 0
            file.truncate(size)
        self._hash = ObjectHash(self._digest)
        self._hashed = 0
        self._begun = self.here
        self._is_rewritten = False

    def begin(self, start: int, end: int) -> None:
        """Take that bytes will be written from `start` to `end`.

        Where somebody else has written, or still does, the digest may have seen other bytes than those that
        stay. Then it is taken anew in the end.
        """
        touched = self.blocks.touched(start, end)
        self._is_rewritten = self._is_rewritten or bool(touched & self._begun)
        self._begun |= touched

    def open_at(self, start: int) -> BinaryIO:
        """Return the file, for reading or writing from a byte on; raises OSError."""
        file = open_in_store(self.path, "r+b")
        file.seek(start)
        return file

    def write(self, data: bytes, start: int) -> None:
        """Write bytes where they belong; OSError when the disk is full."""
        with self.open_at(start) as file:
            file.write(data)

    def add(self, blocks: int) -> None:
        """Take that blocks have been written; a note that finds no room only spoils going on later."""
        self.here |= blocks
        if not self.is_whole():
            with (
                contextlib.suppress(OSError),
                os.fdopen(open_no_link(self._note_path, _NOTE_FLAGS), "wb") as note,
            ):
                note.write(write_blocks(self.here).rjust(_NOTE_SIZE, b"0"))

    def is_whole(self) -> bool:
        """Return whether every block has arrived."""
        return self.here == self.blocks.whole

    def hash_some(self) -> None:
        """Take in, for the digest, what is here without a gap; blocks, for a thread."""
        end = self.blocks.prefix_bytes(self.here)
        space = memoryview(bytearray(min(_HASHED_SIZE, end - self._hashed)))
        with cast(io.BufferedRandom, self.open_at(self._hashed)) as file:
            while self._hashed < end:
                count = file.readinto(space[: end - self._hashed])
                if not count:
                    raise OSError(f"{self.path.name} became shorter while it was received")
                self._hash.update(space[:count])
                self._hashed += count

    def is_hashed(self) -> bool:
        """Return whether the digest has seen all that it can at present."""
        return self._hashed >= self.blocks.prefix_bytes(self.here)

    def publish(self) -> bool:
        """Give a whole draft its name in the store; return False when it has another digest than promised."""
        assert self.is_whole(), "only what is whole is published"
        if self._is_rewritten:
            self._hash, self._hashed = ObjectHash(self._digest), 0
        self.hash_some()
        if self._hash.digest() != self._digest:
            return False
        with self.open_at(0) as file:  # by its path, a link that a task has put there would be followed
            seal_file(file.fileno() if os.chmod in os.supports_fd else self.path)
        self.path.replace(self._target)
        return True

    def _noted(self) -> int:
        with contextlib.suppress(OSError, ValueError), open_in_store(self._note_path) as note:
            return self.blocks.read_untrusted(note.read(_NOTE_SIZE))
        return 0

    def close(self, keep: bool) -> None:
        """Delete the files unless somebody may go on with them."""
        if not keep:
            delete_draft(self.path.parent, self._target.name, self._digest)


@final
class Drafts:
    """The drafts of one store, for those who receive and those who give."""

    def __init__(self) -> None:
        self._by_name: Final[dict[str, Draft]] = {}
        self._changed = trio.Event()

    def find(self, file_name: str) -> Draft | None:
        """Return what is being received under a name."""
        return self._by_name.get(file_name)

    def open(self, store: Path, file_name: str, digest: bytes, size: int) -> Draft:
        """Begin, or go on with, an object that nobody else here receives; OSError as :class:`Draft`."""
        assert file_name not in self._by_name, "one fetch at a time writes an object"
        draft = Draft(store, file_name, digest, size)
        self._by_name[file_name] = draft
        return draft

    def close(self, file_name: str, keep: bool) -> None:
        """End with an object; `keep` what is there for a later attempt."""
        self._by_name.pop(file_name).close(keep)
        self.note_change()

    def note_change(self) -> None:
        """Wake those who wait for more to give."""
        self._changed.set()
        self._changed = trio.Event()

    async def wait_change(self) -> None:
        """Wait until more can be given than now."""
        await self._changed.wait()


def has_place(store: Path, file_name: str, digest: bytes, size: int) -> bool:
    """Return whether an object takes its bytes of a store already: it is there, or a draft of it."""
    for path in (store / file_name, _draft_path(store, file_name, digest)):
        with contextlib.suppress(OSError):
            if path.lstat().st_size == size:
                return True
    return False


def delete_draft(store: Path, file_name: str, digest: bytes) -> None:
    """Delete what has come of an object, if anything; nobody may be receiving it."""
    path = _draft_path(store, file_name, digest)
    for file in (path, path.with_name(path.name + _NOTE_ENDING)):
        with contextlib.suppress(OSError):
            file.unlink()


def _draft_path(store: Path, file_name: str, digest: bytes) -> Path:
    return store / f"{DRAFT_PREFIX}{digest.hex()}-{file_name}"


def is_stale(path: Path) -> bool:
    """Return whether a file of a store is a draft with which nobody goes on, or no draft at all."""
    if not path.name.startswith(DRAFT_PREFIX):
        return True
    with contextlib.suppress(OSError):
        return time.time() - path.stat().st_mtime > DRAFT_AGE_MAX_S
    return False
