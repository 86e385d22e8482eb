"""Open shared files. Each keeps a few requests under way, which hides the round trip and bounds memory."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import secrets
from collections import deque
from typing import Any, Final, final

from swarm.client.program_end import fail_unclosed
from swarm.exec.runtime.current import current
from swarm.localfiles.access import PIECE_BYTES, os_error
from swarm.localfiles.requests import Pending, Ticket

BUFFER_BYTES: Final = 64 * 1024
_AHEAD_BYTES: Final = 4 * PIECE_BYTES
_READ_ALL_BYTES: Final = 2**62


@final
class Reader(io.RawIOBase):
    """Reads one version of a file. It asks ahead for as much as has been read in a row, up to 2 MiB.

    Args:
        ticket: of the share.
        path: of the file.
        start: where reading begins.
        size: how many bytes to fetch with the request that opens the file.

    Attributes:
        size: of the file.
    """

    mode = "rb"

    def __init__(self, ticket: Ticket, path: str, start: int = 0, size: int = 0) -> None:
        self.name, self._ticket = path, ticket
        self._ahead: deque[Pending] = deque()
        (self.size, self._version), data = ticket.start("read", path, start=start, size=size, version="")()
        self._held = memoryview(data)
        self._position, self._asked, self._in_a_row = start, start + len(data), 0

    def readable(self) -> bool:
        """Return True."""
        return True

    def seekable(self) -> bool:
        """Return True."""
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        """Move, and return the position."""
        position: int = offset + (0, self._position, self.size)[whence]
        if position < 0:
            raise os_error(errno.EINVAL, self.name)
        if position != self._position:
            self._move(position)
        return position

    def readinto(self, buffer: Any) -> int:
        """Fill the beginning of a buffer; return how many bytes that is, 0 at the end."""
        target = memoryview(buffer).cast("B")
        piece = self._take(len(target), self._position + len(target) + self._in_a_row)
        target[: len(piece)] = piece
        return len(piece)

    def readall(self) -> bytes:
        """Return the rest."""
        return self.read_to(_READ_ALL_BYTES)

    def read_to(self, end: int) -> bytes:
        """Return the bytes up to a position, and ask for no others."""
        found = io.BytesIO()
        while piece := self._take(end - self._position, end):
            found.write(piece)
        return found.getvalue()

    def close(self) -> None:
        """Drop what was read ahead."""
        self._move(0)
        super().close()

    def _move(self, position: int) -> None:
        self._ahead.clear()
        self._held = memoryview(b"")
        self._position, self._asked, self._in_a_row = position, position, 0

    def _take(self, count: int, horizon: int) -> memoryview:
        """Return at most `count` bytes, after asking for those before the position `horizon`."""
        if count <= 0 or self._position >= self.size:
            return memoryview(b"")
        if not self._held:
            try:
                while self._asked < min(horizon, self.size, self._position + _AHEAD_BYTES):
                    size = min(horizon - self._asked, PIECE_BYTES)
                    options = {"start": self._asked, "size": size, "version": self._version}
                    self._ahead.append(self._ticket.start("read", self.name, b"", **options))
                    self._asked += size
                self._held = memoryview(self._ahead.popleft()()[1])
            except BaseException:
                self._move(self._position)  # else another attempt would skip the piece
                raise
            if not self._held:
                raise os_error(errno.EIO, self.name, "the file is shorter than its size says")
        piece, self._held = self._held[:count], self._held[count:]
        self._position += len(piece)
        self._in_a_row += len(piece)
        return piece


@final
class Writer(io.BufferedIOBase):
    """Writes a file, which appears at :meth:`close`, and not after an exception in its `with` block.

    Args:
        ticket: of the share.
        path: of the file.
        how: "w", "x" or "a".
        finish: `once`, a key with which only the first write counts; `mode`, with bits for execution.
    """

    def __init__(self, ticket: Ticket, path: str, how: str, **finish: Any) -> None:
        self.name, self.mode, self._ticket = path, f"{how}b", ticket
        self._finish = {"commit": how, **finish}
        self._attempt = current.attempt
        self._key = secrets.token_hex(8)
        self._buffer = bytearray()
        self._sent = 0
        self._ahead: deque[Pending] = deque()

    def writable(self) -> bool:
        """Return True."""
        return True

    def tell(self) -> int:
        """Return how many bytes were written."""
        return self._sent + len(self._buffer)

    def write(self, data: Any) -> int:
        """Write bytes, and return their number; an error may show only at a later call."""
        if self.closed:
            raise ValueError(f"write to the closed file {self.name!r}")
        view = memoryview(data)
        view = view.cast("B") if view.c_contiguous and view.nbytes else memoryview(view.tobytes())
        count = len(view)
        while len(view) >= (room := PIECE_BYTES - len(self._buffer)):
            self._buffer += view[:room]
            view = view[room:]
            self._send(_AHEAD_BYTES // PIECE_BYTES - 1)
        self._buffer += view
        return count

    def close(self) -> None:
        """Make the file appear, and wait until it has."""
        if not self.closed:
            self._send(0, **self._finish)
            super().close()

    def discard(self) -> None:
        """Close without a change to the file."""
        if not self.closed:
            super().close()
            self._ahead.clear()
            if self._sent:
                with contextlib.suppress(OSError):  # the end of the share deletes it too
                    self._ticket.ask("discard", self.name, key=self._key)

    def __exit__(self, kind: object, *_error: object) -> None:
        if kind is None:
            self.close()
        else:
            self.discard()

    def __del__(self) -> None:
        # Whoever dropped it may have failed half way. No request is sent: this may run in the link's thread.
        if not self.closed:
            super().close()
            fail_unclosed(self.name, self._attempt)

    def _send(self, left: int, **finish: Any) -> None:
        """Send the buffer, and wait until at most `left` requests are under way."""
        data, self._buffer = memoryview(self._buffer), bytearray()
        options = {"key": self._key, "offset": self._sent, **finish}
        self._sent += len(data)
        try:
            self._ahead.append(self._ticket.start("write", self.name, data, **options))
            while len(self._ahead) > left:
                self._ahead.popleft()()
        except BaseException:
            self.discard()
            raise
