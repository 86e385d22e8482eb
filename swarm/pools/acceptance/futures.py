"""Futures whose timeouts follow `swarm.pools.acceptance.timeouts`, also in `wait` and `as_completed`."""

from __future__ import annotations

import concurrent.futures
import threading
import time
import weakref
from typing import TYPE_CHECKING, Any, final

from swarm.pools.acceptance.timeouts import wait_awake, wait_longer
from swarm.pools.core.state import Wait

if TYPE_CHECKING:
    from swarm.pools.driver import Driver


@final
class Future(concurrent.futures.Future[Any]):
    """The result of the chunk of a pool whose `owner` is its id."""

    def __init__(self, pool: Driver) -> None:
        super().__init__()
        self._waiters = waiters = _Waiters()
        self._pool = waiters.pool = weakref.ref(pool)  # a result that is kept must not keep its pipes open
        waiters.owner = id(self)

    def result(self, timeout: float | None = None) -> Any:
        """Return the value of the call or raise its error; TimeoutError after so many seconds."""
        try:
            self._wait(timeout)
            return super().result(0)
        finally:
            del self  # the traceback of its exception would form a cycle

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Return the error of the call, if any; TimeoutError after so many seconds."""
        self._wait(timeout)
        return super().exception(0)

    def _wait(self, timeout: float | None) -> None:
        if not self.done() and (pool := self._pool()) is not None:
            pool.wait_for_start(timeout)
            if not wait_awake(self._has_ended, timeout):
                wait_longer(pool, self._has_ended, Wait({id(self)}, 1, timeout or 0.0))

    def _has_ended(self, seconds: float) -> bool:
        with self._condition:
            return self._condition.wait_for(self.done, seconds)


@final
class _Waiters(list[Any]):
    """`wait` and `as_completed` add a waiter here, while they hold the locks of all their futures."""

    __slots__ = ("owner", "pool")
    owner: int
    pool: weakref.ref[Driver]

    def append(self, waiter: Any) -> None:
        if type(waiter.event) is threading.Event:
            waiter.event = _Event(is_any="FirstCompleted" in type(waiter).__name__)
        if type(waiter.event) is _Event and (pool := self.pool()) is not None:
            waiter.event.owners.setdefault(pool, set()).add(self.owner)
        super().append(waiter)


@final
class _Event(threading.Event):
    def __init__(self, is_any: bool) -> None:
        super().__init__()
        self.owners: dict[Driver, set[int]] = {}
        self._is_any, self._began = is_any, time.monotonic()

    def wait(self, timeout: float | None = None) -> bool:
        if not wait_awake(super().wait, timeout) and timeout:
            # `as_completed` passes what is left of its time, and will not wait again.
            whole_s = time.monotonic() - self._began
            for pool, owners in self.owners.items():
                wait = Wait(owners, 1 if self._is_any else len(owners), whole_s, self._is_any)
                wait_longer(pool, super().wait if self._is_any else time.sleep, wait)
        return self.is_set()
