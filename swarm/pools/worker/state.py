"""Notices when calls change their worker: its globals, or the packages that it has loaded."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Iterable, Iterator
from types import FunctionType, ModuleType
from typing import Any, Final, final

from swarm.adapter.workers import later_modules, shared_lookups
from swarm.pools.acceptance.audit import other_threads
from swarm.pools.calls import NeedsRerun
from swarm.pools.sharing import digest_of
from swarm.state.global_watch import closure_of, unbound

_COMPARED_BYTES: Final = 1024 * 1024
"""Larger globals count as changed, since comparing them would slow each batch."""


def globals_digest(
    modules: Iterable[ModuleType], with_generators: bool, bytes_max: float = _COMPARED_BYTES
) -> int | None:
    """Return a checksum of the program's variables, None if they cannot be compared."""
    state, own = list[Any](), set[str]()
    for module in modules:
        own.add(module.__name__)
        state += [one for one in vars(module).items() if not _is_special(one[0])]
    for name, getter in [("random", "getstate"), ("numpy.random", "get_state")] if with_generators else ():
        state.append(getattr(sys.modules.get(name), getter, tuple)())
    return digest_of(state, bytes_max, lambda one: _held_by(one, own))


def _is_special(name: str) -> bool:
    return name[:2] == name[-2:] == "__" or name.startswith("_abc_")


def _held_by(value: Any, modules: set[str]) -> object:
    """Return the data and the further definitions in a definition of some modules."""
    if isinstance(value, ModuleType) or value.__module__ not in modules:
        return None
    held: list[Any] = []
    for name, one in vars(value).items():
        inner = one.fget if type(one) is property else unbound(one)
        if type(inner) is FunctionType:
            has_data = inner.__defaults__ or inner.__kwdefaults__ or inner.__closure__ or vars(inner)
            if has_data and not name.startswith("__annotate"):  # Python 3.14 makes that one
                held.append((name, inner))
        elif not _is_special(name) and not hasattr(one, "__get__"):
            held.append((name, one))
    if isinstance(value, FunctionType):
        held += value.__defaults__, value.__kwdefaults__
        held += dict(closure_of(value)).values()
    return held, getattr(value, "__bases__", ())


@final
class PackageWatch:
    """Stops calls that import a package of the program before its settings have been sent."""

    def __init__(self) -> None:
        self._others = other_threads()
        self._ours = shared_lookups().preloaded.union(later_modules())
        self._unchecked, self._lacked = set[str](), set[str]()
        sys.addaudithook(self._on_event)

    @contextlib.contextmanager
    def watching(self, unchecked: Iterable[str]) -> Iterator[None]:
        """Raise NeedsRerun if the block uses one of some packages, even if it has caught that."""
        self._unchecked, self._lacked = set(unchecked) - self._ours, set()
        try:
            self._check()
            yield
            self._check()
        finally:
            self._unchecked = set()

    def _check(self) -> None:
        if lacked := self._lacked.union(filter(sys.modules.__contains__, self._unchecked)):
            raise NeedsRerun(sorted(lacked))

    def _on_event(self, event: str, args: tuple[Any, ...]) -> None:
        if event == "import" and args[0] in self._unchecked and threading.get_ident() not in self._others:
            self._lacked.add(args[0])  # at once, since the call may be long
            self._check()
