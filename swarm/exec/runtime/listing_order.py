"""Makes Python list the folders of a workspace in the client's order, which no file system lets us choose.

`swarm.workspace.folder_orders` writes the orders. The ``sitecustomize`` of every child Python imports a link
to this file, so it uses only what Python has loaded at its start.

The importer's own listings are hidden from the tracer, which gets the modules that were missed instead.
"""

# ruff: noqa: PTH116, PTH123 - pathlib would slow the start of each Python
from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from types import FrameType
    from typing import Any

WINDOWS_MODULE = "_swarm_windows_defaults"
"""Is beside that link if the client runs Windows."""
STEP_VARIABLE = "SWARM_STEP"
"""Is set in the steps of a graph, which tell why they list a folder (`swarm.workspace.steps.listings`)."""
MAP_VARIABLE = "SWARM_MAP"
"""Likewise in the tasks of a map."""
_TELLS_PATTERNS = (STEP_VARIABLE, MAP_VARIABLE, "SWARM_PASSES_FILES")
_MARK = "/dev/null/listing/"
_GLOBS = {"glob.glob": (0, ""), "pathlib.Path.glob": (1, ""), "pathlib.Path.rglob": (1, "**/")}
_MATCHERS = ("_iglob", "_select_from", "select_wildcard")
_IMPORTERS = (
    "_frozen_importlib_external",
    "importlib._bootstrap_external",
    "importlib.metadata",
    "importlib_metadata",
)
_UNORDERED = ("swarm.exec.isolation.usage", "swarm.exec.runtime.calls.outside_writes")
"""These list the node's own folders for each command."""


class _Entries:
    """What `os.scandir` returns."""

    def __init__(self, entries: list[Any]) -> None:
        self._entries = iter(entries)

    def __iter__(self) -> _Entries:
        return self

    def __next__(self) -> Any:
        return next(self._entries)

    def __enter__(self) -> _Entries:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._entries = iter([])


class _Ordered:
    """Stands for `os.listdir` or `os.scandir`. Like those, it does not become a method inside a class."""

    is_in_step = False

    def __init__(self, function: Any, orders: str) -> None:
        self.__wrapped__, self._orders = function, orders
        self.__name__ = self.__qualname__ = str(function.__name__)
        self.__module__, self.__doc__ = function.__module__, function.__doc__

    def __reduce__(self) -> str:
        return self.__name__

    def __call__(self, path: Any = None) -> Any:
        caller = sys._getframe().f_back  # noqa: SLF001 - documented
        module = caller.f_globals.get("__name__") if caller else None
        if module in _UNORDERED:
            return self.__wrapped__(path)
        if module in _IMPORTERS and isinstance(path, str):
            if self.__name__ == "listdir":
                return self.__wrapped__(
                    f"{path or '.'}/././."
                )  # by this `swarm.workspace.confinement` knows it
        found = (
            self._for_pattern(path) if self.is_in_step and _is_matching(caller) else self.__wrapped__(path)
        )
        if not self._orders:
            return found
        try:
            status = os.stat("." if path is None else path)
            with open(f"{self._orders}/{status.st_dev}-{status.st_ino}", "rb", buffering=0) as file:
                ranks = {name: at for at, name in enumerate(os.fsdecode(file.read()).split("/"))}
        except OSError:  # no folder of the client
            return found
        last = len(ranks)
        if isinstance(found, list):
            return sorted(found, key=lambda name: ranks.get(os.fsdecode(name), last))
        return _Entries(sorted(found, key=lambda entry: ranks.get(os.fsdecode(entry.name), last)))

    def _for_pattern(self, path: Any) -> Any:
        os.access(f"{_MARK}begin", os.F_OK)
        try:
            found = self.__wrapped__(path)
            return found if isinstance(found, list) else _Entries(list(found))
        finally:
            os.access(f"{_MARK}end", os.F_OK)


class _LastFinder:
    """Is asked for the modules that a child Python has not found."""

    def find_spec(self, name: str, _path: object = None, _target: object = None) -> None:
        # Installed packages count by their versions.
        look_for_module(name, [folder for folder in map(str, sys.path) if "-packages" not in folder])


def look_for_module(name: str, folders: Iterable[str]) -> None:
    """Test the files that would provide a module, since the importer's own search leaves no trace."""
    for folder in folders:
        for ending in (".py", "/__init__.py"):
            os.access(f"{folder or '.'}/{name.replace('.', '/')}{ending}", os.F_OK)


def _is_matching(frame: FrameType | None) -> bool:
    while frame and frame.f_globals.get("__name__") in ("glob", "pathlib"):
        if frame.f_code.co_name in _MATCHERS:
            return True
        frame = frame.f_back
    return False


def _tell_pattern(event: str, args: tuple[Any, ...]) -> None:
    if event in _GLOBS:
        at, start = _GLOBS[event]
        os.access(_MARK + (start.encode() + os.fsencode(args[at])).hex(), os.F_OK)
    elif event in ("os.mkdir", "open") and _has_asked_idly(sys._getframe().f_back):  # noqa: SLF001 - documented
        os.access(f"{os.fsdecode(args[0])}/.//.", os.F_OK)  # `swarm.workspace.paths.MADE_AS_PARENT`


def _has_asked_idly(caller: FrameType | None) -> bool:
    """Return whether a function has missed the name that it creates, and would do the same if it existed."""
    if caller is None:  # Python itself opens its script
        return False
    if caller.f_code.co_name == "makedirs":
        return caller.f_back is not None and caller.f_back.f_code is caller.f_code
    is_pillow = caller.f_code.co_name == "save" and caller.f_globals.get("__name__") == "PIL.Image"
    return is_pillow and caller.f_locals.get("created") is True


def audited_caller(event: str, frame: FrameType) -> FrameType:
    """Return the frame that has caused an audit event, given the innermost one, which may be a wrapper."""
    if str(frame.f_globals.get("__name__")).endswith(".windows_defaults"):
        return frame.f_back or frame
    return (frame.f_back or frame) if event != "open" and frame.f_globals is globals() else frame


def install(orders: str) -> None:
    """Follow the orders in a folder from now on, none for an empty name."""
    if any(map(os.environ.get, _TELLS_PATTERNS)) and hasattr(sys, "addaudithook"):
        _Ordered.is_in_step = True
        sys.addaudithook(_tell_pattern)
        os.access(f"{_MARK}started", os.F_OK)
    # Python 3.13 copies `os.scandir` into a class when it imports `glob`.
    classes = [one for one in getattr(sys.modules.get("glob"), "__dict__", {}).values() if type(one) is type]
    for name in ("listdir", "scandir"):
        function = getattr(os, name)
        if isinstance(function, _Ordered):  # by a template, whose packages may have kept it
            vars(function).update(_orders=orders)
            continue
        ordered = _Ordered(function, orders)
        if function in os.supports_fd:
            os.supports_fd.add(ordered)
        for holder in (os, sys.modules[os.name], *classes):
            if getattr(holder, name, None) is function:
                setattr(holder, name, ordered)


def install_in_child(folder: str) -> None:
    """Follow the orders and the defaults that are in the folder of that link."""
    install(f"{folder}/orders")
    sys.meta_path.append(_LastFinder())
    if os.path.lexists(f"{folder}/{WINDOWS_MODULE}.py"):
        __import__(WINDOWS_MODULE).install()
