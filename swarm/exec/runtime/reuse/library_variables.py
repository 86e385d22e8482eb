"""Tells whether a task has put something into a library, as ``mimetypes.add_type(file.read(), …)`` does."""

from __future__ import annotations

import sys
from types import ModuleType
from typing import Final, final

from swarm.exec.runtime.calls.function_cache import FunctionCache
from swarm.state.contents import contents_of
from swarm.state.object_graph import package_of
from swarm.state.settings import WITHOUT_OTHER_STATE


@final
class LibraryVariables:
    """Compares the containers at the top of the modules that the program's own have imported."""

    def __init__(self, functions: FunctionCache) -> None:
        self._functions: Final = functions
        self._digests: Final[dict[ModuleType, bytes]] = {}
        self._module_count = 0

    def before_call(self) -> None:
        """Take the modules of a new function, and what imports have registered."""
        loaded = next(reversed(self._functions.job.functions.values()))
        if loaded.has_noted_libraries and self._module_count == len(sys.modules):
            return
        loaded.has_noted_libraries, self._module_count = True, len(sys.modules)
        own = [*loaded.namespaces.modules.values(), *self._functions.project_modules()]
        for variables in [getattr(loaded.function, "__globals__", {}), *map(vars, own)]:
            for module in [one for one in variables.values() if type(one) is ModuleType and one not in own]:
                if package_of(module.__name__) not in WITHOUT_OTHER_STATE:
                    self._digests[module] = b""
        self._digests.update({module: _digest_of(module) for module in self._digests})

    def have_changed(self) -> bool:
        """Return whether one has since the last question, in a call that has imported nothing."""
        now = {module: _digest_of(module) for module in self._digests}
        has_changed = now != self._digests and self._module_count == len(sys.modules)
        self._digests.update(now)
        return has_changed


def _digest_of(module: ModuleType) -> bytes:
    variables = [one for name, one in vars(module).items() if not name.endswith("__")]
    return contents_of([one for one in variables if type(one) in (dict, list, set)], ()).digest
