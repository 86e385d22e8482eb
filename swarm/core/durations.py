"""Durations as people write them, with one meaning in every option and file."""

from __future__ import annotations

import math
import re
from typing import Final

from swarm.core.errors import ConfigError

_UNITS: Final = {
    "ms msec millisecond": 0.001,
    "s sec second": 1.0,
    "m min minute": 60.0,
    "h hr hour": 3600.0,
    "d day": 86_400.0,
    "w week": 604_800.0,
}
_PART: Final = re.compile(r"(\d+\.?\d*|\.\d+) ?([a-z]+)(?:,? |)")
_CLOCK: Final = re.compile(r"(?:(\d+)-)?(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)")
_TEXT_SIZE_MAX: Final = 100


def duration_s(value: object, what: str) -> float:
    """Return the seconds that ``90``, ``90s``, ``1h30m``, ``2 hours`` or ``1:30:00`` mean; finite, >= 0.

    Args:
        value: seconds as a number, or text. ``1:30`` is refused: it means minutes to some, hours to others.
        what: the option or key, for the message.

    Raises:
        ConfigError: it is not a duration.
    """
    text = str(value) if isinstance(value, (str, int, float)) else ""
    seconds = _seconds(" ".join(text.lower().split())) if len(text) <= _TEXT_SIZE_MAX else -1.0
    if not 0 <= seconds < math.inf:
        raise ConfigError(
            f"{what} is a duration such as 90s, 1h30m, 2 days or 1:30:00, not {repr(value)[:_TEXT_SIZE_MAX]}"
        )
    return seconds


def _seconds(text: str) -> float:
    """Return the seconds of lower-case text with single spaces, -1.0 if it is not a duration."""
    try:
        return float(text)
    except ValueError:
        pass
    clock = _CLOCK.fullmatch(text)
    if clock:
        hours = float(clock[1] or "0") * 24 + float(clock[2])
        return hours * 3600 + float(clock[3]) * 60 + float(clock[4])
    total, place, previous = 0.0, 0, math.inf
    while place < len(text):
        part = _PART.match(text, place)
        unit = _unit_s(part[2]) if part else 0.0
        if part is None or not 0 < unit < previous:  # `1m1m` is a typing error
            return -1.0
        total, place, previous = total + float(part[1]) * unit, part.end(), unit
    return total if text else -1.0


def _unit_s(word: str) -> float:
    singular = word.removesuffix("s") if len(word) > 2 else word
    for names, seconds in _UNITS.items():
        if singular in names.split():
            return seconds
    return 0.0
