"""The values in messages and the arguments of calls as bytes, with large buffers copied at most once."""

from __future__ import annotations

import contextlib
import pickle
from collections import deque
from contextlib import AbstractContextManager
from typing import Any, TypeAlias, cast, final

from swarm.channels.streams import Bytes
from swarm.client.jobs.futures import Future, FutureProxy
from swarm.core.errors import SerializationError
from swarm.exec.runtime.calls.child_processes import call_namespaces
from swarm.exec.runtime.this_task import is_in_task
from swarm.serialization.buffers import BUFFER_SIZE_MIN, load_views
from swarm.serialization.namespaces import Namespaces
from swarm.serialization.serialize import (
    Reference,
    dump_call,
    dump_plain_call,
    dump_value,
    load_call,
    load_value,
)
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.messages import ENCODING_BUFFERS, ENCODING_PICKLE


def own_globals() -> AbstractContextManager[object]:
    """Return a block in which what is unpickled joins the running function's modules and classes.

    Without it an instance of the user's class would refill that class with methods that have other globals.
    """
    return Namespaces(call_namespaces()) if is_in_task() else contextlib.nullcontext()


def load_parts(parts: list[Bytes], encoding: int) -> Any:
    """Return the value of a message; large arrays lie in the one buffer that its parts are joined to."""
    if encoding == ENCODING_BUFFERS:
        pickled, views = load_views(memoryview(bytearray().join(parts)))
        with own_globals():
            return pickle.loads(pickled, buffers=views)
    data = b"".join(parts)
    if encoding != ENCODING_PICKLE or pickle.STACK_GLOBAL not in data:
        return load_value(data, encoding)
    with own_globals():
        return load_value(data, encoding)


@final
class _Large(Reference):
    """Stands for a large argument, which travels beside the pickle of its call and not inside it."""

    def __init__(self, value: object) -> None:
        self._dumped = dump_value(value, "an argument")[:2]

    def done(self) -> bool:
        return True

    def fetched(self) -> tuple[bytes, int]:
        return self._dumped


Input: TypeAlias = Future[Any] | _Large


def dump_arguments(
    method: object, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> tuple[bytes, list[Input]]:
    """Return the pickle of a call, and the futures and large buffers that it refers to.

    Raises:
        SerializationError: an argument cannot travel.
    """
    large = {id(value): _Large(value) for value in (*args, *kwargs.values()) if _is_large(value)}
    payload = None if large else dump_plain_call((method, *args), kwargs)
    if payload is not None:
        return payload, []
    args = tuple([large.get(id(value), value) for value in args])
    kwargs = {name: large.get(id(value), value) for name, value in kwargs.items()}
    positions: dict[Input, int] = {}

    def position_of(reference: Reference) -> int:
        if isinstance(reference, FutureProxy):
            reference = reference.sync
        if not isinstance(reference, (Future, _Large)):
            raise SerializationError(f"{reference!r} cannot be an argument of an actor; pass its future")
        return positions.setdefault(reference, len(positions))

    try:
        return dump_call((method, *args), kwargs, position_of)[0], list(positions)
    except SerializationError:
        dump_call(args, kwargs, position_of)  # its error numbers the arguments as the user does
        raise


def with_inputs(payload: bytes, inputs: list[Input]) -> list[Bytes]:
    """Return the parts of a call whose inputs are done: their sizes and encodings, the pickle, their bytes.

    Raises:
        TaskError: one of them has failed.
    """
    values = [(payload, ENCODING_PICKLE), *[given.fetched() for given in inputs]]
    head = pack([[len(data), encoding] for data, encoding in values])
    return [len(head).to_bytes(4) + head, *[data for data, _ in values]]


def load_arguments(parts: list[Bytes], has_inputs: bool) -> tuple[tuple[Any, ...], dict[str, Any]]:
    """Return ((method, *args), kwargs) of a call; `has_inputs`: its parts are those of `with_inputs`."""
    if not has_inputs:
        payload = b"".join(parts)
        with own_globals() if pickle.STACK_GLOBAL in payload else contextlib.nullcontext():
            return load_call(payload, None)
    left = deque(parts)
    head: Any = unpack_untrusted(b"".join(_take(left, int.from_bytes(b"".join(_take(left, 4))))))
    pickled, *values = [(_take(left, size), encoding) for size, encoding in head]
    with own_globals():
        return load_call(b"".join(pickled[0]), lambda which: load_parts(*values[cast(int, which)]))


def _take(parts: deque[Bytes], size: int) -> list[Bytes]:
    taken: list[Bytes] = []
    while size > 0:
        part = parts.popleft()
        if len(part) > size:
            parts.appendleft(part[size:])
        taken.append(part[:size])
        size -= len(part)
    return taken


def _is_large(value: object) -> bool:
    if type(value) is bytes:
        return len(value) >= BUFFER_SIZE_MIN
    is_array = type(value).__name__ == "ndarray" and not cast(Any, value).dtype.hasobject
    return is_array and cast(Any, value).nbytes >= BUFFER_SIZE_MIN
