"""Passes a request of ``/control`` on to a node that its caller cannot dial, such as one behind NAT.

It travels as messages between nodes, which a broken stream may drop. So it is sent until it is answered, and
the other node performs it once.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Awaitable, Callable
from typing import Final, final

import trio

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.wire.codec import pack, unpack_body_untrusted

RESEND_S: Final = 2.0
REMEMBERED_COUNT_MAX: Final = 64
_TOKEN_SIZE: Final = 8


@final
class ControlRelay:
    """Both ends of it on one node.

    Args:
        send: hands the node ``[peer, *body]`` of a message CONTROL.
        respond: returns the answer to a request, given its caller's role and host.
    """

    def __init__(
        self, send: Callable[[bytes], None], respond: Callable[[bytes, str, str], Awaitable[bytes]]
    ) -> None:
        self._send: Final = send
        self._respond: Final = respond
        self._waiting: Final[dict[bytes, trio.MemorySendChannel[bytes]]] = {}
        self._answers: Final[dict[bytes, bytes]] = {}
        self._nursery: trio.Nursery | None = None

    async def run(self) -> None:
        """Answer what other nodes pass on, until cancelled."""
        async with trio.open_nursery() as self._nursery:
            await trio.sleep_forever()

    async def forward(self, peer: NodeId, request: bytes, role: str, host: str) -> bytes:
        """Return a node's answer to a request; this waits until it is cancelled."""
        token = os.urandom(_TOKEN_SIZE)
        self._waiting[token], answers = trio.open_memory_channel[bytes](1)
        try:
            while True:
                self._send(pack([peer, token, request, role, host]))
                with trio.move_on_after(RESEND_S):
                    return await answers.receive()
        finally:
            del self._waiting[token]

    def receive(self, payload: bytes) -> None:
        """Take ``[peer, *body]`` of a message CONTROL that has come."""
        with contextlib.suppress(DecodeError, trio.WouldBlock):  # the latter: an answer came twice
            body = unpack_body_untrusted(payload)
            peer, token, content = body.take_bytes(), body.take_id(_TOKEN_SIZE), body.take_bytes()
            if not body.has_more():
                if token in self._waiting:
                    self._waiting[token].send_nowait(content)
            elif token not in self._answers and self._nursery is not None:
                self._nursery.start_soon(
                    self._answer, peer, token, content, body.take_text(), body.take_text()
                )
                self._answers[token] = b""
                if len(self._answers) > REMEMBERED_COUNT_MAX:
                    del self._answers[next(iter(self._answers))]
            elif answer := self._answers.get(token):
                self._send(pack([peer, token, answer]))

    async def _answer(self, peer: NodeId, token: bytes, request: bytes, role: str, host: str) -> None:
        answer = await self._respond(request, role, host)
        if token in self._answers:
            self._answers[token] = answer
        self._send(pack([peer, token, answer]))
