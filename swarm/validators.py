"""Comparisons for the results of tasks with a quorum: values for the option ``compare``.

::

    mesh.options(quorum=2, compare=swarm.validators.close_to(rel_tol=1e-6))
    mesh.options(quorum=2, compare=swarm.validators.script("compare.py", init="check.py"))

They run in an executor, never in a daemon.
"""

from __future__ import annotations

import cmath
import dataclasses
import math
import numbers
import os
import re
import shlex
import sys
from collections import OrderedDict, deque
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final, final

from swarm.core.errors import ConfigError

__all__ = ["Script", "Tolerance", "close_to", "equal", "script"]

SCRIPT_BYTES_MAX: Final = 1024 * 1024
_NUMBER: Final = r"([-+]?(?:\d+\.\d*|\.\d+|\d+)(?:[eE][-+]?\d+)?)"
_INIT_WORDS: Final = ("files", "result_id", "runtime")
_COMPARE_WORDS: Final = (*_INIT_WORDS, "files2", "result_id2", "runtime2")


@final
class Tolerance:
    """A comparison that lets floating-point numbers differ; see :func:`close_to`."""

    def __init__(self, rel_tol: float, abs_tol: float) -> None:
        self.rel_tol: Final = rel_tol
        self.abs_tol: Final = abs_tol

    def __call__(self, one: Any, other: Any) -> bool:
        """Return whether two results agree."""
        return _Walk(self.rel_tol, self.abs_tol).agree(one, other)


def equal(one: Any, other: Any) -> bool:
    """Return whether two results are equal; the default comparison.

    This is ``==``, except that NaN equals NaN, NumPy arrays and pandas tables are compared as wholes, and
    objects without ``__eq__`` are compared by their attributes.
    """
    return _Walk(0.0, 0.0).agree(one, other)


def close_to(rel_tol: float = 1e-9, abs_tol: float = 0.0) -> Tolerance:
    """Return a comparison like :func:`equal` in which floating-point numbers may differ as in `math.isclose`.

    That also holds for numbers in text and bytes, such as a program's output. Integers have to be equal.

    Raises:
        ConfigError: a tolerance is negative or no number.
    """
    given: dict[str, object] = {"rel_tol": rel_tol, "abs_tol": abs_tol}
    for name, value in given.items():
        if isinstance(value, bool) or not isinstance(value, (int, float)) or not 0 <= value < math.inf:
            raise ConfigError(f"{name} is a number, at least 0, such as 1e-9, not {value!r}")
    return Tolerance(float(rel_tol), float(abs_tol))


@final
class Script:
    """Programs that judge results by their exit status; see :func:`script`.

    Attributes:
        compare, init: (file name, content, argument words) of each, None where there is none.
    """

    def __init__(
        self, compare: tuple[str, bytes, list[str]] | None, init: tuple[str, bytes, list[str]] | None
    ) -> None:
        self.compare: Final = compare
        self.init: Final = init


def script(
    compare: str | os.PathLike[str] | None = None,
    init: str | os.PathLike[str] | None = None,
    *,
    folder: str | os.PathLike[str] = ".",
) -> Script:
    """Return a comparison by programs, called as BOINC's script validator calls them; exit status 0 is yes.

    Each is a file, which is read now, optionally followed by words that stand for its arguments: ``files``,
    ``result_id`` and ``runtime``, and for the second result ``files2``, ``result_id2`` and ``runtime2``.

    Args:
        compare: says whether two results agree; by default it gets ``files files2``. None for equality.
        init: says whether one result is well-formed; by default it gets ``files``.
        folder: where relative paths begin.

    Raises:
        ConfigError: a file cannot be read or is no program, or a word is unknown.
    """
    if compare is None and init is None:
        raise ConfigError("script() takes a compare script, an init script or both")
    return Script(
        None if compare is None else _read(compare, Path(folder), _COMPARE_WORDS, ["files", "files2"]),
        None if init is None else _read(init, Path(folder), _INIT_WORDS, ["files"]),
    )


def _read(
    given: object, folder: Path, known: tuple[str, ...], default: list[str]
) -> tuple[str, bytes, list[str]]:
    if not isinstance(given, (str, os.PathLike)):
        raise ConfigError(f"a validator script is the path of a file, not {given!r}")
    text = os.fsdecode(given)
    try:
        name, *words = [text] if (folder / text).is_file() or not text.strip() else shlex.split(text)
        with (folder / name).open("rb") as file:
            content = file.read(SCRIPT_BYTES_MAX + 1)
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        raise ConfigError(f"the validator script {text!r} cannot be read: {why}; name its file") from None
    if len(content) > SCRIPT_BYTES_MAX:
        raise ConfigError(
            f"the validator {name!r} is larger than 1 MiB; install it, and call it from a script"
        )
    if re.match(rb"(\xef\xbb\xbf)?#!", content):  # as editors on Windows save it, it would not start
        content = content.removeprefix(b"\xef\xbb\xbf")
        if content.partition(b"\n")[0].endswith(b"\r"):
            content = content.replace(b"\r\n", b"\n")
    if not name.endswith(".py") and not content.startswith((b"#!", b"\x7fELF")):
        raise ConfigError(
            f"the validator script {name!r} cannot be run; begin it with a line such as #!/bin/sh"
        )
    for word in words:
        if word not in known:
            raise ConfigError(f"{word!r} is no argument of {name!r}; it may get {', '.join(known)}")
    return (Path(name).name, content, words or default)


@final
class _Walk:
    """One comparison of two values, with everything in them."""

    def __init__(self, rel_tol: float, abs_tol: float) -> None:
        self._rel_tol, self._abs_tol = rel_tol, abs_tol
        self._is_exact = not (rel_tol or abs_tol)
        self._seen: dict[tuple[int, int], tuple[object, object]] = {}  # kept, so that no id is used again

    def agree(self, one: Any, other: Any) -> bool:
        if isinstance(one, numbers.Number) and isinstance(other, numbers.Number):
            return self._numbers_agree(one, other)
        if isinstance(one, (str, bytes)) or one is None:
            return isinstance(other, type(one)) and (one == other or self._texts_agree(one, other))
        if one is other or (id(one), id(other)) in self._seen:  # a cycle
            return True
        self._seen[(id(one), id(other))] = (one, other)
        numpy, pandas = sys.modules.get("numpy"), sys.modules.get("pandas")
        if numpy is not None and (isinstance(one, numpy.ndarray) or isinstance(other, numpy.ndarray)):
            return type(one) is type(other) and self._arrays_agree(numpy, one, other)
        if pandas is not None and isinstance(one, (pandas.DataFrame, pandas.Series, pandas.Index)):
            return type(one) is type(other) and self._tables_agree(one, other)
        return self._containers_agree(one, other)

    def _numbers_agree(self, one: Any, other: Any) -> bool:
        if one == other or (one != one and other != other):  # noqa: PLR0124 - NaN
            return True
        if self._is_exact or (isinstance(one, numbers.Integral) and isinstance(other, numbers.Integral)):
            return False
        return cmath.isclose(complex(one), complex(other), rel_tol=self._rel_tol, abs_tol=self._abs_tol)

    def _texts_agree(self, one: Any, other: Any) -> bool:
        if self._is_exact:
            return False
        if isinstance(one, bytes):
            one, other = one.decode("latin-1"), other.decode("latin-1")
        firsts, seconds = re.split(_NUMBER, one), re.split(_NUMBER, other)
        if firsts[::2] != seconds[::2]:
            return False
        for first, second in zip(firsts[1::2], seconds[1::2], strict=True):
            is_whole = first.lstrip("+-").isdecimal() and second.lstrip("+-").isdecimal()
            if is_whole and first != second and (first + second).strip("+-0"):
                return False
            if not is_whole and not self._numbers_agree(float(first), float(second)):
                return False
        return True

    def _arrays_agree(self, numpy: Any, one: Any, other: Any) -> bool:
        kinds = one.dtype.kind + other.dtype.kind
        if one.shape != other.shape or one.dtype.names != other.dtype.names:
            return False
        if one.dtype.names:
            return all(self.agree(one[name], other[name]) for name in one.dtype.names)
        if "O" in kinds or hasattr(one, "mask"):
            return self.agree(one.tolist(), other.tolist())
        if self._is_exact or set(kinds) - set("fc"):
            return bool(numpy.array_equal(one, other, equal_nan=not set(kinds) - set("fcmM")))
        with numpy.errstate(all="ignore"):
            bound = numpy.maximum(self._rel_tol * numpy.maximum(abs(one), abs(other)), self._abs_tol)
            is_near = (abs(one - other) <= bound) & numpy.isfinite(one) & numpy.isfinite(other)
        return bool((is_near | (one == other) | (numpy.isnan(one) & numpy.isnan(other))).all())

    def _tables_agree(self, one: Any, other: Any) -> bool:
        if one.shape != other.shape or not self.agree(getattr(one, "axes", []), getattr(other, "axes", [])):
            return False
        if one.ndim == 1:
            return self.agree(one.to_numpy(), other.to_numpy())
        columns = range(one.shape[1])
        return all(self.agree(one.iloc[:, at].to_numpy(), other.iloc[:, at].to_numpy()) for at in columns)

    def _containers_agree(self, one: Any, other: Any) -> bool:
        if isinstance(one, Mapping) and isinstance(other, Mapping):
            is_ordered = isinstance(one, OrderedDict) and isinstance(other, OrderedDict)
            has_same_keys = list(one) == list(other) if is_ordered else one.keys() == other.keys()
            return has_same_keys and all(self.agree(one[key], other[key]) for key in one)
        for kind in (list, tuple, deque):
            if isinstance(one, kind) and isinstance(other, kind):
                return len(one) == len(other) and all(map(self.agree, one, other))
        if type(one).__qualname__ != type(other).__qualname__ or isinstance(one, type) or callable(one):
            return bool(one == other) or (callable(one) and self._callables_agree(one, other))
        if dataclasses.is_dataclass(one):
            names = [field.name for field in dataclasses.fields(one) if field.compare]
            return all(self.agree(getattr(one, name), getattr(other, name)) for name in names)
        if not any("__eq__" in vars(kind) for kind in type(one).__mro__[:-1]):
            return self.agree(_state_of(one), _state_of(other))
        return bool(one == other)

    def _callables_agree(self, one: Any, other: Any) -> bool:
        """Functions and classes that were sent by value are other objects on each side."""
        if hasattr(one, "__qualname__"):
            cells = [
                [cell.cell_contents for cell in getattr(f, "__closure__", None) or ()] for f in (one, other)
            ]
            return bool(one.__qualname__ == getattr(other, "__qualname__", None)) and self.agree(*cells)
        return type(one).__qualname__ == type(other).__qualname__ and self.agree(
            _state_of(one), _state_of(other)
        )


def _state_of(value: object) -> object:
    """Return what pickle would keep of an object, without its class."""
    reduced = value.__reduce_ex__(4)
    if isinstance(reduced, str):
        return reduced
    return [list(part) if hasattr(part, "__next__") else part for part in reduced[1:]]
