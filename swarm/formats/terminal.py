"""Users' text on a terminal: names and messages cannot move the cursor, set the title or fake a line."""

from __future__ import annotations

import re
from typing import Final

_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029\u202a-\u202e\u2066-\u2069]")


def printable(value: object) -> str:
    """Return a value as one line, with control characters written as Python escapes them."""
    return _CONTROL.sub(lambda found: found[0].encode("unicode_escape").decode("ascii"), str(value))


def printable_lines(text: str) -> str:
    """Return text of several lines likewise; line ends and tabs stay."""
    lines = text.replace("\r\n", "\n").split("\n")
    return "\n".join(["\t".join([printable(part) for part in line.split("\t")]) for line in lines])


def seconds_text(seconds: float) -> str:
    """Return a duration as people read it: ``250 ms``, ``4.2 s``, ``3 min 20 s``."""
    if 0 < seconds < 0.9995:
        return f"{seconds * 1000:.3g} ms" if seconds >= 1e-6 else "0 ms"
    if seconds < 59.95:
        return f"{seconds:.3g} s"
    large, small = divmod(round(seconds if seconds < 3599.5 else seconds / 60), 60)
    units = ("min", "s") if seconds < 3599.5 else ("h", "min")
    return f"{large} {units[0]}" + (f" {small} {units[1]}" if small else "")
