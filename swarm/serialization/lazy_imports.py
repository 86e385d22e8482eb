"""The lazy imports of Python 3.15. Their placeholders cannot be pickled, and older Pythons have none."""

from __future__ import annotations

import contextlib
import sys
import types
from collections.abc import Iterable
from typing import Any, Final

from swarm.serialization.hidden_globals import global_names
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.pickle_errors import names_used

_PLACEHOLDER: Final = getattr(types, "LazyImportType", None)


def resolve_variables(variables: dict[str, Any], names: Iterable[str]) -> list[str]:
    """Carry out the lazy imports among some global variables, and return the names of those that fail.

    A failure is no error, since the program may never use that name.
    """
    failed = []
    for name in list(names) if _PLACEHOLDER else ():
        if type(variables.get(name)) is _PLACEHOLDER:
            try:
                variables[name] = variables[name].resolve()
            except Exception:  # an import runs the user's code
                failed.append(name)
            LOCAL_MODULES.names()
    return failed


def resolve_for(function: types.FunctionType) -> list[str]:
    """Do the same for the variables that a function uses, and for their submodules that it names."""
    if _PLACEHOLDER is None:
        return []
    names, attributes = global_names(function.__code__), names_used(function.__code__)
    failed = resolve_variables(function.__globals__, names)
    modules = [one for one in map(function.__globals__.get, names) if type(one) is types.ModuleType]
    for path in sorted(getattr(sys, "lazy_modules", ())):
        for module in [one for one in modules if path.startswith(f"{one.__name__}.")]:
            found = module
            for step in path.removeprefix(f"{module.__name__}.").split("."):
                if step not in attributes:
                    break
                with contextlib.suppress(Exception):
                    found = getattr(found, step)
    LOCAL_MODULES.names()
    return failed
