"""Users' text in CSV files: a spreadsheet must not take it for a formula."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

_FORMULA: Final = ("=", "+", "-", "@", "\t", "\r")


def as_text(row: Mapping[str, object]) -> dict[str, object]:
    """Return a row with an apostrophe before each text that starts like a formula; numbers stay."""
    return {
        name: f"'{cell}" if isinstance(cell, str) and cell.startswith(_FORMULA) else cell
        for name, cell in row.items()
    }


def guarded(cell: str) -> str:
    """Return text for a file that is read back: likewise, and so that :func:`unguarded` restores it."""
    return f"'{cell}" if cell.lstrip("'").startswith(_FORMULA) else cell


def unguarded(cell: str) -> str:
    """Return the text that :func:`guarded` was given."""
    return cell.removeprefix("'") if cell.lstrip("'").startswith(_FORMULA) else cell
