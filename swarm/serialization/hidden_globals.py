"""What a function needs of its module though cloudpickle does not see it."""

from __future__ import annotations

import dis
import functools
import inspect
import re
import sys
from collections.abc import Iterator
from types import CodeType, FunctionType, ModuleType
from typing import Any, Final

from cloudpickle import cloudpickle as tracking

from swarm.serialization.bare_classes import is_installed
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.modules.needed_modules import DYNAMIC, LAZY, OPTIONAL, is_foreign, needs_of_code
from swarm.serialization.sent_modules import LATE, SENT

_QUERIES: Final = frozenset(["eval", "execute", "query", "sql"])


def overlooked_variables(function: FunctionType, seen: dict[str, Any]) -> dict[str, Any]:
    """Return the global variables that must travel with a function beside those that were `seen`."""
    known = function.__globals__
    found = {name: known[name] for name in _names_in_classes(function.__code__) if name in known}
    for word in _words_in_queries(function.__code__):
        if (name := word.lstrip("@")) in known and (word != name or _is_table(known[name])):
            found[name] = known[name]
    if asks_for_subclasses(function.__code__):
        around = known.get(function.__qualname__.partition(".")[0])
        for kind in (around, *seen.values()):
            if isinstance(kind, type) and not is_installed(kind):
                # A class does not keep its subclasses alive, so a variable that no code can name does.
                found[f"subclasses of {kind.__qualname__}"] = list(_classes_below(kind))
    return found | {LATE + name: module for name, module in late_modules(function).items()}


def late_modules(function: FunctionType) -> dict[str, ModuleType]:
    """Return the sent modules that a function may import while it runs, if this process has loaded them."""
    sent = SENT.get()
    needs = needs_of_code(function.__code__, str(function.__globals__.get("__package__") or ""))
    if sent is None or not needs:
        return {}
    paths = [need.lstrip(LAZY + OPTIONAL).split(".") for need in filter(is_foreign, needs)]
    names = {".".join(path[: end + 1]) for path in paths for end in range(len(path))}
    # What a module imports that was never loaded here is not known, and neither is a computed name.
    if DYNAMIC in needs or any([name not in sys.modules and sent.has_file_of(name) for name in names]):
        names = {name.decode() for name in LOCAL_MODULES.names()}
    return {name: sys.modules[name] for name in sorted(names) if sent.subfolder_of(name) is not None}


def has_overlooked(code: CodeType) -> bool:
    """Return whether :func:`overlooked_variables` may find more for some code than its names tell."""
    if _words_in_queries(code):
        return True
    return asks_for_subclasses(code) or any(map(is_foreign, needs_of_code(code, "package")))


@functools.lru_cache(1024)
def _words_in_queries(code: CodeType) -> tuple[str, ...]:
    """Return those by which a library may look up a variable, as DuckDB does and pandas for ``@limit``."""
    words: list[str] = []
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            words += _words_in_queries(constant)
        elif isinstance(constant, str) and not _QUERIES.isdisjoint(code.co_names):
            words += re.findall(r"(?<![\w.:])@?\w+", constant)
    return tuple(words)


def _is_table(value: object) -> bool:
    has_sql = "duckdb" in sys.modules or "polars" in sys.modules
    return has_sql and type(value).__module__.partition(".")[0] in ("pandas", "polars", "pyarrow")


def global_names(code: CodeType) -> tuple[str, ...]:
    """Return the names of the global variables that travel with a function, those of subclasses aside."""
    return (*tracking._extract_code_globals(code), *_names_in_classes(code))  # noqa: SLF001 - it decides


def asks_for_subclasses(code: CodeType) -> bool:
    """Return whether code may call ``__subclasses__``."""
    inner = [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    return "__subclasses__" in code.co_names or any(map(asks_for_subclasses, inner))


def _classes_below(kind: type) -> Iterator[type]:
    below: list[type] = type.__subclasses__(kind)
    yield from below
    for one in below:
        yield from _classes_below(one)


def _names_in_classes(code: CodeType) -> Iterator[str]:
    """Yield the names that the bodies of classes in a function read before they set them."""
    if not code.co_flags & inspect.CO_OPTIMIZED or "__classdict__" in code.co_freevars:  # lazy annotations
        own = {"__name__", "__annotations__"}
        for step in dis.get_instructions(code):
            if step.opname == "STORE_NAME":
                own.add(step.argval)
            elif step.opname in ("LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS") and step.argval not in own:
                yield step.argval
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in_classes(constant)
