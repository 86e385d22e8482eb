"""Stored values that one node sends to another unasked (`swarm.exec.worker.forwarding`).

``PUT /forwarded`` turns its connection into a stream of values. Each is a head with its name, digest, size
and encoding, and then its bytes; nothing is answered. A thread at either end moves them, and stays while more
keep coming.
"""

from __future__ import annotations

import contextlib
import os
import struct
from collections.abc import Callable, Sequence
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Final, TypeAlias, final

import trio

from swarm.core.effects import ForwardObject
from swarm.core.errors import ConnectionLost
from swarm.core.ids import DIGEST_SIZE, JOB_ID_SIZE, ObjectName, object_path
from swarm.net.object_files import IncomingObject, ObjectConflict, open_no_link
from swarm.net.streams import bulk
from swarm.net.streams.bulk import Span
from swarm.net.streams.http_stream import Exchange

PATH: Final = "/forwarded"
IDLE_S: Final = 30.0
"""The sender closes a stream that has carried nothing for so long."""
RESERVED_BYTES: Final = 8 * 1024 * 1024
"""The receiver makes sure of room in its store for so many bytes at a time."""

OnValue: TypeAlias = Callable[[ObjectName, bytes, int, int], None]
"""Gets the name, digest, size and encoding of a value that is in the store."""

_HEAD: Final = struct.Struct(f">{JOB_ID_SIZE}sII{DIGEST_SIZE}sQB")


@final
class Outgoing:
    """The values for one node.

    Attributes:
        last: the one that was queued last.
    """

    def __init__(self, store: Path, first: ForwardObject) -> None:
        self._store: Final = store
        self._queue: Final[SimpleQueue[ForwardObject]] = SimpleQueue()
        self._has_more = trio.Event()
        self._file = -1
        self.last = first
        self._queue.put(first)

    def put(self, value: ForwardObject) -> None:
        """Queue a value."""
        self.last = value
        self._queue.put(value)
        self._has_more.set()

    def is_empty(self) -> bool:
        """Return whether all values have left."""
        return self._queue.empty()

    async def send(self, http: Exchange) -> None:
        """Send values until none has come for `IDLE_S`; raises as `Exchange.send_body`."""
        try:
            while not self._queue.empty():
                await http.send_body((), further=self._next_spans)
                if self._queue.empty():
                    self._has_more = trio.Event()
                    with trio.move_on_after(IDLE_S):
                        await self._has_more.wait()
        finally:
            self._close_file()

    def _next_spans(self) -> Sequence[Span]:
        """Return the head and the bytes of the next value; blocks for a moment, in the sending thread."""
        self._close_file()
        with contextlib.suppress(Empty):
            while True:
                value = self._queue.get(timeout=bulk.linger_s())
                with contextlib.suppress(FileNotFoundError):  # its reader was cancelled
                    self._file = open_no_link(f"{self._store}/{object_path(value.name)}", os.O_RDONLY)
                    head = _HEAD.pack(*value.name, value.digest, value.size, value.encoding)
                    return [Span(head, 0, len(head)), Span(self._file, 0, value.size)]
        return ()

    def _close_file(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            self._file = -1


@final
class Incoming:
    """Takes the values of one stream.

    Args:
        store: where they go.
        reserve: makes sure of room for so many bytes after the first `RESERVED_BYTES`, or raises. It
            is called in the receiving thread.
        on_value: is called there too.
    """

    def __init__(self, store: Path, reserve: Callable[[int], None], on_value: OnValue) -> None:
        self._store: Final = store
        self._reserve: Final = reserve
        self._on_value: Final = on_value
        self._room = RESERVED_BYTES
        self._head: tuple[ObjectName, bytes, int, int] | None = None
        self._file: IncomingObject | None = None

    async def receive(self, http: Exchange) -> None:
        """Take values until the stream ends, which raises ConnectionLost; raises OSError too."""
        try:
            await http.receive_pieces(self._write, _HEAD.size, self._next_size)
        finally:
            if self._file is not None:
                self._file.abandon()

    def _write(self, piece: memoryview) -> None:
        if self._file is not None:
            self._file.write(piece)
            return
        job, task, output, digest, size, encoding = _HEAD.unpack(piece)
        self._head = ((job, task, output), digest, size, encoding)

    def _next_size(self) -> int:
        """Finish the head or the value that has come, and return the size of what follows it."""
        assert self._head is not None, "a stream begins with a head"
        name, digest, size, _ = self._head
        if self._file is None:
            self._begin_file(name, digest, size)
            return size
        file, self._file = self._file, None
        try:
            if file.digest() != digest:
                raise ConnectionLost("a forwarded value does not have its digest")
            with contextlib.suppress(ObjectConflict):  # another attempt's; its reader is given back
                file.place()
                self._on_value(*self._head)
        finally:
            file.abandon()
        return _HEAD.size

    def _begin_file(self, name: ObjectName, digest: bytes, size: int) -> None:
        if size > self._room:
            self._room = max(size, RESERVED_BYTES)
            self._reserve(self._room)
        self._room -= size
        self._file = IncomingObject(self._store / object_path(name), id(self), like=digest)
        self._file.expect(size)
