"""Notices when calls change their worker: its globals, or the packages that it has loaded."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Iterable, Iterator
from types import FunctionType, ModuleType
from typing import Any, Final, final

from swarm.pools.calls import NeedsRerun
from swarm.pools.sharing import digest_of

_COMPARED_BYTES: Final = 1024 * 1024
"""Larger globals count as changed, since comparing them would slow each batch."""


def globals_digest(
    modules: Iterable[ModuleType], with_generators: bool, bytes_max: float = _COMPARED_BYTES
) -> int | None:
    """Return a checksum of the program's variables, None if they cannot be compared."""
    state: list[Any] = []
    for module in modules:
        for name, value in vars(module).items():
            if not name.startswith("__"):
                state.append((name, value, _held_by(value, module.__name__)))
    for name, getter in [("random", "getstate"), ("numpy.random", "get_state")] if with_generators else ():
        state.append(getattr(sys.modules.get(name), getter, tuple)())
    return digest_of(state, bytes_max)


def _held_by(value: Any, module: str) -> object:
    """Return the data in one of a module's own definitions."""
    if not isinstance(value, type | FunctionType) or value.__module__ != module:
        return None
    data = {
        name: one
        for name, one in vars(value).items()
        if not name.startswith(("__", "_abc_")) and not hasattr(one, "__get__")
    }
    if isinstance(value, FunctionType):
        with contextlib.suppress(ValueError):  # an empty cell
            return data, value.__defaults__, [one.cell_contents for one in value.__closure__ or ()]
    return data


@final
class PackageWatch:
    """Stops calls that import a package of the program before its settings have been sent."""

    def __init__(self) -> None:
        self._others = {thread.ident for thread in threading.enumerate()} - {threading.get_ident()}
        self._ours, self._unchecked, self._lacked = set(sys.modules), set[str](), set[str]()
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
