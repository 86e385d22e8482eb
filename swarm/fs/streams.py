"""Open files: readers that fetch ranges, and writers that upload block after block."""

from __future__ import annotations

import abc
import contextlib
import errno
import io
import os
import time
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor
from typing import TYPE_CHECKING, Final

from swarm.client.program_end import fail_unclosed
from swarm.core.errors import SwarmError
from swarm.core.ids import ObjectName
from swarm.exec.runtime.current import current
from swarm.fs.checksums import CHUNK_BYTES, stored_size, with_sums
from swarm.fs.paths import error_about
from swarm.fs.remote import MISSING_S, Located, Remote
from swarm.wire.facts import digest_of
from swarm.wire.files import BLOCK_BYTES, BLOCKS_MAX, BLOCKS_PREFIX, BlockRef, Content, Row

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

COPIES: Final = 2
LANES: Final = 3
"""Blocks under way at a time: some travel while others are synced and copied."""
RUN_BLOCKS: Final = 8
"""So many consecutive blocks are on the same nodes, so that a task finds a large range in one place."""
AHEAD_BYTES_MAX: Final = 2 * 1024 * 1024
RENEW_S: Final = 600.0
"""So often a writer names all its blocks again, lest they are taken for abandoned."""
UPLOADS_MAX: Final = 4
COMMIT_S: Final = 600.0
"""A write fails when one block has waited so long for its copies."""


def read_piece(remote: Remote, file: Located, start: int, end: int) -> bytes:
    """Return the bytes of a file from `start` on, up to `end` or the end of their block."""
    content, (index, first) = file.row.content, divmod(start, BLOCK_BYTES)
    length = min(BLOCK_BYTES, content.size - index * BLOCK_BYTES)
    last = min(first + end - start, length)
    low, high = first - first % CHUNK_BYTES, min(last + -last % CHUNK_BYTES, length)
    span = range(content.offset + stored_size(low), content.offset + stored_size(high))
    (data,) = remote.read(file.row.path, content.blocks[index], file.holders[index], [span])
    return data[first - low : last - low]


class Reader(io.RawIOBase):
    """One version of a file. It reads ahead, the more the longer reading has been sequential."""

    mode = "rb"

    def __init__(self, remote: Remote, file: Located) -> None:
        self.name, self.size = file.row.path, file.row.content.size
        self._remote, self._file = remote, file
        self._position, self._held_from, self._held = 0, 0, b""

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        position = offset + (0, self._position, self.size)[whence]
        if position < 0:
            raise error_about(self.name, errno.EINVAL, f"cannot seek to {position}")
        self._position = position
        return position

    def readinto(self, buffer: WriteableBuffer) -> int:
        space, at = memoryview(buffer).cast("B"), self._position - self._held_from
        if self._position >= self.size or not space:
            return 0
        if not 0 <= at < len(self._held):
            ahead = min(4 * at, AHEAD_BYTES_MAX) if at == len(self._held) else 0
            end = self._position + max(len(space), ahead)
            self._held = read_piece(self._remote, self._file, self._position, end + -end % CHUNK_BYTES)
            self._held_from, at = self._position, 0
        count = min(len(space), len(self._held) - at)
        space[:count] = memoryview(self._held)[at : at + count]
        self._position += count
        return count

    def readall(self) -> bytes:
        return b"".join(iter(lambda: self.read(min(BLOCK_BYTES, max(self.size - self._position, 0))), b""))


class Upload:
    """The blocks of one file, or one block of several small files, up to the request that names them.

    A block stays in memory until it has its copies, so a node may fail meanwhile.
    """

    def __init__(self, remote: Remote, path: str, copies: int) -> None:
        self.path, self.copies = path, copies
        self.blocks: Final[list[BlockRef]] = []
        self._remote = remote
        self._run: ObjectName = (b"", 0, 0)
        self._turns: dict[ObjectName, int] = {}
        self._renewed_at = time.monotonic()

    def add(self, stored: bytes) -> BlockRef:
        """Return the name and the digest of the next block."""
        if len(self.blocks) >= BLOCKS_MAX:
            raise error_about(self.path, errno.EFBIG, "a file has at most 128 GiB; split it")
        place = len(self.blocks) % RUN_BLOCKS
        if not place:  # the replicator spreads by job and task
            chance = os.urandom(9)
            task, output = int.from_bytes(chance[1:5]) >> 2, int.from_bytes(chance[5:]) >> 4
            self._run = (BLOCKS_PREFIX + chance[:1], task, output)
        name = (self._run[0], self._run[1], self._run[2] + place)
        self._turns[name] = self._turns[self._run] if place else self._remote.next_turn()
        self.blocks.append(BlockRef(name, digest_of(stored), len(stored)))
        return self.blocks[-1]

    def send(self, block: BlockRef, stored: bytes) -> None:
        """Upload a block and wait until it has its copies."""
        staged = [block]
        if time.monotonic() > self._renewed_at + RENEW_S:
            self._renewed_at, staged = time.monotonic(), self.blocks[: self.blocks.index(block) + 1]
        self._request(block, stored, blocks=[one.to_wire() for one in staged], files=[])

    def commit(self, rows: list[Row], last: bytes, overwrite: bool, replaces: bytes = b"") -> None:
        """Upload the last block unless it is b"", and give files their names."""
        files = [row.to_wire() for row in rows]
        try:
            block = self.blocks[-1] if last else None
            self._request(block, last, blocks=[], files=files, overwrite=overwrite, replaces=replaces)
        except OSError:  # after any other error the files may exist
            self.abandon(rows)
            raise

    def abandon(self, rows: list[Row]) -> None:
        """Have the blocks of files deleted that will not be written."""
        if self.blocks:
            with contextlib.suppress(OSError, SwarmError):  # then they expire
                files = [row.moved("", row.token).to_wire() for row in rows]
                self._remote.ask("write", self.path, blocks=[], files=files, copies=self.copies)

    def _request(self, block: BlockRef | None, stored: bytes, **args: object) -> None:
        uploads, is_needed, waited_for, since = 0, block is not None, None, 0.0
        while True:
            if is_needed and block is not None:
                self._remote.upload(self.path, block, stored, self._turns[block.name] + uploads)
                uploads += 1
            answer = self._remote.ask("write", self.path, copies=self.copies, **args)
            if not answer.keys() & {"pending", "lost", "stuck"}:
                return
            if answer != waited_for:
                waited_for, since = answer, time.monotonic()
            is_needed = block is not None and answer.get("lost") == block.to_wire() and uploads < UPLOADS_MAX
            if "stuck" in answer or time.monotonic() > since + COMMIT_S:
                why = f"too few nodes have room for {self.copies} copies, or reach each other"
                raise error_about(self.path, errno.ENOSPC, f"{why}; remove files or ask for fewer copies")
            if "lost" in answer and not is_needed and time.monotonic() > since + MISSING_S:
                why = "the nodes that had the beginning of this file are gone; write it again"
                raise error_about(self.path, errno.EIO, why)


def new_row(path: str, content: Content) -> Row:
    """Return the row of a file that is being written."""
    return Row(os.urandom(12), 1, b"", path, content)


def content_digest(digests: list[bytes]) -> bytes:
    """Return the digest of a file from those of its stored pieces, one for each block."""
    return digest_of(b"".join(digests))


class Output(io.BufferedIOBase):
    """A file that is being written. It appears at :meth:`close`, and not at all after :meth:`discard`."""

    def __init__(self, path: str, size: int) -> None:
        self.name = path
        self._size = self._size_at_open = size
        self._has_failed = False
        self._attempt = current.attempt

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        """Return True until the first write: only then does `TextIOWrapper` get byte order marks right."""
        return self._size == self._size_at_open

    def tell(self) -> int:
        return self._size

    def write(self, buffer: ReadableBuffer) -> int:
        if self.closed or self._has_failed:
            raise ValueError(f"write to {self.name!r}, which is closed or has failed")
        whole = memoryview(buffer)
        self._has_failed = True  # until the end: an error or an interrupt leaves a gap
        self._write(whole.cast("B") if whole.c_contiguous and whole.nbytes else memoryview(whole.tobytes()))
        self._size += whole.nbytes
        self._has_failed = False
        return whole.nbytes

    def close(self) -> None:
        """Make the file appear, once it is on the disks of its nodes."""
        if self.closed:
            return
        if self._has_failed:
            self.discard()
            raise error_about(self.name, errno.EIO, "the file was not written, because a write to it failed")
        try:
            self._commit()
        finally:
            self._end()

    def discard(self) -> None:
        """Close it and leave the mesh as it was."""
        self._end()

    @abc.abstractmethod
    def _write(self, data: memoryview) -> None: ...

    @abc.abstractmethod
    def _commit(self) -> None: ...

    def _end(self) -> None:
        super().close()

    def __exit__(self, kind: object, *_: object) -> None:
        (self.close if kind is None else self.discard)()

    def __del__(self) -> None:
        if not self.closed:  # it may be incomplete
            self._end()
            if not self._has_failed:  # else its user has had the error
                fail_unclosed(self.name, self._attempt)


class Writer(Output):
    """Uploads a new file block by block. Once it is closed, `version` is that of the file."""

    mode = "wb"

    def __init__(
        self, remote: Remote, path: str, copies: int, overwrite: bool, replaces: bytes = b""
    ) -> None:
        super().__init__(path, 0)
        self.version = ""
        self._upload, self._overwrite, self._replaces = Upload(remote, path, copies), overwrite, replaces
        self._buffer = bytearray()
        self._pool = ThreadPoolExecutor(LANES, "swarm fs")
        self._sent: deque[Future[None]] = deque()

    def _write(self, data: memoryview) -> None:
        while data:
            if len(self._buffer) == BLOCK_BYTES:
                if len(self._sent) >= LANES:
                    self._sent.popleft().result()
                stored = self._take()
                self._sent.append(self._pool.submit(self._upload.send, self._upload.add(stored), stored))
            room = BLOCK_BYTES - len(self._buffer)
            self._buffer += data[:room]
            data = data[room:]

    def _take(self) -> bytes:
        stored, self._buffer = with_sums(self._buffer), bytearray()
        return stored

    def _row(self) -> Row:
        upload = self._upload
        digest = content_digest([block.digest for block in upload.blocks])
        return new_row(
            self.name, Content(self._size, time.time(), upload.copies, digest, 0, 1, upload.blocks)
        )

    def _commit(self) -> None:
        try:
            last = self._take()
            if last:
                self._upload.add(last)
            while self._sent:
                self._sent.popleft().result()
        except BaseException:
            self.discard()
            raise
        row = self._row()
        self._upload.commit([row], last, self._overwrite, self._replaces)
        self.version = row.id.hex()

    def discard(self) -> None:
        """Close it and leave the mesh as it was."""
        if not self.closed:
            self._end()
            self._upload.abandon([self._row()])

    def _end(self) -> None:
        super()._end()
        self._buffer = bytearray()
        self._pool.shutdown(wait=False, cancel_futures=True)
