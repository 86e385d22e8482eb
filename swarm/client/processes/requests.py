"""Requests from a task to a program, on the port CALLS, and their replies on REPLIES with the same number."""

from __future__ import annotations

import itertools
import os
import threading
import time
from collections.abc import Callable
from typing import Final, final
from weakref import WeakValueDictionary

from swarm.channels.endpoint import DELIVERED, Event, Peer
from swarm.channels.streams import Bytes
from swarm.client.connection.locate import find_reach
from swarm.client.processes.mailbox import new_post
from swarm.client.processes.post import Post
from swarm.core.ids import JOB_ID_SIZE
from swarm.wire.channel_frames import CALLS, REPLIES

_SLOW_S: Final = 2.0


@final
class Request:
    """Attributes: `parts` of the reply; None while it is awaited, and empty if it will never come."""

    def __init__(self, peer: Peer) -> None:
        self.peer = peer
        self.parts: list[Bytes] | None = None


@final
class Link:
    """The endpoint of this process.

    It stays at its own node as a process does, so the program dials that node and no other carries the bytes.

    Attributes:
        open: the requests that have no reply yet, by number.
    """

    def __init__(self) -> None:
        reach = find_reach()
        self.post = new_post(reach, reach.addresses, os.urandom(JOB_ID_SIZE), is_program=False)
        self._numbers = itertools.count(1)
        self.open: WeakValueDictionary[int, Request] = WeakValueDictionary()
        self.post.handlers.append(self._on_event)
        self.post.begin(1)

    def send(self, pid: bytes, parts: list[Bytes]) -> Request:
        """Send a request, unless its receiver is known to be gone."""
        post = self.post
        with post.lock:
            request, number = Request(post.peer(pid)), next(self._numbers)
            if request.peer.fate or post.error is not None:
                request.parts = []
            else:
                self.open[number] = request
                post.core.send(request.peer, CALLS, 0, number, parts, time.monotonic())
                post.write()
        return request

    def wait(self, request: Request, on_wait: Callable[[], object] = tuple) -> list[Bytes]:
        """Return the parts of the reply, none if the receiver is lost; call `on_wait` every few seconds."""
        post = self.post
        with post.lock:
            if request.parts is None and post.error is None:
                post.core.watch(request.peer, CALLS, True, time.monotonic())
                post.write()
                while not post.changed.wait_for(lambda: request.parts is not None or post.error, _SLOW_S):
                    on_wait()
        return request.parts or []

    def _on_event(self, event: Event) -> None:
        if event.kind != DELIVERED:
            for number, one in list(self.open.items()):
                if one.peer.pid == event.peer.pid:
                    one.parts = []
                    del self.open[number]
        elif event.port == REPLIES and (request := self.open.pop(event.number, None)) is not None:
            request.parts = event.parts
        if not self.open:
            self.post.core.watch(event.peer, CALLS, False, time.monotonic())


@final
class _OwnLink:
    """Makes the link when it is first needed, and again when it is lost or the process has forked."""

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._lock = threading.Lock()
        self._link: Link | None = None

    def current(self) -> Link:
        with self._lock:
            if self._link is None or self._link.post.error is not None:
                self._link = Link()
            return self._link

    def renew(self, link: Link) -> None:
        if not link.open:
            link.post.close(is_patient=False)


def send_reply(post: Post, request: Event, parts: list[Bytes]) -> None:
    """In the program: answer a request, unless its sender has been forgotten."""
    with post.lock:
        if post.error is None and post.core.peers.get(request.peer.pid) is request.peer:
            post.core.consume(request.peer, CALLS, request.size)
            post.core.send(request.peer, REPLIES, 0, request.number, parts, time.monotonic())
            post.write()


own_link: Final = _OwnLink()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=own_link.reset)
