"""Traces that users write or export from a spreadsheet: CSV in its usual dialects."""

from __future__ import annotations

import csv
import itertools
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final

from swarm.core.errors import ConfigError
from swarm.formats.documents import excerpt
from swarm.formats.text import DATA_SIZE_MAX, MIB, read_text

LINES_MAX: Final = 2_000_000
ROW_SIZE_MAX: Final = MIB

_GROUPED: Final = re.compile(r"\+?[1-9]\d{0,2}\.\d{3}")
"""Where the comma is the decimal mark, this may be a number of thousands."""
_ERROR_CELL: Final = re.compile(r"#(N/A|NV|[A-Z]+(/0)?[!?]|#+(?=[,;\t|].*\w))\s*([,;\t|]|$)")
"""What a spreadsheet writes for a formula that failed or a column that is too narrow; not a comment."""
_DELIMITER: Final = re.compile(r'(?:"[^"]*"|[^,;\t|]*+(?:,\d+)?) *([;\t|])(?!\s*,)')
"""The first cell, perhaps with a decimal comma, and then a delimiter other than the comma."""
_ROW: Final = re.compile(
    r'^#[^\n]*|^(?:(?<![^\n,;\t|]) *"(?:[^"]++|"")*+"(?= *(?:[,;\t|]|$))|[^\n",;\t|]++|[^\n])*+', re.MULTILINE
)
"""A line, or several if a quoted cell has line breaks."""
_NUMBER_START: Final = re.compile(r"\s*[-+]?[.,]?\d|#")


def read_rows(
    path: str | Path, columns: Sequence[Sequence[str]], numbers: int = 1
) -> Iterator[tuple[str, list[str]]]:
    """Yield (``file: line N``, cells) for each row of data, without empty cells at the end.

    Cells are separated by commas, semicolons, tabs or bars and may be quoted. Empty rows and ``#`` comments
    are skipped. A header is optional; it may order the columns, add others, and have titles above it.

    Args:
        path: of the file.
        columns: for each column that is wanted, its names in lower case.
        numbers: how many of those, from the first, hold numbers.

    Raises:
        ConfigError: the file cannot be read or is too long, its header has a column twice, or it has a number
            such as ``1.200`` beside decimal commas.
    """
    text = _text(path)
    skipped, delimiter, order = _layout(path, text, columns)
    has_commas, doubt = False, ""
    for where, line in _lines(path, text, skipped):
        cells = _picked(_cells(line, delimiter, where), order)
        for cell in cells[:numbers]:
            has_commas = has_commas or "," in cell
            if not doubt and _GROUPED.fullmatch(cell):
                fix = f"write {cell.replace('.', '')} or {cell.replace('.', ',')}0"
                doubt = f"{where}: {cell!r} is ambiguous beside decimal commas; {fix}"
        if has_commas and doubt:
            raise ConfigError(doubt)
        yield where, cells


def _layout(path: str | Path, text: str, columns: Sequence[Sequence[str]]) -> tuple[int, str, list[int]]:
    """Return the number of rows above the data, the delimiter, and the positions of the columns."""
    for count, (where, line) in enumerate(_lines(path, text), 1):
        delimiter = _delimiter([line], len(columns))
        cells = [_column_name(cell) for cell in _cells(line, delimiter, where)]
        if any([cell in columns[0] for cell in cells]) and not _NUMBER_START.match(cells[0]):
            order = _order(cells, columns, where)
            if len(cells) == 1:
                delimiter = _delimiter((line for _, line in _lines(path, text, count)), len(columns))
            return count, delimiter, order
        if any([_NUMBER_START.match(cell) for cell in cells[:1]]):
            break
    return 0, _delimiter((line for _, line in _lines(path, text)), len(columns)), []


def has_header(path: str | Path, columns: Sequence[Sequence[str]]) -> bool:
    """Return whether a file has a header with all these columns; see :func:`read_rows`."""
    for where, line in _lines(path, _text(path)):
        cells = [_column_name(cell) for cell in _cells(line, _delimiter([line], len(columns)), where)]
        if _NUMBER_START.match(cells[0]):
            break
        if all([any([cell in names for cell in cells]) for names in columns]):
            return True
    return False


def _text(path: str | Path) -> str:
    text = read_text(path, DATA_SIZE_MAX)
    if text.count("\n") > LINES_MAX:
        raise ConfigError(f"{path}: has more than the limit of {LINES_MAX:,} lines; use a part of the trace")
    return text


def _lines(path: str | Path, text: str, skipped: int = 0) -> Iterator[tuple[str, str]]:
    filled = (
        (where, line)
        for where, line in _numbered_rows(path, text)
        if line.strip(' \t,;|"\xa0') and not _is_comment(line.strip())
    )
    return itertools.islice(filled, skipped, None)


def seconds_in(cell: str, what: str, where: str) -> float:
    """Return the number in a cell, which may have a decimal comma; `what` names it in messages.

    Raises:
        ConfigError: it is not a number, or is ambiguous, like ``1,500``.
    """
    if re.fullmatch(r"[1-9]\d{0,2},\d{3}", cell):
        raise ConfigError(
            f"{where}: {cell!r} is ambiguous; write {cell.replace(',', '.')} or {cell.replace(',', '')}"
        )
    try:
        return float(cell.replace(",", "."))
    except ValueError:
        raise ConfigError(f"{where}: {excerpt(cell)} is not a {what} in seconds") from None


def _numbered_rows(path: str | Path, text: str) -> Iterator[tuple[str, str]]:
    """Yield each row with the file and the number of its first line."""
    number = 1
    for row in _ROW.finditer(text):
        where = f"{path}: line {number}"
        if row.end() - row.start() > ROW_SIZE_MAX:
            raise ConfigError(f"{where}: is longer than the limit of 1 MiB; give each row a line")
        yield where, row[0]
        number += 1 + row[0].count("\n")


def _is_comment(line: str) -> bool:
    return line.startswith(("#", '"#')) and not _ERROR_CELL.match(line.replace('"', ""))


def _delimiter(lines: Iterable[str], width: int) -> str:
    """Return the delimiter of the first line that has one. In a single column, a comma is a decimal mark."""
    for line in lines:
        if found := _DELIMITER.match(line.lstrip() if "," in line else line):
            return found[1]
        if "," in line and (width > 1 or not re.fullmatch(r"\s*\d+,\d+\s*", line)):
            return ","
    return ";"


def _cells(line: str, delimiter: str, where: str) -> list[str]:
    try:
        return _trimmed(next(csv.reader([line], delimiter=delimiter, skipinitialspace=True)))
    except csv.Error as error:
        raise ConfigError(f"{where}: is not CSV: {error}") from None


def _column_name(cell: str) -> str:
    """Return ``time_s`` for ``Time (s)``."""
    return re.sub(r"[\s(\[]+", "_", cell.lower()).rstrip(")]")


def _order(header: list[str], columns: Sequence[Sequence[str]], where: str) -> list[int]:
    """Return the positions of the columns, none where the header does not name them all."""
    order: list[int] = []
    for names in columns:
        places = [place for place, cell in enumerate(header) if cell in names]
        if len(places) > 1:
            raise ConfigError(f"{where}: the column {names[0]} is given twice; remove one")
        order += places
    if len(order) < len(columns) and header[0] not in columns[0]:
        wanted = ",".join([names[0] for names in columns])
        raise ConfigError(f"{where}: the header lacks a column; write `{wanted}`")
    # Under a header with just these columns, further cells are mistakes that the caller should see.
    return [] if len(order) < len(columns) or order == list(range(len(header))) else order


def _picked(cells: list[str], order: list[int]) -> list[str]:
    return [cells[place] if place < len(cells) else "" for place in order] or cells


def _trimmed(cells: list[str]) -> list[str]:
    cells = [cell.strip() for cell in cells]
    while len(cells) > 1 and not cells[-1]:
        cells.pop()
    return cells
