"""What an executor has to say, in memory that the node shares: nothing is lost when the executor crashes.

Frames of finished tiny tasks and lines of output are not worth a write each. They gather in a page of
memory shared with the node and leave together, when nothing is queued or shortly after the first. When the
executor dies in between, the node reads the rest from the page: results before the crash count, and the
task that is blamed is the one that was really running. It does the same when the executor stalls: it may get
no processor, or its next task may hold the GIL.

The page: u64 `base` (bytes of the stream before the region), u64 `length` (bytes in the region), u64
`handle` (the run in progress, 0 for none), u64 `before` (bytes of memory that the executor had before it;
exact for runs that asked for memory), u64 `since` (when it began, ns since 1970), u64 `flooded` (the run for
whose printing the executor ended, 0 for none), then the region. The node knows how much of the stream it has
received; the rest is ``region[received - base : length]``.
"""

from __future__ import annotations

import faulthandler
import io
import math
import mmap
import os
import signal
import socket
import stat
import struct
import sys
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Protocol

from swarm.exec.isolation.freezing import signal_main_thread
from swarm.exec.worker.output_quota import TextRoom
from swarm.wire.executor_frames import OUTPUT, PRINTED_SIZE_MAX, SEEK, pack_executor_frame
from swarm.wire.live import STDOUT_CUT

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

REGION_SIZE: Final = 128 * 1024
PAGE_SIZE: Final = REGION_SIZE + 4096
_HEADER: Final = 48
_BASE: Final = 0
_LENGTH: Final = 1
_HANDLE: Final = 2
_BEFORE: Final = 3
_SINCE: Final = 4
_FLOODED: Final = 5
UNCOUNTED: Final = 2**62
"""As `before` and `since`: what a run takes now is not its own, for its environment is being made."""

STACKS_SIZE: Final = 256 * 1024
"""Behind the page, for `offer_stack`. It takes memory only when it is written."""
OUTPUT_DELAY_S: Final = 0.05
"""How long printed text waits for more before it leaves."""

_RAW_PATIENCE_S: Final = 0.05
_LINE_SIZE_MAX: Final = 8192
_PIECE_SIZE_MAX: Final = 65536


def create_page(folder: Path) -> int:
    """Return a descriptor of a new page: memory without a name, or a nameless file in `folder`.

    Who reads what has been cut off dies (SIGBUS), so the kernel lets no task make the memory smaller.
    """
    import fcntl  # not on Windows, where clients import this module too

    if hasattr(os, "memfd_create"):
        descriptor = os.memfd_create("swarm-outbox", os.MFD_CLOEXEC | os.MFD_ALLOW_SEALING)
        os.ftruncate(descriptor, PAGE_SIZE + STACKS_SIZE)
        fcntl.fcntl(
            descriptor, fcntl.F_ADD_SEALS, fcntl.F_SEAL_SHRINK | fcntl.F_SEAL_GROW | fcntl.F_SEAL_SEAL
        )
        return descriptor
    with tempfile.TemporaryFile(dir=folder) as file:
        descriptor = os.dup(file.fileno())
    os.ftruncate(descriptor, PAGE_SIZE + STACKS_SIZE)
    return descriptor


def offer_stack(page: int) -> None:
    """Have this executor write its Python stack behind its page when it gets SIGURG.

    `faulthandler` needs neither the interpreter's lock nor the task's help. Only the interrupted thread
    stands still, and can be read safely.
    """
    faulthandler.register(signal.SIGURG, os.dup(page), all_threads=False)


class OutboxPage:
    """The node's view of a page."""

    def __init__(self, descriptor: int) -> None:
        self._page = mmap.mmap(descriptor, PAGE_SIZE, prot=mmap.PROT_READ)
        self._stacks = os.dup(descriptor)  # shares its position with the executor's
        os.lseek(self._stacks, PAGE_SIZE, os.SEEK_SET)

    def ask_for_stack(self, pid: int) -> int:
        """Signal the executor, and return where its answer will begin; raises OSError."""
        start = os.lseek(self._stacks, 0, os.SEEK_CUR)
        if not PAGE_SIZE <= start < PAGE_SIZE + STACKS_SIZE // 2:
            start = os.lseek(self._stacks, PAGE_SIZE, os.SEEK_SET)
        signal_main_thread(pid, signal.SIGURG)  # which ends no process that does not expect it
        return start

    def stack(self, start: int) -> str:
        """Return what the executor has written since :meth:`ask_for_stack`; raises OSError."""
        size = min(max(os.lseek(self._stacks, 0, os.SEEK_CUR) - start, 0), STACKS_SIZE)
        return os.pread(self._stacks, size, start).decode(errors="replace")

    def handle(self) -> int:
        """Return the handle of the run in progress, 0 before the first."""
        return int.from_bytes(self._page[16:24], "little")

    def before_bytes(self) -> int:
        """Return the memory that the executor had before the run in progress."""
        return int.from_bytes(self._page[24:32], "little")

    def since(self) -> float:
        """Return when the run in progress began, in seconds since 1970; files older than that are not its."""
        return int.from_bytes(self._page[32:40], "little") / 1e9

    def flooded(self) -> int:
        """Return the handle of the run that printed more than it may, 0 for none."""
        return int.from_bytes(self._page[40:_HEADER], "little")

    def rest(self, received: int) -> bytes:
        """Return what the executor had gathered behind the first `received` bytes of its stream."""
        extent = self._page[:16]
        base, length = struct.unpack("<QQ", extent)
        start = received - base
        if not 0 <= start < length <= REGION_SIZE:
            return b""
        os.sched_yield()  # a barrier: some processors show the length before the bytes that it counts
        data = self._page[_HEADER + start : _HEADER + length]
        os.sched_yield()
        return data if self._page[:16] == extent else b""  # else it runs, and sends them itself

    def close(self) -> None:
        """Unmap the page."""
        self._page.close()
        if self._stacks >= 0:
            os.close(self._stacks)
            self._stacks = -1


class FloodGauge:
    """Tells when a run has printed more than it may.

    Args:
        bytes_max: see `Limits.output_bytes`.
    """

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._handle = 0
        self._room = TextRoom(bytes_max, time.monotonic())

    def is_over(self, handle: int, size: int, now: float) -> bool:
        """Take that a run prints so many bytes; return whether that is too much."""
        if handle != self._handle:
            self._handle, self._room = handle, TextRoom(self._bytes_max, now)
        return self._bytes_max > 0 and self._room.take(size, now) < size


class Pushed(Protocol):
    """Something that holds back what a task says for a moment."""

    def push(self) -> None:
        """Add to the outbox what may leave now."""


class Outbox:
    """The executor's side: gathers frames in the page and writes them to the channel.

    Args:
        channel: to the node, blocking.
        descriptor: of the page; closed here.
        end: ends this executor; called, in any thread, when the node is gone and nobody is left to tell, and
            when a run prints too much: no task can catch that, and the page tells the node why.
        output_bytes: see `Limits.output_bytes`.

    Attributes:
        due: when the timer writes everything, by `time.monotonic`.
        may_hold_back: somebody has asked for the timer, as whoever holds something back does; to be cleared.
        printed_bytes: of the text of the run in progress.
    """

    def __init__(
        self, channel: socket.socket, descriptor: int, end: Callable[[], None], output_bytes: int = 0
    ) -> None:
        self._channel = channel
        self._end = end
        self._gauge = FloodGauge(output_bytes)
        page = memoryview(mmap.mmap(descriptor, PAGE_SIZE))
        os.close(descriptor)
        self._header = page[:_HEADER].cast("Q")
        self._region = page[_HEADER : _HEADER + REGION_SIZE]
        self._queue: deque[bytes] = deque()
        self._sent = 0
        self._room: TextRoom | None = None
        self._stdout_room: tuple[int, TextRoom] | None = None  # and the handle of its run
        self._sending = threading.RLock()
        self._gathering = threading.RLock()
        self._is_sending = False
        self._is_gathering = False
        self.due = math.inf
        self._timer = threading.Condition(threading.RLock())
        self._flusher: threading.Thread | None = None
        self._streams: list[Pushed] = []
        self.is_owner = True
        self.may_hold_back = False
        self.printed_bytes = 0

    @property
    def handle(self) -> int:
        """The run in progress."""
        return int(self._header[_HANDLE])

    def begin(self, handle: int, before_bytes: int = 0, since_ns: int = 0) -> None:
        """Say which run is in progress, since when, and with what memory; raw output is its own."""
        self._room, self.printed_bytes = None, 0
        self._header[_BEFORE] = before_bytes
        self._header[_SINCE] = since_ns
        self._header[_HANDLE] = handle

    def say(self, stream: int, data: bytes) -> None:
        """Add what the run in progress printed; what the node would drop anyway does not trouble it.

        The node has half of this room, so it hears of every flood and says that something was left out.
        """
        now, room = self._count(data), self._room
        if room is None:
            room = self._room = TextRoom(2 * PRINTED_SIZE_MAX, now)
        if room.take(len(data), now) == len(data):
            self.printed_bytes += len(data)
            self.put(pack_executor_frame([OUTPUT, self.handle, stream, data]))

    def say_at(self, offset: int, data: bytes) -> None:
        """Add standard output that is also kept as a result; it leaves half the node's room to errors."""
        now = self._count(data)
        if self._stdout_room is None or self._stdout_room[0] != self.handle:
            self._stdout_room = (self.handle, TextRoom(PRINTED_SIZE_MAX // 2, now))
        room = self._stdout_room[1]
        was_cut, room.is_cut = room.is_cut, room.take(len(data), now) < len(data)
        if not room.is_cut:
            self.put(pack_executor_frame([SEEK, self.handle, offset]))
            self.put(pack_executor_frame([OUTPUT, self.handle, 1, data]))
        elif not was_cut:
            self.put(pack_executor_frame([OUTPUT, self.handle, 2, STDOUT_CUT]))

    def _count(self, data: bytes) -> float:
        """End the executor if its run has printed more than the node's owner allows; return the time."""
        if self._gauge.is_over(self.handle, len(data), now := time.monotonic()):
            self._header[_FLOODED] = self.handle
            self._end()
        return now

    def is_empty(self) -> bool:
        """Return whether nothing is waiting to be written."""
        return not self._header[_LENGTH] and not self._queue

    def put(self, frame: bytes) -> None:
        """Add a frame; it survives a crash from here on. Safe in any thread, signal handler or finalizer."""
        if not self.is_owner:
            return
        self._queue.append(frame)
        self._gather()
        if self._queue:
            self.flush()

    def flush(self) -> None:
        """Write everything."""
        if not self.is_owner:
            return
        with self._sending:
            if self._is_sending:  # a finalizer or signal handler inside the loop below, which goes on
                return
            self._is_sending = True
            try:
                while self._send_gathered():
                    pass
            finally:
                self._is_sending = False

    def flush_streams(self) -> None:
        """Write everything, with what the streams hold back."""
        for stream in self._streams if self.is_owner else ():
            stream.push()
        self.flush()

    def flush_within(self, delay_s: float) -> None:
        """Make sure that everything is written at latest after `delay_s` seconds, whatever the task does."""
        self.may_hold_back = True
        due = time.monotonic() + delay_s
        if self.due <= due or not self.is_owner:
            return
        with self._timer:
            self.due = due
            if self._flusher is None:
                self._flusher = threading.Thread(
                    target=self._flush_when_due, daemon=True, name="swarm-outbox"
                )
                try:
                    self._flusher.start()
                except RuntimeError:  # no memory for a thread
                    self._flusher = None
                    self.due = math.inf
                    self.flush()
                    return
            self._timer.notify()

    def add_stream(self, stream: Pushed) -> None:
        """Let what `stream` holds back leave with the timer."""
        self._streams.append(stream)

    def disown(self) -> None:
        """Called in a process that a task forked: its output goes to the plain descriptors.

        The page is still its parent's, and threads that it lacks may hold the locks, so it uses none of them.
        """
        self.is_owner = False
        self._channel.close()

    def _gather(self) -> int:
        """Move queued frames into the page while they fit; return the bytes in the page.

        Holds its lock only for moments, never while sending: a task that prints does not wait, and what it
        printed is in the page before it can crash.
        """
        with self._gathering:
            if not self._is_gathering:  # else a finalizer or signal handler inside this loop, which goes on
                self._is_gathering = True
                queue, header = self._queue, self._header
                while queue:
                    length = header[_LENGTH]
                    end = length + len(queue[0])
                    if end > REGION_SIZE:
                        break
                    self._region[length:end] = queue[0]
                    header[_LENGTH] = end
                    queue.popleft()
                self._is_gathering = False
            return self._header[_LENGTH]

    def _send_gathered(self) -> bool:
        """Send what the page has and empty it when all is sent; False when nothing was left to do."""
        length = self._gather()
        if self._sent < length:
            self._send(self._region[self._sent : length])
            self._sent = length
            return True
        with self._gathering:
            if self._sent < self._header[_LENGTH]:
                return True
            self._header[_LENGTH] = 0
            self._header[_BASE] += self._sent
            self._sent = 0
            frame = self._queue[0] if self._queue else b""
            if len(frame) <= REGION_SIZE:
                return bool(frame)
            self._queue.popleft()
            self._header[_BASE] += len(frame)  # what other threads gather meanwhile comes behind it
        self._send(frame)
        return True

    def _send(self, data: bytes | memoryview) -> None:
        try:
            self._channel.sendall(data)
        except OSError:
            self._end()

    def _flush_when_due(self) -> None:
        while True:
            with self._timer:
                while (wait_s := self.due - time.monotonic()) > 0:
                    self._timer.wait(None if wait_s == math.inf else wait_s)
                self.due = math.inf
            self.flush_streams()


class TaskStream(io.BufferedIOBase):
    """The bytes behind `sys.stdout` (1) or `sys.stderr` (2) of an executor: lines become OUTPUT frames."""

    def __init__(self, outbox: Outbox, stream: int) -> None:
        super().__init__()
        self._outbox = outbox
        self._stream = stream
        self.name: Final = "<stdout>" if stream == 1 else "<stderr>"
        self._pending = b""
        self._lock = threading.RLock()
        outbox.add_stream(self)

    def writable(self) -> bool:
        """Return True."""
        return True

    def fileno(self) -> int:
        """Return the plain descriptor, so that child processes can be given it."""
        return self._stream

    def write(self, data: ReadableBuffer, /) -> int:
        """Send whole lines with the next flush, and the rest 50 ms later."""
        chunk = bytes(data)
        if not self._outbox.is_owner:
            return os.write(self._stream, chunk)
        with self._lock:
            self._pending += chunk
            size = len(self._pending)
            self._send(size if size > _LINE_SIZE_MAX else self._pending.rfind(b"\n") + 1)
        self._outbox.flush_within(OUTPUT_DELAY_S)
        return len(chunk)

    def flush(self) -> None:
        """Send everything at once."""
        self.push()
        self._outbox.flush()

    def close(self) -> None:
        """Send everything and stay open: a task may close it or drop a wrapper of it, and others follow."""
        self.flush()

    def push(self) -> None:
        """Add an unfinished line to the outbox."""
        if self._pending and self._outbox.is_owner:
            with self._lock:
                self._send(len(self._pending))

    def _send(self, cut: int) -> None:
        ready, self._pending = self._pending[:cut], self._pending[cut:]
        for start in range(0, len(ready), _PIECE_SIZE_MAX):
            piece = ready[start : start + _PIECE_SIZE_MAX]
            self._outbox.say(self._stream, piece)


class TaskText(io.TextIOWrapper):
    """`sys.stdout` or `sys.stderr` of an executor, for all its tasks."""

    def __init__(self, stream: TaskStream) -> None:
        super().__init__(stream, encoding="utf-8", errors="backslashreplace", write_through=True)

    def detach(self) -> Any:
        """Return the bytes behind it, and go on to use them: the next task needs it again."""
        return self.buffer


class RawStreams:
    """The pipes behind standard output and error, into which C code and child processes print."""

    def __init__(self) -> None:
        import fcntl
        import termios

        self._ask: Final = fcntl.ioctl
        self._question: Final = termios.FIONREAD
        self._answer: Final = memoryview(bytearray(4)).cast("i")

    def wait_until_read(self) -> None:
        """Wait a moment until the node has read them, so that what is in them belongs to the run before."""
        deadline = 0.0
        for descriptor in (1, 2):
            try:
                while self._unread_bytes(descriptor):
                    deadline = deadline or time.monotonic() + _RAW_PATIENCE_S
                    if time.monotonic() >= deadline:
                        return
                    time.sleep(0.0005)  # no event tells that the other side has read a pipe empty
            except OSError:  # a task closed it
                continue

    def _unread_bytes(self, descriptor: int) -> int:
        if sys.platform == "darwin":  # FIONREAD is always 0 at the writing end there
            status = os.fstat(descriptor)
            return status.st_size if stat.S_ISFIFO(status.st_mode) else 0
        self._ask(descriptor, self._question, self._answer)
        return self._answer[0]
