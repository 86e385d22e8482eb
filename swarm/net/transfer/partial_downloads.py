"""Large objects on their way into a store: files with holes, from which others can be served already.

Beside each draft lies a note that says which blocks are in it. A node that was killed in the middle goes on
where it was; the digest, taken of the whole in the end, finds whatever a power loss did to that.
"""

from __future__ import annotations

import contextlib
import os
import time
from hashlib import blake2b
from pathlib import Path
from typing import Final, final

import trio

from swarm.core.ids import DIGEST_SIZE
from swarm.net.object_files import open_no_link, read_at, seal_file
from swarm.net.transfer.blocks import BLOCK_COUNT_MAX, Blocks, write_blocks

DRAFT_PREFIX: Final = ".part-"
DRAFT_AGE_MAX_S: Final = 900.0
"""What nobody has gone on with for so long is deleted."""
_NOTE_ENDING: Final = ".blocks"
_NOTE_SIZE: Final = BLOCK_COUNT_MAX // 4
_HASHED_SIZE: Final = 1024 * 1024
"""Bytes digested at a time: the digest is slower than any cache, and each piece waits for the interpreter."""


@final
class Draft:
    """One object that is being received; only its fetch writes into it.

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
        self.descriptor: Final = open_no_link(self.path, os.O_RDWR | os.O_CREAT)
        try:
            self._note: Final = open_no_link(self._note_path, os.O_RDWR | os.O_CREAT)
        except OSError:
            os.close(self.descriptor)
            raise
        self.here = self._noted() if os.fstat(self.descriptor).st_size == size else 0
        os.truncate(self.descriptor, size)
        self._hash = blake2b(digest_size=DIGEST_SIZE)
        self._hashed = 0
        self._space = memoryview(b"")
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

    def write(self, data: bytes, start: int) -> None:
        """Write bytes where they belong; OSError when the disk is full."""
        piece = memoryview(data)
        while piece:
            count = os.pwrite(self.descriptor, piece, start)
            piece, start = piece[count:], start + count

    def add(self, blocks: int) -> None:
        """Take that blocks have been written; a note that finds no room only spoils going on later."""
        self.here |= blocks
        with contextlib.suppress(OSError):
            os.pwrite(self._note, write_blocks(self.here).rjust(_NOTE_SIZE, b"0"), 0)

    def is_whole(self) -> bool:
        """Return whether every block has arrived."""
        return self.here == self.blocks.whole

    def hash_some(self) -> None:
        """Take in, for the digest, what is here without a gap; blocks, for a thread."""
        end = self.blocks.prefix_bytes(self.here)
        self._space = self._space or memoryview(bytearray(_HASHED_SIZE))
        while self._hashed < end:
            wanted = self._space[: min(_HASHED_SIZE, end - self._hashed)]
            count = read_at(self.descriptor, wanted, self._hashed)
            if not count:
                raise OSError(f"{self.path.name} became shorter while it was received")
            self._hash.update(wanted[:count])
            self._hashed += count

    def is_hashed(self) -> bool:
        """Return whether the digest has seen all that it can at present."""
        return self._hashed >= self.blocks.prefix_bytes(self.here)

    def publish(self) -> bool:
        """Give a whole draft its name in the store; return False when it has another digest than promised."""
        assert self.is_whole(), "only what is whole is published"
        if self._is_rewritten:
            self._hash, self._hashed = blake2b(digest_size=DIGEST_SIZE), 0
        self.hash_some()
        if self._hash.digest() != self._digest:
            return False
        seal_file(self.descriptor)
        self.path.replace(self._target)
        return True

    def close(self, keep: bool) -> None:
        """Close the files, and delete them unless somebody may go on with them."""
        os.close(self.descriptor)
        os.close(self._note)
        if not keep:
            self.path.unlink(missing_ok=True)
            self._note_path.unlink(missing_ok=True)

    def _noted(self) -> int:
        text = os.pread(self._note, _NOTE_SIZE, 0)
        try:
            return self.blocks.read_untrusted(text) if text else 0
        except ValueError:
            return 0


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
