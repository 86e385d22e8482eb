"""Arrivals: when jobs are submitted.

An :class:`Arrivals` is a description; :meth:`Arrivals.times` draws from it. Times are seconds since the
start of a run and never fall.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import isfinite, log
from pathlib import Path
from typing import Final

from sims.csv_rows import read_rows, seconds_in
from swarm.core.errors import ConfigError
from swarm.core.rng import Rng

ARRIVAL_KINDS: Final = ("at-once", "periodic", "poisson", "bursts", "trace")
JOBS_MAX: Final = 1_000_000
PHASES_MAX: Final = 1_000_000
"""Of bursts, on average for each job; each is drawn."""


@dataclass(frozen=True, kw_only=True)
class Arrivals:
    """How jobs arrive.

    Attributes:
        kind: "at-once"; "periodic", one every `interval_s`; "poisson", independent gaps of that mean;
            "bursts", as poisson but only in on-phases (both phases are exponentially distributed);
            "trace", at the given times.
        count: jobs, >= 1; one when left out. Of a trace at most so many; all when left out, or for 0.
        start_s: when the first one may arrive, >= 0; added to the times of a trace.
        interval_s: mean gap, > 0.
        on_s, off_s: mean lengths of the phases of bursts, > 0; `on_s` at least a millionth of `interval_s`.
        times_s: of a trace, not falling; files that name no kind then mean "trace".
    """

    kind: str = "at-once"
    count: int | None = None
    start_s: float = 0.0
    interval_s: float = 1.0
    on_s: float = 10.0
    off_s: float = 60.0
    times_s: Sequence[float] = ()

    def __post_init__(self) -> None:
        if self.kind not in ARRIVAL_KINDS:
            raise ConfigError(f"kind is {self.kind!r}, it must be one of {', '.join(ARRIVAL_KINDS)}")
        if self.times_s and self.kind != "trace":
            raise ConfigError(
                f"kind is {self.kind!r}, but times are given (times_s or a file); "
                f"set it to 'trace', or remove them"
            )
        if self.count is not None and not (0 if self.kind == "trace" else 1) <= self.count <= JOBS_MAX:
            raise ConfigError(f"count is {self.count}, it must be in 1 to {JOBS_MAX}")
        if not (isfinite(self.start_s) and self.start_s >= 0):
            raise ConfigError(f"start_s is {self.start_s}, it must be at least 0")
        for name in ("interval_s", "on_s", "off_s"):
            value = getattr(self, name)
            if not (isfinite(value) and value > 0):
                raise ConfigError(f"{name} is {value}, it must be > 0")
        if self.kind == "bursts" and self.on_s * PHASES_MAX < self.interval_s:
            raise ConfigError(
                f"on_s is {self.on_s}, hardly a job arrives in a phase so short; "
                f"it must be at least a millionth of interval_s = {self.interval_s}"
            )
        if self.kind == "trace":
            _check_times(self.times_s)

    def times(self, rng: Rng) -> list[float]:
        """Return the times of all jobs, not falling."""
        if self.kind == "trace":
            used = self.times_s[: self.count] if self.count else self.times_s
            return [self.start_s + time_s for time_s in used]
        count = 1 if self.count is None else self.count
        if self.kind == "periodic":
            return [self.start_s + number * self.interval_s for number in range(count)]
        if self.kind == "poisson":
            return self._poisson(rng, count)
        if self.kind == "bursts":
            return self._bursts(rng, count)
        return [self.start_s] * count

    def _poisson(self, rng: Rng, count: int) -> list[float]:
        now = self.start_s
        times: list[float] = []
        for _ in range(count):
            now += _exponential(self.interval_s, rng)
            times.append(now)
        return times

    def _bursts(self, rng: Rng, count: int) -> list[float]:
        now = self.start_s
        phase_end = now + _exponential(self.on_s, rng)
        times: list[float] = []
        while len(times) < count:
            now += _exponential(self.interval_s, rng)
            while now >= phase_end:
                # The gap goes on in the next on-phase; without memory it may as well begin anew there.
                now = phase_end + _exponential(self.off_s, rng)
                phase_end = now + _exponential(self.on_s, rng)
                now += _exponential(self.interval_s, rng)
            times.append(now)
        return times


def read_arrivals(path: str | Path) -> list[tuple[float, str]]:
    """Return the times of a trace file, each with the label of its job ("" for none).

    One job a line: seconds, and after a comma a label if wanted. :mod:`sims.csv_rows` says which
    dialects of CSV are read; a header is optional.

    Raises:
        ConfigError: the file cannot be read, or a line is no time, or earlier than the line before.
    """
    arrivals: list[tuple[float, str]] = []
    for where, (text, *label) in read_rows(path, (("time_s", "seconds", "time"), ("label", "job", "name"))):
        time_s = seconds_in(text, "time", where)
        if not isfinite(time_s) or time_s < 0:
            raise ConfigError(f"{where}: the time {text} must be at least 0")
        if arrivals and time_s < arrivals[-1][0]:
            raise ConfigError(f"{where}: out of order: {text} comes after {arrivals[-1][0]}; sort the trace")
        arrivals.append((time_s, ", ".join(label)))
    if not arrivals:
        raise ConfigError(f"{path}: the trace has no arrival")
    return arrivals


def _check_times(times_s: Sequence[float]) -> None:
    if not times_s:
        raise ConfigError("times_s is empty, a trace needs at least one time")
    last = 0.0
    for place, time_s in enumerate(times_s):
        if not isfinite(time_s) or time_s < 0:
            raise ConfigError(f"times_s[{place}] is {time_s}, it must be at least 0")
        if time_s < last:
            raise ConfigError(f"times_s[{place}] is out of order: {time_s} comes after {last}")
        last = time_s


def _exponential(mean: float, rng: Rng) -> float:
    return -mean * log(1 - rng.unit())
