"""Stream groupings: which of a bolt's tasks get a tuple."""

from __future__ import annotations

import itertools
import operator
import random
import zlib
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from swarm.compat.storm.topology import Input

T = TypeVar("T")


def chooser(
    given: Input, fields: list[str], targets: list[T], local: list[T]
) -> Callable[[list[Any]], Sequence[T]]:
    """Return a function from a tuple's values to its targets, for any grouping but the direct one.

    Args:
        given: the subscription.
        fields: of the stream.
        targets: one for each task of the bolt, in the order of the tasks.
        local: those in this worker.
    """
    if given.grouping == "ALL":
        return lambda _values: targets
    singles = [(target,) for target in targets]
    if given.grouping == "FIELDS":
        if not given.fields or len(targets) == 1:
            return lambda _values: singles[0]
        key = operator.itemgetter(*[fields.index(name) for name in given.fields])
        return lambda values: singles[hash_of(key(values)) % len(singles)]
    if given.grouping == "LOCAL_OR_SHUFFLE" and local:
        singles = [(target,) for target in local]
    turns = itertools.cycle(random.SystemRandom().sample(singles, len(singles)))
    return lambda _values: next(turns)


def hash_of(value: Any) -> int:
    """Return a hash of a JSON or msgpack value that is the same on every node, and for equal values."""
    if isinstance(value, str):
        return zlib.crc32(value.encode("utf-8", "surrogatepass"))
    if isinstance(value, (list, tuple)):
        return zlib.crc32(b",".join([b"%d" % hash_of(item) for item in value]))
    if isinstance(value, dict):
        return sum(map(hash_of, value.items()))
    if isinstance(value, int) or (isinstance(value, float) and value.is_integer()):
        return int(value) & 0xFFFFFFFF
    return zlib.crc32(repr(value).encode())
