"""The wording that commands share."""

from __future__ import annotations

from swarm.formats.terminal import printable, printable_lines

__all__ = ["counted", "printable", "printable_lines", "state_text"]


def counted(count: int, noun: str) -> str:
    """Return ``1 task`` or ``2 tasks``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def state_text(state: object) -> str:
    """Return the state of a node in the manual's word; JSON keeps "dead"."""
    return "lost" if state == "dead" else str(state)
