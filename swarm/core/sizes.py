"""Sizes as people write them, with one meaning in every option, file and call."""

from __future__ import annotations

from typing import Final

_UNITS: Final = {
    "": 1,
    "K": 1000,
    "M": 1000**2,
    "G": 1000**3,
    "T": 1000**4,
    "KI": 1024,
    "MI": 1024**2,
    "GI": 1024**3,
    "TI": 1024**4,
}


def size_of(text: str) -> float:
    """Return the bytes that a text means, -1.0 when it is no size.

    ``2G`` and ``2 GB`` are 2,000,000,000 bytes, ``2Gi`` and ``2 GiB`` are 2,147,483,648.

    Args:
        text: a decimal number, then nothing or K M G T (powers of 1000) or Ki Mi Gi Ti (of 1024), optionally
            a B; capital or small.
    """
    written = text.strip().upper()
    written = written.removesuffix("B")
    number = written.rstrip("KMGTI ")
    factor = _UNITS.get(written[len(number) :].strip())
    if factor is None or not number.isascii() or not number.replace(".", "", 1).isdecimal():
        return -1.0
    return float(number) * factor


def missing_unit(text: str) -> str:
    """Return the complaint about a bare number below a million, else "": who writes 2 means 2G."""
    number = text.strip()
    if number.replace(".", "", 1).isdecimal() and 0 < float(number) < 1e6:
        return f"{number} is {number} bytes; write {number}G for gigabytes, or {number}M"
    return ""
