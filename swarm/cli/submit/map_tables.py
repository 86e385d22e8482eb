"""Lists and tables for `swarm map`: lines, columns with ``--colsep``, and CSV."""

from __future__ import annotations

import collections
import csv
import gzip
import io
import itertools
import re
import zlib
from collections.abc import Callable, Iterator
from typing import IO, Final, NamedTuple

import click

from swarm.cli.jobs.retrying.submissions import note_input
from swarm.cli.shared import complain
from swarm.cli.text import counted
from swarm.core.errors import ConfigError
from swarm.formats.text import DATA_SIZE_MAX, GZIP_MAGIC, MIB, decode_text, read_stream

ITEMS_MAX: Final = 1_000_000
COLUMNS_MAX: Final = 100_000
ROW_SIZE_MAX: Final = MIB
"""Bytes of a line; Linux takes an eighth of that in one argument."""

_DELIMITERS: Final = ",;\t|"
_SAMPLE_ROWS: Final = 100
_BLANK_SIZE_MAX: Final = 4 * MIB
_DECLARED: Final = re.compile(r'"?sep=(.)"?\n')
"""The first line by which Excel is told the delimiter."""


class Table(NamedTuple):
    """The rows of a table, and the names of its columns if it has a header."""

    rows: list[list[str]]
    names: list[str]


def check_count(count: int) -> None:
    """Refuse more than `ITEMS_MAX` items with a UsageError."""
    if count > ITEMS_MAX:
        raise click.UsageError(
            f"that makes at least {count} tasks and a map has at most {ITEMS_MAX}; split it"
        )


def read_lines(file: IO[bytes]) -> list[str]:
    """Return the lines of a file that are not blank, or its pieces between NUL bytes (``find -print0``).

    Raises:
        ConfigError: it is not text, or too large.
        UsageError: there are too many; the rest is not read.
    """
    text = _read(file)
    lines = list(_lines_in(text))
    check_count(len(lines))
    if "\0" not in text and (skipped := text.rstrip().count("\n") + 1 - len(lines)) and lines:
        complain(f"{_name_of(file)}: skipped {counted(skipped, 'blank line')}")  # GNU parallel runs them
    return lines


def read_table(file: IO[bytes], separator: str | None, is_csv: bool, has_header: bool) -> Table:
    """Return the rows that are not empty, without spaces around the cells.

    Args:
        file: as for :func:`read_lines`, whose errors this has too.
        separator: one character, or a regular expression unless `is_csv`. None detects that of CSV.
        is_csv: cells may be quoted, and all rows have the same columns.
        has_header: the first row names the columns.
    """
    name, text = _name_of(file), _read(file)
    if is_csv:
        rows = _csv_rows(text, name, "\t" if separator == r"\t" else separator)
    else:
        split = _pattern(separator or "").split
        rows = [[(cell or "").strip() for cell in split(line)] for line in _lines_in(text)]
    names = rows.pop(0) if has_header and rows else []
    if (width := max(map(len, [names, *rows]))) > COLUMNS_MAX:
        raise ConfigError(
            f"{name}: a row has {width} columns and the limit is {COLUMNS_MAX}; check the separator"
        )
    if names:
        for number, row in enumerate(rows, 1):
            if any(row[len(names) :]):
                raise ConfigError(
                    f"{name}: row {number}, which begins with {row[0]!r:.60}, has {len(row)} cells "
                    f"and the header has {len(names)}; use --csv, and quote cells that contain the separator"
                )
    for twice in [one for one, count in collections.Counter(names).items() if one and count > 1]:
        raise ConfigError(f"{name}: two columns are called {twice!r}; rename one")
    if names in rows:
        raise ConfigError(f"{name}: the header {', '.join(names)} is repeated; remove the later ones")
    check_count(len(rows))
    return Table(rows, names)


def _name_of(file: IO[bytes]) -> str:
    return str(getattr(file, "name", "the list"))


def _read(file: IO[bytes]) -> str:
    """Return the text of a list; stop as soon as it has too many lines, since a pipe may never end."""
    name, read = _name_of(file), getattr(file, "read1", file.read)
    data, ends, count_at = bytearray(), 0, ITEMS_MAX + 1  # there may be a header
    unended = blank = 0  # bytes since the last line end, and since the last text
    chunk = read(MIB)
    if chunk.startswith(GZIP_MAGIC):
        read = gzip.GzipFile(fileobj=io.BytesIO(chunk + read_stream(file, name, DATA_SIZE_MAX))).read
        chunk = _next_chunk(read, name)
    while chunk:
        data += chunk
        if len(data) > DATA_SIZE_MAX:
            raise ConfigError(f"{name}: is larger than the limit of {DATA_SIZE_MAX // MIB} MiB")
        last = max(map(chunk.rfind, b"\n\r\0"))
        unended = len(chunk) - last - 1 + (unended if last < 0 else 0)
        blank = 0 if chunk.strip(b"\n\r\0\t ") else blank + len(chunk)
        _check_length(unended, name)
        if blank > _BLANK_SIZE_MAX:
            raise ConfigError(
                f"{name}: has over {_BLANK_SIZE_MAX // MIB} MiB of blank lines or NUL bytes; give a list"
            )
        ends += sum(map(chunk.count, b"\n\r\0"))
        if ends > count_at:  # not every such byte ends a line that counts
            count = sum(
                1 for _ in _lines_in(decode_text(bytes(data), name, allows_nul=True, errors="ignore"))
            )
            check_count(count - 1)
            count_at = ends + max(ITEMS_MAX + 1 - count, ends // 8)
        chunk = _next_chunk(read, name)
    if name == "<stdin>":
        note_input(bytes(data))
    text = decode_text(bytes(data), name, allows_nul=True)
    _check_length(max(map(len, _lines_in(text)), default=0), name)
    return text


def _check_length(size: int, name: str) -> None:
    if size > ROW_SIZE_MAX:
        raise ConfigError(
            f"{name}: has a line of more than {ROW_SIZE_MAX // MIB} MiB; put long values in files"
        )


def _next_chunk(read: Callable[[int], bytes], name: str) -> bytes:
    try:
        return read(MIB)
    except (OSError, EOFError, zlib.error) as error:
        raise ConfigError(f"{name}: cannot be read: {error}") from None


def _lines_in(text: str) -> Iterator[str]:
    return (line[0] for line in re.finditer("[^\0]+" if "\0" in text else "[^\n]+", text) if line[0].strip())


def _pattern(separator: str) -> re.Pattern[str]:
    try:
        pattern = re.compile(re.escape(separator) if len(separator) == 1 else separator)
    except re.error as error:
        raise click.UsageError(f"--colsep {separator!r} is not a regular expression: {error}") from None
    if pattern.match(""):
        raise click.UsageError(f"--colsep {separator!r} matches empty text; write, for example, ',' or ' +'")
    return pattern


def _csv_rows(text: str, name: str, delimiter: str | None) -> list[list[str]]:
    if delimiter is not None and (len(delimiter) != 1 or delimiter in '"\r\n'):
        raise click.UsageError(f"with --csv, --colsep is one character such as ';', not {delimiter!r}")
    if "\0" in text:
        raise ConfigError(f"{name}: contains NUL bytes, which no argument can have; remove them")
    if declared := _DECLARED.match(text):
        text, delimiter = text[declared.end() - 1 :], delimiter or declared[1]
    delimiter = delimiter or _delimiter_of(text, name)
    rows: list[list[str]] = []
    for line, cells in _parsed(text, name, delimiter):
        width = len(rows[0]) if rows else len(cells)
        if len(cells) < width or any(cells[width:]):
            raise ConfigError(
                f"{name}: line {line} has {len(cells)} cells and the first row has {width}; remove titles "
                f"and comments, and quote cells that contain {delimiter!r}"
            )
        rows.append(cells[:width])
    return rows


def _parsed(text: str, name: str, delimiter: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the line number and the cells of each row that is not empty."""
    reader = csv.reader(
        io.StringIO(text), delimiter=delimiter, skipinitialspace=delimiter != " ", strict=True
    )
    try:
        for row in reader:
            if any(cells := [cell.strip() for cell in row]):
                yield reader.line_num, cells
    except csv.Error as error:
        raise ConfigError(f"{name}: line {reader.line_num} is not CSV ({error}); check its quotes") from None


def _delimiter_of(text: str, name: str) -> str:
    """Return the delimiter that splits all of the first rows into the same columns, else most of them."""
    scores: dict[str, float] = {}
    for delimiter in _DELIMITERS:
        try:
            widths = [len(row[1]) for row in itertools.islice(_parsed(text, name, delimiter), _SAMPLE_ROWS)]
        except ConfigError:
            continue
        if split := [width for width in widths if width > 1]:
            scores[delimiter] = max(map(split.count, split)) / len(widths)
    best = [delimiter for delimiter, score in scores.items() if score == max(scores.values())]
    if len(best) > 1:
        raise ConfigError(f"{name}: its delimiter may be {best[0]!r} or {best[1]!r}; name it with --colsep")
    return best[0] if best else ","
