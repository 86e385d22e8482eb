"""Telling people that an answer of the mesh may be incomplete.

The leader names the reason in a map: ``down`` and ``absent`` (how many members are down, and their names),
``amnesiac`` (its own name, if its journal was damaged), ``silent`` (members that have not reported yet) or
``unread`` (how many jobs it has yet to read).
"""

from __future__ import annotations

import warnings
from collections.abc import Mapping
from typing import Any, Final

JOBS: Final = "jobs, schedules and services"


def gap_text(gaps: Mapping[str, Any], what: str = JOBS) -> str:
    """Return the reason in one line, "" if there is none; `what` may be missing."""
    if "down" in gaps:
        count = "1 node is" if gaps["down"] == 1 else f"{gaps['down']} nodes are"
        names = ", ".join(gaps.get("absent", [])[:10]) or "them (see `swarm nodes`)"
        return f"{count} down, so {what} may be missing or out of date; start {names}"
    if "amnesiac" in gaps:
        return (
            f"the journal of {gaps['amnesiac']} was damaged, so {what} may be missing; start any other nodes"
        )
    if "silent" in gaps:
        names = ", ".join(gaps["silent"][:10])
        return f"the leader has not heard from {names}, so {what} may be missing; ask again"
    if "unread" in gaps:
        return f"the leader has yet to read {gaps['unread']} of the {what}; ask again in a moment"
    return ""


def warn_of_gaps(gaps: Mapping[str, Any], what: str = JOBS) -> None:
    """Issue a `UserWarning` if there is a reason."""
    if text := gap_text(gaps, what):
        warnings.warn(text, stacklevel=1)
