"""The standard output of a submitted script or command, which is part of its snapshots."""

from __future__ import annotations

import contextlib
import fcntl
import os
import signal
import tempfile
import termios
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import IO, Final, final

from swarm.exec.isolation.freezing import signal_trees
from swarm.exec.isolation.usage import children_of
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.data import relocated
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.data.store_room import make_room
from swarm.exec.runtime.unfinished import stopping

BYTES_MAX: Final = 4 * 1024**3
_CHECKED_BYTES: Final = 1024 * 1024
_DRAIN_S: Final = 10.0


@final
class StdoutFile:
    """Gathers it in a temporary file, and passes it on to whoever follows the job.

    Attributes:
        is_kept: whether it does; else standard output is only logged, and counts as empty.
        pipe, reading: from the task, and the lock to hold from reading a piece until it is streamed.
        size: its bytes so far.
        take: gets each piece, and has it appended.
        doubt: why it may differ from that of an undisturbed run, "" for no reason.
        edits: for each attempt that has resumed, the offset at which it was joined, what the output had from
            there on, and the header that was dropped from the attempt's own; the last two as Latin-1.
    """

    def __init__(self, home: Path, store: Path) -> None:
        self._home, self._store, self.is_kept = home, store, False
        self.pipe: IO[bytes] | None = None
        self.reading: Final = threading.Lock()
        self._descriptor, self.size, self._held = -1, 0, b""
        self._error: Exception | None = None
        self._helpers: list[int] = []
        self.take: Callable[[bytes], None] = self.append
        self.doubt = ""
        self.edits: list[list[int | str]] = []

    @contextlib.contextmanager
    def kept(self, stream: Callable[[int, bytes], None]) -> Iterator[Callable[[int, bytes], None]]:
        """Give the stream for a task that runs in this block; raises if its output cannot be kept."""
        with tempfile.TemporaryFile(dir=self._home) as file:
            self._descriptor, self.is_kept, self._helpers = file.fileno(), True, children_of(os.getpid())
            try:
                yield lambda number, data: self._take(data) if number == 1 else stream(number, data)
            finally:
                if self._error is not None:
                    raise self._error

    def restore(self, pieces: Iterable[bytes]) -> None:
        """Begin with what was printed up to a checkpoint; raises OSError."""
        for piece in pieces if self.is_kept else ():
            self._write(piece)

    def cut(self, size: int) -> bytes:
        """Remove and return what follows an offset, before the task starts."""
        rest, self.size = self.between(size, self.size), size
        os.ftruncate(self._descriptor, os.lseek(self._descriptor, size, os.SEEK_SET))
        return rest

    def is_drained(self) -> bool:
        """Return whether the pipe is empty."""
        return self.pipe is not None and _is_empty(self.pipe)

    def drain(self, then: Callable[[], None] = lambda: None) -> bool:
        """Wait until it has all that a task has printed which stands still or has ended; return if it has.

        If so, it calls a function before it reads any more.
        """
        give_up_at = time.monotonic() + _DRAIN_S
        while self.is_kept:
            with self.reading:
                if self.is_drained():
                    self._pass_on(len(self._held))
                    then()
                    break
            if stopping.is_requested() or time.monotonic() > give_up_at:  # its reader may wait for the caller
                return False
            time.sleep(0.0002)
        return self._error is None

    def read(self, start: int, piece_bytes: int) -> Iterator[bytes]:
        """Yield what it has now, from an offset on."""
        for offset in range(start, size := self.size, piece_bytes):
            yield os.pread(self._descriptor, min(piece_bytes, size - offset), offset)

    def between(self, start: int, end: int) -> bytes:
        """Return what it has between two offsets."""
        return os.pread(self._descriptor, end - start, start)

    def _take(self, data: bytes) -> None:
        """A path on the node is replaced by the client's, also if it has come in two pieces."""
        was_cut, self._held = bool(self._held), self._held + data
        end = len(self._held)
        if relocation := relocated.paths.outward:
            self._held = relocation.printed(self._held) if was_cut else self._held
            end = relocation.unfinished_at(self._held)
        self._pass_on(end)

    def _pass_on(self, size: int) -> None:
        data, self._held = self._held[:size], self._held[size:]
        if data:
            self.take(data)

    def append(self, data: bytes) -> None:
        """Keep and stream a piece; the task is killed if that fails."""
        size = len(data)
        if not data or self._error is not None:
            return
        if self.size + size > BYTES_MAX:
            self._error = wrong(f"it has printed over {BYTES_MAX >> 30} GiB; write that to a file instead")
        try:
            self._write(data)
            progress_reporting.tell_stdout(self.size - size, data)
        except OSError as error:
            self._error = error
        if self._error is not None:
            signal_trees([], signal.SIGKILL, spared=self._helpers)

    def _write(self, data: bytes) -> None:
        if self.size % _CHECKED_BYTES + len(data) >= _CHECKED_BYTES:
            make_room(self._store, _CHECKED_BYTES)
        while data:
            written = os.write(self._descriptor, data)
            self.size, data = self.size + written, data[written:]


def _is_empty(pipe: IO[bytes]) -> bool:
    try:
        return not any(fcntl.ioctl(pipe, termios.FIONREAD, bytes(4)))
    except (ValueError, OSError):  # it was closed after the task's end
        return True
