"""Naming the nodes whose release is too old for some work, and refusing work beside much older ones.

The client does this itself, because the leader may be one of them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any, final

from swarm.client.connection.session import Session
from swarm.client.jobs.notices.left_out import say_left_out
from swarm.core.errors import SwarmError
from swarm.wire.levels import OLDEST_LEVEL, level_of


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
        if 0 < session.mesh_level < self._needed and state != self._checked:
            with contextlib.suppress(SwarmError):  # too many requests are open, so the next check asks
                session.call("nodes", {}, self._report)
                self._checked = state

    def refuses(self, fail: Callable[[SwarmError], object]) -> bool:
        """Return whether a member is older than `OLDEST_LEVEL`; `fail` then gets the error, a little later.

        Such a member may lead or keep a job's records, and would ignore what it does not understand.
        """

        def refuse(rows: object) -> None:
            names = ", ".join([row["name"] for row in _older(rows, OLDEST_LEVEL)]) or "a node"
            cure = "stop it, or upgrade it by hand: install this release there, then `swarm stop; swarm join`"
            fail(SwarmError(f"{names}: a swarm before 0.{OLDEST_LEVEL} cannot work in this mesh; {cure}"))

        is_refused = 0 < self._session.mesh_level < OLDEST_LEVEL
        if is_refused:
            self._session.call("nodes", {}, refuse)
        return is_refused

    def _report(self, rows: object) -> None:
        if names := [row["name"] for row in _older(rows, self._needed) if row["slots"]]:
            say_left_out(names, f"this work needs swarm 0.{self._needed} or later; run `swarm upgrade`")


def _older(rows: object, level: int) -> list[dict[str, Any]]:
    """Return the present nodes below a level, given the answer to "nodes" or its error."""
    present = [row for row in rows if row["state"] in ("alive", "suspect")] if isinstance(rows, list) else []
    return [row for row in present if 0 < level_of(row) < level]
