"""A digest of all that an object holds, by which a process finds out whether a call has changed it.

It is that of a pickle which cannot be loaded. Definitions, random generators and references are listed
instead of being taken apart. Digests are comparable within one process only.
"""

from __future__ import annotations

import contextlib
import functools
import os
import pickle
import sys
from collections.abc import Collection, Iterator
from hashlib import blake2b
from types import FunctionType, GeneratorType, ModuleType
from typing import Any, Final, NamedTuple, final

import cloudpickle

from swarm.formats.keyed_digests import load_poly1305
from swarm.serialization.private_maps import unwritten_address
from swarm.serialization.serialize import Reference
from swarm.state.generators import is_generator, is_generator_class, is_shared_generator

CACHED: Final = type(functools.cache(len))
DEFINITIONS: Final = (FunctionType, type, ModuleType, CACHED)
_OF_EACH_WORKER: Final = ("logging.", "tqdm.", "threading.", "swarm.", "IPython.", "ipykernel.")
"""The modules of log handlers, progress bars and the like."""
_PROPERTY_CACHES: Final = {"networkx": ["__networkx_cache__"], "pandas": ["_cache"]}
"""Where some packages keep the values of their cached properties."""
_LARGE_BYTES: Final = 1 << 20
_KEY: Final = blake2b(digest_size=32).digest()


class Contents(NamedTuple):
    """What was found in an object.

    Attributes:
        definitions: functions, classes and modules.
        generators: random ones, whose states do not count in the digest.
        references: to the results of tasks.
        handles: the objects that have no pickle, such as locks and connections. They count by identity.
    """

    digest: bytes
    definitions: list[Any]
    generators: list[Any]
    references: list[Reference]
    handles: list[object]


def module_name(name: object) -> str:
    """Return the name of a module as the program's own process has it."""
    return "__main__" if name == "__mp_main__" else str(name)


def is_installed_class(kind: type, own: Collection[str]) -> bool:
    """Return whether a class is neither the standard library's nor of the modules that are `own`."""
    home = module_name(kind.__module__)
    return home not in own and home.partition(".")[0] not in sys.stdlib_module_names


def contents_of(value: object, own: Collection[str], skipped: Collection[int] = ()) -> Contents:
    """Return those of a value, given the names of the program's modules.

    The objects whose ids are `skipped` count by identity. A value that cannot be read differs each time.
    """
    return _Walker(own, skipped).walk(value)


def connections_in(value: object, own: Collection[str]) -> list[object]:
    """Return the outermost objects of installed classes in a value that have no pickle, such as an engine."""
    search = _ConnectionSearch(own, ())
    search.connections = []
    search.walk(value)
    return search.connections


@final
class _Digest:
    """A file that keeps only the hash of what is written."""

    def __init__(self) -> None:
        self.hash: Final = blake2b(digest_size=16)

    def write(self, data: Any) -> None:
        if type(data) is pickle.PickleBuffer:
            data = data.raw()
        if len(data) < _LARGE_BYTES:
            self.hash.update(data)
        elif address := unwritten_address(memoryview(data)):
            self.hash.update(b"%d" % address)
        else:
            self.hash.update(load_poly1305().generate_tag(_KEY, data))


class _Walker(pickle.Pickler):
    def __init__(self, own: Collection[str], skipped: Collection[int]) -> None:
        self._file = _Digest()
        super().__init__(self._file, 5)
        self._own = own
        self._skipped = skipped
        self._found = Contents(b"", [], [], [], [])

    def walk(self, value: object) -> Contents:
        try:
            self.dump(value)
        except Exception:  # it is nested too deeply, or another thread is changing it
            return Contents(os.urandom(16), *self._found[1:])
        return Contents(self._file.hash.digest(), *self._found[1:])

    def reducer_override(self, item: Any) -> Any:
        if item is tuple:
            return NotImplemented
        return tuple, (), (self._parts_of(item),)  # as state, the parts may refer back to the item

    def _parts_of(self, item: Any) -> object:
        kind: Any = type(item)
        if issubclass(kind, DEFINITIONS):
            self._found.definitions.append(item)
            return id(item)
        if id(item) in self._skipped:
            return id(item)
        traits = _traits_of(kind)
        if traits.is_special:
            return self._special_parts(item)
        try:
            return self._pickled_parts(item, traits)
        except Exception:  # pickling runs the code of the user and of libraries
            self._found.handles.append(item)
            return id(item), _position_of(item) if isinstance(item, Iterator) else None

    def _special_parts(self, item: Any) -> object:
        if isinstance(item, Reference):
            self._found.references.append(item)
        elif is_generator(item):
            if not is_shared_generator(item):
                self._found.generators.append(item)
            sequence = getattr(getattr(item, "bit_generator", None), "seed_seq", None)
            return id(item), getattr(sequence, "n_children_spawned", 0)
        elif type(item).__module__.startswith("swarm."):  # it may wrap a function or a group
            return id(item), [getattr(item, name, None) for name in ("function", "func", "members")]
        return id(item)

    def _pickled_parts(self, item: Any, traits: _Traits) -> object:
        kind = type(item)
        if traits.has_own_state and module_name(kind.__module__) in self._own:
            # What its own methods leave out of a pickle may change too.
            return kind, _without(object.__getstate__(item), traits.cached)
        reducer = cloudpickle.Pickler.dispatch_table.get(kind)
        reduced: Any = reducer(item) if reducer else item.__reduce_ex__(5)
        if isinstance(reduced, str):
            return reduced
        make, arguments, state, items, pairs = (tuple(reduced) + (None,) * 3)[:5]
        if traits.is_tensor and item.is_leaf:
            state = state, item.grad
        if traits.hides_state and module_name(kind.__module__) in self._own:
            state = state, _without(object.__getstate__(item), traits.cached)
        name = make.__qualname__ if type(make) is FunctionType else make  # some are made for each pickle
        return name, arguments, _without(state, traits.cached), items and [*items], pairs and [*pairs]


class _ConnectionSearch(_Walker):
    connections: list[object]

    def _pickled_parts(self, item: Any, traits: _Traits) -> object:
        if not is_installed_class(type(item), self._own):
            return super()._pickled_parts(item, traits)
        if contents_of(item, self._own).handles:
            self.connections.append(item)
        return None


class _Traits(NamedTuple):
    """Of a class.

    Attributes:
        is_special: whether its instances are not taken apart.
        has_own_state: whether they hold nothing but their attributes.
        hides_state: whether their pickles may lack attributes.
        cached: the attributes that only keep what a property has computed.
    """

    is_special: bool
    has_own_state: bool
    hides_state: bool
    is_tensor: bool
    cached: frozenset[str]


@functools.lru_cache(4096)
def _traits_of(kind: Any) -> _Traits:
    names = {f"{base.__module__}.{base.__name__}" for base in kind.__mro__}
    is_special = f"{kind.__module__}.".startswith(_OF_EACH_WORKER) or "numpy.memmap" in names
    is_special |= issubclass(kind, Reference) or is_generator_class(kind)
    is_plain = all([base.__module__ in (kind.__module__, "abc", "typing") for base in kind.__mro__[:-1]])
    methods = [getattr(kind, name) for name in ("__getstate__", "__reduce__", "__reduce_ex__")]
    hides_state = FunctionType in map(type, methods)
    return _Traits(is_special, is_plain, hides_state, "torch.Tensor" in names, cached_attributes(kind))


@functools.lru_cache(4096)
def cached_attributes(kind: Any) -> frozenset[str]:
    """Return the attributes in which the instances of a class only keep what a property has computed."""
    found = {*_PROPERTY_CACHES.get(str(kind.__module__).partition(".")[0], ())}
    for base in kind.__mro__:
        for name, member in vars(base).items():
            is_descriptor = hasattr(type(member), "__get__") and not hasattr(type(member), "__set__")
            if is_descriptor and not callable(member) and not isinstance(member, classmethod):
                found.add(name)
    return frozenset(found)


def _without(state: object, cached: frozenset[str]) -> object:
    if cached and type(state) is dict:
        return {name: value for name, value in state.items() if name not in cached}
    return state


def _position_of(iterator: object) -> object:
    """Return what shows how far an iterator has come."""
    if type(iterator) is GeneratorType:
        frame = iterator.gi_frame
        return frame and (frame.f_lasti, dict(frame.f_locals))
    with contextlib.suppress(Exception):
        return repr(iterator)
    return None
