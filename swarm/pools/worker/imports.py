"""Which modules a worker has imported, or has looked for in vain."""

from __future__ import annotations

import os
import sys
from typing import Final, final

from swarm.adapter.workers import shared_lookups

_OF_NODE: Final = frozenset([*sys.stdlib_module_names, "swarm", "sitecustomize", "usercustomize"])
_LIBRARY: Final = f"{os.path.dirname(os.__file__)}/"
"""It has modules that `sys.stdlib_module_names` omits, such as the settings of this build of Python."""


@final
class Imports:
    """The last finder of this process, so it is asked only for modules that are absent."""

    def __init__(self) -> None:
        self._absent, self._loaded, self._count = set[str](), frozenset[str](), 0
        sys.meta_path.append(self)
        for name in shared_lookups().missing - sys.modules.keys():
            self.find_spec(name)

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> None:
        """Note the name of a module that no other finder has."""
        if name.partition(".")[0] not in _OF_NODE:
            self._absent.add(name)

    def names(self) -> frozenset[str]:
        """Return them; a package stands for its modules if it is installed.

        The script and the modules that came by value have no file, and are left out.
        """
        if self._count != len(sys.modules):
            self._count, found = len(sys.modules), set[str]()
            for name, module in sys.modules.copy().items():
                if (top := name.partition(".")[0]) in _OF_NODE or not (file := _file_of(module)):
                    continue
                if "-packages/" not in file:
                    found.update([name] * (not file.startswith(_LIBRARY)))
                elif not top.startswith("_"):  # such as the start-up hooks of the node's packages
                    found.add(top)
            self._loaded |= found - {"__main__", "__mp_main__"}
        return self._loaded.union(self._absent)


def _file_of(module: object) -> str:
    try:  # any usual access would load a lazy module
        return str(object.__getattribute__(module, "__spec__").origin or "")
    except AttributeError:
        return ""
