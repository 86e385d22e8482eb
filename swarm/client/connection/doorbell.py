"""An event that any thread can set, and that one trio task waits for.

With `TrioToken.run_sync_soon`, a task of trio's own would be woken in order to wake that one. Each awaited
call would pay for the further round of the event loop.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from typing import Final, final

import trio


@final
class Doorbell:
    """Ringing it does nothing unless it is open."""

    def __init__(self) -> None:
        self._ends: tuple[socket.socket, socket.socket] | None = None
        self._has_rung = False
        self._lock: Final = threading.RLock()  # a finalizer may ring inside `ring`

    def open(self) -> None:
        """Make its sockets."""
        ends = socket.socketpair()
        for end in ends:
            end.setblocking(False)
        with contextlib.suppress(OSError):  # on Windows they are TCP sockets
            ends[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._ends = ends

    def ring(self) -> None:
        """End the present or the next :meth:`wait`; cheap when that is under way already."""
        if self._has_rung or self._ends is None:
            return
        try:
            self._has_rung = True
            with self._lock:
                if (ends := self._ends) is not None:
                    ends[1].send(b"\0")
        except BaseException as error:  # also an interrupt, after which nobody would be woken any more
            self._has_rung = False
            if not isinstance(error, OSError):
                raise

    async def wait(self) -> None:
        """Return once it has rung since the last time."""
        assert self._ends is not None, "it is open"
        await trio.lowlevel.wait_readable(self._ends[0])
        with contextlib.suppress(BlockingIOError):
            self._ends[0].recv(256)
        self._has_rung = False

    def close(self) -> None:
        """Close its sockets; no task may be waiting."""
        with self._lock:
            ends, self._ends = self._ends, None
        for end in ends or ():
            trio.lowlevel.notify_closing(end)
            end.close()
