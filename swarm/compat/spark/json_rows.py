"""JSON as `spark.read.json` reads it: an object or an array of objects on each line, or in each file."""

from __future__ import annotations

import contextlib
import functools
import json
import json.scanner
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from swarm.compat.spark import columns
from swarm.compat.spark.columns import CORRUPT, NULL, Format, Type, unsupported
from swarm.datasets import Block, Dataset

_SPARK_ONLY: Final = re.compile(r"'|\\'|[+-]?INF|\+Infinity")
_WHOLE: Final = re.compile(r"-?\d+")
_NOT_NUMBERS: Final = ("NaN", "Infinity", "+Infinity", "-Infinity", "INF", "+INF", "-INF")


class _Number(str):
    """A number as it is written, which is what a column of strings holds."""

    __slots__ = ()


class _Object(dict[str, Any]):
    """An object that knows how it is written, for the same reason."""

    text = ""


class _Array(list[Any]):
    """The same for an array."""

    text = ""


class _NeedsText(Exception):
    """An object or an array is in a column of strings."""


def _decoder() -> Any:
    return json.JSONDecoder(parse_int=_Number, parse_float=_Number, parse_constant=_Number)


def _keeping_text(kind: type[_Object | _Array], parse: Callable[..., Any]) -> Callable[..., Any]:
    def parsed(place: tuple[str, int], *more: object) -> tuple[Any, int]:
        value, end = parse(place, *more)
        value = kind(value)
        value.text = place[0][place[1] - 1 : end]
        return value, end

    return parsed


_DECODER: Final = _decoder()
_SLOW_DECODER: Final = _decoder()
_SLOW_DECODER.parse_object = _keeping_text(_Object, _DECODER.parse_object)
_SLOW_DECODER.parse_array = _keeping_text(_Array, _DECODER.parse_array)
_SLOW_DECODER.scan_once = json.scanner.py_make_scanner(_SLOW_DECODER)  # type: ignore[attr-defined]


@contextlib.contextmanager
def _within_recursion_limit() -> Iterator[None]:
    try:
        yield
    except RecursionError:
        unsupported("JSON with hundreds of nested levels", "use textFile")


class Json(Format):
    """The reader of JSON."""

    OPTIONS = ("multiline", "mode")

    def __init__(self, options: Mapping[str, str], zone: bytes) -> None:
        super().__init__(options, zone)
        self.are_files_whole = self.is_set("multiline")

    def _documents(self, block: Block) -> Iterator[tuple[str, list[Any] | None]]:
        """Yield each text with its objects, or with None if it is malformed."""
        for text in (
            [block.read().decode("utf-8-sig", "replace")] if self.are_files_whole else columns.lines_in(block)
        ):
            if not (start := text.lstrip(" \t\r\n")):
                continue
            try:
                value = _DECODER.raw_decode(start)[0]  # Spark, too, ignores what follows
            except json.JSONDecodeError as error:
                if _SPARK_ONLY.match(start, error.pos):
                    unsupported(f"the JSON {text!r:.200} in {block.path}", "write strings in double quotes")
                value = None
            records = value if isinstance(value, list) else [value]
            yield text, records if all(isinstance(record, dict) for record in records) else None

    @_within_recursion_limit()
    def infer(self, blocks: Dataset) -> dict[str, Type]:
        """Return the fields of all records."""
        return _settled(functools.reduce(_wider, blocks.run(self._type, name="inferSchema"), {})) or {}

    @_within_recursion_limit()
    def _type(self, _index: int, blocks: Iterable[Block]) -> Type:
        kind: Type = {}
        for block in blocks:
            for text, records in self._documents(block):
                if records is None and self._is_kept(block, text):
                    kind[CORRUPT] = "string"
                kind = functools.reduce(_wider, map(_type_of, records or ()), kind)
        return kind

    def rows(self, schema: dict[str, Type], block: Block) -> Iterator[Any]:
        """Yield the rows of a block. A field that is missing or not of its type is None."""
        with _within_recursion_limit():
            yield from self._rows(schema, block)

    def _rows(self, schema: dict[str, Type], block: Block) -> Iterator[Any]:
        faults: list[object] = []
        convert, make = self._converter(schema, faults), columns.row_maker(schema)
        for text, records in self._documents(block):
            faults.clear()
            try:
                rows = list(map(convert, [{}] if records is None else records))
            except _NeedsText:
                if self.are_files_whole:
                    unsupported("a field that has both strings and objects or arrays", "leave out multiLine")
                value = _SLOW_DECODER.raw_decode(text.lstrip())[0]
                rows = list(map(convert, value if isinstance(value, list) else [value]))
            if records is not None and not faults:
                yield from rows
            elif self._is_kept(block, text):
                for row in rows:
                    yield make(
                        *[text if name == CORRUPT else value for name, value in zip(schema, row, strict=True)]
                    )

    def _converter(self, kind: Type, faults: list[object]) -> Callable[[Any], Any]:
        """Return what converts a value to a type, or notes it in `faults` and gives None."""
        strict = self._strict(kind, faults)

        def convert(value: Any) -> Any:
            try:
                return None if value is None else strict(value)
            except ValueError:
                faults.append(value)
                return None

        return convert

    def _strict(self, kind: Type, faults: list[object]) -> Callable[[Any], Any]:
        if isinstance(kind, dict):
            fields = {name: self._converter(one, faults) for name, one in kind.items()}
            make = columns.row_maker(kind)
            return lambda value: make(*[one(_as(dict, value).get(name)) for name, one in fields.items()])
        if isinstance(kind, list):
            item = self._strict(kind[0], faults)
            return lambda value: [None if one is None else item(one) for one in _as(list, value)]
        if kind in ("date", "timestamp"):
            parse = self._moments(kind)
            return lambda value: (
                parse(_as(str, value))
                if type(value) is not _Number
                else unsupported(f"the {kind} {value}", "read it as a number")
            )
        if columns.is_number(kind):
            return functools.partial(_number, kind)
        return functools.partial(_as, bool) if kind == "boolean" else _text


def _as(kind: type, value: Any) -> Any:
    if not isinstance(value, kind):
        raise ValueError(value)  # noqa: TRY004 - as for a text that is no number
    return value


def _number(kind: str, value: Any) -> Any:
    if type(value) is str and (
        kind.startswith("decimal") or (kind in ("float", "double") and value in _NOT_NUMBERS)
    ):
        return columns.number(kind, value.replace(",", ""))
    return columns.number(kind, _as(_Number, value))


def _text(value: Any) -> str:
    if isinstance(value, (dict, list)):
        if not isinstance(value, (_Object, _Array)):
            raise _NeedsText
        return value.text
    return str(value).lower() if isinstance(value, bool) else str(value)


def _type_of(value: Any) -> Type:
    if isinstance(value, dict):
        return {name: _type_of(one) for name, one in value.items()}
    if isinstance(value, list):
        return [functools.reduce(_wider, map(_type_of, value), NULL)]
    if type(value) is not _Number:
        return NULL if value in (None, "") else "boolean" if isinstance(value, bool) else "string"
    if not _WHOLE.fullmatch(value) or (digits := len(value.lstrip("-"))) > columns.DIGITS_MAX:
        return "double"
    return "long" if -(2**63) <= int(value) < 2**63 else f"decimal({digits},0)"


def _wider(one: Type, other: Type) -> Type:
    if one == other:
        return one
    if isinstance(one, dict) and isinstance(other, dict):
        return one | {name: _wider(one.get(name, NULL), kind) for name, kind in other.items()}
    if isinstance(one, list) and isinstance(other, list):
        return [_wider(one[0], other[0])]
    return columns.wider(one, other)


def _settled(kind: Type) -> Type:
    """Return a type with sorted fields, strings for what was always null, and no empty structs, or None."""
    if isinstance(kind, dict):
        fields = {name: _settled(kind[name]) for name in sorted(kind) if name}
        return {name: one for name, one in fields.items() if one} or None
    if isinstance(kind, list):
        return [item] if (item := _settled(kind[0])) else None
    return "string" if kind == NULL else kind
