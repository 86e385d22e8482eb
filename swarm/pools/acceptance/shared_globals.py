"""Keeps a global that one function's calls change, and another's read, among the real workers.

Both functions stay at home if the reader is known before a node's change counts. It is if the pool has had
calls of it, or if it is a plain function or method of the program. A later reader gets an error.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterable
from typing import Any, Final, final

from swarm.state.global_uses import (
    Reach,
    aliases_of,
    definitions_in,
    own_modules,
    possible_readers,
)
from swarm.state.global_watch import Changes, Variable, shown


@final
class SharedGlobals:
    """The functions of one set of workers, by their names in the scheduler; safe in any thread.

    Args:
        initializer: of the workers.
        keeps_script: False if each batch brings a new copy of the script's globals, as in joblib.

    Attributes:
        roots: the definitions in the first call of each function.
    """

    def __init__(self, initializer: object = None, keeps_script: bool = True) -> None:
        self.roots: Final[dict[str, list[Any]]] = {}
        self._initializer, self._keeps_script = definitions_in(initializer), keeps_script
        self._changes: dict[str, Changes] = {}
        self._on_nodes: dict[str, set[Variable]] = {}
        self._reaches: dict[str, Reach] = {}
        self._obstacles: dict[str, str] = {}
        self._lock = threading.RLock()

    def add(self, function: str, call: object) -> str:
        """Take a call of a function that is not in `roots`; return why it cannot run anywhere, else ""."""
        with self._lock:
            roots = definitions_in(call)
            for changer, variables in self._on_nodes.items():
                if found := self._missed(Reach(roots, own_modules()), changer, variables):
                    return (
                        f"{_shown(function)} reads the global {found!r}, which calls of {_shown(changer)} "
                        "have changed on nodes; let those calls return their data, or use plain `python`"
                    )
            self.roots[function] = roots
            self._obstacles.clear()
            return ""

    def note(self, functions: Iterable[str], changes: Changes) -> None:
        """Take what calls of any of some functions have changed in a worker, on either side."""
        with self._lock:
            for function in functions:
                known = self._changes.setdefault(function, {})
                for variable, is_loaded in changes.items():
                    is_news = variable not in known or known[variable] > is_loaded
                    if is_news and (self._keeps_script or variable[0] != "__main__"):
                        known[variable] = is_loaded
                        self._obstacles.clear()

    def note_local(self, functions: set[str], changes: Changes) -> None:
        """Do `note` for a real worker, which may have run several functions since it last compared."""
        with self._lock:
            for variable, is_loaded in changes.items():
                users = []
                with contextlib.suppress(Exception):  # in the real pool's thread; `obstacle` meets it again
                    users = [
                        one for one in functions if len(functions) > 1 and self._reach(one).uses(variable)
                    ]
                self.note(users or functions, {variable: is_loaded})

    def obstacle(self, function: str, committed: Iterable[Variable] = ()) -> str:
        """Return why a function stays at home. If that is "", a node's changes of some variables count."""
        with self._lock:
            if function not in self._obstacles:
                self._obstacles[function] = self._why_reader(function) or self._why_changer(function)
            if committed and not self._obstacles[function]:
                self._on_nodes.setdefault(function, set()).update(self._changes[function].keys() & committed)
            return self._obstacles[function]

    def _why_reader(self, function: str) -> str:
        for changer, changes in self._changes.items():
            if (
                changer != function
                and changes
                and (found := self._missed(self._reach(function), changer, changes))
            ):
                return f"it reads the global {found!r}, which calls of {_shown(changer)} change"
        return ""

    def _why_changer(self, function: str) -> str:
        if not (changes := self._changes.get(function)):
            return ""
        modules, own = own_modules(), self._reach(function)
        setup = Reach(self._initializer, modules).functions
        readers = {_shown(other): self._reach(other) for other in self.roots if other != function}
        for variable in {alias for one in changes for alias in aliases_of(one, modules)}:
            for roots in possible_readers(variable, own, modules):
                if (name := repr(roots[0].__qualname__)) not in readers and roots[0] not in setup:
                    reach = Reach(roots, modules)
                    if not own.functions.keys() <= reach.functions.keys():  # else it is the likes of `main`
                        readers[name] = reach
        for name, reach in readers.items():
            if found := self._missed(reach, function, changes):
                return f"its calls change the global {found!r}, which {name} reads"
        return ""

    def _missed(self, reader: Reach, changer: str, variables: Iterable[Variable]) -> str:
        """Return the name of one of a function's changed variables on which some code depends, else ""."""
        modules, own = own_modules(), self._reach(changer)
        for variable in sorted(variables):
            aliases, is_loaded = aliases_of(variable, modules), self._changes[changer][variable]
            if any([reader.depends_on(one, is_loaded, own) for one in aliases]):
                return shown(variable)
        return ""

    def _reach(self, function: str) -> Reach:
        if function not in self._reaches:
            self._reaches[function] = Reach(self.roots.get(function, ()), own_modules())
        return self._reaches[function]


def _shown(function: str) -> str:
    return repr(function.partition(":")[2])
