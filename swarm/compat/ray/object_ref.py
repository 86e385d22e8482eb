"""Object references: futures that can be pickled, and what a generator task returns."""

from __future__ import annotations

import concurrent.futures
import itertools
import os
import threading
import weakref
from collections.abc import Generator, Iterator
from typing import TYPE_CHECKING, Any, Final, Generic, Self, TypeVar, cast, final

from swarm import Future
from swarm.adapter import SettableFuture
from swarm.adapter.serialization import load_result
from swarm.compat.ray import session
from swarm.compat.ray.exceptions import RayTaskError, translated
from swarm.compat.ray.local_futures import Deferred
from swarm.errors import SwarmError

if TYPE_CHECKING:
    import asyncio

    from swarm.adapter import SharedFuture

T = TypeVar("T")

KEPT_BYTES_MAX: Final = 1024 * 1024
"""A larger value stays in the mesh, so that a program can hold references to more than fits in its memory."""
_END: Final = -1
"""The key of the future behind a generator's last item, besides its number."""
_travelled: Final[weakref.WeakValueDictionary[bytes, ObjectRef[Any]]] = weakref.WeakValueDictionary()
"""The references that have been pickled or unpickled here, so that one that comes back is itself again."""
_numbers: Final = itertools.count()
_prefix: Final = [os.urandom(20)]
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _prefix.insert(0, os.urandom(20)))


@final
class Failed:
    """An error in the place of one result of a task whose other results are valid."""

    def __init__(self, error: RayTaskError) -> None:
        self.error = error


def unless_failed(value: object) -> object:
    """Return a result, or raise the error that it stands for."""
    if isinstance(value, Failed):
        raise value.error
    return value


@final
class ObjectRef(Generic[T]):
    """A reference to a value that is in the mesh, or will be. It can be pickled, hashed and awaited."""

    __slots__ = ("__weakref__", "_data", "_future", "_id", "_shared", "_was_running", "is_call")

    def __init__(self, future: Future[Any] | None, is_call: bool = False) -> None:
        self.is_call = is_call  # of an actor's method
        self._future = future
        self._id = _prefix[0] + next(_numbers).to_bytes(8)
        self._shared: SharedFuture | None = None
        self._was_running = False
        self._data: tuple[bytes, int] | None = None

    def source(self) -> Future[Any]:
        """Return the future behind it."""
        future = self._future
        if future is None:
            assert self._shared is not None, "a reference without a future was unpickled"
            future = self._future = session.mesh().borrow(self._shared)
        elif isinstance(future, Deferred) and future.submitted.done() and not future.submitted.exception():
            future = self._future = future.submitted.result()
        return future

    def value(self) -> T:
        """Return a fresh copy of the value, waiting for it; raises Ray's error if there is none."""
        data = self._data or (self._shared.content() if self._shared else None)  # this needs no connection
        if data is None:
            try:
                if not self.source().done():
                    session.release_cpus()
                data = self.source().fetched()
            except SwarmError as error:
                raise translated(error, self._was_running) from None
            self._data = data if len(data[0]) <= KEPT_BYTES_MAX else None
        return cast(T, unless_failed(load_result(*data)))

    def cancel(self) -> None:
        """Cancel its task, and those that need it."""
        if not isinstance(self.source(), Deferred) or not self.source().cancel():
            self._was_running = self._was_running or self.source().running()
            session.mesh().cancel(self.source())

    def binary(self) -> bytes:
        """Return its id."""
        return self._id

    def hex(self) -> str:
        """Return its id as text."""
        return self._id.hex()

    def is_nil(self) -> bool:
        """Return False: every reference stands for something."""
        return False

    def future(self) -> concurrent.futures.Future[T]:
        """Return a standard future of the value; cancelling that leaves the task alone."""
        standard: concurrent.futures.Future[T] = concurrent.futures.Future()

        def settle(_source: object) -> None:
            if standard.set_running_or_notify_cancel():
                try:
                    standard.set_result(self.value())
                except Exception as error:
                    standard.set_exception(error)

        self.source().add_done_callback(settle)
        return standard

    def as_future(self) -> asyncio.Future[T]:
        """Return an asyncio future of the value."""
        return _under_asyncio(self.future())

    def __await__(self) -> Generator[Any, None, T]:
        return self.as_future().__await__()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ObjectRef) and other._id == self._id

    def __hash__(self) -> int:
        return hash(self._id)

    def __repr__(self) -> str:
        return f"ObjectRef({self.hex()})"

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, _memo: object) -> Self:
        return self

    def __reduce__(self) -> Any:
        shared = self._shared
        has_ended = self._future is not None and self._future.done()
        if shared is None or (has_ended and shared.known is None and not shared.key):
            scope = session.scope()
            shared = self._shared = scope.job().share(self.source())
            scope.is_needed = scope.is_needed or shared.content() is None
            _travelled[self._id] = self
        return _restore, (self._id, shared, self.is_call)


def _restore(identity: bytes, shared: SharedFuture, is_call: bool) -> ObjectRef[Any]:
    ref = _travelled.get(identity)
    if ref is None:
        ref = _travelled[identity] = ObjectRef(None, is_call)
        ref._id, ref._shared = identity, shared
    return ref


def _under_asyncio(future: concurrent.futures.Future[T]) -> asyncio.Future[T]:
    import asyncio  # it is loaded already

    if not future.done():
        session.release_cpus()
    return asyncio.wrap_future(future)


@final
class ObjectRefGenerator:
    """What a generator task or method returns: it yields a reference to each item as soon as that is made.

    If the generator raises, the last reference raises that error.
    """

    def __init__(self, ref: ObjectRef[Any]) -> None:
        self.ref: Final = ref
        self._items: dict[int, SettableFuture[Any]] = {}
        self._taken = 0
        threading.Thread(target=_pump, args=(ref, self._items), name="ray generator", daemon=True).start()

    def source(self) -> Future[Any]:
        """Return a future that is done when `next` would not block."""
        return _slot(self._items, self._taken)

    def completed(self) -> ObjectRef[Any]:
        """Return a reference that is ready when the generator has ended."""
        return self.ref

    def next_ready(self) -> bool:
        """Return whether `next` would return a reference at once."""
        return self.source().done() and not self.is_finished()

    def is_finished(self) -> bool:
        """Return whether all references have been taken."""
        return self.source().done() and self.source() is self._items.get(_END)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> ObjectRef[Any]:
        if not self.source().done():
            session.release_cpus()
        self.source().exception()
        if self.is_finished():
            raise StopIteration
        self._taken += 1
        return ObjectRef(self._items.pop(self._taken - 1))

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> ObjectRef[Any]:
        ready: concurrent.futures.Future[None] = concurrent.futures.Future()
        ready.set_running_or_notify_cancel()  # a timeout around the await cannot cancel it then
        self.source().add_done_callback(lambda _: ready.set_result(None))
        await _under_asyncio(ready)
        if self.is_finished():
            raise StopAsyncIteration
        return next(self)

    def __reduce__(self) -> Any:
        raise TypeError("an ObjectRefGenerator cannot be serialized; pass the references that it yields")


def _slot(items: dict[int, SettableFuture[Any]], number: int) -> SettableFuture[Any]:
    return items.setdefault(number, SettableFuture())


def _pump(ref: ObjectRef[Any], items: dict[int, SettableFuture[Any]]) -> None:
    numbers = itertools.count()
    try:
        source = ref.source()
        future = source.submitted.result() if isinstance(source, Deferred) else source
        for item in future.stream():
            _slot(items, next(numbers)).set_result(item)
    except Exception as error:
        _slot(items, next(numbers)).set_exception(error)
    items[_END] = _slot(items, next(numbers))
    items[_END].set_result(None)


@final
class DynamicObjectRefGenerator:
    """The value of a task with ``num_returns="dynamic"``: the references to all its items."""

    def __init__(self, refs: list[ObjectRef[Any]]) -> None:
        self._refs = refs

    def __iter__(self) -> Iterator[ObjectRef[Any]]:
        return iter(self._refs)

    def __len__(self) -> int:
        return len(self._refs)
