"""Naming the nodes whose release is too old for a session's work.

The client does this itself, because the leader may be one of them.
"""

from __future__ import annotations

import contextlib
from typing import final

from swarm.client.connection.session import Session
from swarm.client.jobs.notices.left_out import say_left_out
from swarm.core.errors import SwarmError
from swarm.wire.levels import level_of


@final
class OldNodes:
    """Names each such node once, with the remedy."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._needed = 0
        self._checked: object = None

    def check(self, level: int = 0) -> None:
        """Record that work needs a feature level, and look again if that or the members have changed."""
        session, self._needed = self._session, max(self._needed, level)
        state = (self._needed, session.peers, session.leader_level, session.node)
        if session.mesh_level < self._needed and state != self._checked:
            with contextlib.suppress(SwarmError):  # too many requests are open, so the next check asks
                session.call("nodes", {}, self._report)
                self._checked = state

    def _report(self, rows: object) -> None:
        names = [
            row["name"]
            for row in (rows if isinstance(rows, list) else ())
            if level_of(row) < self._needed and row["slots"] and row["state"] in ("alive", "suspect")
        ]
        if names:
            say_left_out(names, f"this work needs swarm 0.{self._needed} or later; run `swarm upgrade`")
