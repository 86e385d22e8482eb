"""CSV as `spark.read.csv` reads it: one record on each line, and a backslash before a quote in a cell."""

from __future__ import annotations

import collections
import decimal
import functools
import itertools
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from swarm.compat.spark import columns
from swarm.compat.spark.columns import BLANKS, NULL, Format, Type, unsupported
from swarm.datasets import Block, Dataset, DatasetError

_WHOLE: Final = re.compile(r"[+-]?\d{1,100}")
_DOUBLE: Final = re.compile(
    r"([+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d{1,9})?)[dDfF]?|([+-]?(?:NaN|Infinity)|-?Inf)", re.ASCII
)
_INTEGER_MAX: Final = 2**31


class Csv(Format):
    """The reader of CSV."""

    OPTIONS = (
        *("header", "inferschema", "sep", "delimiter", "quote", "escape", "comment", "nullvalue", "mode"),
        *("ignoreleadingwhitespace", "ignoretrailingwhitespace"),
    )

    def __init__(self, options: Mapping[str, str], zone: bytes) -> None:
        super().__init__(options, zone)
        self._separator = options.get("sep", options.get("delimiter", ",")).replace("\\t", "\t")
        self._quote, self._escape = options.get("quote", '"'), options.get("escape", "\\")
        self._comment, self._null = options.get("comment", ""), options.get("nullvalue", "")
        if len(self._separator) != 1 or max(map(len, (self._quote, self._escape, self._comment))) > 1:
            unsupported(
                "a separator, quote, escape or comment sign that is not one character", "use textFile"
            )
        self._trims = self.is_set("ignoreleadingwhitespace"), self.is_set("ignoretrailingwhitespace")
        self._has_header, self._infers = self.is_set("header"), self.is_set("inferschema")
        self._blanks = BLANKS.replace(self._separator, "")

    def _lines(self, block: Block) -> Iterator[str]:
        lines = columns.lines_in(block)
        return (line for line in lines if not line.startswith(self._comment)) if self._comment else lines

    def _cells(self, line: str) -> list[str]:
        """Return the cells of a line; an empty one without quotes is the text that stands for null."""
        if not any(self._trims) and not (self._quote and self._quote in line):
            cells = line.split(self._separator)
            return [cell or self._null for cell in cells] if self._null else cells
        cells, at = [], 0
        while at <= len(line):
            at = self._skipped(line, at) if self._trims[0] else at
            if self._quote and line.startswith(self._quote, at):
                cell, at = self._quoted(line, at + 1)
            else:
                cell, at = self._plain(line, at)
                cell = cell or self._null
            cells.append(cell)
            at += 1
        return cells

    def _skipped(self, line: str, at: int) -> int:
        return len(line) - len(line[at:].lstrip(self._blanks))

    def _plain(self, line: str, at: int) -> tuple[str, int]:
        """Return the text up to the next separator, and where that is."""
        end = len(line) if (found := line.find(self._separator, at)) < 0 else found
        return line[at:end].rstrip(BLANKS if self._trims[1] else ""), end

    def _quoted(self, line: str, at: int) -> tuple[str, int]:
        """Return a cell from behind its quote. If text follows its closing quote, it keeps its quotes."""
        quote, escape = self._quote, self._escape
        body = _body(quote, escape).match(line, at)
        assert body is not None, "it matches the empty text"
        text, at = _escapes(quote, escape).sub(r"\1", body[0]) if escape else body[0], body.end()
        closing = line[at : len(line) - len(line[at:].lstrip(quote))]
        after = self._skipped(line, at + len(closing))
        if (escape and line.startswith(escape, after)) or line[after : after + 1] == quote:
            unsupported(f"the quotes of the line {line!r:.200}", "pass escape='\"' if they are doubled")
        if after == len(line) or line[after] == self._separator:
            return text + closing[1:], after
        rest, at = self._plain(line, at)
        return quote + text + rest, at

    def infer(self, blocks: Dataset) -> dict[str, Type]:
        """Return the columns, from the first line and, if the options say so, from all others."""
        heads = (
            blocks.run(self._first_line, [index], "header")[0] for index in range(blocks.partition_count)
        )
        if (first := next(filter(None, heads), None)) is None:
            return {}
        cells = self._cells(first)
        counts = collections.Counter(cell.lower() for cell in cells)
        names = [
            f"_c{at}"
            if not self._has_header or cell in ("", self._null)
            else cell + str(at) * (counts[cell.lower()] > 1)
            for at, cell in enumerate(cells)
        ]
        kinds = [NULL] * len(names)
        for found in (
            blocks.run(functools.partial(self._types, first), name="inferSchema") if self._infers else ()
        ):
            kinds = list(map(_wider, kinds, found))
        if "unusual" in kinds:
            unsupported(
                f"the dates or times of the column {names[kinds.index('unusual')]!r}", "leave out inferSchema"
            )
        if len(set(names)) < len(names):
            raise DatasetError(f"[COLUMN_ALREADY_EXISTS] the header {first!r:.200} has a name twice")
        return {name: "string" if kind == NULL else kind for name, kind in zip(names, kinds, strict=True)}

    def _first_line(self, _index: int, blocks: Iterable[Block]) -> str | None:
        return next(itertools.chain.from_iterable(map(self._lines, blocks)), None)

    def _types(self, first: str, _index: int, blocks: Iterable[Block]) -> list[Type]:
        kinds = [NULL] * len(self._cells(first))
        for line in itertools.chain.from_iterable(map(self._lines, blocks)):
            if not self._has_header or line != first:
                for at, (kind, cell) in enumerate(zip(kinds, self._cells(line), strict=False)):
                    if kind != "string" and cell not in ("", self._null):
                        kinds[at] = _wider(kind, _type_of(cell, kind))
        return kinds

    def rows(self, schema: dict[str, Type], block: Block) -> Iterator[Any]:
        """Yield the rows of a block. A cell that is missing or not of its column's type is None."""
        parsers, make = [self._parser(kind) for kind in schema.values()], columns.row_maker(schema)
        for line in itertools.islice(self._lines(block), self._has_header and not block.start, None):
            cells, values = self._cells(line), [None] * len(parsers)
            is_sound = len(cells) == len(parsers)
            for at, (parse, cell) in enumerate(zip(parsers, cells, strict=False)):
                try:
                    values[at] = None if cell == self._null else parse(cell)
                except ValueError:
                    is_sound = False
            if is_sound or self._is_kept(block, line):
                yield make(*values)

    def _parser(self, kind: Type) -> Callable[[str], Any]:
        if kind in ("date", "timestamp"):
            return self._moments(kind)
        return (
            functools.partial(_number, kind)
            if columns.is_number(kind)
            else _truth
            if kind == "boolean"
            else str
        )


@functools.cache
def _body(quote: str, escape: str) -> re.Pattern[str]:
    """Return the pattern of what is between quotes."""
    both = re.escape(quote + escape)
    escaped = f"{re.escape(escape)}[{both}]|" if escape else ""
    return re.compile(f"(?:{escaped}[^{re.escape(quote)}])*+")


@functools.cache
def _escapes(quote: str, escape: str) -> re.Pattern[str]:
    return re.compile(f"{re.escape(escape)}([{re.escape(quote + escape)}])")


def _truth(cell: str) -> bool:
    return bool(("false", "true").index(cell.lower()))


def _is_decimal(cell: str) -> bool:
    return (found := _DOUBLE.fullmatch(cell)) is not None and found[1] == cell


def _number(kind: str, cell: str) -> Any:
    if kind.startswith("decimal"):
        cell = cell.replace(",", "")
        if not _is_decimal(cell):
            raise ValueError(cell)
    elif kind in ("float", "double"):
        if not (found := _DOUBLE.fullmatch(cell.strip(BLANKS))):
            raise ValueError(cell)
        cell = found[1] or found[2]
    return columns.number(kind, cell)


def _type_of(cell: str, before: Type) -> Type:
    """Return the narrowest type of a cell. Like Spark, try none that is narrower than the column's so far."""
    if before in (NULL, "integer", "long") and _WHOLE.fullmatch(cell) and -(2**63) <= int(cell) < 2**63:
        return "integer" if -_INTEGER_MAX <= int(cell) < _INTEGER_MAX else "long"
    if (before in (NULL, "integer", "long") or before.startswith("decimal")) and _is_decimal(cell):
        _, digits, exponent = decimal.Decimal(cell).as_tuple()
        return (
            f"decimal({len(digits)},0)" if exponent == 0 and len(digits) <= columns.DIGITS_MAX else "double"
        )
    if before not in ("date", "timestamp", "unusual") and _DOUBLE.fullmatch(cell.strip(BLANKS)):
        return "double"
    return "boolean" if cell.lower() in ("true", "false") else columns.moment_type(cell)


def _wider(one: Type, other: Type) -> Type:
    if one != other and {one, other} <= {"date", "timestamp", "unusual"}:
        return "unusual" if "unusual" in (one, other) else "timestamp"
    return columns.wider(one, other)
