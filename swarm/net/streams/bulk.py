"""Many bytes between a file, or memory, and a TLS stream at once, in a worker thread.

The disk and the cryptography then do not hold up the event loop. Nobody else may use the stream meanwhile.
Pieces are small enough to stay in a processor's cache on their way. Threads are few, so one whose other side
is silent gives itself back, and trio waits in its place.

Waking another thread costs as much as 200 kB do. So a taker's thread can also read what precedes the bytes,
and a sender's thread can go on with what is asked for next.

A taker is mostly faster than what comes. Woken for every packet, it would spend much of its time on falling
asleep and waking up; so it lets bytes gather in the socket first.

A thread stops, too, when the owner's limit (`swarm.net.streams.rates`) lets nothing more pass for the moment.
That is no silence of the other side. Nor is it one when that side has a limit of its own, and takes minutes
to read what is in buffers of some megabytes, while nothing new fits into them.
"""

from __future__ import annotations

import contextlib
import selectors
import socket
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias, final

import trio

from swarm.core.errors import ConnectionLost
from swarm.net.object_files import PLAIN_FILES_ONLY, read_at
from swarm.net.streams.rates import Pace, RateLimit
from swarm.net.streams.tls import BUFFER_SIZE, TlsStream, count_unacknowledged
from swarm.trees.descriptors import reading

if TYPE_CHECKING:
    from outcome import Outcome

PIECE_SIZE: Final = 2 * BUFFER_SIZE
GATHER_SIZE: Final = 1024 * 1024
GATHER_S: Final = 0.1
"""A taker with nothing to do sleeps until `GATHER_SIZE` bytes are there, but no longer than this."""
THREAD_COUNT_MAX: Final = 32
PATIENCE_S: Final = 1.0
SCARCE_PATIENCE_S: Final = 0.05
"""How long a thread waits for the other side before trio does; the second while threads are scarce."""
NEXT_REQUEST_S: Final = 0.2
"""How long a thread that has sent everything waits for another request."""

Sink: TypeAlias = Callable[[memoryview], object]
"""Takes the next bytes, in any thread; they are overwritten when it has returned."""
Further: TypeAlias = Callable[[], Sequence["Span"]]
"""Is called in the thread whenever everything has left; returns what to send next, if anything."""
TakeHead: TypeAlias = Callable[[bytes], tuple[bytes, int] | None]
"""Gets what arrives before a body, in the thread, and b"" at the end of the stream. With the last of that it
returns the first bytes of the body and how many are to be taken in all."""

_RECORD_SIZE: Final = 16 * 1024
_Selector: Final = getattr(selectors, "PollSelector", selectors.SelectSelector)
_threads: Final = trio.CapacityLimiter(THREAD_COUNT_MAX)


class Span(NamedTuple):
    """Bytes that are to be sent; joining megabytes would cost more than encrypting them.

    Attributes:
        source: memory, an open descriptor, or the path of a file. What cannot be read at a path is sent as
            zeroes: the receiver finds that by the digest, and keeps the other spans.
        start, size: which bytes.
    """

    source: bytes | int | str
    start: int
    size: int


@final
class SpanReader:
    """Reads spans one after the other.

    Attributes:
        left: bytes that have not been read.
    """

    def __init__(self, spans: Sequence[Span]) -> None:
        self._spans = deque(spans)
        self._buffer = memoryview(b"")
        self.left = sum([span.size for span in spans])

    def read(self, size_max: int = PIECE_SIZE) -> memoryview:
        """Return the next bytes, which the next call overwrites; blocks. Raises ConnectionLost or OSError."""
        self._buffer = self._buffer or memoryview(bytearray(min(PIECE_SIZE, self.left)))
        space = rest = self._buffer[: min(size_max, self.left)]
        while rest:
            source, start, size = self._spans.popleft()
            count = _read(source, rest[:size], start) if size else 0
            if count < size:
                self._spans.appendleft(Span(source, start + count, size - count))
            rest = rest[count:]
        self.left -= len(space)
        return space


def _read(source: bytes | int | str, space: memoryview, start: int) -> int:
    """Fill the beginning of `space` with bytes from `start` on; return how many, at least one."""
    if isinstance(source, int):
        if count := read_at(source, space, start):
            return count
        raise ConnectionLost("an object became shorter while it was sent")
    if isinstance(source, str):
        with contextlib.suppress(OSError, ConnectionLost), reading(source, PLAIN_FILES_ONLY) as file:
            return _read(file.fileno(), space, start)
        source, start = bytes(len(space)), 0
    space[:] = memoryview(source)[start : start + len(space)]
    return len(space)


async def send(
    stream: TlsStream,
    spans: Sequence[Span],
    stall_s: float,
    limit: RateLimit,
    note_silence: Callable[[bool], None] | None = None,
    further: Further = tuple,
) -> None:
    """Send spans.

    Args:
        stream: open, and used by nobody else.
        spans: the bytes.
        stall_s: how long none may leave.
        limit: how fast they may leave.
        note_silence: is told when the other side takes nothing for a while, and when it does again.
        further: gives more spans.

    Raises:
        ConnectionLost: the stream broke or stalled.
        OSError: a descriptor cannot be read.
    """
    sender = _Sender(stream, SpanReader(spans), stall_s, Pace(limit), further)
    note_silence = note_silence or (lambda _is_silent: None)
    while not await _run_thread(sender):
        if sender.is_held:
            sender.is_held = False
            await sender.pace.wait(sender.left())
        else:
            note_silence(True)
            await _wait_for_other_side(sender)
            note_silence(False)


def linger_s() -> float:
    """Return how long a thread may wait for more to do: not at all while threads are scarce."""
    return NEXT_REQUEST_S if _threads.available_tokens >= THREAD_COUNT_MAX // 2 else 0.0


def read_next_request(stream: TlsStream) -> bytes:
    """Return what arrives within :func:`linger_s`; blocks, for a `Further`."""
    wait_s = linger_s()
    return stream.read() if wait_s and _poll(stream.socket, selectors.EVENT_READ, wait_s) else b""


async def receive(
    stream: TlsStream,
    first: bytes | TakeHead,
    size: int,
    write: Sink,
    stall_s: float,
    limit: RateLimit,
    on_held: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
    further: Callable[[], int] = int,
) -> None:
    """Hand the next `size` bytes of a stream to `write`.

    Args:
        stream: open, and used by nobody else.
        first: those of the bytes that have been read already, at most `size`; or who reads their head.
        size: how many, unless their head says otherwise.
        write: takes them.
        stall_s: how long no byte may come.
        limit: how fast they may come.
        on_held: is awaited whenever the limit holds them back; it may use the stream.
        further: is called in the thread when they have all come; returns how many more to take.

    Raises:
        ConnectionLost: the stream ended, broke or stalled.
        OSError: of `write`.
    """
    taker = _Taker(stream, first, size, write, stall_s, Pace(limit), further)
    while not await _run_thread(taker):
        if taker.is_held:
            taker.is_held = False
            await taker.pace.wait(taker.left())
            await on_held()
        else:
            await _wait_for_other_side(taker)
    await taker.pace.wait(0)


async def _wait_for_other_side(mover: _Taker | _Sender) -> None:
    """Wait until something can be moved; raise ConnectionLost when that takes too long."""
    before = mover.count_untaken()
    while True:
        with trio.move_on_after(max(mover.stall_s - PATIENCE_S, 0)):
            await mover.wait()
            return
        untaken = mover.count_untaken()
        if untaken >= before:
            raise ConnectionLost(f"the node made no progress for {mover.stall_s:g} s")
        before = untaken


async def _run_thread(mover: _Taker | _Sender) -> bool:
    """Let a thread work, and return its answer; a cancellation cuts the connection, which ends it."""
    task, token = trio.lowlevel.current_task(), trio.lowlevel.current_trio_token()

    def deliver(result: Outcome[bool]) -> None:
        token.run_sync_soon(trio.lowlevel.reschedule, task, result)

    def cut(_raise_cancel: object) -> trio.lowlevel.Abort:
        mover.cut()
        return trio.lowlevel.Abort.FAILED

    # `trio.to_thread` cannot wake its thread, and a second task for that costs as much as 200 kB do.
    async with _threads:
        trio.lowlevel.start_thread_soon(mover.move, deliver)
        try:
            is_done: bool = await trio.lowlevel.wait_task_rescheduled(cut)
        except trio.BrokenResourceError as error:
            raise ConnectionLost(f"the connection to the node broke: {error.__cause__}") from None
        finally:
            await trio.lowlevel.checkpoint_if_cancelled()
    return is_done


class _Mover:
    """What runs in the thread."""

    def __init__(self, stream: TlsStream, events: int, stall_s: float, pace: Pace) -> None:
        self._stream = stream
        self._socket = stream.socket
        self._events = events
        self.stall_s = stall_s
        self.pace = pace
        self.is_held = False  # it stopped because `pace` lets nothing more pass

    def cut(self) -> None:
        """Wake the thread by the end of its connection."""
        with contextlib.suppress(OSError):  # it is broken already, which serves as well
            self._socket.shutdown(socket.SHUT_RDWR)

    def _is_silent(self) -> bool:
        """Wait for the other side, and return whether that was in vain."""
        patience_s = PATIENCE_S if linger_s() else SCARCE_PATIENCE_S
        return not _poll(self._socket, self._events, min(self.stall_s, patience_s))


def _poll(sock: socket.socket, events: int, timeout_s: float) -> bool:
    with _Selector() as selector:
        selector.register(sock, events)
        return bool(selector.select(timeout_s))


@final
class _Sender(_Mover):
    """Sends bytes of a file, or of memory."""

    def __init__(
        self, stream: TlsStream, reader: SpanReader, stall_s: float, pace: Pace, further: Further
    ) -> None:
        super().__init__(stream, selectors.EVENT_WRITE, stall_s, pace)
        self._further = further
        self._reader = reader

    async def wait(self) -> None:
        """Wait until the other side takes something."""
        await trio.lowlevel.wait_writable(self._socket)

    def left(self) -> int:
        """Return how many bytes are still to be read from the source."""
        return self._reader.left

    def count_untaken(self) -> int:
        """Return how many bytes have left for the other side, which has not taken them; 0 when unknown."""
        return count_unacknowledged(self._socket)

    def move(self) -> bool:
        """Move on; return whether everything has left. Raises ConnectionLost or OSError."""
        while self._send():
            if not self._reader.left:
                self._reader = SpanReader(self._further())
            if not self._reader.left:
                return True
            room = self.pace.room(PIECE_SIZE)
            if not room:
                self.is_held = True
                return False
            piece = self._reader.read(room)
            self.pace.note(len(piece))
            self._stream.write(piece)
        return False

    def _send(self) -> bool:
        """Send what is queued; return False when the other side takes nothing for a while."""
        while self._stream.unsent_bytes:
            if self._is_silent():
                return False
            self._stream.flush()
        self._stream.check_sendable()
        return True


@final
class _Taker(_Mover):
    """Takes bytes."""

    def __init__(
        self,
        stream: TlsStream,
        first: bytes | TakeHead,
        size: int,
        write: Sink,
        stall_s: float,
        pace: Pace,
        further: Callable[[], int],
    ) -> None:
        super().__init__(stream, selectors.EVENT_READ, stall_s, pace)
        self._further = further
        self._write = write
        self._take_head = first if callable(first) else None
        if not callable(first):
            self._begin(first, size)

    def _begin(self, first: bytes, size: int) -> None:
        assert len(first) <= size, "what is behind the body belongs to the stream"
        self._take_head = None
        self._left = size
        self._piece = memoryview(bytearray(max(min(PIECE_SIZE, size), len(first))))
        self._piece[: len(first)] = first
        self._filled = len(first)
        self.pace.note(len(first))

    async def wait(self) -> None:
        """Wait until the other side gives something."""
        await trio.lowlevel.wait_readable(self._socket)

    def left(self) -> int:
        """Return how many bytes have not been taken."""
        return self._left - self._filled

    def count_untaken(self) -> int:
        """Return 0: nobody knows what the other side is about to send."""
        return 0

    def move(self) -> bool:
        """Move on; return whether everything has come. Raises ConnectionLost or OSError."""
        while self._take_head is not None:
            data = self._stream.read()
            if data or self._stream.is_over:
                if (body := self._take_head(data)) is not None:
                    self._begin(*body)
            elif self._is_silent():
                return False
        while self._left:
            wanted = min(self._left, len(self._piece))
            before = self._filled
            is_filled = self._fill(before + self.pace.room(wanted - before))
            self.pace.note(self._filled - before)
            if not is_filled:
                return False
            if self._filled < wanted:
                self.is_held = True
                return False
            self._write(self._piece[:wanted])
            self._left -= wanted
            self._filled = 0
            self._left = self._left or self._further()
            if len(self._piece) < min(self._left, PIECE_SIZE):
                self._piece = memoryview(bytearray(PIECE_SIZE))
        return True

    def _fill(self, end: int) -> bool:
        """Fill the piece up to `end`; return False when nothing comes for a while."""
        while self._filled < end:
            count = self._read(self._piece[self._filled : end])
            if not count:
                return False
            self._filled += count
        return True

    def _read(self, space: memoryview) -> int:
        """Fill the beginning of `space`; return how much of it, 0 when nothing comes for a while."""
        has_gathered = False
        while not (count := self._stream.read_into(space)):
            if self._stream.is_over:
                raise ConnectionLost("the node ended the connection in the middle of an object")
            if not has_gathered:
                has_gathered = True
                self._gather()
            elif self._is_silent():
                break
        return count

    def _gather(self) -> None:
        """Wait a moment for many bytes, but never for more than can come."""
        sock = self._socket
        with contextlib.suppress(OSError):  # not every system can; a broken connection shows when it is read
            # Half of a socket's buffer may go to bookkeeping, and the TLS object may hold most of a record.
            room = sock.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF) // 4
            size = min(GATHER_SIZE, room, self.left() - _RECORD_SIZE)
            if size > 0:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)
                try:
                    _poll(sock, self._events, GATHER_S)
                finally:
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
