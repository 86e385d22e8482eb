"""Churn traces: files that say when hosts come and go.

Either one event a line, ``seconds,host,event``, in order of time and with an optional header; the events are
``up``, ``crash``, ``power-off`` (or ``down``) and ``leave``. Or, under the header ``host,start,end``, one
interval a line in which a host is available. :mod:`sims.csv_rows` says which dialects of CSV are read.
"""

from __future__ import annotations

from math import inf, isfinite
from pathlib import Path
from typing import Final, TypeAlias

from sims.csv_rows import has_header, read_rows, seconds_in
from sims.scenario.faults import ENDS
from sims.scenario.mesh import HostNames
from swarm.core.errors import ConfigError
from swarm.formats.documents import excerpt

UP: Final = "up"
EVENTS: Final = (UP, *ENDS)
DOWN: Final = "power-off"
_STATES: Final = {"down": DOWN, "0": DOWN, "false": DOWN, "1": UP, "true": UP}
_HOST: Final = ("host", "node")
COLUMNS: Final = (("time_s", "seconds", "time"), _HOST, ("event",))
INTERVAL_COLUMNS: Final = (("start", "start_s", "start_time"), ("end", "end_s", "end_time"), _HOST)

ChurnEvent: TypeAlias = tuple[float, str, str]
"""Seconds, host, event."""


def read_churn(path: str | Path, hosts: HostNames | None = None) -> list[ChurnEvent]:
    """Return the events of a churn trace, in order; with `hosts`, it may name no others.

    Raises:
        ConfigError: the file cannot be read, a line is no event, or events are out of order; names the line.
    """
    if has_header(path, INTERVAL_COLUMNS[:2]):
        return _read_intervals(path, hosts)
    events: list[ChurnEvent] = []
    for where, cells in read_rows(path, COLUMNS):
        event = _event_of(cells, where)
        _check_host(event[1], hosts, where)
        if events and event[0] < events[-1][0]:
            raise ConfigError(
                f"{where}: out of order: {event[0]:g} comes after {events[-1][0]:g}; sort the trace by time"
            )
        events.append(event)
    if not events:
        raise ConfigError(f"{path}: the trace has no event; write lines like `10.5,n3,crash`")
    return events


def _read_intervals(path: str | Path, hosts: HostNames | None) -> list[ChurnEvent]:
    spans_s: dict[str, list[tuple[float, float]]] = {}
    for where, cells in read_rows(path, INTERVAL_COLUMNS, numbers=2):
        if len(cells) != 3:
            raise ConfigError(f"{where}: {excerpt(','.join(cells))} is no interval; write `host,start,end`")
        is_open = not cells[1] or seconds_in(cells[1], "time", where) == inf
        start_s, end_s = _time_in(cells[0], where), inf if is_open else _time_in(cells[1], where)
        if end_s <= start_s:
            raise ConfigError(f"{where}: the end {cells[1]} must come after the start {cells[0]}")
        _check_host(cells[2], hosts, where)
        spans_s.setdefault(cells[2], []).append((start_s, end_s))
    if not spans_s:
        raise ConfigError(f"{path}: the trace has no interval; write lines like `n3,0,10.5`")
    events: list[ChurnEvent] = []
    for host, spans in spans_s.items():
        until_s = 0.0
        for start_s, end_s in sorted(spans):
            if start_s > until_s:
                events.append((until_s, host, DOWN))
            if start_s > until_s or not until_s:
                events.append((start_s, host, UP))
            until_s = max(until_s, end_s)
        events += [(until_s, host, DOWN)] if until_s < inf else []
    return sorted(events)


def _check_host(name: str, hosts: HostNames | None, where: str) -> None:
    if hosts is not None and hosts.number(name) < 0:
        raise ConfigError(f"{where}: {hosts.problem_of(name) or f'{name!r} is more than one host'}")


def _time_in(cell: str, where: str) -> float:
    time_s = seconds_in(cell, "time", where)
    if not isfinite(time_s) or time_s < 0:
        raise ConfigError(f"{where}: the time {cell} must be at least 0")
    return time_s


def _event_of(parts: list[str], where: str) -> ChurnEvent:
    if len(parts) != 3:
        raise ConfigError(f"{where}: {excerpt(','.join(parts))} is no event; write `seconds,host,event`")
    time_s, event = _time_in(parts[0], where), _STATES.get(parts[2].lower(), parts[2].lower())
    if event not in EVENTS:
        raise ConfigError(
            f"{where}: the event {excerpt(parts[2])} is not known; known are {', '.join(EVENTS)}"
        )
    return (time_s, parts[1], event)
