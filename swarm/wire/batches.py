"""Cutting long lists of rows into messages of a bounded count and size."""

from __future__ import annotations

from typing import Final

ROWS_MAX: Final = 1000
BYTES_MAX: Final = 2 * 1024 * 1024
_NUMBER_BYTES: Final = 5


def weight_of(value: object) -> int:
    """Return about how many bytes a value takes on the wire; lists count what is in them."""
    if not isinstance(value, list):
        return len(value) + _NUMBER_BYTES if isinstance(value, (bytes, str)) else _NUMBER_BYTES
    total = _NUMBER_BYTES
    for item in value:
        if isinstance(item, int):  # most are
            total += _NUMBER_BYTES
        elif isinstance(item, bytes):
            total += len(item) + _NUMBER_BYTES
        else:
            total += weight_of(item)
    return total


def cut_rows(rows: list[object]) -> list[list[object]]:
    """Return the rows in order, in batches of at most `ROWS_MAX` rows and about `BYTES_MAX` bytes.

    A row that is larger than that is a batch of its own.
    """
    if len(rows) == 1:
        return [rows.copy()]
    batches: list[list[object]] = []
    batch: list[object] = []
    size = 0
    for row in rows:
        weight = weight_of(row)
        if batch and (len(batch) >= ROWS_MAX or size + weight > BYTES_MAX):
            batches.append(batch)
            batch = []
            size = 0
        batch.append(row)
        size += weight
    if batch:
        batches.append(batch)
    return batches
