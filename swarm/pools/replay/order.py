"""Numbers the calls of a submitted script across all its pools, so that equal ones are matched in order."""

from __future__ import annotations

import os
import threading
from collections import Counter
from typing import Final

from swarm.pools.core.state import Chunk

_lock: Final = threading.Lock()
_counts: Final = Counter[str]()


def script_id() -> str:
    """Return the job whose script this process is, "" for any other process; it loads no client."""
    is_script = os.environ.get("SWARM_SCRIPT_PARENT") == str(os.getppid())
    return os.environ.get("SWARM_JOB", "") if is_script else ""


def call_totals() -> dict[str, int]:
    """Return how many calls of each series the script has submitted."""
    with _lock:
        return dict(_counts)


def number_calls(function: str, chunks: list[Chunk]) -> None:
    """Set the `series` and `ordinal` of chunks that the program has just submitted."""
    from swarm.adapter.reruns import checkpoint_digest  # only submitted scripts load it

    # A script that resumes skips calls, and must not get their results for later, equal ones.
    series = f"{function} {checkpoint_digest().hex()}"
    with _lock:
        for chunk in chunks:
            chunk.series, chunk.ordinal = series, _counts[series]
            _counts[series] += chunk.size
