"""Notices when calls draw from a library's generator that a new worker would start at the same state."""

from __future__ import annotations

import contextlib
import functools
import sys
from collections.abc import Callable
from typing import Any, Final, cast, final

from swarm.state.generators import NUMPY, state_of

_READERS: Final[dict[str, Callable[[Any], object]]] = {
    "random": lambda module: module.getstate(),
    NUMPY: lambda module: state_of(module.shuffle.__self__),
    "torch": lambda module: module.get_rng_state().tolist(),
}


def _states() -> dict[str, object]:
    states = {}
    for name, read in _READERS.items():
        with contextlib.suppress(KeyError, AttributeError):
            states[name] = read(sys.modules[name])
    return states


@final
class Generators:
    """The generators of this process. One is *seeded* once the setup of a worker has touched it."""

    def __init__(self) -> None:
        self._seeded: set[str] = set()
        self._last = _states()
        self._is_reseeded = False

    def touched(self) -> set[str]:
        """Return those that have changed since the last call."""
        before, self._last = self._last, _states()
        names = {name for name, state in self._last.items() if state != before.get(name)}
        with contextlib.suppress(KeyError, AttributeError):  # importing it is not seeding it
            if NUMPY not in before and sys.modules[NUMPY].get_bit_generator().seed_seq is not None:
                names.discard(NUMPY)
        return names

    def begin_calls(self, given: set[str]) -> None:
        """Come between the setup and the calls; the program has sent generators of the `given` packages."""
        self._seeded |= self.touched() | {name for name in _READERS if name.partition(".")[0] in given}
        self._is_reseeded = False
        if NUMPY in self._seeded:
            with contextlib.suppress(KeyError, AttributeError):  # then all its draws count as repeatable
                self._watch_seeding(sys.modules[NUMPY])

    def could_repeat(self, is_setup: bool) -> bool:
        """Return whether the calls have drawn from a seeded one; `is_setup` if they have changed globals."""
        touched = self.touched()
        self._seeded |= touched if is_setup else set()
        return bool((touched & self._seeded) - ({NUMPY} if self._is_reseeded else set()))

    def _watch_seeding(self, module: Any) -> None:
        """Tell `seed` from a draw. A fork inherits NumPy's state, so most programs count as seeded."""
        if type(module.get_bit_generator()) is module.MT19937:
            state, base = module.get_state(), cast(Any, module.MT19937)
            module.set_bit_generator(_reporting(base, self._on_seed)())
            module.set_state(state)

    def _on_seed(self) -> None:
        self._is_reseeded = self._is_reseeded or _READERS[NUMPY](sys.modules[NUMPY]) == self._last[NUMPY]


@functools.cache
def _reporting(base: Any, on_seed: Callable[[], None]) -> Any:
    """Return a subclass of a bit generator. A wrapper of `numpy.random.seed` would be unknown to Numba."""

    class MT19937(base):  # type: ignore[misc]  # the name is part of its state
        def _legacy_seeding(self, seed: object) -> None:
            on_seed()
            super()._legacy_seeding(seed)

        def __reduce__(self) -> Any:
            plain = base()
            plain.state = self.state
            return plain.__reduce__()

    return MT19937
