"""Channels: ordered messages from one pid to another.

A channel needs no setting up: its two ends name each other, in either order. Messages wait at the receiver
until they are read, so an end may be closed and made again.
"""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from typing import Any, Final, Self

from swarm.channels.endpoint import Peer
from swarm.channels.streams import ACK_BYTES, WINDOW, Bytes, Outgoing
from swarm.client.jobs.futures import is_under_asyncio
from swarm.client.processes.errors import PeerExited, PeerLost, WouldBlock
from swarm.client.processes.mailbox import current_mailbox
from swarm.client.processes.pids import Pid, pid_bytes
from swarm.client.processes.post import Post
from swarm.client.processes.process import Process
from swarm.client.processes.values import load_parts
from swarm.core.errors import LocalProtocolError, SwarmError
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.serialization.serialize import dump_pieces, dump_value
from swarm.wire import processes as words
from swarm.wire.channel_frames import MESSAGES

_LOSSES: Final = {
    words.KILLED: "was killed",
    words.LOST: "is lost with its node",
    words.UNKNOWN: "is not known to the mesh: it has gone without a word, or the pid is of another mesh",
}


class _End:
    """What a sender and a receiver share.

    Attributes:
        pid: of the peer.
    """

    def __init__(self, pid: object) -> None:
        self.pid: Final = Pid(pid_bytes(pid))
        self._mailbox: Final = pid.site.mailbox() if isinstance(pid, Process) else current_mailbox()
        self._post: Final = self._mailbox.post
        self._key: Final = (type(self).__name__, self.pid.bytes)
        if self.pid == self._mailbox.pid:
            raise LocalProtocolError(f"{self!r} is a channel to oneself: {self.pid} is the own pid")
        with self._post.lock:
            if self._mailbox.ends.setdefault(self._key, self) is not self:
                raise LocalProtocolError(f"a second {self!r}: use the one that is open, or close it first")
            self._peer()

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.pid})"

    def __reduce__(self) -> Any:
        raise TypeError(f"{self!r} belongs to its process; send a pid, and make the channel there")

    def close(self) -> None:
        """Give up this end, so that another can be made; what was sent still arrives. Harmless twice."""
        with self._post.lock:
            if self._is_open():
                del self._mailbox.ends[self._key]
                self._post.changed.notify_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_error: object) -> None:
        self.close()

    def _is_open(self) -> bool:
        return self._mailbox.ends.get(self._key) is self

    def _peer(self) -> Peer:
        post, peer = self._post, self._post.peer(self.pid.bytes)
        if isinstance(self, Receiver) and not peer.watched & 1 << MESSAGES:
            post.core.watch(peer, MESSAGES, True, time.monotonic())
        if post.error is None:
            post.write()
        return peer

    def _why_over(self) -> SwarmError | None:
        """Return why nothing more can be sent or will come, None while it can."""
        if not self._is_open():
            return LocalProtocolError(f"{self!r} is closed; make another")
        fate = self._peer().fate
        if not fate:
            return self._post.error
        row = self._post.rows.get(self.pid.bytes, {})
        status = "0" if fate == words.EXITED else row.get("exit") or ""
        if status.isdecimal():
            return PeerExited(f"process {self.pid} has exited with {status}")
        how = f"was killed by {status}" if status else f"has failed: {row.get('reason') or 'long ago'}"
        return PeerLost(f"process {self.pid} {_LOSSES.get(fate, how)}")


class Sender(_End):
    """The sending end of the channel to a pid. Any value that a task could return can be sent.

    Args:
        pid: of the receiver; a `Pid`, its text, or a `Process`, whose mesh then need not be the innermost.

    Raises:
        LocalProtocolError: it is the own pid, or a sender to it is open here.
        ConfigError: it is no pid.
    """

    def send(self, value: object) -> None:
        """Send a value, and wait until it has left this process; large buffers are not copied.

        That takes until the receiver has started, and while 2 MiB wait unread there.

        Raises:
            PeerExited, PeerLost: the receiver is gone.
            SerializationError: the value cannot travel; nothing was sent.
        """
        pieces, encoding, _ = dump_pieces(value, "the message")
        with self._post.lock:
            stream, end = self._queue(list(pieces), encoding)
            # A large one is acknowledged at once. Until then its buffers may have to be read again, and a
            # part of it may be in the socket, which the end of this process would reset.
            is_large = sum(map(len, pieces)) >= ACK_BYTES

            def has_left() -> bool:
                return (stream.acknowledged if is_large else stream.sent) >= end

            _wait(self._post, lambda: has_left() or self._why_over() is not None, None)
            if not has_left():
                raise self._why_over() or AssertionError("a wait ends for a reason")

    async def asend(self, value: object) -> None:
        """Do what :meth:`send` does under trio or asyncio. Cancelled, it has sent the value or nothing."""
        data, encoding, _ = dump_value(value, "the message")  # a copy: it may be read after a cancellation
        await _wait_in_loop(self._post, self._is_ready)
        with self._post.lock:
            self._queue([data], encoding)

    def enqueue(self, value: object) -> None:
        """Queue a copy of a value, waiting only while 2 MiB are queued; raises as :meth:`send`.

        A series of large messages is faster this way, because none waits for its acknowledgement.
        """
        data, encoding, _ = dump_value(value, "the message")
        with self._post.lock:
            _wait(self._post, self._is_ready, None)
            self._queue([data], encoding)

    def try_send(self, value: object) -> bool:
        """Queue a copy of a value and return True, or return False when 2 MiB are queued; never waits."""
        data, encoding, _ = dump_value(value, "the message")
        with self._post.lock:
            if not self._is_ready():
                return False
            self._queue([data], encoding)
        return True

    def _is_ready(self) -> bool:
        """Return whether there is room for a message, or sending one would fail."""
        stream = self._peer().outgoing[MESSAGES]
        return stream.end - stream.acknowledged < WINDOW or self._why_over() is not None

    def _queue(self, parts: list[Bytes], encoding: int) -> tuple[Outgoing, int]:
        """Queue a message; return the stream, and where the message ends in it."""
        error = self._why_over()
        if error is not None:
            raise error
        peer = self._peer()
        return peer.outgoing[MESSAGES], self._post.send(peer, MESSAGES, encoding, 0, parts)


class Receiver(_End):
    """The receiving end of the channel from a pid. Iterating over it ends when the sender has exited.

    Args:
        pid: of the sender; a `Pid`, its text, or a `Process`.

    Raises:
        LocalProtocolError: it is the own pid, or a receiver from it is open here.
        ConfigError: it is no pid.
    """

    def recv(self, timeout: float | None = None) -> Any:
        """Return the next message, waiting at most `timeout` seconds for it.

        Raises:
            PeerExited, PeerLost: the sender is gone, and all its messages have been read.
            TimeoutError: none came in time.
        """
        with self._post.lock:
            if not _wait(self._post, self.ready, timeout):
                raise TimeoutError(f"no message came from {self.pid} in {timeout} s")
            load = self._take()
        return load()

    async def arecv(self) -> Any:
        """Do what :meth:`recv` does under trio or asyncio. A cancellation loses no message."""
        while True:
            await _wait_in_loop(self._post, self.ready)
            with contextlib.suppress(WouldBlock):  # another task was quicker
                return self.try_recv()

    def try_recv(self) -> Any:
        """Return the next message; raise `WouldBlock` when none is there, else as :meth:`recv`."""
        with self._post.lock:
            load = self._take()
        return load()

    def ready(self) -> bool:
        """Return whether :meth:`recv` would return or raise at once."""
        with self._post.lock:
            return self.pid.bytes in self._mailbox.unread or self._why_over() is not None

    def __iter__(self) -> Iterator[Any]:
        with contextlib.suppress(PeerExited):
            while True:
                yield self.recv()

    async def __aiter__(self) -> AsyncIterator[Any]:
        with contextlib.suppress(PeerExited):
            while True:
                yield await self.arecv()

    def _take(self) -> Callable[[], Any]:
        """Take the next message, and return what loads it: that runs the user's code, so without the lock."""
        unread = self._mailbox.unread.get(self.pid.bytes) if self._is_open() else None
        if unread is None:
            raise self._why_over() or WouldBlock(f"no message of {self.pid} is there")
        event = unread.popleft()
        if not unread:
            del self._mailbox.unread[self.pid.bytes]
        if self._post.error is None:
            self._post.core.consume(event.peer, MESSAGES, event.size)
            self._post.write()
        return functools.partial(load_parts, event.parts, event.tag)


def presence(receiver: Receiver) -> tuple[bool, float]:
    """Return whether a sender is attached to its node, and for how many seconds it has not answered.

    Both are known long before the mesh gives the sender up, but it may still come back.
    """
    with receiver._post.lock:
        peer = receiver._peer()
        return peer.is_present, max(0.0, time.monotonic() - peer.silent_since)


def select(receivers: Iterable[Receiver], timeout: float | None = None) -> Receiver:
    """Return the first of the receivers that has a message or whose sender is gone, waiting for one.

    Raises:
        TimeoutError: none is ready within `timeout` seconds.
        LocalProtocolError: there are none, or they belong to different meshes.
    """
    post, given = _post_of(receivers)
    with post.lock:
        if not _wait(post, lambda: any(map(Receiver.ready, given)), timeout):
            raise TimeoutError(f"none of {len(given)} receivers had a message in {timeout} s")
        return next(filter(Receiver.ready, given))


async def aselect(receivers: Iterable[Receiver]) -> Receiver:
    """Do what :func:`select` does under trio or asyncio."""
    post, given = _post_of(receivers)
    while True:
        await _wait_in_loop(post, lambda: any(map(Receiver.ready, given)))
        for receiver in filter(Receiver.ready, given):
            return receiver


def _post_of(receivers: Iterable[Receiver]) -> tuple[Post, list[Receiver]]:
    given = list(receivers)
    posts = {getattr(receiver, "_post", None) for receiver in given}
    post = posts.pop() if len(posts) == 1 else None
    if post is None:
        raise LocalProtocolError(f"select takes one or more receivers of one mesh, not {given!r}")
    return post, given


def _wait(post: Post, is_ready: Callable[[], bool], timeout: float | None) -> bool:
    if is_ready():
        return True
    step_aside()
    return post.changed.wait_for(is_ready, timeout)


async def _wait_in_loop(post: Post, is_ready: Callable[[], bool]) -> None:
    """Wait under trio or asyncio until a condition has held, and let other tasks run in any case."""
    ready: Any
    soon: Callable[[Callable[[], object]], object]
    if is_under_asyncio():
        import asyncio

        ready, soon = asyncio.Event(), asyncio.get_running_loop().call_soon_threadsafe
    else:
        import trio

        ready, soon = trio.Event(), trio.lowlevel.current_trio_token().run_sync_soon

    def look() -> None:
        if is_ready():
            post.wakers.discard(look)
            with contextlib.suppress(RuntimeError):  # the loop has ended
                soon(ready.set)

    with post.lock:
        post.wakers.add(look)
        look()
        is_waiting = look in post.wakers
    if is_waiting:
        step_aside()
    try:
        await ready.wait()
    finally:
        with post.lock:
            post.wakers.discard(look)
