"""Compares what some work gave on a node with what it gave on the client, part by part.

A difference counts only if the node repeats it, so a time in one field excuses no other field. Very large
results are sampled at even steps.
"""

from __future__ import annotations

import cmath
import contextlib
import itertools
import math
import re
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from swarm.core.float_tolerance import Rounding

T = TypeVar("T")
Position: TypeAlias = tuple[int, ...]
"""Within a part: () for all of it, the index of an element, or a line and a token."""

PARTS_MAX: Final = 20_000
SAMPLE: Final = 1000
"""Of the items of one container, and of the elements, lines or tokens that differ in one part."""
ELEMENTS_MAX: Final = 1 << 20
FIELDS_MAX: Final = 16
"""A longer sequence is taken for a series of like items rather than a record."""
_FLOAT_CHARACTERS_MAX: Final = 28
_SHOWN_MAX: Final = 40
_WHOLE_LINE: Final = -1
# A time such as 12:01:02 is one token, or its minute would seem to repeat.
_WORD: Final = re.compile(r"""[^\s,;=|()\[\]{}<>"']+""")
_TOKEN: Final = re.compile(rf"{_WORD.pattern}|[\S\r]")
_FLOAT: Final = re.compile(r"([-+]?(?:\d+\.\d*|\.\d+)(?:[eE][-+]?\d+)?)")


class Part:
    """A value that is compared as a whole."""

    def __init__(self, value: Any) -> None:
        self.value = value

    def differing(self, other: Part, rounding: Rounding, series: str) -> Sequence[Position]:
        """Return where a part of the same class differs by more than rounding."""
        one, two = self.value, other.value
        return [] if is_same(one, two) or rounding.explains(one, two, series) else [()]

    def at(self, position: Position) -> Any:
        """Return the value at a position."""
        return self.value

    def name(self, position: Position) -> str:
        """Return what a position adds to the name of its place."""
        return ""

    def series(self, position: Position) -> object:
        """Return what the positions of like items have in common."""
        return None


class _Binary(Part):
    """The content of a file that is not text."""


class Text(Part):
    """Text, which is split into lines and tokens only where it differs."""

    def __init__(self, value: str) -> None:
        self.value = value
        self._lines: list[str] = []
        self._tokens: dict[int, list[str]] = {}

    def lines(self) -> list[str]:
        """Return its lines."""
        self._lines = self._lines or self.value.split("\n")
        return self._lines

    def tokens(self, line: int) -> list[str]:
        """Return the words and separators of a line."""
        if line not in self._tokens:
            self._tokens[line] = _TOKEN.findall(self.lines()[line], 0, ELEMENTS_MAX)
        return self._tokens[line]

    def differing(self, other: Part, rounding: Rounding, series: str) -> Sequence[Position]:
        assert isinstance(other, Text), "parts of one class are compared"
        if self.value == other.value:
            return []
        found: list[Position] = []
        common = min(len(self.lines()), len(other.lines()))
        for line in _unequal(self.lines(), other.lines()):
            if line >= common or self.tokens(line) == other.tokens(line):
                found.append((line, _WHOLE_LINE))
            elif len(found) < PARTS_MAX:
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
        return (column if len(tokens) <= 4 * FIELDS_MAX else None, *label)


Parts: TypeAlias = dict[str, tuple[str, Part]]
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
        texts = [shown(self.node), shown(self.local)]
        unequal = (at for at, (one, two) in enumerate(itertools.zip_longest(*texts)) if one != two)
        start = next(unequal, 0) - _SHOWN_MAX // 2
        if start > 0 and max(map(len, texts)) > _SHOWN_MAX:
            texts = [f"...{text[start:]}" for text in texts]
        there, here = [_cut(text, _SHOWN_MAX) for text in texts]
        return f"{_cut(self.where, 2 * _SHOWN_MAX)} is {there} there and {here} here"


def parts_of_files(files: dict[str, bytes]) -> Parts:
    """Take apart some files, given by name. The name "" stands for standard output."""
    parts: Parts = {"the list of written files": ("", Part(sorted(filter(None, files))))}
    for name, content in files.items():
        parts[f"the file {name}" if name else "the output"] = (name, text_of(content) or _Binary(content))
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


def _share_no_word(one: Part, other: Part) -> bool:
    """Return whether two texts vary throughout, so that their separators and ends agree only by chance."""
    if not (isinstance(one, Text) and isinstance(other, Text)) or one.value == other.value:
        return False
    return set(_WORD.findall(one.value, 0, ELEMENTS_MAX)).isdisjoint(
        _WORD.findall(other.value, 0, ELEMENTS_MAX)
    )


def _is_repeated(found: Difference, again: Any) -> bool:
    values = (found.local, found.node, again)
    if all(isinstance(one, (float, complex)) and cmath.isfinite(one) for one in values):
        # The usual tolerance would take two readings of time.time() for the same.
        return bool(abs(again - found.node) <= 1e-6 * abs(found.local - found.node)) and cmath.isclose(
            found.node, again
        )
    return is_same(found.node, again) or Rounding().explains(found.node, again, None)


def is_same(one: Any, other: Any) -> bool:
    """Return whether two values are equal and of one type; NaN equals itself."""
    if type(one) is not type(other):
        return False
    return bool(one == other) or (
        isinstance(one, (float, complex)) and cmath.isnan(one) and cmath.isnan(other)
    )


def _tokens_agree(one: str, other: str) -> bool:
    """Return whether words agree that have numbers within them, such as ``x:0.5``."""
    # Longer numbers come from arbitrary precision, and a hex digest may look like 1e999.
    is_exact = re.search(rf"[\d.]{{{_FLOAT_CHARACTERS_MAX}}}", f"{one} {other}") or "." not in one + other
    first, second = _FLOAT.split(one), _FLOAT.split(other)
    if is_exact or first[::2] != second[::2]:
        return False
    return all(map(math.isclose, map(float, first[1::2]), map(float, second[1::2])))


def _unequal(one: list[str], other: list[str]) -> Sequence[int]:
    return sampled([at for at, pair in enumerate(itertools.zip_longest(one, other)) if pair[0] != pair[1]])


def sampled(items: Sequence[T]) -> Sequence[T]:
    """Return about `SAMPLE` items at even steps, with the last one."""
    return items if len(items) <= SAMPLE else [*items[: -1 : sample_step(len(items), SAMPLE)], items[-1]]


def sample_step(count: int, most: int) -> int:
    """Return the step that leaves at `most` so many of `count` items."""
    return count // most + 1 | 1 if count > most else 1  # odd, so that it seldom stays in one column


def text_of(content: bytes) -> Text | None:
    """Return text in UTF-8, UTF-16 or an encoding of single bytes; None for other content."""
    if content.startswith((b"\xff\xfe", b"\xfe\xff")):
        with contextlib.suppress(UnicodeError):
            return Text(content.decode("utf-16"))
    if b"\0" in content or re.search(rb"[\x01-\x06\x0e-\x19]", content[:8192]):
        return None
    return Text(content.decode(errors="surrogateescape"))


def shown(value: object) -> str:
    """Return the `repr` of a value."""
    is_huge = isinstance(value, int) and value.bit_length() > 2000  # Python may refuse its decimal digits
    return f"{value:#x}" if is_huge else repr(value)


def _cut(text: str, most: int) -> str:
    return text if len(text) <= most else f"{text[: most - 3]}..."
