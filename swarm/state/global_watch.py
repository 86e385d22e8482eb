"""Names the globals that calls change in a worker, here or on a node. Every worker imports this.

A fingerprint runs none of the program's code and has a bounded cost, so a local worker can take its first
before anything is offloaded. It samples large values, and leaves out the private state of libraries' objects.
"""

from __future__ import annotations

import contextlib
import functools
import gc
import io
import itertools
import os
import sys
import time
import zlib
from collections import deque
from collections.abc import Iterable, Iterator
from types import FunctionType, MemberDescriptorType, ModuleType
from typing import Any, Final, TypeAlias, final

Variable: TypeAlias = tuple[str, str, str]
"""A module, a global, and "" or, for a class or function, an attribute or a variable of its closure."""
Changes: TypeAlias = dict[Variable, bool]
"""For each whether it was only *loaded*: it was None or absent, as a model is before its first use."""

CONTAINERS: Final[tuple[Any, ...]] = (dict, list, tuple, set, frozenset, deque)
_WRAPPERS: Final = (staticmethod, classmethod, type(functools.cache(len)))
ATOMS: Final = frozenset([int, float, complex, bool, str, bytes, type(None)])
_ALLOWED: Final = (
    "random.",
    "numpy.random.",
    "logging.",
    "tqdm.",
    "threading.",
    "swarm.",
    "IPython.",
    "ipykernel.",
)
"""The modules of generators, log handlers and the like, whose state is each worker's own affair."""
_OBJECTS_MAX: Final = 500
_ITEMS_MAX: Final = 20_000
_CELLS_MAX: Final = 1000
_BYTES_MAX: Final = 1024 * 1024
"""Each of these takes up to a millisecond for one variable."""
_LOOK_SHARE: Final = 0.01


def module_name(name: object) -> str:
    """Return the name of a module as the program's own process has it."""
    return "__main__" if name == "__mp_main__" else str(name)


def shown(variable: Variable) -> str:
    """Return a variable as the program would write it."""
    return ".".join(filter(None, variable)).removeprefix("__main__.")


def program_modules() -> list[ModuleType]:
    """Return the script, and the loaded modules that are not installed."""
    standard, found = os.path.dirname(os.__file__), [sys.modules["__main__"]]
    for name, module in sys.modules.copy().items():
        file = vars(module).get("__file__") if type(module) is ModuleType else None
        if type(file) is str and "-packages" not in file and not file.startswith(standard):
            found += [module] * (name.partition(".")[0] != "swarm" and module is not found[0])
    return found


@final
class _Namespace:
    """Stands for a module that has certain variables."""

    def __init__(self, variables: dict[str, Any]) -> None:
        self.__dict__ = variables


def with_spawned_script(modules: list[Any]) -> list[Any]:
    """Add the script's real globals, given its definitions first. Without fork, its module is a copy."""
    waiting = list(vars(modules[0]).values())
    for _ in range(3):  # a decorator, on a method, of a class
        values, waiting = waiting, []
        for one in values:
            if type(one) is FunctionType:
                if one.__globals__.get("__name__") == "__mp_main__":
                    return [*modules, _Namespace(one.__globals__)]
                waiting += dict(closure_of(one)).values()
            elif type(one) in _WRAPPERS:
                waiting.append(one.__wrapped__)
            elif issubclass(type(one), type) and vars(one).get("__module__") == "__mp_main__":
                waiting += vars(one).values()
    return modules


def attributes_of(value: object) -> dict[str, Any]:
    """Return the `__dict__` of an instance, without asking its `__getattr__`."""
    with contextlib.suppress(Exception):
        return dict(object.__getattribute__(value, "__dict__"))
    return {}


def unbound(member: Any) -> Any:
    """Return the function of a static method or a class method, and anything else as it is."""
    return member.__func__ if type(member) in (staticmethod, classmethod) else member


def closure_of(function: FunctionType) -> Iterator[tuple[str, Any]]:
    """Yield the names and values in the closure of a function."""
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with contextlib.suppress(ValueError):  # it is empty
            yield name, cell.cell_contents


@final
class GlobalWatch:
    """The globals of one worker."""

    def __init__(self) -> None:
        self._prints: dict[Variable, int] = {}
        self._modules: set[str] = set()
        self._models: dict[Variable, int] = {}

    def take_changes(self, modules: list[ModuleType]) -> Changes:
        """Return what has changed since the last call, in those of the modules that it was given too."""
        own, before = {module_name(one.__name__) for one in modules}, self._prints
        changes, self._prints = Changes(), {}
        for variable, value in dict(variables_in(modules)).items():
            if value is not None and value is not False:
                # What a library does inside a loaded model is its own affair.
                is_model = self._models.get(variable) == id(value)
                self._prints[variable] = before.get(variable, 0) if is_model else fingerprint(value, own)
            if variable[0] in self._modules and self._prints.get(variable) != before.get(variable):
                changes[variable] = variable not in before
                if changes[variable] and _is_model(type(value), own):
                    self._models[variable] = id(value)
        self._modules = own
        return changes


@final
class LocalWatch:
    """The globals of a real worker, and the functions that it has run."""

    def __init__(self) -> None:
        self._watch, self._due_at, self._last = GlobalWatch(), 0.0, ""
        self._functions: set[str] = set()
        self._unreported: set[str] = set()

    def begin(self, function: str) -> bool:
        """Come before some calls; return whether they are this worker's first of a function."""
        if is_first := function not in self._functions:
            if not self._functions:
                self._watch.take_changes(with_spawned_script(program_modules()))
            self._functions.add(function)
        if function != self._last:
            self._due_at, self._last = 0.0, function
        self._unreported.add(function)
        return is_first

    def take_changes(self) -> tuple[set[str], Changes] | None:
        """Return the functions and the changes since the last comparison, if another is due and finds any."""
        if time.monotonic() < self._due_at:
            return None
        began_s, changes = (
            time.thread_time(),
            self._watch.take_changes(with_spawned_script(program_modules())),
        )
        self._due_at = time.monotonic() + (time.thread_time() - began_s) / _LOOK_SHARE
        functions, self._unreported = self._unreported, set()
        return (functions, changes) if changes else None


def _is_model(kind: type, own: set[str]) -> bool:
    top = str(kind.__module__).partition(".")[0]
    return module_name(kind.__module__) not in own and top not in (
        *sys.stdlib_module_names,
        "numpy",
        "pandas",
    )


def variables_in(modules: list[ModuleType]) -> Iterator[tuple[Variable, Any]]:
    """Yield the globals of some modules, and the data in their functions and classes."""
    for module in modules:
        home = module_name(module.__name__)
        for name, value in _data_among(vars(module).copy().items()):
            yield (home, name, ""), value
            is_function = type(value) is FunctionType
            if (is_function or issubclass(type(value), type)) and module_name(
                getattr(value, "__module__", "")
            ) == home:
                held = [*vars(value).items(), *(closure_of(value) if is_function else ())]
                for key, one in _data_among(held):
                    is_method = any(["__get__" in vars(base) for base in type(one).__mro__])
                    if not is_method and not key[0] == key[-1] == "_":  # as in an Enum
                        yield (home, name, key), one


def _data_among(items: Iterable[tuple[Any, Any]]) -> list[tuple[str, Any]]:
    return [
        (name, one)
        for name, one in items
        if type(name) is str and name and not name.endswith("__") and type(one) is not ModuleType
    ]


def fingerprint(value: object, own: set[str]) -> int:
    """Return a number that changes with a value, given the names of the program's modules."""
    found, waiting, room = list[object](), [value], _ITEMS_MAX
    for one in waiting:  # it grows meanwhile
        with contextlib.suppress(Exception):  # another thread may change it, and a metaclass may do anything
            if (kind := type(one)) in ATOMS or kind is FunctionType or issubclass(kind, (type, ModuleType)):
                found.append(_mark(one))
            elif not f"{kind.__module__}.".startswith(_ALLOWED):
                mark, inner, cost = _contents(one, own, max(room, 16))
                found.append(mark)
                room -= cost
                if set(map(type, inner)) <= {int, float, bool}:
                    found.append(tuple(inner))
                else:
                    found.append(tuple([_mark(item) for item in inner[:_OBJECTS_MAX] if type(item) in ATOMS]))
                    inner = inner[: _OBJECTS_MAX - len(waiting)]
                    waiting += [item for item in inner if type(item) not in ATOMS]
    return hash(tuple(found))


def _mark(one: Any) -> object:
    is_long = type(one) in (str, bytes) and len(one) > _ITEMS_MAX
    return (len(one), one[-100:]) if is_long else one if type(one) in ATOMS else id(one)


def _contents(value: Any, own: set[str], room: int) -> tuple[object, list[Any], int]:
    """Return a hashable summary of an object, what it holds, and how much of the room that has taken."""
    kind: Any = type(value)
    for base in CONTAINERS:
        if issubclass(kind, base):
            inner = list(itertools.islice(dict.values(value) if base is dict else base.__iter__(value), room))
            return base.__len__(value), inner, len(inner)
    if kind in (io.StringIO, io.BytesIO):
        return value.tell(), [], 0
    if kind.__name__ in ("ndarray", "bytearray", "array") and module_name(kind.__module__) not in own:
        most = _BYTES_MAX * room // _ITEMS_MAX
        if kind.__name__ == "ndarray":
            flat = value.ravel("K") if value.flags.forc else value.flat
            data = flat[:: 1 if value.nbytes <= most else value.size // 256 | 1].tobytes()
        else:
            data = bytes(value[:: len(value) // most + 1])
        return (len(data), zlib.crc32(data)), [], len(data) * _ITEMS_MAX // _BYTES_MAX
    if kind.__name__ in ("DataFrame", "Series") and kind.__module__.startswith("pandas"):
        cells = value.iloc[:: len(value) // _OBJECTS_MAX + 1].to_numpy().ravel()
        labels = value.axes[-1][:_OBJECTS_MAX].tolist()
        return (value.shape, repr([labels, cells[:: cells.size // _CELLS_MAX | 1].tolist()])), [], 0
    is_own, attributes = module_name(kind.__module__) in own, attributes_of(value)
    if is_own and any([type(one) is MemberDescriptorType for one in vars(kind).values()]):
        return None, gc.get_referents(value), 0
    names = [name for name in attributes if (is_own or name[0] != "_") and not is_cached(kind, name)]
    return len(names), [attributes[name] for name in names], len(names)


@functools.lru_cache(4096)
def is_cached(kind: Any, name: str) -> bool:
    """Return whether an attribute only keeps the value of a property."""
    return any([hasattr(type(vars(base).get(name)), "__get__") for base in kind.__mro__])
