"""The links of channels at a node: frames go from one to another at once, or on to another node.

Each link is a session of the node as well, so that an endpoint asks the leader through the same gateway as
any client. What a link's socket does not take is kept up to `UNSENT_BYTES_MAX`; beyond that frames of
channels are dropped, and their endpoints send them again.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Final, final

import trio

from swarm.channels.switch import ONWARD, Switch
from swarm.core.errors import ConnectionLost
from swarm.core.ids import NodeId
from swarm.net.streams.frames import FramedStream
from swarm.net.streams.tls import TlsStream
from swarm.wire.channel_frames import FIRST_LINK_SESSION, SWITCH_SESSION, is_channel_frame
from swarm.wire.codec import CLIENT_STAMP, pack_frame
from swarm.wire.messages import CLIENT_CALL
from swarm.wire.processes import HUNG_UP

LINK_COUNT_MAX: Final = 512
UNSENT_BYTES_MAX: Final = 16 * 1024 * 1024


@final
class _Link:
    def __init__(self, framed: FramedStream) -> None:
        self.framed: Final = framed
        self.parts: list[bytes] = []
        self.is_stuck = trio.Event()


@final
class ChannelLinks:
    """The links of all endpoints that are attached to one node.

    Args:
        node_id: of that node.
        on_open, on_close: as for `swarm.net.session.Sessions`.
        on_frame: gets the frames of sessions, and those of channels that are for other nodes.
    """

    def __init__(
        self,
        node_id: NodeId,
        on_open: Callable[[int, str, bytes], None],
        on_frame: Callable[[int, bytes], None],
        on_close: Callable[[int], None],
    ) -> None:
        self._switch: Final = Switch(node_id)
        self._on_open = on_open
        self._on_frame = on_frame
        self._on_close = on_close
        self._links: Final[dict[int, _Link]] = {}
        self._next = FIRST_LINK_SESSION
        self._filled: list[_Link] = []
        self._counts: Final = {"opened": 0, "refused": 0, "frames": 0, "dropped": 0}

    def send_nowait(self, session: int, payload: bytes) -> None:
        """Send a frame of the node to a link, or switch one that another node brought."""
        is_first = not self._filled
        if session == SWITCH_SESSION:
            self._route(session, payload)
        elif session in self._links:
            self._put(self._links[session], payload)
        if is_first and self._filled:  # all that the node has in this turn leaves together
            trio.lowlevel.current_trio_token().run_sync_soon(self._write)

    def statistics(self) -> dict[str, int]:
        """Return counts since the start, and how many links are open."""
        return {**self._counts, "links": len(self._links)}

    async def serve(self, stream: TlsStream, role: str, identity: bytes) -> None:
        """Serve a link after its handshake, until it ends; the caller closes the stream."""
        if len(self._links) >= LINK_COUNT_MAX:
            self._counts["refused"] += 1
            return
        session, self._next = self._next, self._next + 1
        framed = FramedStream(stream)
        link = self._links[session] = _Link(framed)
        self._counts["opened"] += 1
        try:
            self._on_open(session, role, identity)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_keep_writing, link)
                try:
                    await self._keep_reading(session, framed)
                except ConnectionLost as error:
                    is_closed = stream.is_over or isinstance(error.__cause__, ConnectionError)  # no timeout
                    if is_closed and (pid := self._switch.detach(session)):
                        call: list[object] = [0, HUNG_UP, {"pid": pid}]
                        self._on_frame(session, pack_frame(CLIENT_CALL, CLIENT_STAMP, call))
                nursery.cancel_scope.cancel()
        finally:
            del self._links[session]
            self._switch.detach(session)
            self._on_close(session)

    async def _keep_reading(self, session: int, framed: FramedStream) -> None:
        descriptor = framed.stream.socket.fileno()
        while True:
            for frame in framed.receive():
                if is_channel_frame(frame):
                    self._route(session, frame)
                else:
                    self._on_frame(session, frame)
            self._write()
            await trio.lowlevel.wait_readable(descriptor)

    def _route(self, session: int, frame: bytes) -> None:
        self._counts["frames"] += 1
        target, frame = self._switch.route(session, frame)
        link = self._links.get(target)
        if target == ONWARD:
            self._on_frame(session, frame)
        elif link is not None and link.framed.stream.unsent_bytes < UNSENT_BYTES_MAX:
            self._put(link, frame)
        elif link is not None:
            self._counts["dropped"] += 1

    def _put(self, link: _Link, frame: bytes) -> None:
        if not link.parts:
            self._filled.append(link)
        link.parts += (len(frame).to_bytes(4), frame)

    def _write(self) -> None:
        filled, self._filled = self._filled, []
        for link in filled:
            parts, link.parts = link.parts, []
            link.framed.send(parts)
            if link.framed.stream.unsent_bytes:
                link.is_stuck.set()


async def _keep_writing(link: _Link) -> None:
    """Write what the socket did not take at once."""
    while True:
        await link.is_stuck.wait()
        with contextlib.suppress(trio.BrokenResourceError):  # reading tells, behind all that has come
            await link.framed.stream.drain()
        link.is_stuck = trio.Event()
