"""The reducer ``aggregate``: a key such as ``LongValueSum:oak`` names the function that joins its values."""

from __future__ import annotations

import collections
import decimal
import functools
import itertools
import math
import operator
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final

from swarm.compat.hadoop.keys import LineFormat
from swarm.compat.hadoop.programs import ProgramFailed

Values = Iterable[bytes]


def _long(value: bytes) -> int:
    if not re.fullmatch(rb"[+-]?[0-9]+", value):
        raise ValueError(f"{value.decode(errors='replace')!r:.60} is no whole number")
    return int(value)


def _double(number: float) -> bytes:
    """Return a number as Java prints it."""
    if not math.isfinite(number):
        return str(decimal.Decimal(number)).encode()
    if not number or 1e-3 <= abs(number) < 1e7:
        return repr(number).encode()
    digits, _, exponent = f"{decimal.Decimal(repr(number)).normalize():E}".partition("E")
    return f"{digits}{'' if '.' in digits else '.0'}E{int(exponent)}".encode()


def _tallies(values: Values) -> list[bytes]:
    """Add up items, each of which may have a count after a tab."""
    counts = collections.Counter[bytes]()
    for value in values:
        item, has_count, count = value.rpartition(b"\t")
        counts[item if has_count else value] += _long(count) if has_count else 1
    return [b"%b\t%d" % pair for pair in counts.items()]


def _histogram(tallies: list[bytes]) -> bytes:
    """Return the number of items, and the minimum, median, maximum, mean and deviation of their counts."""
    counts = sorted([int(one.rpartition(b"\t")[2]) for one in tallies])
    mean = sum(counts) / len(counts)
    deviation = math.sqrt(_added([(count - mean) ** 2 for count in counts]) / len(counts))
    whole = b"%d\t%d\t%d\t%d" % (len(counts), counts[0], counts[len(counts) // 2], counts[-1])
    return b"\t".join([whole, _double(mean), _double(deviation)])


def _added(numbers: Iterable[float]) -> float:
    return functools.reduce(operator.add, numbers, 0.0)  # `sum` rounds differently since Python 3.12


_FIRST: Final = operator.itemgetter(0)
_FUNCTIONS: Final[dict[str, tuple[Callable[[Values], list[bytes]], Callable[[list[bytes]], bytes]]]] = {
    "LongValueSum": (lambda values: [b"%d" % sum(map(_long, values))], _FIRST),
    "LongValueMax": (lambda values: [b"%d" % max(map(_long, values))], _FIRST),
    "LongValueMin": (lambda values: [b"%d" % min(map(_long, values))], _FIRST),
    "DoubleValueSum": (lambda values: [_double(_added(map(float, values)))], _FIRST),
    "StringValueMax": (lambda values: [max(values)], _FIRST),
    "StringValueMin": (lambda values: [min(values)], _FIRST),
    "UniqValueCount": (lambda values: sorted(set(values)), lambda values: b"%d" % len(values)),
    "ValueHistogram": (_tallies, _histogram),
}
"""How each makes fewer values of many, as a combiner may, and how it reports those."""
_BY_LOWER_CASE: Final = {name.lower().encode(): pair for name, pair in _FUNCTIONS.items()}


def aggregated(lines: Iterable[bytes], form: LineFormat, separator: bytes | None) -> Iterator[bytes]:
    """Yield the result for each key of sorted lines; raises ProgramFailed for a line that does not fit.

    Args:
        lines: as the mapper writes them.
        form: where their keys end.
        separator: between a name and its result. With None, the lines are only combined and keep their form.
    """
    for key, group in itertools.groupby(lines, form.key):
        kind, has_name, name = key.partition(b":")
        start = len(key) + len(form.separator)
        try:
            if not has_name or kind.lower() not in _BY_LOWER_CASE:
                raise ValueError(f"begin it with a colon after one of {', '.join(_FUNCTIONS)}")
            combine, report = _BY_LOWER_CASE[kind.lower()]
            values = combine(line[start:] for line in group)
        except ValueError as error:
            shown = key.decode(errors="replace")
            raise ProgramFailed(f"-reducer aggregate cannot take the key {shown!r:.80}: {error}") from None
        if separator is None:
            yield from [key + form.separator + value for value in values]
        else:
            yield name + separator + report(values)
