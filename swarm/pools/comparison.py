"""Compares what a call gave on a node with what it gave on the client, part by part.

A difference counts only if the node repeats it, so a time in one field excuses no other field. Very large
results are sampled at even steps.
"""

from __future__ import annotations

import cmath
import contextlib
import dataclasses
import datetime
import itertools
import numbers
import os
import re
import sys
from collections import Counter, deque
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from swarm.pools.machine_code import origins_of
from swarm.pools.rounding import Rounding
from swarm.validators import close_to

T = TypeVar("T")
Position: TypeAlias = tuple[int, ...]
"""Within a part: () for all of it, the index of an element, or a line and a token."""

_PARTS_MAX: Final = 20_000
_SAMPLE: Final = 1000
"""Of the items of one container, and of the elements, lines or tokens that differ in one part."""
_ELEMENTS_MAX: Final = 1 << 20
_FIELDS_MAX: Final = 16
"""A longer sequence is taken for a series of like items rather than a record."""
_FLOAT_CHARACTERS_MAX: Final = 28
_SHOWN_MAX: Final = 40
_WHOLE_LINE: Final = -1
_PLAIN: Final = frozenset([type(None), bool, int, float, complex])
# A time such as 12:01:02 is one token, or its minute would seem to repeat.
_WORD: Final = re.compile(r"""[^\s,;=|()\[\]{}<>"']+""")
_TOKEN: Final = re.compile(rf"{_WORD.pattern}|[\S\r]")
_close: Final = close_to()


class _Part:
    """A value that is compared as a whole."""

    def __init__(self, value: Any) -> None:
        self.value = value

    def differing(self, other: _Part, rounding: Rounding, series: str) -> Sequence[Position]:
        """Return where a part of the same class differs by more than rounding."""
        one, two = self.value, other.value
        return [] if _is_same(one, two) or rounding.explains(one, two, series) else [()]

    def at(self, position: Position) -> Any:
        return self.value

    def name(self, position: Position) -> str:
        return ""

    def series(self, position: Position) -> object:
        """Return what the positions of like items have in common."""
        return None


class _Binary(_Part):
    """The content of a file that is not text."""


class _Numbers(_Part):
    """Every `step`th element of a sequence of numbers."""

    def __init__(self, value: Any, step: int = 1) -> None:
        self.value, self.step = value, step

    def differing(self, other: _Part, rounding: Rounding, series: str) -> Sequence[Position]:
        if self.value == other.value:
            return []
        pairs = enumerate(zip(self.value, other.value, strict=False))
        unequal = [(at, one, two) for at, (one, two) in pairs if one != two and not _is_same(one, two)]
        return _sample([(at,) for at, one, two in unequal if not rounding.explains(one, two, series)])

    def at(self, position: Position) -> Any:
        if not position:
            return f"{len(self.value)} numbers"
        return self.value[position[0]] if position[0] < len(self.value) else None

    def name(self, position: Position) -> str:
        return "".join([f"[{at * self.step}]" for at in position])

    def series(self, position: Position) -> object:
        return position if len(self.value) <= _FIELDS_MAX else None


class _Array(_Numbers):
    """The same in a flat NumPy array."""

    def differing(self, other: _Part, rounding: Rounding, series: str) -> Sequence[Position]:
        numpy, one, two = sys.modules["numpy"], self.value, other.value
        if (one.shape, one.dtype.kind) != (two.shape, two.dtype.kind):
            return []  # the form of an array is a part of its own
        with numpy.errstate(all="ignore"):
            found = numpy.flatnonzero((one != two) & ((one == one) | (two == two)))  # noqa: PLR0124 - NaN
            if one.dtype.kind in "fc":
                like = series if len(one) > _FIELDS_MAX else None
                found = found[rounding.unexplained(one[found], two[found], like)]
        return [(int(at),) for at in _sample(found)]

    def at(self, position: Position) -> Any:
        element = super().at(position)
        return element.item() if hasattr(element, "item") else element


class _Text(_Part):
    """Text, which is split into lines and tokens only where it differs."""

    def __init__(self, value: str) -> None:
        self.value = value
        self._lines: list[str] = []
        self._tokens: dict[int, list[str]] = {}

    def lines(self) -> list[str]:
        self._lines = self._lines or self.value.split("\n")
        return self._lines

    def tokens(self, line: int) -> list[str]:
        if line not in self._tokens:
            self._tokens[line] = _TOKEN.findall(self.lines()[line], 0, _ELEMENTS_MAX)
        return self._tokens[line]

    def differing(self, other: _Part, rounding: Rounding, series: str) -> Sequence[Position]:
        assert isinstance(other, _Text), "parts of one class are compared"
        if self.value == other.value:
            return []
        found: list[Position] = []
        common = min(len(self.lines()), len(other.lines()))
        for line in _unequal(self.lines(), other.lines()):
            if line >= common or self.tokens(line) == other.tokens(line):
                found.append((line, _WHOLE_LINE))
            elif len(found) < _PARTS_MAX:
                unequal = [(line, token) for token in _unequal(self.tokens(line), other.tokens(line))]
                for at in unequal:
                    words = self.at(at), other.at(at)
                    if not (
                        rounding.explains_text(*words, (series, self.series(at))) or _tokens_agree(*words)
                    ):
                        found.append(at)
        return found

    def at(self, position: Position) -> Any:
        if not position:
            return self.value
        line, token = position
        try:
            return self.lines()[line] if token == _WHOLE_LINE else self.tokens(line)[token]
        except IndexError:
            return ""

    def name(self, position: Position) -> str:
        return f", line {position[0] + 1}" if position and len(self.lines()) > 1 else ""

    def series(self, position: Position) -> object:
        if not position or position[0] >= len(self.lines()):
            return None
        tokens, column = self.tokens(position[0]), position[1]
        # The words before a value say what it is, as in `seconds = 3`.
        label = [one for one in tokens[max(0, column - 4) : max(0, column)] if one.rstrip(":").isidentifier()]
        return (column if len(tokens) <= 4 * _FIELDS_MAX else None, *label)


Parts: TypeAlias = dict[str, tuple[str, _Part]]
"""By its place, each part and its series: the place without the indexes of long containers."""


class Difference(NamedTuple):
    """One value that a node gave differently. `is_binary` says that it is a file which is not text."""

    place: str
    position: Position
    where: str
    local: Any
    node: Any
    is_binary: bool

    def __str__(self) -> str:
        """Return a phrase with the place and both values."""
        if self.is_binary:
            return f"{self.where} has other bytes ({len(self.node):,} there, {len(self.local):,} here)"
        texts = [_shown(self.node), _shown(self.local)]
        start = len(os.path.commonprefix(texts)) - _SHOWN_MAX // 2  # noqa: RUF071 - these are no paths
        if start > 0 and max(map(len, texts)) > _SHOWN_MAX:
            texts = [f"...{text[start:]}" for text in texts]
        there, here = [_cut(text, _SHOWN_MAX) for text in texts]
        return f"{_cut(self.where, 2 * _SHOWN_MAX)} is {there} there and {here} here"


def parts_of(value: object, files: dict[str, bytes]) -> Parts:
    """Take apart a call's result and the files that it wrote; later changes to `value` have no effect."""
    parts: Parts = {"the list of written files": ("", _Part(sorted(files)))}
    # Parts of their own, since a path or a time in the code makes its bytes vary.
    origins = [one for content in files.values() for one in origins_of(content)]
    for field in ("platform", "compiler"):
        names = ", ".join(sorted({getattr(one, field) for one in origins}))
        parts[f"the {field} of its machine code"] = (field, _Part(_Form(names or "none")))
    for name, content in files.items():
        parts[f"the file {name}"] = (name, _text_of(content) or _Binary(content))
    waiting: deque[tuple[str, str, object]] = deque([("result", "result", value)])
    seen: dict[int, object] = {}  # the objects are kept, so that no id is used again
    room = _PARTS_MAX
    while waiting:
        place, series, one = waiting.popleft()
        with contextlib.suppress(Exception):  # an object's own methods may raise anything
            if (part := _leaf_of(one)) is not None:
                parts[place] = (series, part)
            elif id(one) not in seen and room > 0:
                seen[id(one)] = one
                form, children = _split(one)
                parts[place] = (series, _Part(form))
                is_series = len(children) > _FIELDS_MAX and isinstance(one, (Sequence, Mapping, set))
                for step, child in children:
                    is_item = is_series and not step.startswith("['")
                    waiting.append((place + step, series + ("[]" if is_item else step), child))
                room -= len(children) + len(place) // 100
    return parts


def differences(local: Parts, node: Parts) -> list[Difference]:
    """Return where a node's parts differ from the client's, floats by more than rounding."""
    found = _differences(local, node, rounding := Rounding())
    return _differences(local, node, rounding) if found and rounding.scale else found


def _differences(local: Parts, node: Parts, rounding: Rounding) -> list[Difference]:
    found = []
    for place, (series, here) in local.items():
        if place not in node:  # then the container differs, or it was sampled otherwise
            continue
        there = node[place][1]
        is_alike = type(here) is type(there)
        is_binary = is_alike and isinstance(here, _Binary)
        for at in here.differing(there, rounding, series) if is_alike else [()]:
            where = place.removesuffix("[:]") + here.name(at)
            found.append(Difference(place, at, where, here.at(at), there.at(at), is_binary))
    return found


def repeated(found: list[Difference], first: Parts, again: Parts) -> list[Difference]:
    """Return those of the differences in a node's `first` run that it gave `again`, binary files last."""
    same: list[tuple[object, Difference]] = []
    varying: Counter[object] = Counter()
    places = {one.place for one in found} & again.keys()
    unrelated = {place for place in places if _share_no_word(first[place][1], again[place][1])}
    for one in found:
        name, part = first[one.place]
        series, other = (
            (name, part.series(one.position)),
            None if one.place in unrelated else again.get(one.place),
        )
        if other and type(other[1]) is type(part) and _is_repeated(one, other[1].at(one.position)):
            same.append((series, one))
        else:
            varying[series] += 1
    # In a series of random draws, up to half of the differences repeat by chance.
    counts = Counter([series for series, _ in same])
    kept = [one for series, one in same if varying[series] < max(2, counts[series] / 4)]
    return sorted(kept, key=lambda one: one.is_binary)


def _share_no_word(one: _Part, other: _Part) -> bool:
    """Return whether two texts vary throughout, so that their separators and ends agree only by chance."""
    if not (isinstance(one, _Text) and isinstance(other, _Text)) or one.value == other.value:
        return False
    return set(_WORD.findall(one.value, 0, _ELEMENTS_MAX)).isdisjoint(
        _WORD.findall(other.value, 0, _ELEMENTS_MAX)
    )


def _is_repeated(found: Difference, again: Any) -> bool:
    values = (found.local, found.node, again)
    if all(isinstance(one, (float, complex)) and cmath.isfinite(one) for one in values):
        # The usual tolerance would take two readings of time.time() for the same.
        return bool(abs(again - found.node) <= 1e-6 * abs(found.local - found.node)) and _close(*values[1:])
    return _is_same(found.node, again) or Rounding().explains(found.node, again, None)


def _is_same(one: Any, other: Any) -> bool:
    if type(one) is not type(other):
        return False
    return bool(one == other) or (
        isinstance(one, (float, complex)) and cmath.isnan(one) and cmath.isnan(other)
    )


def _tokens_agree(one: str, other: str) -> bool:
    """Return whether words agree that have numbers within them, such as ``x:0.5``."""
    # Longer numbers come from arbitrary precision, and a hex digest may look like 1e999.
    is_exact = re.search(rf"[\d.]{{{_FLOAT_CHARACTERS_MAX}}}", f"{one} {other}") or "." not in one + other
    return not is_exact and _close(one, other)


def _unequal(one: list[str], other: list[str]) -> Sequence[int]:
    return _sample([at for at, pair in enumerate(itertools.zip_longest(one, other)) if pair[0] != pair[1]])


def _sample(items: Sequence[T]) -> Sequence[T]:
    return items if len(items) <= _SAMPLE else [*items[: -1 : _step(len(items), _SAMPLE)], items[-1]]


def _step(count: int, most: int) -> int:
    return count // most + 1 | 1 if count > most else 1  # odd, so that it seldom stays in one column


def _text_of(content: bytes) -> _Text | None:
    """Return text in UTF-8, UTF-16 or an encoding of single bytes; None for other content."""
    if content.startswith((b"\xff\xfe", b"\xfe\xff")):
        with contextlib.suppress(UnicodeError):
            return _Text(content.decode("utf-16"))
    if b"\0" in content or re.search(rb"[\x01-\x06\x0e-\x19]", content[:8192]):
        return None
    return _Text(content.decode(errors="surrogateescape"))


class _Form(str):
    """A description in place of a value, which is shown without quotes."""

    __slots__ = ()
    __repr__ = str.__str__


def _leaf_of(value: Any) -> _Part | None:
    if type(value) in _PLAIN:
        return _Part(value)
    if isinstance(value, _Part):
        return value
    if isinstance(value, str):
        return _Text(str.__str__(value))
    if isinstance(value, (bytes, bytearray)):
        return _text_of(bytes(value)) or _Part(bytes(value))
    if isinstance(value, float):
        return _Part(float(value))
    if type(value).__module__ == "numpy" and not callable(value):
        return None
    if isinstance(value, (numbers.Number, datetime.date, datetime.time, datetime.timedelta, os.PathLike)):
        return _Part(_Form(_label(value)))
    return _Part(_Form(value.__qualname__)) if callable(value) and hasattr(value, "__qualname__") else None


def _split(value: Any) -> tuple[_Form, list[tuple[str, object]]]:
    """Return the form of a container, and its items with what each adds to the place."""
    kind, numpy, pandas = type(value).__name__, sys.modules.get("numpy"), sys.modules.get("pandas")
    if numpy is not None and isinstance(value, (numpy.ndarray, numpy.generic)):
        dtype = value.dtype.kind if value.dtype.kind in "SUV" else value.dtype.name
        return _Form(f"an array {value.shape} of {dtype}"), _split_array(numpy, value)
    if pandas is not None and isinstance(value, (pandas.DataFrame, pandas.Series, pandas.Index)):
        return _Form(f"a {kind} {value.shape}"), _split_table(value)
    if isinstance(value, Mapping):
        items = {_label(key): item for key, item in itertools.islice(value.items(), 5 * _PARTS_MAX)}
        keys = sorted(items)
        form = f"a {kind} of {len(value)} with the keys {', '.join(keys)}"
        return _Form(form), [(f"[{key}]", items[key]) for key in _sample(keys)]
    if isinstance(value, (set, frozenset)):
        is_numeric = set(map(type, value)) <= {int}
        value = sorted(value if is_numeric else map(_label, value))
    if isinstance(value, (list, tuple, deque)):
        form, value = _Form(f"a {kind} of {len(value)}"), list(value)
        if len(value) > _SAMPLE and set(map(type, value)) <= _PLAIN:
            return form, [("[:]", _Numbers(value))]
        return form, [(f"[{at}]", value[at]) for at in _sample(range(len(value)))]
    return _Form(f"a {kind}"), list(_attributes(value))


def _split_array(numpy: Any, array: Any) -> list[tuple[str, object]]:
    if array.dtype.names:
        return [(f"[{name!r}]", array[name]) for name in array.dtype.names]
    if hasattr(array, "mask"):
        return [(".mask", array.mask), (".data", array.filled())]
    array = numpy.asarray(array)
    if array.ndim == 2 and array.shape[1] <= _FIELDS_MAX:
        return [(f"[:, {at}]", array[:, at]) for at in range(array.shape[1])]
    step = _step(array.size, _ELEMENTS_MAX)
    flat = array.flat[::step]  # a copy
    if array.dtype.kind not in "biufcmM":
        return [(".flat", flat.tolist())]
    return [("[:]" if array.ndim == 1 else ".flat", _Array(flat, step))]


def _split_table(table: Any) -> list[tuple[str, object]]:
    axes = list(zip((".index", ".columns"), getattr(table, "axes", ()), strict=False))
    if table.ndim == 1:
        return [*axes, (".values", table.to_numpy())]
    names = table.columns if table.columns.is_unique else range(table.shape[1])
    columns = _sample(range(table.shape[1]))
    return [*axes, *[(f"[{_label(names[at])}]", table.iloc[:, at].to_numpy()) for at in columns]]


def _attributes(value: Any) -> Iterator[tuple[str, object]]:
    """Yield what pickle would keep of an object."""
    if dataclasses.is_dataclass(value):
        names = [field.name for field in dataclasses.fields(value)]
        for name in dict.fromkeys([*names, *getattr(value, "__dict__", ())]):
            yield f".{name}", getattr(value, name, None)
        return
    reduced = value.__reduce_ex__(4)
    pieces = [reduced] if isinstance(reduced, str) else reduced[1:]
    for title, piece in zip(("args", "state", "items", "entries"), pieces, strict=False):
        if isinstance(piece, dict):
            yield from [(f".{name}", item) for name, item in piece.items()]
        elif piece is not None:
            yield f".<{title}>", list(piece) if isinstance(piece, Iterator) else piece


def _label(value: Any, depth: int = 4) -> str:
    """Return a text for a key or a member of a set that depends on no address and no order of hashes."""
    if value is None or isinstance(value, (str, bytes, int, float)):
        return _shown(value)
    if isinstance(value, (numbers.Number, datetime.date, datetime.time, datetime.timedelta, os.PathLike)):
        return str(value)
    if not depth or callable(value):
        return str(getattr(value, "__qualname__", "..."))
    if isinstance(value, (tuple, list)):
        return f"({', '.join([_label(one, depth - 1) for one in value])})"
    if isinstance(value, (set, frozenset)):
        return f"{{{', '.join(sorted([_label(one, depth - 1) for one in value]))}}}"
    return type(value).__name__ + _label([one for _, one in _attributes(value)], depth)


def _shown(value: object) -> str:
    is_huge = isinstance(value, int) and value.bit_length() > 2000  # Python may refuse its decimal digits
    return f"{value:#x}" if is_huge else repr(value)


def _cut(text: str, most: int) -> str:
    return text if len(text) <= most else f"{text[: most - 3]}..."
