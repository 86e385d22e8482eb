"""Which modules a pickle needs where it is loaded and run.

A pickle shows the modules of the classes and functions that it names. It does not show what its code imports
while it runs, so the pickler writes that in front, as a text that loading discards. Both are found by a
search of the bytes, also in a pickle inside another.

A *need* is a dotted name, perhaps behind one of these prefixes. Needs only choose what is sent ahead.
"""

from __future__ import annotations

import dis
import functools
import io
import os
import pickle
import re
import sys
from collections.abc import Iterable, Mapping
from pathlib import PurePath
from types import CodeType, FunctionType, ModuleType
from typing import IO, Final

from swarm.serialization.modules.local_modules import LOCAL_MODULES

LAZY: Final = "?"
"""A module that is imported inside a function, which may never be called."""
OPTIONAL: Final = "~"
"""A module that the work can do without."""
DYNAMIC: Final = ":import"
"""The need of code that imports by names which are not known before it runs."""

_MARK: Final = b"\0needs "
_MARKED: Final = re.compile(rb"\0needs ([^\0]*)\0")
_GLOBAL: Final = re.compile(rb"\x8c.([\w.]+)\x94(?:\x8c.[\w.]+\x94|h.|j....)\x93", re.DOTALL)
_END_BYTES: Final = 256 * 1024
"""So much of each end of a large value is searched."""


def needs_in(data: bytes) -> set[str]:
    """Return the needs of a pickle, apart from the standard library."""
    if len(data) > 2 * _END_BYTES:
        data = data[:_END_BYTES] + data[-_END_BYTES:]
    found = {name.decode() for name in set(_GLOBAL.findall(data))}
    if _MARK in data:
        found.update(b" ".join(_MARKED.findall(data)).decode(errors="replace").split())
    if b"swarm://" in data:
        found.add(OPTIONAL + "fsspec")
    return set(filter(is_foreign, found))


def needs_in_file(file: IO[bytes]) -> set[str]:
    """Do :func:`needs_in` for a file of any size; raises OSError."""
    start = file.read(_END_BYTES)
    file.seek(max(file.seek(0, io.SEEK_END) - _END_BYTES, len(start)))
    return needs_in(start + file.read(_END_BYTES))


def with_needs(data: bytes, needs: Iterable[str]) -> bytes:
    """Return a pickle with some needs in front."""
    listed = " ".join(sorted(filter(is_foreign, needs)))
    if not listed:
        return data
    text = _MARK + listed.encode() + b"\0"
    return data[:2] + pickle.BINBYTES + len(text).to_bytes(4, "little") + text + pickle.POP + data[2:]


def is_foreign(need: str) -> bool:
    """Return whether a need may be something that a node lacks."""
    name = need.lstrip(LAZY + OPTIONAL)
    top = name.partition(".")[0]
    if top == "swarm":
        return name.startswith(("swarm.compat.dask", "swarm.compat.joblib", "swarm.fs.protocol"))
    return top not in sys.stdlib_module_names and top not in ("__main__", "cloudpickle", "msgpack", "")


def dynamic_among(names: Iterable[str]) -> set[str]:
    """Return `DYNAMIC` if the names of some attributes and variables suggest it, else nothing."""
    return set() if {"import_module", "__import__", "entry_points"}.isdisjoint(names) else {DYNAMIC}


def needs_of_function(function: FunctionType, used: Mapping[str, object]) -> frozenset[str]:
    """Return the needs of a function that travels by value, with the global variables that it uses."""
    package = str(function.__globals__.get("__package__") or "")
    found = needs_of_code(function.__code__, package)
    for name, value in used.items():  # pickle writes `from tabulate import tabulate` with references only
        if name in sys.modules and type(value) is not ModuleType and not LOCAL_MODULES.is_local(name):
            found |= {name} if getattr(sys.modules[name], "__dict__", {}).get(name, used) is value else set()
    if package and is_foreign(package) and function.__module__ != "__main__":
        folder = os.path.dirname(str(function.__globals__.get("__file__")))  # noqa: PTH120 - quicker
        paths = [str(value) for value in used.values() if issubclass(type(value), (str, PurePath))]
        is_reader = not {"files", "get_data"}.isdisjoint(function.__code__.co_names)
        if (
            is_reader and used.keys() & {"__package__", "__name__", "resources", "importlib", "pkgutil"}
        ) or any([folder and path.startswith(folder) for path in paths]):
            return found | {LAZY + package}  # it reads files of its package
    return found


@functools.lru_cache(maxsize=1024)
def needs_of_code(code: CodeType, package: str) -> frozenset[str]:
    """Return what the code of a function in some package imports while it runs."""
    found = dynamic_among(code.co_names)
    prefix = LAZY if {"ImportError", "ModuleNotFoundError"}.isdisjoint(code.co_names) else OPTIONAL
    if dis.opmap["IMPORT_NAME"] in code.co_code[::2]:
        steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
        for level, names, step in zip(steps, steps[1:], steps[2:], strict=False):
            if step.opname == "IMPORT_NAME":
                is_relative = isinstance(level.argval, int) and level.argval > 0
                base = package.rsplit(".", level.argval - 1)[0] if is_relative else ""
                for name in names.argval if isinstance(names.argval, tuple) else [""]:
                    found.add(prefix + ".".join(filter(None, (base, step.argval, name))))
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            found |= needs_of_code(constant, package)
        elif DYNAMIC in found and isinstance(constant, str) and re.fullmatch(r"[\w.]+", constant):
            found.add(OPTIONAL + constant)
    return frozenset(found)
