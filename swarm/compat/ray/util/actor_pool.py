"""`ray.util.ActorPool`."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from swarm.compat.ray.exceptions import ActorDiedError
from swarm.compat.ray.object_ref import ObjectRef
from swarm.compat.ray.objects import get, wait

Work = Callable[[Any, Any], Any]
"""Calls a method of an actor with a value, and returns the reference or the list of them."""


class ActorPool:
    """Gives each piece of work to an idle actor. An actor is idle again once its result was taken.

    An actor that has died is dropped when the first result that it owed is taken.
    """

    def __init__(self, actors: Iterable[Any]) -> None:
        self._idle = list(actors)
        self._running: dict[ObjectRef[Any], tuple[Any, Any]] = {}  # actor and references, oldest first
        self._queued: deque[tuple[Work, Any]] = deque()

    def map(self, fn: Work, values: Iterable[Any]) -> Iterator[Any]:
        """Start ``fn(actor, value)`` for each value, and return an iterator of the results in order."""
        return self._map(fn, values, self.get_next)

    def map_unordered(self, fn: Work, values: Iterable[Any]) -> Iterator[Any]:
        """Do what :meth:`map` does, with the results as they come."""
        return self._map(fn, values, self.get_next_unordered)

    def submit(self, fn: Work, value: Any) -> None:
        """Call ``fn(actor, value)`` as soon as an actor is idle."""
        self._queued.append((fn, value))
        self._start()

    def has_next(self) -> bool:
        """Return whether a result is still to be taken."""
        return bool(self._running)

    def get_next(self, timeout: float | None = None, ignore_if_timedout: bool = False) -> Any:
        """Return the oldest result that was not taken.

        Raises:
            TimeoutError: it is not there in time; with `ignore_if_timedout` it is dropped too.
            StopIteration: none is left.
        """
        return self._take(list(self._running)[:1], timeout, ignore_if_timedout)

    def get_next_unordered(self, timeout: float | None = None, ignore_if_timedout: bool = False) -> Any:
        """Return any result that was not taken; raises as :meth:`get_next`."""
        return self._take(list(self._running), timeout, ignore_if_timedout)

    def has_free(self) -> bool:
        """Return whether an actor is idle."""
        return bool(self._idle)

    def pop_idle(self) -> Any:
        """Remove an idle actor from the pool and return it; None if there is none."""
        return self._idle.pop() if self._idle else None

    def push(self, actor: Any) -> None:
        """Add an actor; ValueError if the pool has it."""
        if actor in self._idle or actor in [busy for busy, _ in self._running.values()]:
            raise ValueError("Actor already belongs to current ActorPool")
        self._idle.append(actor)
        self._start()

    def _start(self) -> None:
        while self._idle and self._queued:
            work, value = self._queued.popleft()
            refs = work(self._idle[-1], value)
            self._running[refs[0] if isinstance(refs, list) else refs] = self._idle.pop(), refs

    def _take(self, refs: list[ObjectRef[Any]], timeout: float | None, drops: bool) -> Any:
        if not refs:
            raise StopIteration("No more results to get")
        ready, _ = wait(refs, timeout=timeout)
        if ready:
            return self._result(ready[0])
        if drops:
            self._drop(refs[0])
        raise TimeoutError("Timed out waiting for result")

    def _result(self, ref: ObjectRef[Any]) -> Any:
        try:
            return get(self._running[ref][1])
        except ActorDiedError:
            del self._running[ref]
            raise
        finally:
            if ref in self._running:
                self._drop(ref)

    def _drop(self, ref: ObjectRef[Any]) -> None:
        self._idle.append(self._running.pop(ref)[0])
        self._start()

    def _map(self, fn: Work, values: Iterable[Any], take: Callable[[], Any]) -> Iterator[Any]:
        while self._running:  # earlier work is done, and its results are dropped
            self._drop(next(iter(self._running)))
        for value in values:
            self.submit(fn, value)
        return (take() for _ in iter(self.has_next, False))
