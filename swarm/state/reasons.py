"""Why a task of a graph has to run in its script, as the nodes tell it and as the user reads it."""

from __future__ import annotations

from typing import Final

SKIPPED: Final = "other calls of its function change the script's variables"
_CHANGING: Final = "it changes "


def changing(label: str) -> str:
    """Return the reason for a task that changes a variable, with the cure."""
    cure = f"if that is only a cache, declare it with swarm.per_worker({label!r})"
    return f"{_CHANGING}{label!r}; {cure}"


def is_change(reason: str) -> bool:
    """Return whether a reason is a change of state, which the next call may not make."""
    return reason.startswith(_CHANGING) or reason == SKIPPED


def label_in(reason: str) -> str:
    """Return the argument of :func:`changing`, "" for another reason."""
    return reason.split("'")[1] if reason.startswith(_CHANGING) else ""
