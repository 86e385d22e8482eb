"""Lets plain `pickle` inside a task find the classes and functions that came with the task by value.

pickle looks them up in their modules, which the node does not have. For the rest of the call it gets
stand-ins for those. Picklers that can send code by value get none: their pickles are loaded where the names
mean nothing.
"""

from __future__ import annotations

import dis
import functools
import sys
from collections.abc import Callable, Iterator
from importlib.machinery import ModuleSpec
from types import FrameType, FunctionType, ModuleType
from typing import Any, Final, final

from swarm.serialization.namespaces import Namespaces

_BY_VALUE: Final = frozenset(
    ["swarm", "cloudpickle", "dill", "multiprocessing", "loky", "dask", "partd", "pyspark"]
)
_MACHINERY: Final = (__name__, "pickle", "importlib._bootstrap", "_frozen_importlib")
_FUNCTIONS: Final = (FunctionType, type(functools.lru_cache(len)))


@final
class StandInModules:
    """The last finder of `sys.meta_path`, given what returns the namespaces of the call in progress.

    Attributes:
        made: the names of the stand-ins in `sys.modules`.
    """

    def __init__(self, current: Callable[[], Namespaces]) -> None:
        self.made: list[str] = []
        self._current = current

    def install(self) -> None:
        """Begin to answer, also for the script's own module."""
        finder: Any = self
        if finder not in sys.meta_path:
            sys.meta_path.append(finder)
            vars(sys.modules["__main__"]).setdefault("__getattr__", functools.partial(self._find, "__main__"))

    def clear(self) -> None:
        """Remove the stand-ins."""
        while self.made:
            sys.modules.pop(self.made.pop(), None)

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Return the spec of a stand-in, if the call has something of that module."""
        loader: Any = self
        if _is_plain_pickle() and any(
            [f"{one.__module__}.".startswith(f"{name}.") for one in self._defined()]
        ):
            return ModuleSpec(name, loader, is_package=True)
        return None

    def create_module(self, spec: ModuleSpec) -> None:
        """Leave that to Python."""

    def exec_module(self, module: ModuleType) -> None:
        """Make a module a stand-in."""
        self.made.append(module.__name__)
        vars(module)["__getattr__"] = functools.partial(self._find, module.__name__)

    def _find(self, module: str, name: str) -> object:
        for item in self._defined() if not name.startswith("__") and _is_plain_pickle() else ():
            if (item.__module__, item.__qualname__) == (module, name):
                return item
        raise AttributeError(f"module {module!r} has no attribute {name!r}")

    def _defined(self) -> Iterator[Any]:
        namespaces = self._current()
        yield from list(namespaces.classes)
        for module in list(namespaces.modules.values()):
            yield from [value for value in list(vars(module).values()) if type(value) in _FUNCTIONS]


def _is_plain_pickle() -> bool:
    """Return whether the caller is neither an import statement nor a pickler by value."""
    frame: FrameType | None = sys._getframe()  # noqa: SLF001 - documented
    while frame is not None and frame.f_globals.get("__name__") in _MACHINERY:
        frame = frame.f_back
    if frame is None or frame.f_code.co_code[frame.f_lasti] == dis.opmap["IMPORT_NAME"]:
        return False
    return (_BY_VALUE | {"importlib"}).isdisjoint(str(frame.f_globals.get("__name__")).split("."))
