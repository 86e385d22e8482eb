"""The paths that a Python function or its arguments hold, for `outside_writes` and `lookups`."""

from __future__ import annotations

import gc
import itertools
import re
from pathlib import PurePath
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final

_OBJECTS_MAX: Final = 400
_ITEMS_MAX: Final = 64
_BYTES_MAX: Final = 64 * 1024
_PICKLED_PATH: Final = re.compile(rb"\x8c(.)(?=~?/)", re.DOTALL)
"""The opcode and the length of a short text in a pickle."""
_WRITE_ON_PURPOSE: Final = (
    "swarm.exec.runtime.reuse.node_files",
    "swarm.deploy.",
    "swarm.fleet.",
    "swarm.tools.",
    "swarm.builtins",
)


def has_paths(pickled: bytes) -> bool:
    """Return whether the beginning of a pickle may have an absolute path."""
    return _PICKLED_PATH.search(pickled, 0, _BYTES_MAX) is not None


def paths_in(value: object, function: object = None) -> list[str]:
    """Return the paths among the first objects that a value refers to, also inside nested pickles.

    There are none if `function`, which gets the value, is one of swarm's that manage a node's files.
    """
    if type(function) is FunctionType and str(function.__module__).startswith(_WRITE_ON_PURPOSE):
        return []
    return [text for text in texts_in(value) if text.startswith(("/", "~/")) and not text.endswith(".py")]


def texts_in(value: object) -> list[str]:
    """Return the texts and paths among the first objects that a value refers to."""
    texts: list[str] = []
    waiting: list[Any] = [value]
    for item in itertools.islice(waiting, _OBJECTS_MAX):
        kind = type(item)
        if kind is str or issubclass(kind, PurePath):
            texts.append(str(item))
        elif kind is bytes:
            found = _PICKLED_PATH.finditer(item, 0, _BYTES_MAX)
            texts += [item[one.end() : one.end() + one[1][0]].decode(errors="replace") for one in found]
        elif kind is FunctionType and str(item.__module__).startswith(_WRITE_ON_PURPOSE):
            return []
        elif kind not in (int, float):
            waiting += _parts_of(item)
    return texts


def _parts_of(item: Any) -> list[Any]:
    kind = type(item)
    if kind is FunctionType:
        names = () if str(item.__module__).startswith("swarm.") else item.__code__.co_names
        variables = [item.__globals__[name] for name in names if name in item.__globals__]
        return [item.__code__, item.__defaults__, item.__kwdefaults__, item.__closure__, *variables]
    if kind is CodeType:
        is_at_home = "home" in item.co_names or "HOME" in item.co_consts or "~" in item.co_consts
        return [*item.co_consts, *[f"~/{one}" for one in item.co_consts if is_at_home and type(one) is str]]
    if kind in (list, tuple, set, frozenset, dict):
        return list(itertools.islice(item.values() if kind is dict else item, _ITEMS_MAX))
    return [] if issubclass(kind, type | ModuleType) else gc.get_referents(item)[:_ITEMS_MAX]
