"""The switch of a node: which link a frame of a channel goes to.

It keeps nothing about channels, only who is attached. Frames may be dropped anywhere on their way; the
endpoints repair that (`swarm.channels.endpoint`).

Invariants:
    S1  A pid is attached by at most one session, the one that said so last.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId
from swarm.wire.channel_frames import (
    ABSENT,
    ATTACH,
    DATA,
    PROBE,
    SOURCE_AT,
    SWITCH_SESSION,
    TARGET_AT,
    TARGET_NODE_AT,
    Header,
    pack_header,
)

ONWARD: Final = -1
"""In place of a session: the node is to send the frame to another node."""
NOWHERE: Final = -2


@final
class Switch:
    """The endpoints that are attached to one node."""

    def __init__(self, node_id: NodeId) -> None:
        self._me: Final = node_id
        self._sessions: Final[dict[bytes, int]] = {}
        self._pids: Final[dict[int, bytes]] = {}

    def route(self, session: int, frame: bytes) -> tuple[int, bytes]:
        """Return where to send what for a frame: to a session, `ONWARD` or `NOWHERE`.

        Args:
            session: on which it came; `SWITCH_SESSION` when another node brought it.
            frame: one for which `is_channel_frame` holds.
        """
        kind = frame[0]
        if kind == ATTACH:
            if session != SWITCH_SESSION:
                self._attach(session, Header(frame).source)
            return NOWHERE, frame
        if frame[TARGET_NODE_AT:SOURCE_AT] != self._me:
            return NOWHERE if session == SWITCH_SESSION else ONWARD, frame
        target = self._sessions.get(frame[TARGET_AT:TARGET_NODE_AT])
        if target is not None:
            return target, frame
        if kind != DATA and kind != PROBE:
            return NOWHERE, frame
        asked = Header(frame)
        answer = pack_header(ABSENT, 0, 0, (asked.source, asked.source_node, asked.target, self._me, 0, 0))
        if asked.source_node != self._me:
            return ONWARD, answer
        return self._sessions.get(asked.source, NOWHERE), answer

    def detach(self, session: int) -> bytes | None:
        """Take that a link has ended, and return the pid that it had attached."""
        pid = self._pids.pop(session, None)
        if pid is not None:
            del self._sessions[pid]
        return pid

    def _attach(self, session: int, pid: bytes) -> None:
        self.detach(session)
        self.detach(self._sessions.get(pid, NOWHERE))
        self._sessions[pid], self._pids[session] = session, pid
