"""Takes lent calls straight to the nodes that wait for them, while the mesh has a node older than 0.5.

Such a node has joined since the calls were lent, and passes none on. As the attached node it drops them; as
the leader it assigns their tasks without payloads. So the client asks every member for itself.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from typing import Final, final

import trio

from swarm.client.connection.session import Session
from swarm.core.errors import SwarmError
from swarm.core.ids import NO_BALLOT, Address, JobId, NodeId
from swarm.net.streams.websocket import WebSocket
from swarm.wire.codec import Body, Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.levels import LEVEL_0_5
from swarm.wire.messages import AWAITED_CALLS, CLIENT_CALL, CLIENT_LEND, CLIENT_REPLY

ASK_S: Final = 1.0
BUSY_S: Final = 0.02
"""The first pause after a delivery, when more are likely to be wanted; it doubles up to `ASK_S`."""
ANSWER_S: Final = 30.0
_STAMP: Final = Stamp(b"", NO_BALLOT, 0)


@final
class Couriers:
    """One connection to each member, for as long as that is needed.

    Args:
        session: has the calls, and knows the members.
        dial: opens a connection to a node.
    """

    def __init__(
        self, session: Session, dial: Callable[[Address], Awaitable[tuple[WebSocket, NodeId]]]
    ) -> None:
        self._session = session
        self._dial = dial
        self._served: Final[set[Address]] = set()

    def look(self, nursery: trio.Nursery) -> None:
        """Begin to serve the members that are not served, if there is a need."""
        for peer in self._session.peers if self._jobs() else ():
            if peer.address not in self._served:
                self._served.add(peer.address)
                nursery.start_soon(self._serve, peer.address)

    def _jobs(self) -> list[JobId]:
        if self._session.mesh_level >= LEVEL_0_5:
            return []
        return [job for job, calls in self._session.lent_calls.items() if calls.payloads]

    async def _serve(self, address: Address) -> None:
        try:
            with contextlib.suppress(SwarmError, trio.TooSlowError):  # the next look tries again
                link, _ = await self._dial(address)
                try:
                    await self._deliver(link)
                finally:
                    with trio.CancelScope(shield=True):
                        await link.aclose()
        finally:
            self._served.discard(address)

    async def _deliver(self, link: WebSocket) -> None:
        pause_s = ASK_S
        while jobs := self._jobs():
            for job in jobs:
                tasks, calls = await _awaited(link, job), self._session.lent_calls.get(job)
                for body in [] if calls is None else calls.bodies(job, tasks):
                    await link.send_messages([pack_frame(CLIENT_LEND, _STAMP, body)])
                    pause_s = BUSY_S
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, ASK_S)


async def _awaited(link: WebSocket, job: JobId) -> list[int]:
    """Return the tasks whose calls a node waits for; an older one refuses the question."""
    with trio.fail_after(ANSWER_S):
        await link.send_messages([pack_frame(CLIENT_CALL, _STAMP, [1, AWAITED_CALLS, {"job": job}])])
        while True:
            for frame in map(unpack_frame_untrusted, await link.receive_messages()):
                if frame.kind == CLIENT_REPLY:
                    body = Body(frame.body)
                    body.take_int()
                    return (
                        [Body([task]).take_index() for task in body.take_list()] if body.take_bool() else []
                    )
