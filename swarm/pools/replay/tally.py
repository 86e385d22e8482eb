"""Counts the calls that a restarted script has reused, and why it has not reused the others."""

from __future__ import annotations

import threading
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Final, final

VARYING: Final = "values from a clock or from unseeded random numbers differ in each run"
_UNFINISHED: Final = "they had not finished, or have left no record"
_LOCAL, _SENT, _REUSED, _OTHER_KEY = range(4)
_CODES_MAX: Final = 256


@final
class Tally:
    """Has a byte for each call, by series and ordinal; safe in any thread. Runs are as in `Entry`."""

    def __init__(self) -> None:
        self._lock, self._marks = threading.Lock(), defaultdict[str, bytearray](bytearray)
        self._reasons = ["", _UNFINISHED, "", f"their function or arguments differ ({VARYING})"]

    def on_loaded(self, series: str, runs: Iterable[tuple[int, int]]) -> None:
        """Take the calls of an earlier record. If nothing else is heard of them, their keys differ."""
        self._mark(series, runs, _OTHER_KEY, [_LOCAL])

    def on_rejected(self, series: str, runs: Iterable[tuple[int, int]], reason: str) -> None:
        """Take calls whose record does not count."""
        self._mark(series, runs, self._code_of(reason), [_OTHER_KEY])

    def on_reused(self, series: str, runs: Iterable[tuple[int, int]]) -> None:
        """Take calls whose record was committed."""
        self._mark(series, runs, _REUSED, range(_CODES_MAX))

    def on_computed(self, series: str, runs: Iterable[tuple[int, int]], obstacle: str = "") -> None:
        """Take calls that a node has run, with why they get no record."""
        code = self._code_of(f"their function gets no records, since {obstacle}") if obstacle else _SENT
        self._mark(series, runs, code, [_LOCAL, _SENT])

    def line(self, totals: Mapping[str, int], why_local: str) -> str:
        """Return the report, given the number of calls in each series and why some stayed off the nodes."""
        counts, reasons = Counter[int](), list(self._reasons)
        with self._lock:
            for series, total in totals.items():
                counts.update(self._marks[series][:total].ljust(total, bytes([_LOCAL])))
        text = f"reused {counts.pop(_REUSED, 0):,} of {sum(totals.values()):,} calls"
        reasons[_LOCAL] = f"their function runs in the script's own workers, unrecorded, since {why_local}"
        if not why_local:
            counts[_SENT] += counts.pop(_LOCAL, 0)
        # That unfinished calls run is no surprise, so it hides no other reason.
        unfinished = counts.pop(_SENT, 0)
        for code, count in [*counts.most_common(1), (_SENT, unfinished)]:
            text += f"; {count:,} not, because {reasons[code]}" * bool(count)
        rest = sum(sorted(counts.values())[:-1])
        return text + f"; {rest:,} not for other reasons" * bool(rest)

    def _code_of(self, reason: str) -> int:
        with self._lock:
            if reason not in self._reasons and len(self._reasons) >= _CODES_MAX - 1:
                reason = "what they use has changed"
            if reason not in self._reasons:
                self._reasons.append(reason)
            return self._reasons.index(reason)

    def _mark(self, series: str, runs: Iterable[tuple[int, int]], code: int, over: Iterable[int]) -> None:
        table = bytes.maketrans(old := bytes(over), bytes([code]) * len(old))
        with self._lock:
            marks = self._marks[series]
            for first, count in runs:
                marks.extend(bytes(max(first + count - len(marks), 0)))
                marks[first : first + count] = marks[first : first + count].translate(table)
