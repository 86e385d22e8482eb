"""Makes `sum` round as the client's Python does.

Python 3.12 began to compensate sums of floats (Neumaier, 1974), and 3.14 extended that to integers among them
and to complex numbers. The check of a node tolerates a last digit, but a seeded search can turn on it.
"""

from __future__ import annotations

import builtins
import sys
from collections.abc import Iterable, Iterator
from functools import reduce
from itertools import chain, islice
from math import isfinite
from operator import add
from typing import Any, Final, final

_FLOATS_SINCE: Final = 12
_ALL_SINCE: Final = 14
_BLOCK: Final = 1024
_LONG: Final = range(-(2**63), 2**63)
_native: Final = sum


def match_sum(minor: int) -> None:
    """Replace this process's `sum` if that of Python 3.`minor` rounds differently."""
    if any([(minor < since) != (sys.version_info.minor < since) for since in (_FLOATS_SINCE, _ALL_SINCE)]):
        vars(builtins)["sum"] = Sum(minor)


@final
class Sum:
    """The `sum` of Python 3.`minor`. Like a built-in function, it is pickled by name and never bound."""

    def __init__(self, minor: int) -> None:
        self._minor = minor
        vars(self).update(__module__="builtins", __name__="sum", __qualname__="sum")

    def __reduce__(self) -> str:
        return "sum"

    def __repr__(self) -> str:
        return repr(_native)

    def __call__(self, iterable: Iterable[Any], /, start: Any = 0) -> Any:
        """Return `start` plus the items."""
        items, total = iter(iterable), _native((), start)
        if type(total) is int:
            total, items = _add_integers(total, items)
        if type(total) is float and self._minor >= _FLOATS_SINCE:
            total = _add_floats(total, items, self._minor >= _ALL_SINCE)
        if type(total) is complex and self._minor >= _ALL_SINCE:
            total = _add_complex(total, items)
        return reduce(add, items, total)


def _add_integers(total: Any, items: Iterator[Any]) -> tuple[Any, Iterator[Any]]:
    """Add up to the first item that is no integer; return the sum with it, and the remaining items."""
    for item in items:
        total = total + item
        if type(total) is not int:
            break
        block = tuple(islice(items, _BLOCK))  # keeps nearly the speed of C
        if type(ahead := _native(block, total)) is not int:
            rest = chain(block, items)
            while type(total) is int:
                total = total + next(rest)
            return total, rest
        total = ahead
    return total, items


def _add_floats(total: float, items: Iterator[Any], with_integers: bool) -> Any:
    error = 0.0
    for item in items:
        if type(item) is float or (with_integers and isinstance(item, int)):
            after = total + item
            error += (total - after) + item if abs(total) >= abs(item) else (item - after) + total
            total = after
        elif isinstance(item, int) and int(item) in _LONG:
            total += item
        else:
            return _corrected(total, error) + item
    return _corrected(total, error)


def _add_complex(total: complex, items: Iterator[Any]) -> Any:
    sums, errors, others = [total.real, total.imag], [0.0, 0.0], []
    for item in items:
        if type(item) is not complex and not isinstance(item, int | float):
            others.append(item)
            break
        for at, part in enumerate([item.real, item.imag] if type(item) is complex else [float(item.real)]):
            before, sums[at] = sums[at], sums[at] + part
            errors[at] += (
                (before - sums[at]) + part if abs(before) >= abs(part) else (part - sums[at]) + before
            )
    return reduce(add, others, complex(*map(_corrected, sums, errors)))


def _corrected(total: float, error: float) -> float:
    return total + error if error and isfinite(error) else total
