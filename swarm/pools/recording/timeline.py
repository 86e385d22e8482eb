"""When a program first reached each step on the way to the nodes' help, for `swarm python --timeline`."""

from __future__ import annotations

import time
from typing import Final

from swarm.pools.options import options
from swarm.pools.summary import say

POOL: Final = "pool started"
LOCAL_RESULT: Final = "first local result"
CONNECTING: Final = "began to connect"
CONNECTED: Final = "connected"
PACKAGES: Final = "packages sent"
SNAPSHOT: Final = "globals and settings copied"
ASKED, READY, RETURNED, ACCEPTED = "asked", "worker ready", "call returned", "call accepted"

withheld: Final[set[str]] = set()
"""The variables that commands have had here and not on nodes."""
_times: Final[dict[tuple[str, str], float]] = {}


def mark(step: str, node: str = "") -> None:
    """Note that this computer or a node has reached a step; any thread may call it."""
    _times.setdefault((node, step), time.monotonic())


def time_of(step: str) -> float:
    """Return the `time.monotonic` at which this computer has reached a step, 0 if it has not."""
    return _times.get(("", step), 0.0)


def clear() -> None:
    """Forget all steps, as for the next cell of a notebook."""
    _times.clear()


def show(began_at: float) -> None:
    """If asked for, say a line for this computer and for each node, in seconds since a `time.monotonic`."""
    steps: dict[str, list[str]] = {}
    for (node, step), at in sorted(_times.copy().items(), key=lambda one: one[1]):
        steps.setdefault(node, []).append(f"{at - began_at:.1f} s {step}")
    for node, reached in sorted(steps.items()) if options.timeline else ():
        end = "; no call accepted" if node and (node, ACCEPTED) not in _times else ""
        say(f"timeline of {node or 'this computer'}: {', '.join(reached)}{end}")
    if withheld and options.timeline:
        say(f"to send a variable, add --env NAME; nodes did not get {', '.join(sorted(withheld.copy()))}")
