"""On a node: gives a module the program's variables when a task imports it, and not before.

The import may depend on what the task does first, or never happen.
"""

from __future__ import annotations

import functools
import pickle
import sys
from collections.abc import Callable, Sequence
from importlib.machinery import ModuleSpec, SourceFileLoader
from types import ModuleType
from typing import Any, Final, NoReturn, final

from swarm.core.errors import SerializationError

UNNAMED_SECRET: Final = "secret that the task's code does not name"  # noqa: S105 - it is none
IMPORTED_EVENT: Final = "swarm.imported"
"""The audit event for the end of an awaited module's import."""


@final
class LateModules:
    """An import hook.

    Attributes:
        awaited: by module, the pickle whose loading sets its variables.
        importing: the awaited modules that the import in progress has begun.
        on_import: is called when that has ended.
        packages: all their modules are watched.
    """

    def __init__(self) -> None:
        self.awaited: Final[dict[str, bytes]] = {}
        self.importing: Final[list[str]] = []
        self.on_import: Callable[[], object] = tuple
        self.packages = set[str]()
        self._watched = set[str]()

    def expect(self, module: str, data: bytes) -> bool:
        """Load such a pickle now or after the import; return whether it has replaced another."""
        if module in sys.modules:
            pickle.loads(data)
            return False
        self.watch(self._watched)
        before = self.awaited.get(module, data)
        self.awaited[module] = data
        return before != data

    def watch(self, modules: set[str]) -> None:
        """Have `on_import` called after the import of some modules too, and no longer for earlier ones."""
        self._watched = modules
        if self not in sys.meta_path:
            sys.meta_path.insert(0, self)

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: object = None, /
    ) -> ModuleSpec | None:
        """Find an awaited or watched module as Python does."""
        if (
            name not in self.awaited
            and name not in self._watched
            and name.partition(".")[0] not in self.packages
        ):
            return None
        specs = (finder.find_spec(name, path) for finder in sys.meta_path if finder is not self)
        spec = next(filter(None, specs), None)
        loader: Any = spec and spec.loader
        if isinstance(loader, SourceFileLoader):
            vars(loader)["exec_module"] = functools.partial(self._execute, name, loader.exec_module)
        return spec

    def _execute(self, name: str, execute: Callable[[ModuleType], None], module: ModuleType) -> None:
        # A variable may refer to a class of the module that has imported this one, and is still incomplete.
        begun = self.importing
        is_outermost = not begun
        begun.append(name)
        try:
            execute(module)
        finally:
            names = begun.copy() if is_outermost else []
            del begun[: len(names)]
        for ended in names:
            if data := self.awaited.pop(ended, b""):
                pickle.loads(data)
        if is_outermost:
            self.on_import()
            sys.audit(IMPORTED_EVENT)


LATE_MODULES: Final = LateModules()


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
