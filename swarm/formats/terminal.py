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
