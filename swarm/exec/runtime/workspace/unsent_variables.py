"""Stops the user's code when it looks up a variable that its submitter has, and has not sent.

The ``sitecustomize`` of every child Python imports a link to this file, so it uses only what Python has
loaded at its start. Libraries look up many variables that they can do without, so they are not stopped.
"""

from __future__ import annotations

import os
import sys

NAMES_VARIABLE = "SWARM_UNSENT"
"""Has their names, separated by spaces."""
MARK = "/dev/null/variable/"
"""Testing this path, followed by a name, tells the tracer."""
_OF_LOOKUPS = ("os", "collections.abc", "_collections_abc", "posixpath")
_LIBRARY = (os.path.dirname(os.__file__), "<frozen")  # noqa: PTH120 - pathlib would slow the start


def why_stopped(name: str) -> str:
    """Return the error of work that needs one."""
    return f"the task needs the variable {name}, which was not sent; add --env {name} (in Python, env_vars)"


def install(has_variables: bool = False) -> None:
    """Watch `os.environ`. If modules get the script's variables (`has_variables`), imports may do without."""
    names = frozenset(os.environ.get(NAMES_VARIABLE, "").split())
    base = type(os.environ)

    def look_up(variables: os._Environ[str], name: str) -> str:
        try:
            return base.__getitem__(variables, name)
        except KeyError:
            if name in names and _is_needed(has_variables):
                os.access(MARK + name, os.F_OK)
                raise SystemExit(why_stopped(name)) from None  # which `except Exception` lets pass
            raise

    if names:
        os.environ.__class__ = type(base.__name__, (base,), {"__getitem__": look_up})


def _is_needed(has_variables: bool) -> bool:
    first = frame = sys._getframe(2)  # noqa: SLF001 - documented
    while frame.f_back and frame.f_globals.get("__name__") in _OF_LOOKUPS:
        frame = frame.f_back
    file = frame.f_code.co_filename
    if "-packages/" in file or file.startswith(_LIBRARY):
        return False
    return not (has_variables and frame is not first and frame.f_code.co_name == "<module>")
