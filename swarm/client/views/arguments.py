"""A short form of a task's arguments, such as ``3, 'a.csv', size=<load#0>``.

Pickles are read with a placeholder for every class and function, so nothing is imported or run.
"""

from __future__ import annotations

import io
import pickle
import reprlib
import shlex
from collections.abc import Callable, Sequence
from typing import Any, Final, cast

from swarm.formats.secrets import MASK, is_password, masked_text, masked_words, secret_values
from swarm.wire.codec import unpack_untrusted
from swarm.wire.messages import KIND_PROGRAM, KIND_PYTHON, KIND_SCRIPT
from swarm.wire.ranges import MARK, RANGE

TEXT_SIZE_MAX: Final = 200
ASKED_MAX: Final = 200
_FILE: Final = "\0"
"""Stands for a word that is a file: no real word has this character."""


class _Masking(reprlib.Repr):
    def repr_str(self, x: str, level: int) -> str:
        return super().repr_str(_hidden(x), level)  # before the shortening can hide what it is

    def repr_dict(self, x: dict[Any, Any], level: int) -> str:
        return super().repr_dict(_without_passwords(x), level)


def _without_passwords(named: dict[Any, Any]) -> dict[Any, Any]:
    return {name: MASK if is_password(name) else value for name, value in named.items()}


def _hidden(text: str) -> str:
    for secret in secret_values():
        text = text.replace(secret, MASK)
    return masked_text(text)


_SHORT: Final = _Masking()
_SHORT.maxlevel, _SHORT.maxstring, _SHORT.maxother = 2, 60, 60


def calls_of(
    ask: Callable[[str, dict[str, Any]], Any], job: str | bytes, tasks: Sequence[int]
) -> dict[int, tuple[int, str]]:
    """Return the number and the short arguments of some tasks, by index.

    Raises:
        SwarmError: there is no such job, or nobody to ask.
    """
    found: dict[int, tuple[int, str]] = {}
    for first in range(0, len(tasks), ASKED_MAX):
        question = {"job": job, "calls": list(tasks[first : first + ASKED_MAX])}
        for task, number, *call in ask("job", question)["calls"]:
            found[task] = (number, arguments_text(*call))
    return found


def arguments_text(kind: int, payload: bytes, size: int, inputs: list[str]) -> str:
    """Return the arguments in a payload of `size` bytes, which is empty if it was too large to be sent."""
    try:
        if kind == KIND_PYTHON:
            text = _of_function(payload, inputs)
        else:
            order: Any = unpack_untrusted(payload)
            words = order[{KIND_PROGRAM: "argv", KIND_SCRIPT: "args"}[kind]]
            shown = masked_words([_hidden(word) if isinstance(word, str) else _FILE for word in words])
            text = " ".join(["<file>" if word == _FILE else shlex.quote(word) for word in shown])
    except Exception:
        return f"<{size:,} bytes>" if kind in (KIND_PYTHON, KIND_PROGRAM) else ""
    return text if len(text) <= TEXT_SIZE_MAX else f"{text[: TEXT_SIZE_MAX - 1]}…"


def _of_function(payload: bytes, inputs: list[str]) -> str:
    more = ""
    if payload.startswith(MARK):
        fields: Any = unpack_untrusted(payload[len(RANGE) :])
        calls = fields[0] if payload.startswith(RANGE) else fields[:1]
        payload, more = calls[0], f" (the first of {len(calls)} calls)" if len(calls) > 1 else ""
    args, kwargs = _Reader(payload, inputs).load()
    kwargs = _without_passwords(kwargs)
    words = [*map(_SHORT.repr, args), *[f"{name}={_SHORT.repr(value)}" for name, value in kwargs.items()]]
    return ", ".join(words) + more


class _Placeholder:
    """Stands for any object, and takes whatever a pickle does to one."""

    name, is_plain = "", False

    def __new__(cls, *args: object, **_kwargs: object) -> Any:
        made = super().__new__(cls)
        made.args = args
        return made

    def __init__(self, *args: object, **_kwargs: object) -> None:
        self.args = args

    def _ignore(self, *_args: object) -> Any:
        return self

    __call__ = __setstate__ = __setitem__ = append = extend = add = _ignore

    def __repr__(self) -> str:
        if self.is_plain:  # the name of a function that rebuilds an object says nothing
            return f"<{self.name}>"
        if self.name == "getitem" and [type(one) for one in self.args] == [tuple, int]:  # a group
            members, position = cast("tuple[tuple[object, ...], int]", self.args)
            return _SHORT.repr(members[position])
        if self.name.endswith("Path") and all([isinstance(part, str) for part in self.args]):
            return f"Path({'/'.join(map(str, self.args)).replace('//', '/')!r})"
        is_simple = self.args and all([isinstance(one, (int, float, str)) for one in self.args])
        return f"{self.name}({', '.join(map(_SHORT.repr, self.args)) if is_simple else '…'})"


class _Named(type):
    def __repr__(cls) -> str:
        return cls.__name__


class _Reader(pickle.Unpickler):
    def __init__(self, payload: bytes, inputs: list[str]) -> None:
        super().__init__(io.BytesIO(payload))
        self._inputs = inputs

    def find_class(self, module: str, name: str) -> Any:
        package = module.partition(".")[0]
        is_helper = name.startswith("_") or package in ("swarm", "cloudpickle")
        is_named = not is_helper or (package == "swarm" and name[:1].isupper())
        shown = name if is_named else "object" if package in ("swarm", "cloudpickle") else package
        return _Named("…" if is_helper else name, (_Placeholder,), {"name": shown, "is_plain": is_helper})

    def persistent_load(self, pid: Any) -> Any:
        position = pid if isinstance(pid, int) else pid[0]
        name = self._inputs[position] if 0 <= position < len(self._inputs) else ""
        return _Named("", (_Placeholder,), {"name": name or "data", "is_plain": True})()
