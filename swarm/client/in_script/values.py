"""The results that the script holds for later tasks.

Each reader gets a copy. Only readers that have a descendant among the other readers share one object, so that
their changes reach it.
"""

from __future__ import annotations

from collections.abc import Callable
from types import AsyncGeneratorType, GeneratorType
from typing import Any, Final, final

from swarm.client.specs.parts import Data
from swarm.core.errors import SerializationError
from swarm.serialization.iterators import AS_ARGUMENT
from swarm.serialization.serialize import dump_value, load_value

_UNLOADED: Final = object()


@final
class Value:
    """One output of a task.

    Args:
        stored: its bytes and their encoding; None if there is only the object.
        live: the object that readers share, once one has asked for it.

    Attributes:
        is_given: whether the object is the script's own, which a node gets as an argument.
        find_live: returns the shared object if that is a part of another, as an item is of its list.
    """

    __slots__ = ("find_live", "is_given", "live", "stored")

    def __init__(
        self, stored: tuple[bytes, int] | None, live: object = _UNLOADED, is_given: bool = False
    ) -> None:
        self.stored: Final = stored
        self.live: Any = live
        self.is_given: Final = is_given
        self.find_live: Callable[[], object] | None = None

    def copy(self) -> Any:
        """Return it as a task gets it."""
        if self.stored is None:
            return self.live
        token = AS_ARGUMENT.set(True)
        try:
            return load_value(*self.stored)
        finally:
            AS_ARGUMENT.reset(token)

    def shared(self) -> Any:
        """Return the object that readers share. The items of a generator are each reader's own."""
        if self.live is _UNLOADED:
            value = self.find_live() if self.find_live else self.copy()
            if type(value) in (GeneratorType, AsyncGeneratorType):
                return value
            self.live = value
        return self.live

    def as_changed(self) -> Value:
        """Return it as the readers that share it have left it."""
        if self.stored is None or (self.live is _UNLOADED and self.find_live is None):
            return self
        return value_of(self.shared())

    def as_argument(self) -> object:
        """Return what stands for it in the arguments of a task on a node."""
        return self.live if self.stored is None else Data(*self.stored, origin=self)


def value_of(result: object) -> Value:
    """Return what a task has returned, as it is now."""
    try:
        data, encoding, _ = dump_value(result)
    except SerializationError:
        return Value(None, result)
    return Value((data, encoding))
