"""What a call does to the state that its whole process shares: `os.environ` and the settings of libraries."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable
from types import CodeType
from typing import Any, Final, final

from swarm.state.settings import LIBRARIES, Values

COMPARED: Final = frozenset(LIBRARIES.keys() - {"logging", "sys"})
"""A task has the script's log levels and recursion limit only in part."""
_ENVIRON: Final[dict[Any, Any]] = vars(os.environ)["_data"]
"""Copying it takes a fiftieth of the time that `os.environ` does."""


@final
class ProcessWatch:
    """Compares that state with what it was when the watch was made, or a library was imported."""

    def __init__(self) -> None:
        self._variables = _ENVIRON.copy()
        self._module_count = 0
        self._settings: dict[str, Values] = {}
        self.take_new_modules()

    def begin(self) -> None:
        """Come before each call. Only calls change settings, but swarm sets variables between them."""
        self._variables = _ENVIRON.copy()
        if self._module_count != len(sys.modules):
            self.take_new_modules()
        self._module_count = len(sys.modules)

    def take_new_modules(self) -> None:
        """Note the settings of the libraries that have been loaded since."""
        for name in COMPARED - self._settings.keys():
            with contextlib.suppress(KeyError, AttributeError):  # it is not loaded, or not completely
                self._settings[name] = LIBRARIES[name].read(sys.modules[name])

    def changes(self, codes: Iterable[CodeType]) -> list[str]:
        """Return labels for what a call has changed, given the program's functions that it can reach."""
        found = [] if self._variables == _ENVIRON else self._changed_variables(codes)
        for name, before in self._settings.items():
            try:
                if LIBRARIES[name].read(sys.modules[name]) != before:
                    found.append(f"{name}.settings")
            except (KeyError, ValueError):  # it was unloaded, or a setting has become another array
                found.append(f"{name}.settings")
        return found

    def undo(self) -> None:
        """Put the state back."""
        for name in _ENVIRON.keys() - self._variables.keys():
            del os.environ[os.fsdecode(name)]
        for name, value in self._variables.items() - _ENVIRON.items():
            os.environ[os.fsdecode(name)] = os.fsdecode(value)
        for name, before in self._settings.items():
            now = LIBRARIES[name].read(sys.modules[name])
            changed = {key: value for key, value in before.items() if repr(value) != repr(now.get(key))}
            if changed:
                LIBRARIES[name].write(sys.modules[name], changed)

    def _changed_variables(self, codes: Iterable[CodeType]) -> list[str]:
        names = {os.fsdecode(name) for name, _ in self._variables.items() ^ _ENVIRON.items()}
        if self._module_count != len(sys.modules):  # what an import sets, it sets in any process
            names &= {text for code in codes for text in code.co_consts if isinstance(text, str)}
        return [f"os.environ.{name}" for name in sorted(names) if not name.startswith("SWARM_")]
