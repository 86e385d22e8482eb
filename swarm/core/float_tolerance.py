"""Tells the rounding of another processor from a wrong number.

Two floats agree if they share about half of the digits of their precision. A value near zero, such as a
residual, has the error of the larger values that it was computed from, so it is judged against their scale.
Only values that were themselves rounded differently give a scale: a count or a constant excuses nothing.
"""

from __future__ import annotations

import cmath
import math
import re
from collections.abc import Hashable
from typing import Any, Final, NamedTuple, final


class _Precision(NamedTuple):
    """Tolerances, as shares of the value itself, of the scale of its series, and of that of the result."""

    of_value: float
    of_series: float
    of_result: float


_HALF: Final = _Precision(4e-3, 1e-3, 1e-5)
_SINGLE: Final = _Precision(1e-4, 2e-5, 1e-5)
_DOUBLE: Final = _Precision(1e-7, 1e-7, 1e-11)
_RESULT_SCALE_MAX: Final = 100.0
"""Other fields may have other units: a loss of a million must not excuse an accuracy."""
_SCALE_RANK: Final = 8
"""The scale of a series is its value of this rank, so that an outlier, such as a time, excuses nothing."""
_EXACT_MAX: Final = 2.0**40
"""Whole doubles below this are counts, whose difference is no rounding."""
_DECIMAL: Final = re.compile(r"[-+]?(\d{0,20})\.(\d{0,22})(?:[eE]([-+]?\d{1,3}))?")
"""Longer numbers come from arbitrary precision, and without the point a hex digest may look like 1e999."""
_SINGLE_DIGITS_MAX: Final = 9
_DECIMALS_MIN: Final = 4
"""With fewer, as in a price or a version, the last digit counts."""


@final
class Rounding:
    """Judges the floats of one result, and learns its scales meanwhile; so a second pass may excuse more.

    A `series` names like values, such as those of an array or a column. None is for a value on its own.

    Attributes:
        scale: the largest magnitude that has differed by rounding alone.
    """

    def __init__(self) -> None:
        self.scale = 0.0
        self._largest: dict[Hashable, list[float]] = {}

    def explains(self, one: object, other: object, series: Hashable) -> bool:
        """Return whether two unequal values are floats that differ only by rounding."""
        if not (isinstance(one, (float, complex)) and isinstance(other, (float, complex))):
            return False
        is_single = _were_single(one.real, one.imag, other.real, other.imag)
        return type(one) is type(other) and self._is_close(one, other, is_single, series)

    def explains_text(self, one: str, other: str, series: Hashable) -> bool:
        """Likewise for two words, whose digits tell their precision."""
        first, second = _DECIMAL.fullmatch(one), _DECIMAL.fullmatch(other)
        if not (first and second and first[1] + first[2] and second[1] + second[2]):
            return False
        values, both = (float(one), float(other)), (first, second)
        digits = max([len((found[1] + found[2]).lstrip("0")) for found in both])
        if digits > _SINGLE_DIGITS_MAX or max(len(first[2]), len(second[2])) < _DECIMALS_MIN:
            return self.explains(*values, series)
        return self._is_close(*values, True, series)

    def unexplained(self, numpy: Any, one: Any, other: Any, series: Hashable) -> Any:
        """Return a mask of where two NumPy arrays of unequal floats differ by more than rounding."""
        precision = {16: _HALF, 32: _SINGLE}.get(numpy.finfo(one.dtype).bits, _DOUBLE)
        if precision is _DOUBLE and _were_single(*map(float, [*one.real[:50], *other.real[:50]])):
            precision = _SINGLE
        wide = numpy.result_type(one, other, float)
        errors, sizes = abs(one.astype(wide) - other), abs(one.astype(wide))
        is_inexact = numpy.isfinite(errors)
        if precision is _DOUBLE:
            is_inexact &= (sizes % 1 != 0) | (errors % 1 != 0) | (sizes >= _EXACT_MAX)
        is_close = is_inexact & (errors <= precision.of_value * sizes)
        for size in numpy.unique(sizes[is_close])[-_SCALE_RANK:]:
            self._note(float(size), series)
        return ~(is_close | (is_inexact & (errors <= self._noise(precision, series))))

    def _is_close(self, one: complex, other: complex, is_single: bool, series: Hashable) -> bool:
        if not cmath.isfinite(gap := one - other):
            return False
        error, size = math.hypot(gap.real, gap.imag), math.hypot(one.real, one.imag)
        if error and not (is_single or size % 1 or error % 1 or size >= _EXACT_MAX):
            return False
        precision = _SINGLE if is_single else _DOUBLE
        if error <= precision.of_value * size:
            self._note(size, series)
            return True
        return error <= self._noise(precision, series)

    def _note(self, size: float, series: Hashable) -> None:
        self.scale = max(self.scale, size)
        if series is not None:
            self._largest[series] = sorted({size, *self._largest.get(series, ())})[-_SCALE_RANK:]

    def _noise(self, precision: _Precision, series: Hashable) -> float:
        of_result = precision.of_result * min(self.scale, _RESULT_SCALE_MAX)
        largest = self._largest.get(series, [])
        return max(of_result, precision.of_series * largest[0] if len(largest) == _SCALE_RANK else 0.0)


def _were_single(*values: float) -> bool:
    """Return whether doubles were widened from 24 bits, as by `tolist`, and are not just round numbers."""
    fit = all([(math.frexp(one)[0] * 2**24).is_integer() for one in values])
    return fit and any([one % 0.25 for one in values])
