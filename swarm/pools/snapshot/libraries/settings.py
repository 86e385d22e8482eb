"""What a real worker has in its libraries that a new interpreter lacks, for the libraries that calls use."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import importlib
import io
import marshal
import os
import sys
from collections.abc import Callable, Collection, Iterable
from contextlib import AbstractContextManager
from types import FunctionType, ModuleType
from typing import Any, Final, NamedTuple, TypeAlias, final

from swarm.adapter.workers import Image, Pickled, dump_named, own_modules
from swarm.pools.calls import NeedsClient
from swarm.pools.snapshot.libraries.compiled_classes import reduce_compiled
from swarm.pools.snapshot.libraries.native_calls import NativeCall, native_calls
from swarm.state import library_changes as changes
from swarm.state.cells import shell_packages
from swarm.state.library_changes import Change, Path
from swarm.state.object_graph import (
    OF_THE_PROCESS,
    STATE,
    Graph,
    import_all,
    label_of,
    package_of,
    variables_of,
)
from swarm.state.settings import NATIVE_STATE
from swarm.state.statements import Program

REFERENCE: Final = "reference"
"""The topic that is answered by `swarm.pools.early.references.reference_of`."""
SIBLING: Final = "sibling"
"""Has another real worker call a function with a list. Without one, the answer is None or empty texts."""
Ask: TypeAlias = Callable[[str, Any], Callable[[], Any]]
"""Sends the pool a topic and an argument, and returns a function that waits for the answer."""


class Settings(NamedTuple):
    """The state of some libraries.

    Attributes:
        modules: those that the program has loaded of the libraries that it has changed, and that these use.
        standard: changes within the standard library, each apart: another Python may lack what one names.
        native: by module; see `NATIVE_STATE`.
    """

    modules: list[str]
    changes: list[Change]
    standard: list[Pickled]
    calls: list[NativeCall]
    native: dict[str, Any]

    def apply(self, image: Image, without_effects: Callable[[], AbstractContextManager[None]]) -> None:
        """Give them to this process; NeedsClient if a library is another one here."""
        import_all(self.modules)
        for call in self.calls:
            call.repeat(without_effects())
        for name, state in self.native.items():
            NATIVE_STATE[name].write(importlib.import_module(name), state)
        found = []
        for pickled in self.standard:
            with contextlib.suppress(ImportError, AttributeError, KeyError):
                change = image.load(pickled.data, pickled.buffers)
                found.append((change, changes.find(change.path)))
        for change in self.changes:
            try:
                found.append((change, changes.find(change.path)))
            except (KeyError, ImportError):
                raise NeedsClient(f"it has changed {''.join(change.path)}, which a node lacks") from None
        for change, target in found:
            changes.apply(change, target)


@final
class Libraries:
    """The libraries of this process, which is a real worker that has not begun to work.

    Args:
        inspect: sees the objects that it pickles.
    """

    def __init__(self, ask: Ask, inspect: Callable[[Any], object]) -> None:
        self._ask, self._inspect, self._program = ask, inspect, Program()
        own = set(map(package_of, own_modules()))
        self._loaded = [name for name in sys.modules.copy() if package_of(name) not in own]
        self._modules: dict[str, list[str]] = {}
        of_the_process = OF_THE_PROCESS | shell_packages()
        for name in self._loaded:
            if (package := package_of(name)) not in of_the_process:
                self._modules.setdefault(package, []).append(name)
        self._history: list[object] = []
        self._is_begun = False
        self._uses = functools.cache(self._used_by)
        installed = set(filter(_is_package, self._modules.keys() - sys.stdlib_module_names))
        ours = self._closure(self._used_by("swarm")) - self._closure(self._program.imports)
        self._unchecked = installed - ours
        self._paths: dict[int, Path] = {}
        self._graph_of = functools.cache(Graph)  # which also keeps the ids of `_paths` valid
        self._pending = Settings([], [], [], [], {})
        # Where a package has wrapped a standard stream, as colorama and kernels do, a node uses its own.
        self._streams = [
            (number, name)
            for number, name in ((1, "stdout"), (2, "stderr"))
            if package_of(type(getattr(sys, name)).__module__) in installed | shell_packages()
        ]
        self._owners = {
            id(value): package
            for package in self._unchecked & self._program.imports
            for name in self._modules[package]
            for value in variables_of(sys.modules.get(name)).values()
            if package_of(type(value).__module__) == package and not isinstance(value, type)
        }

    def digest(self) -> bytes:
        """Return what differs for two workers unless one can be given the other's settings after its own."""
        return hashlib.blake2b(repr(self._history).encode()).digest()

    def unchecked(self) -> frozenset[str]:
        """Return the packages that a worker must not use yet."""
        return frozenset(self._unchecked)

    def reduce(self, item: Any) -> Any:
        """Return how a worker finds or makes a library's object; NotImplemented for others."""
        for number, name in self._streams:
            is_inner = type(item) is io.TextIOWrapper and getattr(item, "name", "") in (number, f"<{name}>")
            if is_inner or item is getattr(sys, name):
                return getattr, (sys, name)
        if (package := self._owners.get(id(item))) in self._unchecked:
            self._check({package})
        return self.known(item)

    def known(self, item: Any) -> Any:
        """Do the same for the packages that were checked so far."""
        is_shared = id(item) in self._paths and not issubclass(type(item), type | FunctionType | ModuleType)
        return (changes.find, (self._paths[id(item)],)) if is_shared else reduce_compiled(item)

    def read_ahead(self, packages: set[str]) -> None:
        """Do the longest part of taking some packages, if they are taken first and together."""
        if installed := self._unchecked_for(packages):
            self._graph_of(tuple(self._modules_of(installed)))

    def take(self, packages: Iterable[str]) -> Settings | None:
        """Return the settings of some packages and all that they use, once; raises NeedsClient."""
        if not self._is_begun:
            self._is_begun = True
            self._check_standard()
        self._check(set(packages))
        settings, self._pending = self._pending, Settings([], [], [], [], {})
        self._history += settings.calls
        return settings if any(settings) else None

    def _unchecked_for(self, packages: set[str]) -> set[str]:
        return self._closure(packages & self._unchecked) & self._unchecked

    def _check(self, packages: set[str]) -> None:
        if installed := self._unchecked_for(packages):
            self._unchecked -= installed
            modules = self._modules_of(installed)
            found, paths = self._compare(modules, modules)
            self._paths |= paths
            changed = {package_of(one.path[0]) for one in found if STATE not in one.assigned}
            # SciPy counts as changed in some runs only, and a template serves only the same imports.
            self._pending.modules.extend(self._modules_of(changed | (self._closure(changed) & installed)))
            self._pending.changes.extend(found)
            self._pending.calls.extend(native_calls(self._program, installed - NATIVE_STATE.keys()))
            self._take_native_state(installed)

    def _check_standard(self) -> None:
        """Take the settings of the standard modules that the program imports."""
        imports = {"builtins", *self._program.imports} - {"concurrent", "multiprocessing"}
        packages = imports & sys.stdlib_module_names & set(self._loaded)
        modules = self._modules_of(packages)
        found = self._compare(modules, modules)[0]
        if any([STATE not in one.assigned for one in found]):  # any import may have filled their registries
            found = self._compare(modules, self._loaded)[0]
        for change in found:
            pieces = [Change(change.path, {step: value}, []) for step, value in change.assigned.items()]
            for piece in [change] if change.path[1:] else [change._replace(assigned={}), *pieces]:
                self._take_standard(piece)
        self._take_native_state(packages)
        # Its registries can be neither listed nor read.
        self._pending.calls.extend(native_calls(self._program, {"_codecs"} if "codecs" in packages else ()))

    def _take_standard(self, change: Change) -> None:
        homes, own = set[object](), own_modules().keys()

        def inspect(item: Any) -> None:
            self._inspect(item)
            if issubclass(type(item), type | FunctionType):
                homes.add(item.__globals__.get("__name__") if type(item) is FunctionType else item.__module__)

        try:
            pickled = dump_named(change, inspect, script_by_value=True)
        except (Exception, NeedsClient) as error:
            raise unsendable(change, error) from None
        if homes & own:  # it must be the very definition that the calls use
            self._pending.changes.append(change)
        else:
            self._pending.standard.append(pickled)

    def _modules_of(self, packages: Collection[str]) -> list[str]:
        return [name for name in self._loaded if package_of(name) in packages]

    def _compare(self, modules: list[str], imported: list[str]) -> tuple[list[Change], dict[int, Path]]:
        reference = self._ask(REFERENCE, (tuple(modules), tuple(imported)))
        graph = self._graph_of(tuple(modules))
        found, paths = changes.compare(graph, marshal.loads(reference()))  # noqa: S302 - from our script
        lasting = [one for one in found if STATE not in one.assigned]
        self._history += [(one.path, label_of(tuple(one.assigned.items())), one.removed) for one in lasting]
        return lasting + self._common([one for one in found if STATE in one.assigned]), paths

    def _take_native_state(self, packages: Collection[str]) -> None:
        for name in NATIVE_STATE.keys() & packages & sys.modules.keys():
            self._pending.native[name] = NATIVE_STATE[name].read(sys.modules[name])

    def _common(self, generators: list[Change]) -> list[Change]:
        """Leave out the random generators that each worker has seeded for itself."""
        states = (
            self._ask(SIBLING, (changes.states_at, [one.path for one in generators]))()
            if generators
            else None
        )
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
        return changes.used_by(package) & self._modules.keys()


def _is_package(name: str) -> bool:
    """Return False for a module that Cython has made up, and for one that Python's build has generated."""
    spec = variables_of(sys.modules.get(name)).get("__spec__")
    return spec is not None and os.path.dirname(spec.origin or "") != os.path.dirname(os.__file__)


def unsendable(change: Change | None, error: BaseException) -> NeedsClient:
    """Return the reason why a pool with a change that cannot be pickled stays here."""
    name = "".join([*change.path, *list(change.assigned)[:1]]) if change else "a library"
    return NeedsClient(f"it has changed {name}, which cannot be sent ({error})")
