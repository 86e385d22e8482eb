"""The task's side: sends requests to the program that made a share, and waits for the replies.

The task keeps its slot while it waits, as it does for a disk.
"""

from __future__ import annotations

import errno
import itertools
import os
import threading
import time
from collections.abc import Callable
from typing import Any, Final, NamedTuple, TypeAlias, final
from weakref import WeakValueDictionary

from swarm.channels.endpoint import DELIVERED, Event
from swarm.channels.streams import Bytes
from swarm.core.errors import ConnectFailed
from swarm.core.ids import JOB_ID_SIZE
from swarm.localfiles.messages import MAY_DEFLATE, error_of, packed, unpacked
from swarm.localfiles.server import servers
from swarm.net.streams.compression import inflate_untrusted
from swarm.wire.channel_frames import CALLS, REPLIES

Pending: TypeAlias = Callable[[], tuple[Any, Bytes]]
"""Waits for a reply, and returns its value and its bytes or raises its OSError."""

_GONE: Final = (
    "the program that shared it has ended or cannot be reached; keep it running, "
    "or store the file in the mesh with `swarm fs put`"
)


class Ticket(NamedTuple):
    """Names a share, and admits to it.

    Attributes:
        pid: of the endpoint that serves it.
        token: its secret.
    """

    pid: bytes
    token: str

    def start(self, operation: str, path: str, data: Bytes = b"", **options: Any) -> Pending:
        """Send a request; the program that made the share performs it at once."""
        if self.pid in servers:
            reply = servers[self.pid].perform(self.token, operation, path, options, data)
            return lambda: reply
        try:
            link = _link.current()
        except ConnectFailed as error:
            raise ConnectionError(
                errno.ENOTCONN, f"no route to the program that shared it: {error}", path
            ) from None
        data = MAY_DEFLATE if operation == "read" else data
        return link.send(self.pid, path, packed([self.token, operation, path, options], data))

    def ask(self, operation: str, path: str, **options: Any) -> Any:
        """Return the value of the reply to a request."""
        return self.start(operation, path, **options)()[0]


@final
class _Request:
    """Attributes: `parts` of the reply; None while it is awaited, and empty if it will never come."""

    def __init__(self, pid: bytes) -> None:
        self.pid = pid
        self.parts: list[Bytes] | None = None


@final
class _Link:
    """The endpoint of this process.

    It stays at its own node as a process does, so the program dials that node and no other carries the bytes.
    """

    def __init__(self) -> None:
        from swarm.client.connection.locate import find_reach
        from swarm.client.processes.mailbox import new_post

        reach = find_reach()
        self.post = new_post(reach, reach.addresses, os.urandom(JOB_ID_SIZE), is_program=False)
        self._numbers = itertools.count(1)
        self._open: WeakValueDictionary[int, _Request] = WeakValueDictionary()
        self.post.handlers.append(self._on_event)
        self.post.begin(1)

    def send(self, pid: bytes, path: str, parts: list[Bytes]) -> Pending:
        post, request = self.post, _Request(pid)
        with post.lock:
            peer, number = post.peer(pid), next(self._numbers)
            if peer.fate or post.error is not None:
                raise ConnectionError(errno.ENOTCONN, _GONE, path)
            self._open[number] = request
            post.core.send(peer, CALLS, 0, number, parts, time.monotonic())
            post.write()

        def wait() -> tuple[Any, Bytes]:
            with post.lock:
                if request.parts is None and post.error is None:
                    post.core.watch(peer, CALLS, True, time.monotonic())
                    post.write()
                    post.changed.wait_for(lambda: request.parts is not None or post.error is not None)
            if not request.parts:
                raise ConnectionError(errno.ENOTCONN, _GONE, path)
            (error, value, *plain_size), data = unpacked(request.parts)
            if error is not None:
                raise error_of(error, path)
            return value, inflate_untrusted(data, plain_size[0]) if plain_size else data

        return wait

    def _on_event(self, event: Event) -> None:
        if event.kind != DELIVERED:
            for number, one in list(self._open.items()):
                if one.pid == event.peer.pid:
                    one.parts = []
                    del self._open[number]
        elif event.port == REPLIES and (request := self._open.pop(event.number, None)) is not None:
            request.parts = event.parts
        if not self._open:
            self.post.core.watch(event.peer, CALLS, False, time.monotonic())


@final
class _OwnLink:
    """Makes the link when it is first needed, and again when it is lost or the process has forked."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._lock = threading.Lock()
        self._link: _Link | None = None

    def current(self) -> _Link:
        with self._lock:
            if self._link is None or self._link.post.error is not None:
                self._link = _Link()
            return self._link


_link: Final = _OwnLink()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_link.reset)
