"""The types of the columns that `spark.read` gives, and what its readers of CSV and JSON share.

A type is Spark's name for it, a list with the type of an array's items, or a dict of a struct's fields.
"""

from __future__ import annotations

import array
import datetime
import decimal
import io
import re
import zoneinfo
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final, NoReturn

from swarm.datasets import Block, DatasetError

Type = Any

NULL: Final = "void"
DIGITS_MAX: Final = 38
BLANKS: Final = "".join(map(chr, range(33)))
"""What Java trims."""
CORRUPT: Final = "_corrupt_record"
_MOMENT: Final = re.compile(
    r"(\d{4}-\d\d-\d\d)([ T]\d\d:\d\d(:\d\d(\.\d{1,9})?(Z|[+-]\d\d:\d\d)?)?)?", re.ASCII
)
_LIKE_A_MOMENT: Final = re.compile(r"\s*([+-]?\d{4,7}(-\d\d?(-\d\d?([ T].*)?)?)?|T\d\d?|T?\d\d?:\d.*)\s*")
_BITS: Final = {"byte": 8, "short": 16, "integer": 32, "long": 64}


def unsupported(what: str, cure: str) -> NoReturn:
    """Raise the error for data that only Spark can read."""
    raise DatasetError(f"swarm cannot read {what} as Spark does; {cure}, or use `swarm spark-submit --jvm`")


def whole_number(kind: str, text: str) -> int:
    """Return a number of one of Spark's integer types; raises ValueError."""
    if not re.fullmatch(r"[+-]?\d+", text) or not -(limit := 1 << _BITS[kind] - 1) <= int(text) < limit:
        raise ValueError(text)
    return int(text)


def number(kind: str, text: str) -> Any:
    """Return a number of any of Spark's types from a text that Python takes for one; raises ValueError."""
    if kind in _BITS:
        return whole_number(kind, text)
    if kind == "double":
        return float(text)
    if kind == "float":
        return array.array("f", [float(text)])[0]
    digits, scale = map(int, re.findall(r"\d+", kind))
    try:
        exact = decimal.Context(digits, decimal.ROUND_HALF_UP)
        return decimal.Decimal(text).quantize(decimal.Decimal(1).scaleb(-scale), context=exact)
    except decimal.InvalidOperation:
        raise ValueError(text) from None


def is_number(kind: Type) -> bool:
    """Return whether a type is one of numbers."""
    return isinstance(kind, str) and (kind in (*_BITS, "float", "double") or kind.startswith("decimal"))


def wider(one: Type, other: Type) -> Type:
    """Return the type that holds the values of two inferred types: one of them, a number or a string."""
    if one == other or NULL in (one, other):
        return other if one == NULL else one
    if not (is_number(one) and is_number(other)):
        return "string"
    if "double" in (one, other):
        return "double"
    if {one, other} == {"integer", "long"}:
        return "long"
    digits = [{"integer": 10, "long": 20}.get(kind) or int(kind[8:-3]) for kind in (one, other)]
    return f"decimal({max(digits)},0)"


def moment_type(text: str) -> str:
    """Return "date" or "timestamp" for ISO 8601, "unusual" for Spark's other forms of them, else "string"."""
    if not (found := _MOMENT.fullmatch(text)):
        return "unusual" if _LIKE_A_MOMENT.fullmatch(text) else "string"
    try:
        datetime.datetime.fromisoformat(text)
    except ValueError:
        return "string"
    return "timestamp" if found[2] else "date"


class Format:
    """Reads the records of files as rows. It is made in the driver and used in tasks.

    Args:
        options: of the reader, by their names in lower case.
        zone: the driver's file of its time zone, if it has one.
    """

    OPTIONS: tuple[str, ...] = ()
    are_files_whole = False

    def __init__(self, options: Mapping[str, str], zone: bytes) -> None:
        self._options, self._zone = options, zone
        self._mode = options.get("mode", "").upper()

    def is_set(self, name: str) -> bool:
        """Return an option that is true or false; raises DatasetError."""
        if (text := self._options.get(name, "false").lower()) not in ("true", "false"):
            raise DatasetError(f"the option {name} is true or false, not {text!r}")
        return text == "true"

    def _is_kept(self, file: Block, malformed: str) -> bool:
        if self._mode == "FAILFAST":
            raise DatasetError(f"[MALFORMED_RECORD_IN_PARSING] {file.path} has the record {malformed!r:.200}")
        return self._mode != "DROPMALFORMED"

    def _moments(self, kind: str) -> Callable[[str], Any]:
        """Return what parses dates, or timestamps as the driver's clock shows them; it raises ValueError."""
        zone = zoneinfo.ZoneInfo.from_file(io.BytesIO(self._zone)) if self._zone else None

        def parse(text: str) -> Any:
            if (found := moment_type(text)) == "string":
                raise ValueError(text)
            moment = None if found == "unusual" else datetime.datetime.fromisoformat(text)
            if moment is None or (kind == "timestamp" and moment.tzinfo and not zone):
                unsupported(f"the {kind} {text!r:.80}", "read it as a string")
            if kind == "date" or zone is None:
                return moment.date() if kind == "date" else moment
            moment = moment.replace(tzinfo=moment.tzinfo or zone).astimezone(datetime.UTC)
            return moment.astimezone(zone).replace(tzinfo=None)

        return parse


def lines_in(block: Block) -> Iterator[str]:
    """Yield the lines of a block that are not blank."""
    for chunk in block.chunks():
        yield from [line for line in chunk.decode(errors="replace").split("\n") if line.strip(BLANKS)]


def row_maker(names: Iterable[str]) -> Callable[..., Any]:
    """Return what makes a `Row` of values."""
    from pyspark.sql import Row

    names = list(names)
    return Row(*names) if names else Row  # type: ignore[no-any-return]
