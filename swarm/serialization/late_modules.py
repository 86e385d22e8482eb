"""On a node: gives a module the program's variables when a task imports it, and not before.

The import may depend on what the task does first, or never happen.
"""

from __future__ import annotations

import pickle
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Final, NoReturn, final

from swarm.core.errors import SerializationError

IMPORTED_EVENT: Final = "swarm.imported"
"""The audit event for the end of an awaited module's import."""


@final
class LateModules:
    """An import hook.

    Attributes:
        awaited: by module, the pickle whose loading sets its variables.
        importing: the awaited modules that the import in progress has begun.
    """

    def __init__(self) -> None:
        self.awaited: Final[dict[str, bytes]] = {}
        self.importing: Final[list[str]] = []

    def expect(self, module: str, data: bytes) -> bool:
        """Load such a pickle now or after the import; return whether it has replaced another."""
        if module in sys.modules:
            pickle.loads(data)
            return False
        if self not in sys.meta_path:
            sys.meta_path.insert(0, self)
        before = self.awaited.get(module, data)
        self.awaited[module] = data
        return before != data

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: object = None, /
    ) -> ModuleSpec | None:
        """Find an awaited module as Python does."""
        spec = PathFinder.find_spec(name, path) if name in self.awaited else None
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path)
        return spec


LATE_MODULES: Final = LateModules()


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        # A variable may refer to a class of the module that has imported this one, and is still incomplete.
        begun = LATE_MODULES.importing
        is_outermost = not begun
        begun.append(self.name)
        try:
            super().exec_module(module)
        finally:
            names = begun.copy() if is_outermost else []
            del begun[: len(names)]
        for name in names:
            if data := LATE_MODULES.awaited.pop(name, b""):
                pickle.loads(data)
        if is_outermost:
            sys.audit(IMPORTED_EVENT)


@final
class Unsent:
    """Stands for the value of a variable that could not be pickled. Any use of it raises an error."""

    def __init__(self, variable: str, kind: str) -> None:
        self._problem = f"your program has set {variable} to a {kind}, which cannot be sent"
        self._arguments = (variable, kind)

    def __reduce__(self) -> tuple[type[Unsent], tuple[str, str]]:
        return Unsent, self._arguments

    def _refuse(self, *_args: object, **_kwargs: object) -> NoReturn:
        raise SerializationError(f"{self._problem}; create it in the task, or when its module is imported")

    __getattr__ = __call__ = __bool__ = __eq__ = __hash__ = __str__ = _refuse
    __enter__ = __exit__ = __iter__ = __len__ = __getitem__ = __setitem__ = _refuse
