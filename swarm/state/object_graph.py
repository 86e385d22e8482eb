"""The objects that some packages' modules reach, as a graph that can be compared between processes.

As a script, this file imports those modules and writes their graph: the *reference*, which is what a worker
has before it is given any settings. So it imports only the standard library.
"""

from __future__ import annotations

import abc
import contextlib
import enum
import functools
import gc
import hashlib
import importlib
import itertools
import marshal
import os
import pickle
import re
import sys
import time
import types
from collections import deque
from collections.abc import Collection, Iterable
from contextvars import ContextVar
from typing import Any, Final, TypeAlias, final

Node: TypeAlias = tuple[str, dict[str, str], dict[str, int]]
"""An object's label, and by their steps the labels of its plain parts and the numbers of the others."""

OF_THE_PROCESS: Final = frozenset(
    """_frozen_importlib _frozen_importlib_external _io _thread _weakrefset asyncio atexit concurrent gc
    importlib io linecache logging multiprocessing os psutil queue ray re signal site subprocess swarm sys
    sysconfig tempfile threading threadpoolctl tqdm warnings weakref""".split()  # noqa: SIM905 - shorter
)
"""Packages whose state describes one process or its terminal. `ProcessState` has what a worker inherits."""
STATE: Final = ".__getstate__()"
"""The step to what an object keeps in native code, as a random generator does."""
REGISTERED: Final = ".register"
"""Begins the step to a virtual subclass."""
CONTEXT: Final = ".get()"
"""The step to the value of a context variable."""

_PLAIN: Final = frozenset([type(None), bool, int, float, complex, str, bytes])
_INTERPRETERS_OWN: Final = frozenset(
    """__annotations__ __annotations_cache__ __builtins__ __doc__ __loader__ __slotnames__ __spec__
    __warningregistry__""".split()  # noqa: SIM905 - shorter
)
_WRAPPED: Final[dict[type, tuple[str, ...]]] = {
    **dict.fromkeys([classmethod, staticmethod, types.MethodType], ("__func__",)),
    property: ("fget", "fset"),
    functools.partial: ("func", "args"),
    enum.Enum: ("_name_",),
}
"""The attributes that never change, and tell which one an instance is."""
_BASES: Final = (
    *(dict, set, list, deque, tuple, frozenset, type, ContextVar),
    *(types.ModuleType, types.FunctionType, types.CellType, *_WRAPPED),
)
_NUMBER: Final = re.compile(r"0x[0-9a-fA-F]{6,}")


def package_of(name: object) -> str:
    """Return the first part of a module's name."""
    return name.partition(".")[0] if isinstance(name, str) else ""


@final
class _Reader:
    """Looks into the instances of one class without running its code, as that of a proxy or a lazy module."""

    def __init__(self, kind: Any) -> None:
        self.name = f"{kind.__module__}.{kind.__qualname__}"
        self.base: Any = next((one for one in _BASES if issubclass(kind, one)), None)
        self.is_of_process = package_of(kind.__module__) in OF_THE_PROCESS and kind.__name__ != "_local"
        members = [vars(base) for base in kind.__mro__]
        self.get, self.show = [
            next(one[name] for one in members if type(one.get(name)) is types.WrapperDescriptorType)
            for name in ("__getattribute__", "__repr__")
        ]
        self.slots = {
            f".{name}": member
            for one in members
            for name, member in one.items()
            if "__slots__" in one and type(member) is types.MemberDescriptorType
        }
        own_size = object.__basicsize__ + (len(self.slots) + 2) * tuple.__itemsize__
        self.has_native_state = (
            self.base is None and kind.__basicsize__ > own_size and hasattr(kind, "__setstate__")
        ) and kind.__getstate__ is not object.__getstate__
        self.has_variables = bool(kind.__dictoffset__) or kind.__name__ == "_local"


_readers: Final[dict[int, tuple[_Reader, type]]] = {}


def _reader(value: object) -> _Reader:
    if (found := _readers.get(id(kind := type(value)))) is None:
        found = _readers[id(kind)] = _Reader(kind), kind
    return found[0]


def variables_of(value: object) -> Any:
    """Return an object's `__dict__`, else an empty one."""
    try:
        return reader.get(value, "__dict__") if (reader := _reader(value)).has_variables else {}
    except Exception:
        return {}


def label_of(value: Any) -> str:
    """Return a text that differs if one value cannot be turned into another by changing its parts."""
    kind = type(value)
    if kind in _PLAIN:
        return hex(value) if kind is int else repr(value)
    if kind is types.FunctionType:
        return f"<{value.__module__}.{value.__code__.co_qualname}:{value.__code__.co_firstlineno}>"
    reader = _reader(value)
    base, detail = reader.base, ""
    if base is tuple or base is frozenset:
        labels = map(label_of, base.__iter__(value))
        detail = ", ".join(labels if base is tuple else sorted(labels))
    elif base is type:
        detail = type.__repr__(value)
    elif base is types.ModuleType:
        return f"<module {variables_of(value).get('__name__')}>"
    elif base in _WRAPPED:
        detail = label_of(tuple([reader.get(value, name) for name in _WRAPPED[base]]))
    elif base is None and not reader.is_of_process:
        detail = _native_value(value, reader)
    return f"<{reader.name} {detail}>"


def _native_value(value: Any, reader: _Reader) -> str:
    if reader.has_native_state:
        with contextlib.suppress(Exception):
            if value.__getstate__() is None:  # it can only be replaced, as NumPy's `Generator`
                return hashlib.blake2b(pickle.dumps(value)).hexdigest()
    if reader.show is object.__repr__ or type(value) is types.SimpleNamespace:
        return ""
    try:
        with memoryview(value) as view:  # pointers and the padding of long doubles differ in each process
            is_plain = view.format.lstrip("<>=Z") in "?bBhHiIlLqQefd"
            return hashlib.blake2b(view.tobytes(), digest_size=16).hexdigest() * is_plain
    except (TypeError, ValueError):
        with contextlib.suppress(Exception):
            return _without_addresses(reader.show(value), value)
    return ""


def _without_addresses(text: str, value: Any) -> str:
    """Return an object's repr without the addresses, which differ in each process."""
    if "0x" not in text:
        return text
    ids = {id(value), *map(id, gc.get_referents(value))}
    text = _NUMBER.sub(lambda number: "" if int(number[0], 16) in ids else number[0], text)
    try:
        if _NUMBER.search(text):
            value.__reduce_ex__(pickle.HIGHEST_PROTOCOL)
    except Exception:  # a handle, such as a pointer of cffi: its numbers mean nothing in another process
        return _NUMBER.sub("", text)
    return text


def keys_of(value: Any) -> dict[str, Any]:
    """Return the keys of a dictionary or the members of a set, by their steps."""
    keys = list(_reader(value).base.__iter__(value))
    steps = [f"[{label}]" for label in map(label_of, keys)]
    if len(found := dict(zip(steps, keys, strict=True))) == len(keys):
        return found
    counts = {step: itertools.count() for step in found}
    return {f"{step}#{next(counts[step])}": key for step, key in zip(steps, keys, strict=True)}


def parts_of(value: Any) -> dict[str, Any]:
    """Return what an object holds, by the steps that lead there."""
    reader, parts = _reader(value), dict[str, Any]()
    if (base := reader.base) is dict:
        parts = dict(zip(keys_of(value), dict.values(value), strict=True))
    elif base is set:
        parts = dict.fromkeys(keys_of(value))
    elif base is list or base is tuple or base is deque:
        parts = {f"[{at}]": one for at, one in enumerate(base.__iter__(value))}
    elif base is types.FunctionType:
        parts = {".__defaults__": value.__defaults__, ".__kwdefaults__": value.__kwdefaults__}
        for name, cell in zip(value.__code__.co_freevars, value.__closure__ or (), strict=True):
            parts[f".__closure__[{name}]"] = cell
    elif base is type and "_abc_impl" in variables_of(value) and issubclass(type(value), abc.ABCMeta):
        registry = vars(abc)["_get_dump"](value)[0]  # nothing else lists them
        parts = {f"{REGISTERED}({label_of(one())})": one() for one in registry}
    elif base is types.MethodType:
        return {".__self__": value.__self__}
    elif base is types.CellType:
        with contextlib.suppress(ValueError):
            parts[".cell_contents"] = value.cell_contents
    elif base is ContextVar:
        with contextlib.suppress(LookupError):
            parts[CONTEXT] = value.get()
    elif reader.has_native_state:
        with contextlib.suppress(Exception):
            parts[STATE] = hashlib.blake2b(_flattened(value.__getstate__()).encode()).hexdigest()
    return parts | _attributes_of(value, reader)


def _attributes_of(value: Any, reader: _Reader) -> dict[str, Any]:
    variables = list(variables_of(value).items())
    found = {f".{name}": one for name, one in variables if name not in _INTERPRETERS_OWN}
    for step, slot in reader.slots.items():
        with contextlib.suppress(AttributeError):
            found[step] = slot.__get__(value)
    return found


def _flattened(state: Any) -> str:
    if isinstance(state, dict):
        state = list(state.items())
    return " ".join(map(_flattened, state)) if isinstance(state, list | tuple) else label_of(state)


@final
class Graph:
    """The objects of this process that some modules reach without passing through another package.

    Attributes:
        nodes: the first has a link to each of the modules, by its name.
        objects: the object of each node.
    """

    def __init__(self, modules: Collection[str]) -> None:
        self._packages = set(map(package_of, modules))
        # By its id, an object's number or its label. What belongs to the interpreter is a leaf.
        shared = [*map(variables_of, sys.modules.copy().values()), *vars(sys).values()]
        self._known: dict[int, int | str] = {
            id(one): _reader(one).name for one in shared if type(one) in (dict, list)
        }
        roots = {name: sys.modules[name] for name in modules if name in sys.modules}
        self.objects: list[Any] = [None, *roots.values()]
        self.nodes: list[Node] = [("", {}, dict(zip(roots, itertools.count(1))))]
        while len(self.nodes) < len(self.objects):
            self.nodes.append(self._node(self.objects[len(self.nodes)]))

    def _node(self, value: Any) -> Node:
        leaves, links = dict[str, str](), dict[str, int]()
        for step, part in parts_of(value).items():
            if (kind := type(part)) in _PLAIN:
                leaves[step] = hex(part) if kind is int else repr(part)  # `label_of`, without a call
                continue
            if (edge := self._known.get(id(part))) is None:
                edge = self._known[id(part)] = label_of(part) if self._is_leaf(part) else len(self.objects)
                self.objects += [part] * isinstance(edge, int)
            if isinstance(edge, int):
                links[step] = edge
            else:
                leaves[step] = edge
        return label_of(value), leaves, links

    def _is_leaf(self, value: Any) -> bool:
        reader = _reader(value)
        if (base := reader.base) is types.FunctionType:
            return (
                not (value.__closure__ or value.__defaults__ or value.__kwdefaults__ or value.__dict__)
                or package_of(value.__module__) not in self._packages
            )
        if base is type:
            return package_of(variables_of(value).get("__module__")) not in self._packages
        if base is None:
            return reader.is_of_process or not (
                reader.has_variables or reader.slots or reader.has_native_state
            )
        if base is tuple:
            return _PLAIN.issuperset(map(type, tuple.__iter__(value)))
        return reader.is_of_process or base in (
            types.ModuleType,
            frozenset,
            property,
            classmethod,
            staticmethod,
        )


def import_all(modules: Iterable[str]) -> None:
    """Import those of some modules that can be; another process has them, perhaps by other means."""
    for name in modules:
        if name in sys.modules or name.endswith(".__main__"):  # the latter would run
            continue
        with contextlib.suppress(Exception):
            importlib.import_module(name)


def stamp_of(path: str) -> tuple[int, ...]:
    """Return what changes with a file, and is empty if there is none."""
    try:
        status = os.stat(path)
    except (OSError, ValueError):
        return ()
    return status.st_ino, status.st_size, status.st_mtime_ns


def _write_reference() -> None:
    """Write the stamps of the files that the imports have read, the graph, and the CPU seconds."""
    stamps: dict[str, tuple[int, ...]] = {}

    def note(file: object) -> None:
        if isinstance(file, str | bytes | os.PathLike):
            path = os.path.abspath(os.fsdecode(file))
            if not path.startswith(("/proc/", "/sys/", "/dev/")) and "__pycache__" not in path:
                stamps.setdefault(path, stamp_of(path))

    gc.disable()
    sys.path[:], modules, imported = marshal.load(sys.stdin.buffer)  # noqa: S302 - from the parent
    with open(os.dup(1), "wb") as output:
        os.dup2(2, 1)  # imports may print
        sys.addaudithook(lambda event, args: note(args[0]) if event == "open" else None)
        import_all(imported)
        for module in sys.modules.copy().values():
            note(variables_of(module).get("__file__"))
        output.write(marshal.dumps((stamps, marshal.dumps(Graph(modules).nodes), time.process_time())))
    os._exit(0)  # nor need their threads end


if __name__ == "__main__":
    _write_reference()
