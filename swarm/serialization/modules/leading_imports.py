"""The installed modules that loading some pickles imports, in order, before a module of the project runs.

Such a module may set a variable or patch something first, so no later import may be done ahead of it.

An *entry* is a dotted name, ``module:name`` for ``from module import name``, or a dotted name behind
`OPTIONAL` if a failure is ignored.
"""

from __future__ import annotations

import ast
import contextlib
import io
import itertools
import os
import pickle
import sys
from collections.abc import Callable, Container, Iterable, Mapping
from importlib.machinery import PathFinder
from pathlib import Path
from typing import Any, Final, final

from swarm.serialization.modules.needed_modules import OPTIONAL, is_foreign

SIZE_MAX: Final = 16 * 1024 * 1024
"""So many bytes of a pickle are read."""
_CALLS_MAX: Final = 20_000
_LIBRARY: Final = Path(os.__file__).parent

Importers = Mapping[tuple[str, str], Callable[..., Iterable[str]]]
"""For the functions that import, by module and name: what returns the entries, given their arguments."""

_FIND: Final = ("swarm.serialization.program_image", "find")
_IMPORTERS: Final[Importers] = {
    ("importlib", "import_module"): lambda name: [name],
    ("cloudpickle.cloudpickle", "subimport"): lambda name: [name],
    _FIND: lambda module, _name: [module],
    ("swarm.serialization.sent_modules", "imported"): lambda module, folder, *_: ["" if folder else module],
}


class _End(Exception):
    """What comes now cannot be foreseen."""


def is_installed_folder(entry: str) -> bool:
    """Return whether an entry of `sys.path` holds the standard library or installed packages."""
    path = Path(entry)
    is_standard = path.is_relative_to(_LIBRARY) or (path.parent == _LIBRARY.parent and path.suffix == ".zip")
    return is_standard or path.name in ("site-packages", "dist-packages")


def project_folders() -> list[str]:
    """Return the other entries."""
    return [str(one) or "." for one in sys.path if not is_installed_folder(one)]


def carry_out(entry: str) -> None:
    """Import an entry."""
    module, _, name = entry.removeprefix(OPTIONAL).partition(":")
    with contextlib.suppress(*[Exception] * entry.startswith(OPTIONAL)):
        __import__(module, fromlist=name.split())


class _Placeholder(type):
    """Stands for each class, function and object of a pickle."""

    def __setitem__(cls, *_: object) -> None: ...

    __setstate__ = append = extend = add = __setitem__


@final
class LeadingImports:
    """Reads pickles without running anything of them.

    Args:
        importers: further ones.
        input_of: returns the pickle that is loaded for a persistent id; b"" if that is unknown.
        loaded: the modules that the loading process has already.
        folders: its `project_folders`, if they differ from those of this one.
    """

    def __init__(
        self,
        importers: Importers | None = None,
        input_of: Callable[[Any], bytes] = lambda _: b"",
        loaded: Container[str] = sys.modules,
        folders: list[str] | None = None,
    ) -> None:
        self._importers, self._input_of = {**_IMPORTERS, **(importers or {})}, input_of
        self._loaded = loaded
        self._entries: dict[str, None] = {}
        self._folders, self._read = folders or project_folders(), set[str]()
        self._is_own: dict[str, bool] = {}
        self._has_ended, self._call_count = False, 0
        self._anything = self._placeholder(lambda *_: ())

    def entries(self) -> list[str]:
        """Return the imports so far."""
        return list(self._entries)

    def read(self, *pickles: bytes) -> list[Any]:
        """Take pickles that share a memo, and return their values, in which only plain data is real."""
        file, values = io.BytesIO(), list[Any]()
        methods = {"find_class": self._find_class, "persistent_load": self._load_input}
        unpickler = type("Reader", (pickle.Unpickler,), methods)(file, buffers=itertools.repeat(b""))
        try:
            for data in () if self._has_ended else pickles:
                io.BytesIO.__init__(file, data[:SIZE_MAX])
                values.append(unpickler.load())
        except Exception:  # the real loading reports a fault
            self._has_ended = True
        return values

    def read_layers(self, layers: Iterable[bytes]) -> list[Any]:
        """Do the same for the layers of `swarm.serialization.program_image`."""
        pickles = list[bytes]()
        for layer in layers:
            self._importers.pop(_FIND, None)  # the layers have what calls name
            pickles += pickle.loads(layer) if len(layer) <= 4 * SIZE_MAX else [b""]
        return [one[1] for one in self.read(*pickles) if type(one) is tuple]

    def read_script(self, source: str) -> None:
        """Take the imports with which a script begins."""
        with contextlib.suppress(Exception):  # as in `read`
            self._read_code(source)

    def _read_code(self, source: str | bytes) -> None:
        for statement in ast.parse(source).body:
            for entry in _entries_of(statement):
                self._add(entry)

    def _placeholder(self, importer: Callable[..., Iterable[str]]) -> type:
        def call(_kind: type, /, *arguments: object, **_keywords: object) -> type:
            self._call_count += 1
            if self._call_count > _CALLS_MAX:
                raise _End
            for entry in importer(*arguments):
                self._add(entry)
            return self._anything

        return _Placeholder("Placeholder", (), {"__new__": call})

    def _find_class(self, module: str, name: str) -> type:
        self._add(module)
        importer = self._importers.get((module, name))
        return self._placeholder(importer) if importer else self._anything

    def _load_input(self, which: object) -> type:
        if not self.read(self._input_of(which)):
            raise _End
        return self._anything

    def _add(self, entry: str) -> None:
        module = entry.removeprefix(OPTIONAL).partition(":")[0]
        if not (top := module.partition(".")[0]):
            raise _End
        if top not in self._is_own:
            spec = None if top in self._loaded else PathFinder.find_spec(top, self._folders)
            self._is_own[top] = spec is not None
        if self._is_own[top]:
            self._follow(module)
            if ":" in entry:  # the name may be a further module
                raise _End
        elif is_foreign(module):
            self._entries[entry] = None

    def _follow(self, module: str) -> None:
        """Take the imports with which a module of the project and its packages begin."""
        folders = self._folders
        for name in itertools.accumulate(module.split("."), "{}.{}".format):
            spec = PathFinder.find_spec(name, folders)
            if spec is None or not spec.origin or not spec.origin.endswith(".py"):
                raise _End
            folders = list(spec.submodule_search_locations or ())
            if name not in self._read:
                self._read.add(name)
                self._read_code(Path(spec.origin).read_bytes())


def _entries_of(statement: ast.stmt) -> list[str]:
    match statement:
        case ast.Import(names):
            return [one.name for one in names]
        case ast.ImportFrom(module, names, 0):
            return [f"{module}:{one.name}" for one in names]
        case ast.Expr(ast.Constant()):
            return []
        case ast.Assign([ast.Name() | ast.Tuple()], value):
            ast.literal_eval(value)  # which raises for anything but constants
            return []
        case _:
            raise _End
