"""Reading the log of a node (`swarm.home.logs`): its events, without what children printed between them."""

from __future__ import annotations

import contextlib
import json
import re
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any


def events_in(log: Path, beginnings: tuple[str, ...] = ("",)) -> Iterator[dict[str, Any]]:
    """Yield the events of a node's log, oldest first, those of the file before it too.

    Args:
        log: the file; what was rotated away last lies beside it.
        beginnings: of the names of the events that are wanted.
    """
    hint = re.compile("|".join([re.escape(beginning) for beginning in beginnings]))  # cheaper than parsing
    for path in (log.with_name(log.name + ".1"), log):
        with contextlib.suppress(FileNotFoundError), path.open(encoding="utf-8", errors="replace") as file:
            for line in file:
                with contextlib.suppress(ValueError, RecursionError):  # what a child printed, or half a line
                    event = json.loads(line) if line.startswith("{") and hint.search(line) else None
                    if isinstance(event, dict) and isinstance(event.get("event"), str):
                        if event["event"].startswith(beginnings):
                            yield event


def last_events(log: Path, count: int, after: str = "") -> list[dict[str, Any]]:
    """Return the last events that came after a time, at most `count`.

    Args:
        log: the file.
        count: of events.
        after: as events tell their time: ISO 8601, UTC; "" for any.
    """
    return list(deque((event for event in events_in(log) if str(event.get("time", "")) > after), count))
