"""Files with an edge or a vertex on each line, as people and programs save them.

:func:`survey` finds the layout of a file from its first lines. :func:`read` then holds every line to it.
"""

from __future__ import annotations

import ast
import contextlib
import csv
import dataclasses
import io
import json
import math
import re
from collections.abc import Generator, Iterator
from typing import Any, Final, final

from swarm.datasets import Block
from swarm.datasets.files import is_compressed
from swarm.datasets.lines import CHUNK_BYTES
from swarm.pregel.columns import NUMBER, Reading, Table, are_names, header_position, may_be_header
from swarm.pregel.errors import PregelError
from swarm.pregel.matrix_market import BANNER, Matrix
from swarm.pregel.partition import Piece

ROW_SIZE_MAX: Final = 1024 * 1024
"""Bytes of a line. It is below the limit of datasets, because fields take far more memory than their text."""
_SAMPLE_ROWS: Final = 100
_COMMENTS_KEPT: Final = 1000
_COMPRESSION: Final = 4
"""About how many times smaller a compressed edge list is."""
_WHOLE: Final = re.compile(r"([+-]?[0-9]+)(\.0+)?|-?[0-9]\.[0-9]{18}e\+(0[0-9]|1[0-4])")
"""The second form is that of `numpy.savetxt`, as far as it is exact."""
_PADDED: Final = re.compile(r"0[0-9]+")
_HAS_PADDED: Final = re.compile(rb"0(?<![0-9.+-]0)[0-9]")
_THOUSANDS: Final = re.compile(r"[+-]?[1-9][0-9]{0,2},[0-9]{3}")
_GROUPED: Final = re.compile(rb"[+-]?[1-9][0-9]{0,2}\.[0-9]{3}")
"""Where the comma is the decimal mark, this may be a number of thousands."""
_BLANK: Final = re.compile(r"[\s,;|]*$|sep=.$")
_MARKER: Final = re.compile(r"\s*(?:#+|%+|//)")
_QUOTED_COMMENT: Final = re.compile(r'\s*"(?:#+|%+|//)(\s?)(?:[^"]|"")*"[\s,;|]*$')
"""A comment after a spreadsheet has saved it."""
_REMARK: Final = re.compile(r'(?<!\s)\s+#(\s[^"]*("[^"]*"[^"]*)*)?$')
_SAYS_UNDIRECTED: Final = re.compile(
    r"\W*(sym\s+\w*(weighted|positive|signed)|sym\W*$|undirected\b(?!\W+(false|no)\b|\s*[:=]\s*0\b)"
    r"|(graph|type|graph type)\W+undirected\b"
    r"|directed\W+(false|no|0)\b)",
    re.IGNORECASE,
)
"""The comments of KONECT, SNAP and others."""
_MAY_SAY_UNDIRECTED: Final = re.compile(
    r"(un|non)[- ]?directed(?!\W+(false|no)\b)|(?<![\w-])symmetric|\bdirected\W+false", re.IGNORECASE
)
_TWO_KINDS: Final = re.compile(r"%\s*bip\b")
_COMMENT_OR_ROW: Final = (
    "this may be a comment or hold a vertex; pass comments=True to skip such text, or comments=False to "
    "read it"
)
_ATTRIBUTES: Final = re.compile(r"[\s,;](\{(['\"].*)?\})\s*$")
"""What `networkx.write_edgelist` puts after an edge."""
_WORD: Final = re.compile(r'"([^"]*)"|(\S+)')


@final
@dataclasses.dataclass(frozen=True)
class Layout:
    """The form of one file.

    Attributes:
        delimiter: None for any white space.
        skipped: how many lines come before the first row.
        heading: the line of the header, which joined files repeat.
        width: the usual number of fields in a row.
        named: how many the header has.
        ends: the columns of the vertices.
        weight: the column of the weight, if any.
        attribute: the weight's name among networkx's attributes.
        has_numbers: whether the vertices seem to be whole numbers.
        may_pad: whether the user has chosen the kind of ids, so that 007 may be 7.
        row_count: an estimate.
        comments: whether text that could be a comment or a vertex is a comment; None makes it an error.
        is_undirected: whether the file says so.
        direction: the column in which each row says that, as in Gephi's tables, unless the user has decided.
        doubts: warnings.
        has_commas: whether a weight is known to have a decimal comma.
    """

    delimiter: str | None
    skipped: int
    heading: str | None
    width: int
    named: int
    ends: tuple[int, ...]
    weight: int | None
    attribute: str | None
    has_numbers: bool
    may_pad: bool
    row_count: int
    comments: bool | None
    is_undirected: bool
    direction: int | None
    doubts: tuple[str, ...]
    has_commas: bool = False


class _FirstComma(Exception):
    """A weight has a decimal comma, and none of the first lines had."""


Form = tuple[str, Layout | Matrix]
"""The encoding of a file, and how its lines are arranged."""
Numbered = list[tuple[int, str]]
"""Lines with their numbers from 0."""


def _fields(
    line: str, delimiter: str | None, has_spaces: bool = False, has_remarks: bool = True
) -> list[str]:
    """Cut a line; one without the delimiter is cut at white space, unless fields may hold spaces."""
    line = _REMARK.sub("", line) if has_remarks and "#" in line else line
    line = _ATTRIBUTES.sub("", line) if "{" in line else line
    if delimiter is None or not (has_spaces or delimiter in line):
        return [quoted or plain for quoted, plain in _WORD.findall(line)] if '"' in line else line.split()
    quoted = next(csv.reader([line], delimiter=delimiter, skipinitialspace=True)) if '"' in line else None
    fields = [field.strip() for field in quoted or line.split(delimiter)]
    while fields and not fields[-1]:
        fields.pop()
    return fields


def _delimiter(lines: list[str]) -> str | None:
    """Return the first delimiter that most lines have, unless white space already parts numbers in them."""
    bare = [re.sub(r'"[^"]*"', "x", _ATTRIBUTES.sub("", _REMARK.sub("", line))).strip() for line in lines]
    if 2 * sum([bool(re.match(r"[0-9]+\s+[0-9]+(\s|$)", line)) for line in bare]) > len(bare):
        return "\t" if all("\t" in line and " " not in line for line in bare[1:] or bare) else None
    return next((one for one in "\t;,|" if 2 * sum([one in line for line in bare]) >= len(bare)), None)


def _chunks(block: Block, encoding: str) -> Generator[bytes]:
    """Yield whole lines in UTF-8. A file in a wider encoding cannot be cut, so its first block has all."""
    if encoding == "utf-8":
        yield from block.chunks()
    elif not block.start:
        with block.uncompressed() as file:
            text = io.TextIOWrapper(file, encoding, errors="surrogatepass")
            try:
                while chunk := text.read(CHUNK_BYTES) + text.readline(ROW_SIZE_MAX + 1):
                    yield (chunk.removesuffix("\n") + "\n").encode(errors="surrogatepass")
            except UnicodeError:
                break_off = (
                    f"{block.path} is damaged {encoding.upper()} or no text; save the edge list as UTF-8"
                )
                raise PregelError(break_off) from None


def _encoding(block: Block) -> str:
    with block.uncompressed() as file:
        return json.detect_encoding(file.read(4)).removesuffix("-sig")


def _first_lines(block: Block, encoding: str, how: Reading) -> tuple[Numbered, Numbered]:
    """Return the first rows, and the lines among them that begin like a comment."""
    rows: Numbered = []
    comments: Numbered = []
    with contextlib.closing(_chunks(block, encoding)) as chunks:
        for number, data in enumerate(line for chunk in chunks for line in chunk.splitlines()):
            if b"\0" in data:
                raise PregelError(f"{block.path} is no text; save the edge list as UTF-8")
            if len(data) > ROW_SIZE_MAX:
                raise _malformed(block, number, data, _too_long())
            line = data.decode(errors="replace")
            if _holds_nothing(line, how.ends):
                continue
            if not _MARKER.match(line) or (how.comments is False and _may_be_row(line, how.ends)):
                rows.append((number, line))
            elif len(comments) < _COMMENTS_KEPT:
                comments.append((number, line))
            if len(rows) == _SAMPLE_ROWS:
                break
    return rows, comments


def _holds_nothing(line: str, ends: int) -> bool:
    quoted = _QUOTED_COMMENT.match(line)
    return bool(_BLANK.match(line) or (quoted and (ends == 2 or quoted[1])))


def _may_be_row(line: str, ends: int) -> bool:
    """Return whether a line that begins like a comment goes on like a row."""
    rest = _MARKER.sub("", line, count=1) if _MARKER.match(line) else line
    is_tight = bool(re.match(r"(?! ).*\w", rest)) and not BANNER.match(line)
    return is_tight and (ends == 1 or bool(re.search(r"[\s,;|]\S", rest)))


def survey(how: Reading, block: Block) -> Iterator[tuple[str, Form]]:
    """Yield the path and the form of a file for its first block, unless it has no rows."""
    if block.start:
        return
    whole = _whole_file(block)
    encoding = _encoding(whole)
    sample, comments = _first_lines(whole, encoding, how)
    if comments and BANNER.match(comments[0][1]):
        yield block.path, (encoding, Matrix.of(block.path, comments[0][1], [*sample, (0, "")][0], how))
    elif sample := sample or [one for one in comments if _may_be_row(one[1], how.ends)][:_SAMPLE_ROWS]:
        try:
            yield block.path, (encoding, _layout(block, sample, comments, how))
        except csv.Error as error:
            raise PregelError(f"{block.path}: {error}; check the quotes in its first lines") from None


def _layout(block: Block, sample: Numbered, comments: Numbered, how: Reading) -> Layout:
    above = [one for one in comments if one[0] < sample[0][0]]
    lines = [line for _, line in sample]
    delimiter = _delimiter(lines)
    rows = [_fields(line, delimiter) for line in lines]
    at = header_position(rows, how)
    names, rows, heading = rows[at] if at >= 0 else [], rows[at + 1 :], sample[at] if at >= 0 else None
    if above and at < 0 and how.header is None:  # as `numpy.savetxt` writes a header
        commented = _fields(_MARKER.sub("", above[-1][1], count=1), delimiter)
        if len(commented) == len(rows[0]) and are_names(commented, how, delimiter is not None):
            names, heading = commented, above[-1]
    widths = [len(row) for row in rows if len(row) >= how.ends]
    width = max(widths, key=widths.count, default=max(len(names), how.ends))
    table, doubts = Table(block.path, names, rows, width).aligned(how), list[str]()
    names, ends = table.names, table.ends(how)
    if how.source is None and table.may_be_numbered():
        doubts.append(f"{block.path}: its first column may number the rows; choose with source= and target=")
    weight = table.weight(how, ends, doubts)
    vertices = [row[column] for row in rows for column in ends if column < len(row)]
    are_whole = [bool(_WHOLE.fullmatch(one)) for one in vertices]
    is_numeric = all(are_whole[: how.ends]) or 2 * sum(are_whole) > len(are_whole)
    if how.ends == 2 and how.header is None and not (names or is_numeric) and may_be_header(rows, ends):
        doubts.append(f"{block.path}: {lines[0]!r:.80} is read as an edge; say so with header=False, or True")
    if isinstance(how.weight, str) and how.weight != "weight" and weight is None:
        if not any(repr(how.weight) in line for line in lines):
            doubts.append(f"{block.path}: its first edges have no {how.weight!r}, so their weight is 1")
    direction = _direction_column(table) if how.directed is None else None
    remarks = [line for _, line in comments]
    remarks += [f"column {name}: {cell}" for name, cell in table.first_cells() if name.lower() == "directed"]
    is_undirected = _says_undirected(block.path, remarks, how, doubts)
    size = block.file_size * (_COMPRESSION if is_compressed(block) else 1)
    return Layout(
        delimiter,
        skipped=heading[0] + 1 if heading else 0,
        heading=heading[1] if heading and not any(map(NUMBER.fullmatch, names)) else None,
        width=max(width, max(*ends, weight or 0) + 1),
        named=len(names),
        ends=ends,
        weight=weight,
        attribute=how.weight if isinstance(how.weight, str) else None,
        has_numbers=is_numeric and not any(map(_PADDED.fullmatch, vertices)),
        may_pad=how.ids is not None,
        row_count=size * len(lines) // sum([len(line) + 1 for line in lines]),
        comments=how.comments,
        is_undirected=is_undirected if direction is None else rows[0][direction].lower() == "undirected",
        direction=direction,
        doubts=tuple(doubts),
        has_commas=weight is not None and any("," in row[weight] for row in rows if weight < len(row)),
    )


def _direction_column(table: Table) -> int | None:
    for at, (name, cell) in enumerate(table.first_cells()):
        if name.lower() == "type" and cell.lower() in ("directed", "undirected"):
            return at
    return None


def _says_undirected(path: str, comments: list[str], how: Reading, doubts: list[str]) -> bool:
    if any(map(_TWO_KINDS.match, comments)):
        doubts.append(f"{path} is bipartite, yet a source and a target of one number are read as one vertex")
    if any(map(_SAYS_UNDIRECTED.match, comments)):
        return True
    for line in [line for line in comments if how.directed is None and _MAY_SAY_UNDIRECTED.search(line)][:1]:
        doubts.append(f"{path} says {line!r:.80} and is read as directed; pass directed=False, or True")
    return False


def read(forms: dict[str, Form], ids: type, block: Block) -> Iterator[Piece]:
    """Yield the edges or vertices of a block; raises PregelError, which names a line that does not fit."""
    if block.path not in forms:
        return
    encoding, layout = forms[block.path]
    if isinstance(layout, Matrix):
        if not block.start:  # one task reads it, which can count the entries
            chunks = _chunks(_whole_file(block), encoding)
            yield from layout.pieces(block.path, (one for chunk in chunks for one in chunk.splitlines()), ids)
        return
    done = 0
    for chunk in _chunks(block, encoding):
        try:
            columns = _columns(block, chunk, done, layout, ids)
        except _FirstComma:
            layout = dataclasses.replace(layout, has_commas=True)
            _refuse_grouped(_whole_file(block), encoding, layout, ids)
            columns = _columns(block, chunk, done, layout, ids)
        done += chunk.count(b"\n")
        if len(layout.ends) == 2:
            yield Piece(columns[0], columns[1], columns[2], {})
        else:
            yield Piece([], [], [], dict.fromkeys(columns[0]))


def _columns(block: Block, chunk: bytes, done: int, layout: Layout, ids: type) -> list[list[Any]]:
    """Return the vertices and the weights in a chunk, which follows `done` lines of its block."""
    skipped = 0 if block.start else layout.skipped
    is_plain = ids is int and done >= skipped and len(chunk) <= ROW_SIZE_MAX
    if is_plain and not (layout.has_commas and b"." in chunk) and (columns := _plain_columns(chunk, layout)):
        return columns
    rows = []
    for number, line in enumerate(chunk.splitlines(), done):
        try:
            rows.append(_row(line.decode(), layout, ids) if number >= skipped else None)
        except (ValueError, csv.Error) as error:
            raise _malformed(block, number, line, error) from None
    filled = [row for row in rows if row]
    return [[row[at] for row in filled] for at in range(len(layout.ends) + 1)]


def _refuse_grouped(whole: Block, encoding: str, layout: Layout, ids: type) -> None:
    """Raise PregelError for a weight such as 1.200 anywhere in a file: other tasks may see no comma."""
    done = 0
    for chunk in _chunks(whole, encoding):
        if b"." in chunk and _GROUPED.search(chunk):
            _columns(whole, chunk, done, layout, ids)
        done += chunk.count(b"\n")


def _plain_columns(chunk: bytes, layout: Layout) -> list[list[Any]] | None:
    """Convert lines of nothing but numbers all at once, which is five times faster; None for any others."""
    if chunk.translate(None, b"0123456789+-.eE \t\n,;|") or (
        not layout.may_pad and _HAS_PADDED.search(chunk)
    ):
        return None
    delimiter = None if layout.delimiter is None else layout.delimiter.encode()
    fields = chunk.replace(b"\n", b"$".join([delimiter or b" "] * 2)).split(delimiter)
    count, step = chunk.count(b"\n"), layout.width + 1
    del fields[count * step :]
    if fields[layout.width :: step] != [b"$"] * count:
        return None
    try:
        weights = [1] * count if layout.weight is None else list(map(float, fields[layout.weight :: step]))
        ends = [list(map(int, fields[at::step])) for at in layout.ends]
    except ValueError:
        return None
    return [*ends, weights] if math.isfinite(sum(weights)) else None


def _row(line: str, layout: Layout, ids: type) -> list[Any] | None:
    """Return the vertices and the weight on a line, None if it holds nothing; raises ValueError."""
    if len(line) > ROW_SIZE_MAX:
        raise _too_long()
    if _holds_nothing(line := line.removeprefix("\ufeff"), len(layout.ends)) or line == layout.heading:
        return None
    if _MARKER.match(line) and _is_comment(line, layout, ids):
        return None
    if '"' in line and (bare := _REMARK.sub("", line)).count('"') % 2 and re.search(r'(^|[\s,;|])"', bare):
        raise ValueError("a quotation mark is not closed; put each edge on one line")
    fields = _cells(line, layout, ids)
    if not _fits(fields, layout):
        form = ["vertex"] if len(layout.ends) == 1 else ["source", "target", "weight"][: layout.width]
        raise ValueError(
            f"expected {layout.width} fields ({', '.join(form)}), not {len(fields)}; "
            f"correct the line, or start it with #"
        )
    row = [_vertex(fields[at], ids, layout.may_pad) for at in layout.ends]
    if layout.direction is not None and fields[layout.direction :]:
        if (fields[layout.direction].lower() == "undirected") != layout.is_undirected:
            raise ValueError("it has another type than the first edge; pass directed=True or directed=False")
    if layout.weight is not None:
        _check_decimal_mark(fields[layout.weight], layout.has_commas)
        return [*row, _weight(fields[layout.weight], layout.delimiter)]
    if layout.attribute is not None and "{" in line and (attributes := _ATTRIBUTES.search(line)):
        return [*row, _weight(_attribute(attributes[1], layout.attribute), None)]
    return [*row, 1]


def _cells(line: str, layout: Layout, ids: type) -> list[str]:
    """Cut a row. Where a vertex may hold spaces, it may also hold what looks like a remark."""
    delimiter = layout.delimiter or ("\t" if ids is str and len(layout.ends) == 1 else None)
    fields = _fields(line, delimiter, ids is str)
    if "#" in line and ids is str and delimiter and not layout.comments:
        whole = _fields(line, delimiter, has_spaces=True, has_remarks=False)
        if _fits(whole, layout) and any([whole[at]] != fields[at : at + 1] for at in layout.ends):
            if layout.comments is None and _fits(fields, layout):
                raise ValueError(_COMMENT_OR_ROW)
            return whole
    return fields


def _fits(fields: list[str], layout: Layout) -> bool:
    """Under a header, or in a list of vertices, further columns may be left empty."""
    needed = max(*layout.ends, layout.weight or 0) + 1
    return len(fields) == layout.width or needed <= len(fields) <= layout.named or needed == 1


def _is_comment(line: str, layout: Layout, ids: type) -> bool:
    """Return whether a line that begins like a comment is one; raises ValueError if it may be a row too."""
    delimiter = layout.delimiter
    is_in_table = layout.named and ids is str and delimiter and f"{delimiter} " not in line
    if layout.comments or not (is_in_table or _may_be_row(line, len(layout.ends))):
        return True
    fields = _fields(line, delimiter, ids is str, has_remarks=False)
    if not _fits(fields, layout) or (
        layout.weight is not None and not NUMBER.fullmatch(fields[layout.weight])
    ):
        return True
    if ids is int:
        are_whole = [bool(_WHOLE.fullmatch(fields[at].lstrip("" if at else "#%/"))) for at in layout.ends]
        if all(are_whole) or fields[0].endswith(":") or not (layout.named or any(are_whole)):
            return True
    if layout.comments is None:
        raise ValueError(_COMMENT_OR_ROW)
    return False


def _attribute(text: str, name: str) -> str:
    """Return one value of a printed dictionary, or 1; the others may be any objects."""
    try:
        printed = ast.parse(text, mode="eval").body
    except (SyntaxError, RecursionError, MemoryError):
        printed = None
    if not isinstance(printed, ast.Dict):
        raise ValueError("its attributes are no dictionary; correct them, or pass weight=None")  # noqa: TRY004
    for key, value in zip(printed.keys, printed.values, strict=True):
        if isinstance(key, ast.Constant) and key.value == name:
            return re.sub(r"^(?:np\.\w+|Decimal)\((.*)\)$", r"\1", ast.unparse(value)).strip("'")
    return "1"


def _too_long() -> ValueError:
    return ValueError(f"it is longer than the limit of {ROW_SIZE_MAX >> 20} MiB; give each edge a line")


def _vertex(field: str, ids: type, may_pad: bool) -> Any:
    if not field:
        raise ValueError("a vertex is empty; correct the line, or start it with #")
    if ids is str:
        return field
    if not (whole := _WHOLE.fullmatch(field)):
        raise ValueError(f"the vertex {field!r:.60} is no whole number; correct it, or pass ids=str")
    if field[0] == "0" and not may_pad and _PADDED.fullmatch(field):
        raise ValueError(f"the vertex {field!r:.60} has leading zeros; pass ids=str to keep them, or ids=int")
    return int(whole[1] or float(field))


def _check_decimal_mark(field: str, has_commas: bool) -> None:
    if not has_commas and "," in field:
        raise _FirstComma
    if has_commas and _GROUPED.fullmatch(field.encode()):
        fix = f"write {field.replace('.', '')} or {field.replace('.', ',')}0"
        raise ValueError(f"the weight {field!r} is ambiguous beside decimal commas; {fix}")


def _weight(field: str, delimiter: str | None) -> float:
    if delimiter != ";" and _THOUSANDS.fullmatch(field):
        raise ValueError(f"the comma in the weight {field!r} is ambiguous; write a point, or leave it out")
    with contextlib.suppress(ValueError):
        if math.isfinite(weight := float(field.replace(",", "."))):
            return weight
    raise ValueError(f"the weight {field!r:.60} is no finite number; correct it, or pass weight=None")


def _malformed(block: Block, number: int, line: bytes, error: Exception) -> PregelError:
    if block.start:  # lines are counted only when one has to be named
        earlier = dataclasses.replace(block, start=0, end=block.start)
        number += sum([chunk.count(b"\n") for chunk in earlier.chunks()])
    why = "it is not UTF-8; save the file as UTF-8" if isinstance(error, UnicodeError) else error
    return PregelError(
        f"{block.path}, line {number + 1}: cannot read {line[:320].decode(errors='replace')[:80]!r}: {why}"
    )


def _whole_file(block: Block) -> Block:
    return dataclasses.replace(block, start=0, end=block.file_size)
