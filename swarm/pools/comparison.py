"""Takes the value of a call apart, so that a node's can be compared with the client's."""

from __future__ import annotations

import contextlib
import dataclasses
import datetime
import itertools
import numbers
import os
import sys
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from swarm.adapter.comparison import (
    ELEMENTS_MAX,
    FIELDS_MAX,
    PARTS_MAX,
    SAMPLE,
    Difference,
    Part,
    Parts,
    Position,
    Rounding,
    Text,
    differences,
    is_same,
    origins_of,
    parts_of_files,
    repeated,
    sample_step,
    sampled,
    shown,
    text_of,
)

__all__ = ["Difference", "Parts", "Uncompared", "differences", "parts_of", "repeated"]

MACHINE_CODE: Final = {field: f"the {field} of its machine code" for field in ("platform", "compiler")}
_SHOWN_AS_TEXT: Final = (numbers.Number, datetime.date, datetime.time, datetime.timedelta, os.PathLike)
_PLAIN: Final = frozenset([type(None), bool, int, float, complex])


class Uncompared(Part):
    """A part of a result that may differ."""

    def differing(self, other: Part, rounding: Rounding, series: str) -> Sequence[Position]:
        """Return no position."""
        return []


class _Numbers(Part):
    """Every `step`th element of a sequence of numbers."""

    def __init__(self, value: Any, step: int = 1) -> None:
        self.value, self.step = value, step

    def differing(self, other: Part, rounding: Rounding, series: str) -> Sequence[Position]:
        if self.value == other.value:
            return []
        pairs = enumerate(zip(self.value, other.value, strict=False))
        unequal = [(at, one, two) for at, (one, two) in pairs if one != two and not is_same(one, two)]
        return sampled([(at,) for at, one, two in unequal if not rounding.explains(one, two, series)])

    def at(self, position: Position) -> Any:
        if not position:
            return f"{len(self.value)} numbers"
        return self.value[position[0]] if position[0] < len(self.value) else None

    def name(self, position: Position) -> str:
        return "".join([f"[{at * self.step}]" for at in position])

    def series(self, position: Position) -> object:
        return position if len(self.value) <= FIELDS_MAX else None


class _Array(_Numbers):
    """The same in a flat NumPy array."""

    def differing(self, other: Part, rounding: Rounding, series: str) -> Sequence[Position]:
        numpy, one, two = sys.modules["numpy"], self.value, other.value
        if (one.shape, one.dtype.kind) != (two.shape, two.dtype.kind):
            return []  # the form of an array is a part of its own
        with numpy.errstate(all="ignore"):
            found = numpy.flatnonzero((one != two) & ((one == one) | (two == two)))  # noqa: PLR0124 - NaN
            if one.dtype.kind in "fc":
                like = series if len(one) > FIELDS_MAX else None
                found = found[rounding.unexplained(numpy, one[found], two[found], like)]
        return [(int(at),) for at in sampled(found)]

    def at(self, position: Position) -> Any:
        element = super().at(position)
        return element.item() if hasattr(element, "item") else element


def parts_of(value: object, files: dict[str, bytes]) -> Parts:
    """Take apart a call's result and the files that it wrote; later changes to `value` have no effect."""
    parts: Parts = {}
    # Parts of their own, since a path or a time in the code makes its bytes vary.
    origins = [one for content in files.values() for one in origins_of(content)]
    for field, place in MACHINE_CODE.items():
        names = ", ".join(sorted({getattr(one, field) for one in origins}))
        parts[place] = (field, Part(_Form(names or "none")))
    parts |= parts_of_files(files)
    waiting: deque[tuple[str, str, object]] = deque([("result", "result", value)])
    seen: dict[int, object] = {}  # the objects are kept, so that no id is used again
    room = PARTS_MAX
    while waiting:
        place, series, one = waiting.popleft()
        with contextlib.suppress(Exception):  # an object's own methods may raise anything
            if (part := _leaf_of(one)) is not None:
                parts[place] = (series, part)
            elif id(one) not in seen and room > 0:
                seen[id(one)] = one
                form, children = _split(one)
                parts[place] = (series, Part(form))
                is_series = len(children) > FIELDS_MAX and isinstance(one, (Sequence, Mapping, set))
                for step, child in children:
                    is_item = is_series and not step.startswith("['")
                    waiting.append((place + step, series + ("[]" if is_item else step), child))
                room -= len(children) + len(place) // 100
    return parts


class _Form(str):
    """A description in place of a value, which is shown without quotes."""

    __slots__ = ()
    __repr__ = str.__str__


def _leaf_of(value: Any) -> Part | None:
    if type(value) in _PLAIN:
        return Part(value)
    if isinstance(value, Part):
        return value
    if isinstance(value, str):
        return Text(str.__str__(value))
    if isinstance(value, (bytes, bytearray)):
        return text_of(bytes(value)) or Part(bytes(value))
    if isinstance(value, float):
        return Part(float(value))
    if type(value).__module__ == "numpy" and not callable(value):
        return None
    if isinstance(value, _SHOWN_AS_TEXT):
        return Part(_Form(_label(value)))
    return Part(_Form(value.__qualname__)) if callable(value) and hasattr(value, "__qualname__") else None


def _split(value: Any) -> tuple[_Form, list[tuple[str, object]]]:
    """Return the form of a container, and its items with what each adds to the place."""
    kind, numpy, pandas = type(value).__name__, sys.modules.get("numpy"), sys.modules.get("pandas")
    if numpy is not None and isinstance(value, (numpy.ndarray, numpy.generic)):
        dtype = value.dtype.kind if value.dtype.kind in "SUV" else value.dtype.name
        return _Form(f"an array {value.shape} of {dtype}"), _split_array(numpy, value)
    if pandas is not None and isinstance(value, (pandas.DataFrame, pandas.Series, pandas.Index)):
        return _Form(f"a {kind} {value.shape}"), _split_table(value)
    if isinstance(value, Mapping):
        items = {_label(key): item for key, item in itertools.islice(value.items(), 5 * PARTS_MAX)}
        keys = sorted(items)
        form = f"a {kind} of {len(value)} with the keys {', '.join(keys)}"
        return _Form(form), [(f"[{key}]", items[key]) for key in sampled(keys)]
    if isinstance(value, (set, frozenset)):
        is_numeric = set(map(type, value)) <= {int}
        value = sorted(value if is_numeric else map(_label, value))
    if isinstance(value, (list, tuple, deque)):
        form, value = _Form(f"a {kind} of {len(value)}"), list(value)
        if len(value) > SAMPLE and set(map(type, value)) <= _PLAIN:
            return form, [("[:]", _Numbers(value))]
        return form, [(f"[{at}]", value[at]) for at in sampled(range(len(value)))]
    return _Form(f"a {kind}"), list(_attributes(value))


def _split_array(numpy: Any, array: Any) -> list[tuple[str, object]]:
    if array.dtype.names:
        return [(f"[{name!r}]", array[name]) for name in array.dtype.names]
    if hasattr(array, "mask"):
        return [(".mask", array.mask), (".data", array.filled())]
    array = numpy.asarray(array)
    if array.ndim == 2 and array.shape[1] <= FIELDS_MAX:
        return [(f"[:, {at}]", array[:, at]) for at in range(array.shape[1])]
    step = sample_step(array.size, ELEMENTS_MAX)
    flat = array.flat[::step]  # a copy
    if array.dtype.kind not in "biufcmM":
        return [(".flat", flat.tolist())]
    return [("[:]" if array.ndim == 1 else ".flat", _Array(flat, step))]


def _split_table(table: Any) -> list[tuple[str, object]]:
    axes = list(zip((".index", ".columns"), getattr(table, "axes", ()), strict=False))
    if table.ndim == 1:
        return [*axes, (".values", table.to_numpy())]
    names = table.columns if table.columns.is_unique else range(table.shape[1])
    columns = sampled(range(table.shape[1]))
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
        return shown(value)
    if isinstance(value, _SHOWN_AS_TEXT):
        return str(value)
    if not depth or callable(value):
        return str(getattr(value, "__qualname__", "..."))
    if isinstance(value, (tuple, list)):
        return f"({', '.join([_label(one, depth - 1) for one in value])})"
    if isinstance(value, (set, frozenset)):
        return f"{{{', '.join(sorted([_label(one, depth - 1) for one in value]))}}}"
    return type(value).__name__ + _label([one for _, one in _attributes(value)], depth)
