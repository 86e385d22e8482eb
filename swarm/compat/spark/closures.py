"""Pickles the program's functions at the moment at which PySpark would, but with swarm's serializer.

Programs rely on that moment: a function in a loop must keep the values that its variables had when the
shuffle was defined, although it runs much later.
"""

from __future__ import annotations

import functools
import pickle
import re
import typing
from typing import Any, Final, NamedTuple

import pyspark
from pyspark.errors import PySparkRuntimeError

from swarm.adapter.serialization import dump_function, needs_in, reducing, stricter_python
from swarm.compat.spark import worker
from swarm.compat.spark.errors import JobFailed
from swarm.datasets import Context
from swarm.errors import SerializationError

_WRAPPER: Final = re.compile(
    r"^.*? because of its argument 0 (item \[0\] attribute 'steps' item \S+ argument 0 )?"
)
"""How the serializer's explanation starts: with the way through the objects around the user's function."""


class Broadcast(pyspark.Broadcast):
    """A read-only value that each node receives once."""

    def __init__(self, number: int, datasets: Context, value: object) -> None:
        self.number = number
        try:
            self._shared: Any = datasets.broadcast(value)
        except SerializationError as error:
            raise pickle.PicklingError(f"Could not serialize broadcast: {error}") from None

    def shared(self) -> Any:
        """Return the broadcast of the dataset layer."""
        if self._shared is None:
            raise JobFailed(f"Attempted to use Broadcast({self.number}) after it was destroyed")
        return self._shared

    @property
    def value(self) -> Any:
        """The value."""
        return self.shared().value

    def unpersist(self, blocking: bool = False) -> None:
        """Do nothing: nodes evict their copies when they need the room."""

    def destroy(self, blocking: bool = False) -> None:
        """Delete the value everywhere; it cannot be used again."""
        self.shared().release()
        self._shared = None

    def __reduce__(self) -> Any:
        return worker.broadcast_of, (self.number,)


class Thawed(NamedTuple):
    """Stands for a pickled function, and arrives in a task as the function itself."""

    frozen: worker.Frozen

    def __reduce__(self) -> Any:
        return worker.thaw, self.frozen


def freeze(value: object, options: dict[str, Any]) -> worker.Frozen:
    """Pickle a function or value; make `options` ask for the Pythons that can load it.

    Raises:
        PicklingError: says which variable cannot be pickled.
    """
    broadcasts: dict[int, Broadcast] = {}

    def reduce(item: object) -> Any:
        if isinstance(item, Broadcast):
            broadcasts[item.number] = item
        elif isinstance(item, typing.TypeVar) and item.__module__.startswith("pyspark."):
            return typing.TypeVar, (item.__name__,)  # an annotation is no reason to import pyspark
        return NotImplemented

    try:
        with reducing(reduce):
            data, python = dump_function(functools.partial(worker.itself, value))
    except SerializationError as error:
        cause = error
        while cause.__cause__ is not None:
            cause = cause.__cause__  # type: ignore[assignment]
        reason = cause if isinstance(cause, PySparkRuntimeError) else _WRAPPER.sub("", str(error))
        raise pickle.PicklingError(f"Could not serialize object: {type(cause).__name__}: {reason}") from None
    if python:
        options["python"] = stricter_python(options.get("python", ""), python)
    return data, {number: item.shared() for number, item in broadcasts.items()}


def uses_library(data: bytes) -> bool:
    """Return whether a pickle needs modules besides pyspark and the standard library."""
    return any([not need.lstrip("?~").startswith("pyspark") for need in needs_in(data)])


def record_function(frozen: worker.Frozen, has_files: bool) -> Any:
    """Return what the dataset layer can call for each record in place of a pickled function.

    An executor loads a stage once, outside any task. That is too early for a function that adds to an
    accumulator, or whose module may be among the added files.
    """
    return worker.PerTask(frozen) if has_files or b"pyspark.accumulators" in frozen[0] else Thawed(frozen)
