"""What a real worker has in its libraries that a new interpreter lacks, for the libraries that calls use."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import importlib
import marshal
import subprocess
import sys
from collections.abc import Callable, Iterable
from types import FunctionType, ModuleType
from typing import Any, Final, NamedTuple, TypeAlias, final

from swarm.adapter.workers import own_modules
from swarm.compat.multiprocessing.calls import NeedsClient
from swarm.compat.multiprocessing.libraries import changes, object_graph
from swarm.compat.multiprocessing.libraries.changes import Change, Path
from swarm.compat.multiprocessing.libraries.native_calls import NativeCall, Program
from swarm.compat.multiprocessing.libraries.native_state import NATIVE_STATE
from swarm.compat.multiprocessing.libraries.object_graph import (
    OF_THE_PROCESS,
    STATE,
    Graph,
    import_all,
    label_of,
    package_of,
    variables_of,
)

REFERENCE: Final = "reference"
"""The topic that is answered by :func:`reference_of`."""
SIBLING: Final = "sibling"
"""The topic that is answered by `states_at` in another real worker, or by None if there is only one."""
Ask: TypeAlias = Callable[[str, Any], Callable[[], Any]]
"""Sends the pool a topic and an argument, and returns a function that waits for the answer."""


class Settings(NamedTuple):
    """The state of some libraries.

    Attributes:
        modules: those that the program has loaded of the libraries that it has changed.
        native: by module; see `NATIVE_STATE`.
    """

    modules: list[str]
    changes: list[Change]
    calls: list[NativeCall]
    native: dict[str, Any]

    def apply(self, without_effects: Callable[[], contextlib.AbstractContextManager[None]]) -> None:
        """Give them to this process; NeedsClient if a library is another one here."""
        import_all(self.modules)
        for call in self.calls:
            call.repeat(without_effects())
        for name, state in self.native.items():
            NATIVE_STATE[name][1](importlib.import_module(name), state)
        found = []
        for change in self.changes:
            try:
                found.append((change, changes.find(change.path)))
            except (KeyError, ImportError):
                if package_of(change.path[0]) not in sys.stdlib_module_names:  # else of another Python
                    raise NeedsClient(f"it has changed {''.join(change.path)}, which a node lacks") from None
        for change, target in found:
            changes.apply(change, target)


@final
class Libraries:
    """The installed packages of this process, which is a real worker that has not begun to work.

    Attributes:
        digest: differs for two workers unless one can be given the settings of the other after its own.
    """

    def __init__(self, ask: Ask) -> None:
        self.digest = b""
        self._ask, self._program = ask, Program()
        self._modules: dict[str, list[str]] = {}
        own = set(map(package_of, own_modules()))
        for name in sys.modules.copy():
            if (package := package_of(name)) not in own and package not in OF_THE_PROCESS:
                self._modules.setdefault(package, []).append(name)
        self._uses = functools.cache(self._used_by)
        installed = self._modules.keys() - sys.stdlib_module_names
        ours = self._closure(self._used_by("swarm")) - self._closure(self._program.imports)
        self._unchecked = (installed & sys.modules.keys()) - ours
        self._standard = self._modules.keys() & sys.stdlib_module_names & {"builtins", *self._program.imports}
        self._paths: dict[int, Path] = {}
        self._graphs: list[Graph] = []  # which keep the ids of `_paths` valid
        self._pending = Settings([], [], [], {})
        self._owners = {
            id(value): package
            for package in self._unchecked & self._program.imports
            for name in self._modules[package]
            for value in variables_of(sys.modules.get(name)).values()
            if package_of(type(value).__module__) == package and not isinstance(value, type)
        }

    def unchecked(self) -> frozenset[str]:
        """Return the packages that a worker must not use yet."""
        return frozenset(self._unchecked)

    def reduce(self, item: Any) -> Any:
        """Return how a worker finds its own instance of a library's object; NotImplemented for others."""
        if (package := self._owners.get(id(item))) in self._unchecked:
            self._check({package})
        is_shared = id(item) in self._paths and not issubclass(type(item), type | FunctionType | ModuleType)
        return (changes.find, (self._paths[id(item)],)) if is_shared else NotImplemented

    def take(self, packages: Iterable[str]) -> Settings | None:
        """Return the settings of some packages and all that they use, once; raises NeedsClient."""
        self._check(set(packages))
        settings, self._pending = self._pending, Settings([], [], [], {})
        return settings if any(settings) else None

    def _check(self, packages: set[str]) -> None:
        installed = self._closure(packages & self._unchecked) & self._unchecked
        wanted, self._standard = installed | self._standard, set()
        self._unchecked -= installed
        if not wanted:
            return
        modules = [name for package, names in self._modules.items() if package in wanted for name in names]
        reference = self._ask(REFERENCE, modules)
        self._graphs.append(graph := Graph(modules))
        found, paths = changes.compare(graph, marshal.loads(reference()))  # noqa: S302 - from our script
        self._paths |= {key: path for key, path in paths.items() if package_of(path[0]) in installed}
        generators = [one for one in found if STATE in one.assigned]
        lasting = [one for one in found if STATE not in one.assigned]
        changed = {package_of(one.path[0]) for one in lasting} & installed
        calls = self._program.native_calls(installed - NATIVE_STATE.keys())
        self._pending.modules.extend([name for name in modules if package_of(name) in changed])
        self._pending.changes.extend(lasting + self._common(generators))
        self._pending.calls.extend(calls)
        for name in NATIVE_STATE.keys() & modules:
            self._pending.native[name] = NATIVE_STATE[name][0](sys.modules[name])
        if lasting or calls:
            summary = [(one.path, label_of(tuple(one.assigned.items())), one.removed) for one in lasting]
            self.digest = hashlib.blake2b(
                self.digest + repr((summary, calls)).encode(), digest_size=8
            ).digest()

    def _common(self, generators: list[Change]) -> list[Change]:
        """Leave out the random generators that each worker has seeded for itself."""
        states = self._ask(SIBLING, [one.path for one in generators])() if generators else None
        return [
            one for at, one in enumerate(generators) if not states or one.assigned[STATE][0] == states[at]
        ]

    def _closure(self, packages: Iterable[str]) -> set[str]:
        found = list(packages)
        for package in found:
            found += self._uses(package).difference(found) if package not in sys.stdlib_module_names else []
        return set(found)

    def _used_by(self, package: str) -> set[str]:
        """Return the packages that a package has imported, as far as its variables show."""
        homes = set()
        for name in [name for name in sys.modules.copy() if package_of(name) == package]:
            for value in list(variables_of(sys.modules[name]).values()):
                if (kind := type(value)) is FunctionType or kind is type:
                    homes.add(value.__module__)
                elif kind is ModuleType:
                    homes.add(vars(value).get("__name__"))
        return set(map(package_of, homes)) & self._modules.keys()


@functools.lru_cache(maxsize=8)
def reference_of(modules: tuple[str, ...]) -> bytes:
    """Return the graph of some modules in a new interpreter, for `marshal`; raises NeedsClient."""
    command = [sys.executable, "-P", object_graph.__file__]
    order = marshal.dumps((list(map(str, sys.path)), modules))
    done = subprocess.run(command, input=order, capture_output=True, check=False)
    if done.returncode:
        raise NeedsClient(
            f"its packages cannot be imported again: {done.stderr.decode(errors='replace')[-200:]}"
        )
    return done.stdout
