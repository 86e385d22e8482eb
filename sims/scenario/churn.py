"""Churn traces: files that say when hosts come and go.

One event a line, ``seconds,host,event``, in order of time; the events are ``up``, ``crash``, ``power-off``
and ``leave``. :mod:`sims.csv_rows` says which dialects of CSV are read; a header is optional.
"""

from __future__ import annotations

from math import isfinite
from pathlib import Path
from typing import Final, TypeAlias

from sims.csv_rows import read_rows, seconds_in
from sims.scenario.faults import ENDS
from swarm.core.errors import ConfigError
from swarm.formats.documents import excerpt

UP: Final = "up"
EVENTS: Final = (UP, *ENDS)
COLUMNS: Final = (("time_s", "seconds", "time"), ("host", "node"), ("event",))

ChurnEvent: TypeAlias = tuple[float, str, str]
"""Seconds, host, event."""


def read_churn(path: str | Path) -> list[ChurnEvent]:
    """Return the events of a churn trace, in order.

    Raises:
        ConfigError: the file cannot be read, a line is no event, or events are out of order; names the line.
    """
    events: list[ChurnEvent] = []
    for where, cells in read_rows(path, COLUMNS):
        event = _event_of(cells, where)
        if events and event[0] < events[-1][0]:
            raise ConfigError(
                f"{where}: out of order: {event[0]:g} comes after {events[-1][0]:g}; sort the trace by time"
            )
        events.append(event)
    if not events:
        raise ConfigError(f"{path}: the trace has no event; write lines like `10.5,n3,crash`")
    return events


def _event_of(parts: list[str], where: str) -> ChurnEvent:
    if len(parts) != 3:
        raise ConfigError(f"{where}: {excerpt(','.join(parts))} is no event; write `seconds,host,event`")
    time_s = seconds_in(parts[0], "time", where)
    if not isfinite(time_s) or time_s < 0:
        raise ConfigError(f"{where}: the time {parts[0]} must be at least 0")
    if parts[2].lower() not in EVENTS:
        raise ConfigError(
            f"{where}: the event {excerpt(parts[2])} is not known; known are {', '.join(EVENTS)}"
        )
    return (time_s, parts[1], parts[2].lower())
