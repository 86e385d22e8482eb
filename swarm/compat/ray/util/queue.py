"""`ray.util.queue`: a queue that lives in an actor."""

from __future__ import annotations

import contextlib
import queue
from collections.abc import Iterable, Iterator
from typing import Any

from swarm.compat.ray.actor import ActorClass, kill
from swarm.compat.ray.exceptions import RayTaskError
from swarm.compat.ray.objects import get, wait


class Empty(queue.Empty):
    """The queue has too few items."""


class Full(queue.Full):
    """The queue has too little room."""


class Queue:
    """A first-in, first-out queue that can be passed to tasks and actors.

    Args:
        maxsize: how many items it holds, 0 for any number.
        actor_options: of its actor.

    Attributes:
        actor: its handle, None after :meth:`shutdown`.
    """

    def __init__(self, maxsize: int = 0, actor_options: dict[str, Any] | None = None) -> None:
        self.maxsize = maxsize
        self.actor: Any = ActorClass(QueueActor, actor_options).remote(maxsize)

    def qsize(self) -> int:
        """Return how many items it has."""
        return int(get(self.actor.qsize.remote()))

    size = __len__ = qsize

    def empty(self) -> bool:
        """Return whether it has no items."""
        return self.qsize() == 0

    def full(self) -> bool:
        """Return whether it has no room."""
        return 0 < self.maxsize <= self.qsize()

    def put(self, item: Any, block: bool = True, timeout: float | None = None) -> None:
        """Add an item; raise `Full` if there is no room at once, or with `block` within `timeout` seconds."""
        with _own_errors():
            get(self.actor.put.remote(item, _seconds(block, timeout)))

    async def put_async(self, item: Any, block: bool = True, timeout: float | None = None) -> None:
        """Do what :meth:`put` does under asyncio."""
        with _own_errors():
            await self.actor.put.remote(item, _seconds(block, timeout))

    def get(self, block: bool = True, timeout: float | None = None) -> Any:
        """Take the oldest item; raise `Empty` if there is none at once, or with `block` within `timeout`."""
        with _own_errors():
            return get(self.actor.get.remote(_seconds(block, timeout)))

    async def get_async(self, block: bool = True, timeout: float | None = None) -> Any:
        """Do what :meth:`get` does under asyncio."""
        with _own_errors():
            return await self.actor.get.remote(_seconds(block, timeout))

    def put_nowait(self, item: Any) -> None:
        """Add an item, or raise `Full`."""
        self.put(item, block=False)

    def get_nowait(self) -> Any:
        """Take the oldest item, or raise `Empty`."""
        return self.get(block=False)

    def put_nowait_batch(self, items: Iterable[Any]) -> None:
        """Add all items, or none and raise `Full`."""
        with _own_errors():
            get(self.actor.put_all.remote(list(items)))

    def get_nowait_batch(self, num_items: int) -> list[Any]:
        """Take so many items, or none and raise `Empty`."""
        if not isinstance(num_items, int):
            raise TypeError("Argument 'num_items' must be an int")
        if num_items < 0:
            raise ValueError("'num_items' must be nonnegative")
        with _own_errors():
            return list(get(self.actor.get_some.remote(num_items)))

    def shutdown(self, force: bool = False, grace_period_s: float = 5) -> None:
        """End the actor: at once with `force`, else after the calls before this one or `grace_period_s`."""
        if self.actor is not None:
            if not force:
                wait([self.actor.__ray_terminate__.remote()], timeout=grace_period_s)
            kill(self.actor)
        self.actor = None


def _seconds(block: bool, timeout: float | None) -> float | None:
    if block and timeout is not None and timeout < 0:
        raise ValueError("'timeout' must be a non-negative number")
    return timeout if block else 0


@contextlib.contextmanager
def _own_errors() -> Iterator[None]:
    try:
        yield
    except RayTaskError as error:
        if isinstance(error.cause, (Empty, Full)):
            raise error.cause from None
        raise


class QueueActor:
    """Holds the items. A timeout of 0 lets `asyncio.Queue` answer only if it need not wait."""

    def __init__(self, maxsize: int) -> None:
        import asyncio  # most tasks never need it

        self._items: asyncio.Queue[Any] = asyncio.Queue(maxsize)
        self._within = asyncio.timeout

    def qsize(self) -> int:
        """Return how many items there are."""
        return self._items.qsize()

    async def put(self, item: Any, timeout: float | None) -> None:
        """Add an item."""
        try:
            async with self._within(timeout):
                await self._items.put(item)
        except TimeoutError:
            raise Full from None

    async def get(self, timeout: float | None) -> Any:
        """Take an item."""
        try:
            async with self._within(timeout):
                return await self._items.get()
        except TimeoutError:
            raise Empty from None

    def put_all(self, items: list[Any]) -> None:
        """Add items."""
        if 0 < self._items.maxsize < self.qsize() + len(items):
            raise Full(
                f"Cannot add {len(items)} items to a queue with {self.qsize()} of {self._items.maxsize}."
            )
        for item in items:
            self._items.put_nowait(item)

    def get_some(self, count: int) -> list[Any]:
        """Take items."""
        if count > self.qsize():
            raise Empty(f"Cannot get {count} items from a queue of {self.qsize()}.")
        return [self._items.get_nowait() for _ in range(count)]
