"""The project's modules that an environment brings to the nodes, where they are imported.

Their functions and classes travel by name (`swarm.serialization.imports`). The variables that those can reach
come along, because the program may have changed them since the import; one that is equal on the node stays.

What this module's functions are called stands in pickles: they keep their names.
"""

from __future__ import annotations

import contextlib
import functools
import hashlib
import importlib
import io
import itertools
import os
import pickle
import sys
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from importlib.machinery import SourceFileLoader
from pathlib import Path, PurePath
from types import CodeType, FunctionType, ModuleType, SimpleNamespace
from typing import Any, Final, NamedTuple, Protocol, TypeAlias, final
from weakref import WeakKeyDictionary

from swarm.serialization.late_modules import LATE_MODULES, UNNAMED_SECRET, Unsent
from swarm.serialization.modules.local_modules import LOCAL_MODULES
from swarm.serialization.stand_ins import StandIn

SENT: Final[ContextVar[SentModules | None]] = ContextVar("sent", default=None)
"""Those of the task that is being pickled."""

GRAPH: Final[ContextVar[ReusableGraph | None]] = ContextVar("graph", default=None)
"""The graph that is being pickled, unless it has an id."""

LATE: Final = "import "
"""Before the name of a module that a function imports in its body. No real variable has such a name."""
UNSENT: Final = "unsent "
"""Before the name of a variable of which only the type's name could be sent."""

assignments: Final = [0]
"""How often this process has replaced a variable of an imported module or class."""
_imported: Final[set[str]] = set()
_taken: Final[WeakKeyDictionary[object, dict[str, bytes]]] = WeakKeyDictionary()
"""Digests of the pickles that came last, by module or class and variable."""
_received: Final[WeakKeyDictionary[Any, dict[str, tuple[bytes, Roots | None]]]] = WeakKeyDictionary()
"""Those pickles, for the tasks that a task submits."""


class Roots(NamedTuple):
    """Where the project is on one computer.

    Attributes:
        folders: the sent folder, or that around a sent module, as written and with its links resolved.
        depth: of the folder in `sys.path` below it.
    """

    folders: tuple[str, str]
    depth: int


Variable: TypeAlias = tuple[Any, str, bytes, Roots | None]
"""A module or a class, the name of a variable, its pickle, and the program's roots if it may have paths."""


class ReusableGraph(Protocol):
    """See `swarm.client.reuse.graph_pickling`."""

    def digest_of_class(self, kind: type) -> str:
        """Return that of its definition, "" if it has none."""

    def counts_apart(self, module: ModuleType) -> bool:
        """Return whether a module that a function may import while it runs can stay out of its digest."""

    def with_variables(self, function: object) -> object:
        """Return what is pickled for a function, so that it gets the variables of all sent modules."""


@final
class SentModules:
    """Tells which modules of this process an environment has.

    Args:
        working_dir, py_modules: the `digest` of each Python file in their archives, by its path there.
    """

    def __init__(self, working_dir: Mapping[str, bytes], py_modules: Mapping[str, bytes]) -> None:
        self._working_dir, self._py_modules = working_dir, py_modules
        self._subfolders: dict[str, tuple[object, str | None]] = {}
        self._verdicts: dict[str, tuple[object, bool]] = {}
        self._has_file: dict[str, bool] = {}

    def subfolder_of(self, name: object) -> str | None:
        """Return the subfolder of `working_dir` that has a module, often ""; None if it is not sent.

        It is not if its file has changed since it was packed or imported, or it needs a local module that is
        not sent.
        """
        module = sys.modules.get(name) if isinstance(name, str) else None
        if module is None or not isinstance(name, str) or self._own_subfolder(name) is None:
            return None
        known = self._verdicts.get(name)
        if known is None or known[0] is not module.__spec__:  # a reload makes a new one
            known = self._verdicts[name] = module.__spec__, self._is_complete(name)
        return self._own_subfolder(name) if known[1] else None

    def has_file_of(self, name: str) -> bool:
        """Return whether a module is sent, even if this process has not imported it."""
        stem = "/" + name.replace(".", "/")
        endings = (f"{stem}.py", f"{stem}/__init__.py")
        if name not in self._has_file:
            paths = [*self._working_dir, *self._py_modules]
            self._has_file[name] = any([f"/{path}".endswith(endings) for path in paths])
        return self._has_file[name]

    def _is_complete(self, first: str) -> bool:
        waiting = [first]
        for name in waiting:
            if name != first and self._own_subfolder(name) is None:
                if getattr(sys.modules[name], "__file__", None):
                    return False
                continue  # a package without a file of its own
            needs = {name.rpartition(".")[0], *map(home_of, list(vars(sys.modules[name]).values()))}
            needs -= {*waiting, "__main__"}  # what the script has put there is a changed variable
            waiting += [one for one in needs if one in sys.modules and LOCAL_MODULES.is_local(one)]
        return True

    def _own_subfolder(self, name: str) -> str | None:
        if name == "__main__" or not LOCAL_MODULES.is_local(name):
            return None
        variables = getattr(sys.modules[name], "__dict__", {})
        known, spec = self._subfolders.get(name), variables.get("__spec__")
        if known is None or known[0] is not spec:
            file = variables.get("__file__")
            known = self._subfolders[name] = spec, self._find(name, Path(file)) if spec and file else None
        return known[1]

    def _find(self, name: str, file: Path) -> str | None:
        count = name.count(".") + 1 + (file.stem == "__init__")
        try:
            source = file.read_bytes()
            parts = file.resolve().parts
            if not _has_code_of(sys.modules[name], source):
                return None
        except (OSError, SyntaxError):
            return None
        own = digest(source)
        wanted = f"{name.replace('.', '/')}{'/__init__' * (file.stem == '__init__')}.py"
        for first in range(len(parts) - count, 0, -1):
            subfolder = "/".join(parts[first:-count])
            if self._working_dir.get(f"{subfolder}/{wanted}".lstrip("/")) == own:
                return subfolder
        return "" if self._py_modules.get(wanted) == own else None


def _has_code_of(module: ModuleType, source: bytes) -> bool:
    """Return whether a module's functions and methods are those in a text, as they are after a reload."""
    if not isinstance(module.__loader__, SourceFileLoader):  # another may rewrite the code, as pytest's does
        return True
    codes = [compile(source, "", "exec", dont_inherit=True)]
    for code in codes:
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]
    owners = [module, *[value for value in vars(module).values() if issubclass(type(value), type)]]
    functions = [value for owner in owners for value in vars(owner).values() if type(value) is FunctionType]
    loaded = [function.__code__ for function in functions]
    return all([code in codes for code in loaded if code.co_filename == module.__file__])


def roots_of(module: str, depth: int) -> Roots:
    """Return where the project of a loaded module is."""
    file = Path(sys.modules[module].__file__ or "").absolute()
    level = module.count(".") + (file.stem == "__init__") + depth
    given, real = [str(path.parents[min(level, len(path.parents) - 1)]) for path in (file, file.resolve())]
    return Roots((given, real), depth)


def home_of(value: object) -> str:
    """Return the name of a module, or of that of a function or a class; "" for anything else."""
    if isinstance(value, ModuleType):
        return str(vars(value).get("__name__"))
    return str(value.__module__) if type(value) is FunctionType or issubclass(type(value), type) else ""


def digest(data: bytes) -> bytes:
    """Return what tells two contents apart."""
    return hashlib.blake2b(data, digest_size=16).digest()


@contextlib.contextmanager
def sending(modules: SentModules | None) -> Iterator[None]:
    """Pickle for tasks that import these modules, inside the block."""
    token = SENT.set(modules)
    try:
        yield
    finally:
        SENT.reset(token)


# Where the pickle is loaded


def imported(module: str, subfolder: str, name: str = "") -> Any:
    """Return a module, or what has a dotted name in it; the current directory is the `working_dir`."""
    if subfolder and module not in sys.modules and (folder := os.path.abspath(subfolder)) not in sys.path:  # noqa: PTH100 - links stay
        sys.path.insert(0, folder)
    _imported.add(module)
    return functools.reduce(getattr, filter(None, name.split(".")), importlib.import_module(module))


def with_variables(item: object, variables: list[Variable]) -> object:
    """Give modules and classes the values that the program has, and return `item`.

    What came before is not taken again, so what a task caches in a module stays for the next.
    """
    for owner, name, data, roots in variables:
        if LOCAL_MODULES.is_local(home_of(owner)):  # the program loads what it has stored: its own stay
            continue
        if name.startswith(LATE):
            assignments[0] += LATE_MODULES.expect(name.removeprefix(LATE), pickle.loads(data))
            continue
        is_known = _received.setdefault(owner, {}).get(name) == (data, roots)
        _received[owner][name] = data, roots
        if name.startswith(UNSENT):
            if not is_known:  # a large variable takes long to compare
                _mark_unsent(owner, name.removeprefix(UNSENT), pickle.loads(data))
            continue
        taken, key = _taken.setdefault(owner, {}), digest(data)
        if taken.get(name) != key and (name in taken or not _has(owner, name, data, roots)):
            setattr(owner, name, pickle.loads(data))
            assignments[0] += 1
        taken[name] = key
        _received[owner].pop(UNSENT + name, None)
    return item


def with_received_variables(function: object) -> object:
    """In a task: return what is pickled for a function, so that it gets this task's variables too."""
    by_module: dict[str, list[Variable]] = {}
    for owner, variables in list(_received.items()):
        module = home_of(owner)
        is_module = isinstance(owner, ModuleType)
        is_of_this_job = sys.modules.get(module) is owner if is_module else module in sys.modules
        if is_of_this_job:
            reference = StandIn(imported, module, "", "" if is_module else owner.__qualname__)
            rows = [(reference, name, *pickled) for name, pickled in variables.items()]
            by_module.setdefault(module, []).extend(rows)
    # They are set when the module is imported, which a function with other modules never does.
    late = list(itertools.starmap(late_variable, by_module.items()))
    late += [_late_row(name, setter) for name, setter in LATE_MODULES.awaited.items()]
    return StandIn(with_variables, function, late) if late else function


def late_variable(module: str, variables: list[Variable]) -> Variable:
    """Return what gives a module some variables when it is imported."""
    return _late_row(module, pickle.dumps(StandIn(with_variables, None, variables), 5))


def _late_row(module: str, setter: bytes) -> Variable:
    # Release 0.8 takes this for a variable of its own module, which does no harm.
    return StandIn(imported, __name__, ""), LATE + module, pickle.dumps(setter, 5), None


def forget_late_modules() -> None:
    """Let no variables of one job wait for the imports of another."""
    assignments[0] += bool(LATE_MODULES.awaited)
    LATE_MODULES.awaited.clear()


def kind_and_content(value: Any) -> str:
    """Return what a node can compare of a variable that is too large to go along with every function."""
    text = type(value).__name__
    with contextlib.suppress(Exception):  # it has no length
        text += f" of {len(value):,} items"
    content = hashlib.blake2b(digest_size=8)
    pickler: Any = _Pickler(SimpleNamespace(write=content.update), 5)
    # Neither the order of a set nor which equal objects are one is the same in two processes.
    pickler.persistent_id = lambda item: sorted(map(repr, item)) if type(item) in (set, frozenset) else None
    pickler.fast = True
    with contextlib.suppress(Exception):  # it has no pickle
        pickler.dump(value)
        text += f" ({content.hexdigest()})"
    return text


def kind_of_secret(value: object) -> str:
    """Return what a node can compare of a secret. Its two bytes are too few to confirm a guess."""
    with contextlib.suppress(Exception):  # pickling runs the user's code
        return f"{UNNAMED_SECRET} ({digest(pickle.dumps(value, 5))[:2].hex()})"
    return f"{UNNAMED_SECRET} (unknown)"


def _mark_unsent(module: ModuleType, name: str, kind: str) -> None:
    """Make a variable unusable, unless the import has given it such a value too, as it does with a lock."""
    own = vars(module).get(name)
    own_kind = kind_of_secret(own) if kind.startswith(UNNAMED_SECRET) else kind_and_content(own)
    if type(own).__name__ not in (kind, Unsent.__name__) and not own_kind.startswith(kind):
        setattr(module, name, Unsent(f"{module.__name__}.{name}", kind))
        _taken.setdefault(module, {})[name] = b""
        assignments[0] += 1


def _has(owner: object, name: str, data: bytes, roots: Roots | None) -> bool:
    """Return whether a variable is equal to a pickled value, apart from where the project is."""
    with contextlib.suppress(Exception):  # pickling runs the user's code
        own = pickle.dumps(vars(owner)[name], 5)
        if own == data:
            return True
        folders = (*roots.folders, *roots_of(home_of(owner), roots.depth).folders) if roots else ()
        return _comparable(own, folders) == _comparable(data, folders)
    return False


def _comparable(data: bytes, folders: tuple[str, ...]) -> bytes:
    """Return a pickle as this Python writes it, with the paths in some folders made relative."""

    def relative(item: object) -> str | None:
        if not isinstance(item, (str, PurePath)):
            return None
        inside = [folder for folder in folders if f"{item}/".startswith(f"{folder}/")]
        return f"{type(item).__name__}:{str(item).removeprefix(max(inside, key=len, default=''))}"

    pickler: Any = _Pickler(file := io.BytesIO(), 5)
    if folders:
        pickler.persistent_id = relative
    pickler.dump(pickle.loads(data))
    return file.getvalue()


class _Pickler(pickle.Pickler):
    """Unlike its base, it takes hooks as attributes."""


def imported_class(module: object, name: object) -> type | None:
    """Return the class that a sent module has here, for one that comes by value, as in a call of an actor."""
    if module not in _imported or module not in sys.modules or LOCAL_MODULES.is_local(str(module)):
        return None
    with contextlib.suppress(AttributeError):
        found = imported(str(module), "", str(name))
        if isinstance(found, type) and found.__qualname__ == name:
            return found
    return None
