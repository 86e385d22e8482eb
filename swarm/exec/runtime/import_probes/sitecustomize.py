"""Tells the tracer while a thread imports an installed package, since packages probe their machine then.

Every traced Python runs this file at its start, so it uses only what Python has loaded by then. The
Pythons of a workspace run a link to it, and also get `swarm.exec.runtime.listing_order` that way.
"""

# ruff: noqa: PTH120, SLF001 - pathlib and inspect would slow the start of each Python
from __future__ import annotations

import _thread
import _weakref
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

LISTING_MODULE = "_swarm_listing_order"
VARIABLES_MODULE = "_swarm_unsent_variables"
TRACED = "traced"
"""Are beside that link, the last if there is a tracer."""
_BEGIN, _END = "/dev/null/importing", "/dev/null/imported"  # as `swarm.workspace.recorder` knows them
_OF_INSPECTION = frozenset(["sys._getframe", "object.__getattr__", "builtins.id"])
_importing: dict[int, Any] = {}
"""For each such thread, a weak reference to the code of the outermost module."""
_is_installed = False


def install() -> None:
    """Begin to tell, unless this process does already."""
    global _is_installed  # noqa: PLW0603 - an audit hook belongs to the whole process
    if not _is_installed and hasattr(sys, "addaudithook"):
        _is_installed = True
        sys.addaudithook(_on_event)


def _on_event(event: str, args: tuple[Any, ...]) -> None:
    if not (_importing or event == "exec") or event in _OF_INSPECTION:
        return
    thread, caller = _thread.get_ident(), sys._getframe().f_back
    if reference := _importing.get(thread):
        # No event marks the end of an import. Its code is freed then, unless a traceback keeps it.
        frame, code = caller, reference()
        while code is not None and frame is not None:
            # Reading `f_code` is an event itself, so the cheaper test comes first.
            if frame.f_globals.get("__file__") == code.co_filename and frame.f_code is code:
                return
            frame = frame.f_back
        _end(reference)
    if event == "exec" and caller is not None and "importlib" in caller.f_code.co_filename:
        if "-packages/" in getattr(args[0], "co_filename", ""):
            os.access(_BEGIN, os.F_OK)
            _importing[thread] = _weakref.ref(args[0], _end)


def _end(reference: object) -> None:
    if _importing and _importing.get(_thread.get_ident()) is reference:
        del _importing[_thread.get_ident()]
        os.access(_END, os.F_OK)


if __name__ == "sitecustomize":
    _folder, _own = os.path.dirname(__file__), sys.modules.pop(__name__)
    if _has_workspace := os.path.lexists(f"{_folder}/{LISTING_MODULE}.py"):
        __import__(LISTING_MODULE).install_in_child(_folder)
        __import__(VARIABLES_MODULE).install()
        # A pool would take them for modules of the program.
        del sys.modules[LISTING_MODULE], sys.modules[VARIABLES_MODULE]
    if not _has_workspace or os.path.lexists(f"{_folder}/{TRACED}"):
        install()
    sys.path[:] = [place for place in sys.path if place != _folder]
    try:
        __import__(__name__)  # the one that this hides
    except ModuleNotFoundError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, _own)
