"""The wording that commands share."""

from __future__ import annotations

import time
from collections.abc import Mapping
from typing import Any

from swarm.formats.terminal import printable, printable_lines

__all__ = ["absent_text", "counted", "printable", "printable_lines", "seen_text", "state_text"]


def common_length(first: bytes, second: bytes) -> int:
    """Return the number of bytes with which both begin."""
    differences = (at for at, (one, other) in enumerate(zip(first, second, strict=False)) if one != other)
    return next(differences, min(len(first), len(second)))


def counted(count: int, noun: str) -> str:
    """Return ``1 task`` or ``2 tasks``."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def state_text(state: object) -> str:
    """Return the state of a node in the manual's word; JSON keeps "dead"."""
    return "lost" if state == "dead" else str(state)


def seen_text(node: Mapping[str, Any]) -> str:
    """Return when a device (a row of `swarm nodes`) was last seen, in local time."""
    last_seen = node.get("last_seen")
    return time.strftime("%Y-%m-%d %H:%M", time.localtime(last_seen)) if last_seen else "unknown"


def absent_text(node: Mapping[str, Any]) -> str:
    """Return the name, state and release of an absent device, and when it was last seen."""
    facts = f"{state_text(node['state'])}, swarm {node['version'] or '?'}, last seen: {seen_text(node)}"
    return printable(f"{node['name']} ({facts})")
