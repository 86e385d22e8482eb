"""Gives an executor's libraries what the script has changed in them by calls, as soon as each is imported."""

from __future__ import annotations

import pickle
import sys
from collections.abc import Iterable
from typing import final

from swarm.state.script_state import LibraryChange


@final
class LibraryState:
    """That of one script.

    Attributes:
        lacking: the name of something in a loaded library that could not be made as the script has it.
    """

    def __init__(self, changes: Iterable[LibraryChange]) -> None:
        self.lacking = ""
        self._pending = list(changes)

    def modules(self) -> list[str]:
        """Return those for which it waits."""
        return [change.module for change in self._pending]

    def catch_up(self) -> None:
        """Change the modules that are loaded by now."""
        while due := [change for change in self._pending if change.module in sys.modules]:
            from swarm.state.library_changes import apply, find  # few programs need it

            self._pending = [change for change in self._pending if change not in due]
            for _, name, data in due:  # loading one may import more
                try:
                    change = pickle.loads(data)
                    apply(change, find(change.path))
                except Exception:  # it has no pickle, or this node has another version of the library
                    self.lacking = name
