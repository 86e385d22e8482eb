"""Runs a coroutine under the library that it was written for: asyncio, or trio.

A coroutine does not say which. So the code that it can reach is searched, the nearest first, for the first
that names one of the two. Code that names neither, such as that written for AnyIO, runs under asyncio.
"""

from __future__ import annotations

import dis
import functools
import gc
import sys
from collections.abc import Coroutine
from types import CodeType, FunctionType, MethodType, ModuleType
from typing import Any, Final

_SEARCHED_MAX: Final = 3000
_NO_TRIO: Final = "must be called from async context"
_CALLED: Final = ("__call__", "__aenter__", "__aiter__", "__anext__", "__await__")
_NEUTRAL: Final = ("anyio", "httpcore", "httpx", "sniffio", "tenacity")
_DATA: Final = (str, bytes, int, float, type(None))


def run_coroutine(coroutine: Coroutine[Any, Any, Any], origin: object) -> Any:
    """Run a coroutine to its end, and raise its error without the frames of the event loop.

    Args:
        coroutine: what is run.
        origin: the coroutine or async generator of the user that it awaits, or itself.
    """
    errors: list[BaseException] = []

    async def run() -> Any:
        try:
            return await coroutine
        except BaseException as error:  # raised again below
            errors.append(error)
            return None

    if library_of(origin) == "trio":
        import trio

        value = trio.run(run)
    else:
        import asyncio

        with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:  # later tasks get their own loop
            value = runner.run(run())
        if errors and isinstance(errors[0], RuntimeError) and _NO_TRIO in str(errors[0]):
            errors[0].args = (
                f"{errors[0]}; the task ran under asyncio: put `import trio` into its function",
            )
    if errors:
        raise errors[0]
    return value


def library_of(origin: Any) -> str:
    """Return "trio" or "asyncio" for a coroutine or an async generator that has not begun."""
    frame = getattr(origin, "cr_frame", None) or getattr(origin, "ag_frame", None)
    if frame is None:
        return "asyncio"
    found: list[Any] = [_Code(frame.f_code, frame.f_globals), *frame.f_locals.values()]
    seen = {id(item) for item in found}
    names: set[str] = set()
    for item in found:
        if _is_neutral(_home_of(item)) and isinstance(item, (FunctionType, ModuleType, type)):
            inner: list[Any] = list(item.__closure__ or ()) if isinstance(item, FunctionType) else []
        elif isinstance(item, FunctionType) and not _library_named(item.__module__):
            inner = [_Code(item.__code__, item.__globals__), *(item.__closure__ or ()), item.__defaults__]
        elif isinstance(item, _Code):
            own, imported = _names_in(item.code)
            names.update(own)
            inner = [item.space[name] for name in own if name in item.space]
            homes = [item.space.get("__name__"), *imported, *map(_home_of, inner)]
            if "aio" in own and "swarm" in homes:
                return "trio"
            if library := next(filter(None, map(_library_named, homes)), ""):
                return library
        elif library := _library_named(_home_of(item)):
            return library
        else:
            inner = _parts_of(item, names)
        fresh = [part for part in inner if id(part) not in seen and not isinstance(part, _DATA)]
        seen.update(map(id, fresh))
        found += fresh[: max(0, _SEARCHED_MAX - len(found))]
    return "asyncio"


class _Code:
    def __init__(self, code: CodeType, space: dict[str, Any]) -> None:
        self.code = code
        self.space = space


def _library_named(name: object) -> str:
    if not isinstance(name, str):
        return ""
    top = name.partition(".")[0]
    if top == "trio" or top.startswith("trio_") or name == "swarm.aio":
        return "trio"
    return "asyncio" if top in ("asyncio", "_asyncio") else ""


def _is_neutral(name: object) -> bool:
    """Return whether a module works with both libraries, so that what it names says nothing."""
    top = str(name).partition(".")[0]
    return top in _NEUTRAL or (top in sys.stdlib_module_names and not _library_named(name))


def _home_of(item: object) -> object:
    """Return the name of a module, or of the one that defines something."""
    if isinstance(item, ModuleType):
        return vars(item).get("__name__")
    return item.__module__ if isinstance(item, (type, FunctionType)) else type(item).__module__


def _parts_of(item: object, names: set[str]) -> list[Any]:
    """Return what code that uses these attribute names can get out of an object."""
    if isinstance(item, MethodType):
        return [item.__func__, item.__self__]
    if isinstance(item, (ModuleType, type)):
        bases = item.__bases__ if isinstance(item, type) else ()
        used = [value for name, value in vars(item).items() if name in names or name in _CALLED]
        return [*used, *bases]
    return [type(item), *gc.get_referents(item)[:100]]


@functools.lru_cache(maxsize=256)
def _names_in(code: CodeType) -> tuple[list[str], list[str]]:
    """Return the names that code uses, and the modules that it imports; also in the functions inside it."""
    names = list(code.co_names)
    imported = [step.argval for step in dis.get_instructions(code) if step.opname == "IMPORT_NAME"]
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            names += _names_in(constant)[0]
            imported += _names_in(constant)[1]
    return names, imported
