"""Follows the hint of a program's last run, and leaves one for its next."""

from __future__ import annotations

import contextlib
import functools
import os
from typing import Final

from swarm.pools.early.hints import Hint
from swarm.pools.options import options
from swarm.pools.recording import timeline
from swarm.pools.summary import account

_GAIN_MIN: Final = 1.05
"""About the error of the estimate."""
learned: Final = Hint()


@functools.cache
def _last() -> Hint:
    (hint := Hint()).load(options.hint)
    account.expected_s = hint.calls_s
    return hint


def take_gained(function: str) -> bool:
    """Return True, once, if nodes have paid for a function in the last run."""
    try:
        _last().functions.remove(function)
    except ValueError:
        return False
    return True


def last_packages() -> set[str]:
    """Return the packages that the first batch of the last run has needed."""
    needs = request[-1] if (request := _last().request) else []
    return {one.lstrip("?~").partition(".")[0] for one in needs}


def note_accepted(function: str) -> None:
    """Note that a node's call of a function has counted."""
    if function not in learned.functions:
        learned.functions.append(function)


def save(seconds: float, began_at: float) -> None:
    """Replace the hint after a run that began at a `time.monotonic`, or remove it if nodes have not paid."""
    if options.hint and not options.remote:
        with contextlib.suppress(OSError):
            if learned.functions and (gain := account.gain(seconds)) >= _GAIN_MIN:
                learned.calls_s = account.rounds_s + (gain - 1) * seconds
                learned.lead_s = timeline.time_of(timeline.POOL) - began_at
                learned.save(options.hint)
            else:
                os.unlink(options.hint)
