"""Pickling for workers that keep a copy of a program's globals, as the workers of a process pool do.

Calls and results name the program's functions and classes. Those travel once, by value, in *layers*: pickles
that share one memo, so that each object is made once and a later layer never resets a variable.
"""

from __future__ import annotations

import contextlib
import functools
import importlib
import importlib.machinery
import io
import itertools
import pickle
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from types import FunctionType, MethodType, ModuleType
from typing import Any, Final, NamedTuple, TypeAlias, final

from swarm.serialization.bare_classes import is_installed
from swarm.serialization.buffers import Buffers
from swarm.serialization.by_value import ByValuePickler, module_state
from swarm.serialization.hidden_globals import global_names
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.modules.needed_modules import DYNAMIC, LAZY, OPTIONAL, with_needs
from swarm.serialization.namespaces import Namespaces
from swarm.serialization.serialize import PROTOCOL

Name: TypeAlias = tuple[str, str]
"""A module, and a qualified name in it."""
Inspect: TypeAlias = Callable[[Any], object]
"""Sees each object that is no plain value or container, and may refuse it by raising."""

_DEFINITIONS: Final = (type, FunctionType, type(functools.lru_cache(len)))
_LOOKUPS: Final = frozenset(["globals", "eval", "exec"])
_SEGMENT_BYTES: Final = 192 * 1024
"""More than any frame of a pickle, so a write of this size is the content of one object."""


class Pickled(NamedTuple):
    """A pickle, its large buffers, the Pythons that can load it, and the definitions that it names."""

    data: bytes
    buffers: list[bytes]
    python: str
    names: set[Name]
    cuts: Sequence[int] = ()

    def segments(self) -> list[bytes]:
        """Return the pickle in parts, with each large text or byte string apart: others may have it too."""
        return [self.data[start:end] for start, end in itertools.pairwise([None, *self.cuts, None])]


class _SegmentedFile(io.BytesIO):
    def __init__(self) -> None:
        super().__init__()
        self.cuts: list[int] = []

    def write(self, data: Any) -> int:
        if (size := super().write(data)) >= _SEGMENT_BYTES:
            self.cuts += self.tell() - size, self.tell()
        return size


def find(module: str, name: str) -> Any:
    """Return what has a qualified name in a module."""
    return functools.reduce(getattr, name.split("."), importlib.import_module(module))


def own_modules() -> dict[str, ModuleType]:
    """Return the script and the other loaded modules that are not installed, by name."""
    LOCAL_MODULES.names()
    return {
        name: one
        for name, one in sys.modules.copy().items()
        if type(one) is ModuleType and LOCAL_MODULES.is_local(name)
    }


def dump_named(value: object, inspect: Inspect = id, *, script_by_value: bool = False) -> Pickled:
    """Pickle a value for any Python, with the program's definitions by name; raises whatever pickling does.

    With `script_by_value`, what cannot be imported travels by value, as with cloudpickle.
    """
    names: set[Name] = set()

    def reduce(item: Any) -> Any:
        inspect(item)
        if script_by_value and type(item) is ModuleType and _is_imported(item, item.__name__, ""):
            return importlib.import_module, (item.__name__,)
        if type(item) is MethodType and not script_by_value:  # the name of a class method gives it bound
            return getattr, (item.__self__, item.__name__)
        if not isinstance(item, _DEFINITIONS) or item.__module__ == "builtins" or is_installed(item):
            return NotImplemented
        name = (item.__module__, item.__qualname__)
        if script_by_value:
            return (find, name) if _is_imported(item, *name) else NotImplemented
        if "<" in name[1]:
            raise pickle.PicklingError(f"Can't pickle local object {name[1]!r}")
        names.add(name)
        return find, name

    LOCAL_MODULES.names()
    pickler = ByValuePickler(file := _SegmentedFile(), PROTOCOL, "", buffers := Buffers())
    pickler.first_reducer = reduce
    pickler.dump(value)
    pickler.clear_memo()  # the pickler is part of a cycle, and would keep the value alive
    views, buffers.views = list(map(bytes, buffers.views)), []
    cuts = [at - file.tell() for at in file.cuts]  # from the end, since the needs go in front
    return Pickled(with_needs(file.getvalue(), pickler.needs), views, pickler.python, names, cuts)


def _is_installed_class_method(method: MethodType) -> bool:
    """Return whether to send it by name. By value, it would set a copy of its library's variables."""
    owner, function = method.__self__, method.__func__
    return (
        isinstance(owner, type)
        and isinstance(function, FunctionType)
        and is_installed(owner)
        and not LOCAL_MODULES.is_local(str(function.__globals__.get("__name__")))
        and getattr(owner, function.__name__, None) == method
    )


def _is_imported(item: object, module: str, name: str) -> bool:
    with contextlib.suppress(AttributeError, KeyError):
        found = functools.reduce(getattr, filter(None, name.split(".")), sys.modules[module])
        return found is item and module not in ("__main__", "__mp_main__") and LOCAL_MODULES.is_local(module)
    return False


@final
class ImageWriter(ByValuePickler):
    """Writes the layers of this process, whose variables must not change between them.

    Attributes:
        variables: the global ones that the layers have.
    """

    def __init__(self, inspect: Inspect) -> None:
        self._file = io.BytesIO()
        super().__init__(self._file, PROTOCOL, "", None)
        self._inspect = inspect
        self._earlier: set[tuple[int, str]] = set()
        self._written: set[tuple[int, str]] = set()
        self.variables: Final[set[Name]] = set()
        self._whole: set[str] = set()

    def layer(self, names: Iterable[Name], value: object = None) -> bytes:
        """Return the next layer, with some definitions and a value. After an error there can be no other."""
        LOCAL_MODULES.names()
        self.dump(({name: find(*name) for name in names}, value))
        pickles = [self._take()]
        while wanted := self._imported_by_code() - self._whole:
            self._whole |= wanted
            self.dump({name: sys.modules[name] for name in sorted(wanted)})
            pickles.append(self._take())
        return with_needs(pickle.dumps(pickles, PROTOCOL), self._installed_needs())

    def reducer_override(self, item: Any) -> Any:
        self._inspect(item)
        if type(item) is FunctionType and LOCAL_MODULES.is_local(str(item.__globals__.get("__name__"))):
            if is_installed(item):  # a wrapper that has taken the name and the place of a library's function
                return self._reduce_function(item)
        if type(item) is MethodType and _is_installed_class_method(item):
            return getattr, (item.__self__, item.__name__)
        reduced = super().reducer_override(item)
        if type(item) is ModuleType and isinstance(reduced, tuple) and len(reduced) > 2:
            self._drop_earlier(reduced[2], vars(item))
        return reduced

    def _reduce_function(self, function: FunctionType) -> Any:
        reduced = super()._reduce_function(function)
        used, names = reduced[2][1]["__globals__"], set(function.__code__.co_names)
        if "sys" in used and "modules" in names:
            self.needs |= {DYNAMIC, LAZY + function.__module__}
        if names & _LOOKUPS and not _LOOKUPS.isdisjoint(global_names(function.__code__)):
            used.update(module_state(function.__globals__))
        self._drop_earlier(used, function.__globals__)
        return reduced

    def _drop_earlier(self, state: dict[str, Any], variables: dict[str, Any]) -> None:
        for name in list(state):
            self._written.add((id(variables), name))
            self.variables.add((str(variables.get("__name__")), name))
            if (id(variables), name) in self._earlier:
                del state[name]

    def _take(self) -> bytes:
        data = self._file.getvalue()
        self._file.truncate(self._file.seek(0))
        self._earlier |= self._written
        return data

    def _installed_needs(self) -> list[str]:
        return [need for need in self.needs if not LOCAL_MODULES.is_local(need.lstrip(LAZY + OPTIONAL))]

    def _imported_by_code(self) -> set[str]:
        """Return the program's loaded modules that an import in a worker may reach."""
        tops = {need[1:].partition(".")[0] for need in self.needs if need[0] in (LAZY, OPTIONAL)}
        specs = map(importlib.machinery.PathFinder.find_spec, tops - sys.modules.keys())
        files = [str(spec.origin) for spec in specs if spec and "-packages" not in str(spec.origin)]
        is_open = DYNAMIC in self.needs or any([Path(file).is_relative_to(Path.cwd()) for file in files])
        own = own_modules()
        return {name for name in own if name.partition(".")[0] in tops or (is_open and name[:2] != "__")}


@final
class Image:
    """A worker's copy of the program.

    Attributes:
        namespaces: its modules and classes.
        modules: those that came whole, which belong into `sys.modules`.
        named: holds the definitions that calls have named, which need not be among those modules' variables.
        layer_count: how many layers it has.
    """

    def __init__(self) -> None:
        self.namespaces = Namespaces()
        self.modules: dict[str, ModuleType] = {}
        self.named = ModuleType("__main__")
        self.layer_count = 0
        self._definitions: dict[Name, object] = {}
        self._file = io.BytesIO()
        self._layers = pickle.Unpickler(self._file)

    def add_layer(self, layer: bytes) -> Any:
        """Load the next layer, and return its value."""
        with self.namespaces:
            (definitions, value), *modules = map(self._load_next, pickle.loads(layer))
        self._definitions |= definitions
        vars(self.named).update({".".join(name): one for name, one in definitions.items()})
        for some in modules:
            self.modules |= some
        self.layer_count += 1
        return value

    def load(self, data: bytes, buffers: Sequence[bytes] = ()) -> Any:
        """Return the value of :func:`dump_named`. Variables that the image has keep their values."""
        unpickler = _Unpickler(io.BytesIO(data), buffers=map(bytearray, buffers))
        unpickler.definitions = self._definitions
        with self.namespaces:
            return unpickler.load()

    def _load_next(self, data: bytes) -> Any:
        io.BytesIO.__init__(self._file, data)
        try:
            return self._layers.load()
        finally:
            io.BytesIO.__init__(self._file)


class _Unpickler(pickle.Unpickler):
    definitions: dict[Name, object]

    def find_class(self, module: str, name: str) -> Any:
        found, known = super().find_class(module, name), self.definitions
        return (lambda *key: known[key] if key in known else find(*key)) if found is find else found
