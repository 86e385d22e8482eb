"""Users' text in CSV files: a spreadsheet must not take it for a formula."""

from __future__ import annotations

from collections.abc import Mapping


def as_text(row: Mapping[str, object]) -> dict[str, object]:
    """Return a row with an apostrophe before each text that starts like a formula; numbers stay."""
    return {
        name: f"'{cell}"
        if isinstance(cell, str) and cell.startswith(("=", "+", "-", "@", "\t", "\r"))
        else cell
        for name, cell in row.items()
    }
