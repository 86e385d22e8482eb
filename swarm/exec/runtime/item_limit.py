"""Refuses a fan-out with too many items."""

from __future__ import annotations

from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.failures import sendable
from swarm.wire.fan_outs import ITEMS_MAX


def check_item_count(count: int, source: str) -> None:
    """Raise AttemptFailed if a node with some name cannot give a fan-out so many items."""
    if count > ITEMS_MAX:
        why = f"{source!r} has more than {ITEMS_MAX:,} items, which is the limit of a fan-out"
        raise wrong(sendable(f"{why}; let each item be a list of several"))
