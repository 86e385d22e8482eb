"""Random generators: their states, their streams, and whether a call has drawn from one."""

from __future__ import annotations

import _random
import hashlib
import random
import sys
from typing import Any, Final, NamedTuple, final

NUMPY: Final = "numpy.random"
TORCH: Final = "torch"
SHARED: Final = ("random", NUMPY, TORCH)
"""The modules whose functions draw from one generator."""
_RESTARTED: Final = b"anew"
"""Replaces the upper half of the seed with which PyTorch's state begins. No number depends on that half."""


class Draw(NamedTuple):
    """What a call has done to a generator.

    Attributes:
        stream: empty, except in the records of release 0.10.
        start: a digest of its state before the call.
        end: its state afterwards.
    """

    stream: bytes
    start: bytes
    end: Any


def shared_generator(module: str) -> Any:
    """Return the generator behind the functions of one of `SHARED`, None if that is not loaded."""
    if module == TORCH:
        return getattr(sys.modules.get(module), "default_generator", None)
    return getattr(getattr(sys.modules.get(module), "shuffle", None), "__self__", None)


def is_shared_generator(item: object) -> bool:
    """Return whether something is the generator behind the functions of `random` or `numpy.random`."""
    return any([shared_generator(module) is item for module in ("random", NUMPY)])


def may_have_generator(pickled: bytes) -> bool:
    """Return False if there is no generator in a pickle."""
    return b"Random" in pickled or b"generator_ctor" in pickled or b"\x09Generator" in pickled


def is_generator(item: object) -> bool:
    """Return whether something is a random generator that has a state."""
    return is_generator_class(type(item))


def is_generator_class(kind: type) -> bool:
    """Return whether its instances are random generators that have a state."""
    numpy = sys.modules.get(NUMPY)
    kinds = (random.Random, numpy.Generator, numpy.RandomState) if numpy else random.Random
    is_of_torch = kind is getattr(sys.modules.get(TORCH), "Generator", None)
    return is_of_torch or (issubclass(kind, kinds) and kind is not random.SystemRandom)


def state_of(generator: Any) -> Any:
    """Return the state of a generator as plain data."""
    if isinstance(generator, random.Random):
        return generator.getstate()
    if hasattr(generator, "manual_seed"):
        return _with_upper_half(bytes(generator.get_state().tolist()), bytes(4))
    if hasattr(generator, "bit_generator"):
        return _plain(generator.bit_generator.state)
    return _plain(generator.get_state(legacy=False))


def _with_upper_half(state: bytes, half: bytes) -> bytes:
    return state[:4] + half + state[8:]


def _plain(state: Any) -> Any:
    if isinstance(state, dict):
        return {name: _plain(part) for name, part in state.items()}
    return state.tolist() if hasattr(state, "tolist") else state


def set_state(generator: Any, state: Any) -> None:
    """Give a generator what :func:`state_of` has returned."""
    if isinstance(generator, random.Random):
        generator.setstate(state)
    elif hasattr(generator, "manual_seed"):
        generator.set_state(generator.get_state().new_tensor(list(state)))
    elif hasattr(generator, "bit_generator"):
        generator.bit_generator.state = state
    else:
        generator.set_state(state)


def digest_of_state(state: object) -> bytes:
    """Return what tells two states apart."""
    return hashlib.blake2b(repr(state).encode(), digest_size=16).digest()


def is_seeded(generator: Any) -> bool:
    """Return whether `seed` was called, for NumPy's `RandomState` and for a generator that is watched."""
    if isinstance(generator, random.Random):
        return "is_seeded" in vars(generator)
    if hasattr(generator, "manual_seed"):
        return bool(generator.initial_seed() >> 32 != int.from_bytes(_RESTARTED, "little"))
    return hasattr(generator, "seed") and generator._bit_generator._seed_seq is None


def note_seeded(generator: Any) -> None:
    """Let a generator count as seeded; only those of `random` keep no sign of that."""
    if isinstance(generator, random.Random):
        vars(generator)["is_seeded"] = True


def is_unused(state: Any) -> bool:
    """Return whether nothing was drawn from a `random.Random` since it was seeded, given its state."""
    return bool(state[1][0] == 1 << 31)


def has_small_seed(state: Any) -> bool:
    """Return whether an unused `random.Random` has a seed of 32 bits, as one from the system has not.

    It undoes the two passes of the Mersenne Twister's `init_by_array` for one word.
    """
    words = state[1]

    def mixed(word: int, factor: int) -> int:
        return (word ^ word >> 30) * factor

    fourth, fifth = [((words[at] + at) ^ mixed(words[at - 1], 1566083941)) % 2**32 for at in (4, 5)]
    seed = (fifth - (2188372024 ^ mixed(fourth, 1664525))) % 2**32
    return bool(random.Random(seed).getstate() == state)  # noqa: S311 - only compared


class _Seeding(_random.Random):
    """Comes behind `random.Random` among the bases. A wrapper of `random.seed` would be unknown to Numba."""

    def seed(self, seed: object = None, /) -> None:
        super().seed(seed)
        self.is_seeded = True


@final
class Random(random.Random, _Seeding):  # type: ignore[misc]  # `seed` takes more in the first
    """A generator that is watched. It is pickled as a plain one."""

    def __reduce__(self) -> Any:
        return random.Random, (), self.getstate()


def restart(generator: Any, state: Any) -> None:
    """Give a generator a state, or with None a seed from the system. It does not count as seeded then."""
    if isinstance(generator, random.Random):
        if type(generator) is random.Random:
            generator.__class__ = Random
        if state is None:
            generator.seed()
        vars(generator).pop("is_seeded", None)
    elif hasattr(generator, "manual_seed"):
        generator.seed()
        state = _with_upper_half(state or state_of(generator), _RESTARTED)
    elif state is None or is_seeded(generator):
        generator._bit_generator.__init__()
    if state is not None:
        set_state(generator, state)


def stream_state(generator: Any, *parts: bytes) -> Any:
    """Return a state for a generator that follows from some bytes alone."""
    seed = int.from_bytes(hashlib.blake2b(repr(parts).encode(), digest_size=16).digest())
    if isinstance(generator, random.Random):
        return random.Random(seed).getstate()  # noqa: S311 - as the program's own
    if hasattr(generator, "manual_seed"):
        return state_of(type(generator)(generator.device).manual_seed(seed >> 96))
    if hasattr(generator, "bit_generator"):
        return state_of(type(generator)(type(generator.bit_generator)(seed)))
    return state_of(type(generator)(type(generator._bit_generator)(seed)))


def digest_of_generator(generator: Any) -> bytes:
    """Return that of its present state."""
    return digest_of_state(state_of(generator))
