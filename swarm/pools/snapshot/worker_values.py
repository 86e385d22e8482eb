"""The program's variables that each spawned worker has made for itself, such as an unseeded generator.

The nodes get the copy of one worker. That is right only where a second worker has the same value.
"""

from __future__ import annotations

import contextlib
import hashlib
import sys
from collections.abc import Sequence
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

from swarm.adapter.workers import Name, dump_named
from swarm.pools.calls import NeedsClient
from swarm.state.generators import is_generator, restart


class Unseeded(NamedTuple):
    """Random generators that a worker must seed anew."""

    generators: list[Any]

    def apply(self) -> None:
        """Seed them from the system."""
        for one in self.generators:
            restart(one, None)


def digests_of(names: Sequence[Name]) -> list[str]:
    """Return a text for the value of each of some variables, "" where there is none to compare."""
    digests = [""] * len(names)
    for at, name in enumerate(names):
        with contextlib.suppress(Exception):  # the layer tells why it cannot be pickled
            pickled = dump_named(data_of(_value_of(name)))
            digests[at] = hashlib.blake2b(b"".join([pickled.data, *pickled.buffers])).hexdigest()
    return digests


def unseeded_among(names: Sequence[Name], others: Sequence[str]) -> Unseeded:
    """Return the generators that differ from a second worker's digests; NeedsClient if other values do."""
    generators = []
    for name, own, other in zip(names, digests_of(names), others, strict=True):
        if own and own != other:
            if is_generator(value := _value_of(name)):
                generators.append(value)
            elif other:
                raise NeedsClient(f"each worker gives {name[1]!r} another value; set it in the initializer")
    return Unseeded(generators)


def _value_of(name: Name) -> Any:
    return vars(sys.modules[name[0]])[name[1]]


def data_of(value: Any) -> Any:
    """Return what a definition holds besides code, since it is pickled by name."""
    if isinstance(value, FunctionType):
        return value.__defaults__, value.__kwdefaults__
    if isinstance(value, type):
        members = vars(value).items()
        return {name: one for name, one in members if name[0] != "_" and not hasattr(one, "__get__")}
    return None if isinstance(value, ModuleType) else value
