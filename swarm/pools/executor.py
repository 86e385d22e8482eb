"""`concurrent.futures.ProcessPoolExecutor` with nodes as further workers."""

from __future__ import annotations

import contextlib
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from functools import partial
from importlib import import_module
from typing import Any, Final

from swarm.pools.acceptance import futures
from swarm.pools.calls import ARGUMENTS, KEYWORDS, run_piece
from swarm.pools.dispatcher import Dispatcher
from swarm.pools.feeder import Feeder
from swarm.pools.options import ON_MESH, limit_for, may_spread
from swarm.pools.snapshot.shell import context_for_cells
from swarm.pools.snapshot.standby import Standby, stand_by
from swarm.pools.work import Done, Work, name_of, pass_on

standard: Any = import_module("concurrent.futures.process")
_Standard: Any = standard.ProcessPoolExecutor
_dispatchers: Final[weakref.WeakSet[Dispatcher]] = weakref.WeakSet()


class ProcessPoolExecutor(_Standard):  # type: ignore[misc]  # its protected members have no stubs
    """A `ProcessPoolExecutor` whose calls run on the mesh, by the rules of :class:`Pool`."""

    _initializer: Any
    _initargs: Any
    _placement = ON_MESH

    def __init__(self, max_workers: int | None = None, *args: Any, **kwargs: Any) -> None:
        if self._placement is ON_MESH and not (args or kwargs.get("max_tasks_per_child")):
            kwargs["mp_context"] = kwargs.get("mp_context") or context_for_cells()
        super().__init__(max_workers, *args, **kwargs)
        self.__limit = limit_for(max_workers)
        self.__dispatcher: Dispatcher | None = None
        self.__futures: dict[Future[Any], bool | None] = {}  # unfinished ones, and the answer to their claim
        self.__lock, self.__claiming, self.__delivering = (
            threading.RLock(),
            threading.Lock(),
            threading.RLock(),
        )
        self.__is_shut_down, self.__ordered = False, set[str]()

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        with self.__lock:
            if self.__is_shut_down and not self._broken:
                raise RuntimeError("cannot schedule new futures after shutdown")
            if is_first := self.__dispatcher is None and may_spread() and not standard._global_shutdown:
                self.__start()
        if (dispatcher := self.__dispatcher) is None or dispatcher.is_stopped or self._broken:
            return super().submit(fn, *args, **kwargs)
        future = futures.Future(dispatcher)
        items: Any = [(args, kwargs) if kwargs else args]
        if is_chunk := isinstance(fn, partial) and fn.func is standard._process_chunk:  # from `map`
            fn, items = fn.args[0], args[0]
            if (name := name_of(fn)) not in self.__ordered:
                self.__ordered.add(name)
                dispatcher.apply(dispatcher.scheduler.on_ordered, name)
        work = Work(
            KEYWORDS if kwargs else ARGUMENTS,
            fn,
            items,
            partial(self.__deliver, future, is_chunk),
            self.__run_locally,
        )
        work.owner = id(future)
        work.claim, self.__futures[future] = partial(self.__claim, future), None
        if is_first:  # as in the standard executor, whose worker is free
            work.claim()
        # The standard executor pickles one call more than it has workers.
        if dispatcher.placement.is_remote or dispatcher.scheduler.open_count == self._max_workers:
            self.__feeder.freeze(work)
        self.__feeder.add(name_of(fn), [work])
        return future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        with self.__lock:
            self.__is_shut_down = True
        for future in list(self.__futures):
            if future.cancel() if cancel_futures else future.cancelled():
                self.__claim(future)  # which tells its waiters
                self.__forget(future)
        if (dispatcher := self.__dispatcher) is not None and not dispatcher.is_stopped:
            is_interrupted = isinstance(sys.exception(), KeyboardInterrupt)
            if is_interrupted and dispatcher.placement.is_remote:  # real workers would have got it too
                self.__abort(KeyboardInterrupt())
            elif (is_interrupted or cancel_futures) and not dispatcher.placement.is_remote:
                dispatcher.apply(dispatcher.scheduler.recall)
            if self.__futures and (not wait or threading.current_thread() is self._executor_manager_thread):
                dispatcher.close(partial(super().shutdown, True))
                return
            dispatcher.close()
        if dispatcher is not None and wait:
            dispatcher.join()
        super().shutdown(wait, cancel_futures=cancel_futures)

    def _force_shutdown(self, operation: str) -> Any:
        """Do `terminate_workers` and `kill_workers` of Python 3.14."""
        self.__abort(standard.BrokenProcessPool("the workers of the pool were terminated"))
        return super()._force_shutdown(operation)

    def __abort(self, error: BaseException) -> None:
        if self.__dispatcher is not None:
            self.__dispatcher.stop()
        for future in list(self.__futures):
            self.__deliver(future, False, error)

    def __start(self) -> None:
        """Start the real workers, which the standard executor also does for its first call."""
        placement = self._placement
        standby = Standby(self._mp_context, self._initializer, self._initargs, placement.is_remote)
        self._initializer, self._initargs = stand_by, (*standby.initargs, self._call_queue._rlock)
        if standby.is_forked:  # before any thread of ours
            self._start_executor_manager_thread()
        for _ in range(min(self._max_workers, 2) if placement.is_remote else 0):  # it may start one for each
            super().submit(int)
        standby.processes = list(self._processes.values())
        self.__dispatcher = Dispatcher(
            standby, placement, self._max_workers, self.__limit, self._max_tasks_per_child or 0
        )
        self.__feeder = Feeder(self.__dispatcher)
        self.__dispatcher.on_tick = partial(_start_sibling, weakref.ref(self), self.__dispatcher)
        _dispatchers.add(self.__dispatcher)
        weakref.finalize(self, self.__dispatcher.close)

    def __claim(self, future: Future[Any]) -> bool:
        with self.__claiming:
            if (answer := self.__futures.get(future, False)) is None:
                answer = self.__futures[future] = future.set_running_or_notify_cancel()
            return answer

    def __forget(self, future: Future[Any]) -> None:
        self.__futures.pop(future, None)
        if self.__is_shut_down and not self.__futures and (dispatcher := self.__dispatcher) is not None:
            dispatcher.post(dispatcher.stop)  # only cancelled calls can be left

    def __deliver(self, future: Future[Any], is_chunk: bool, values: Any) -> None:
        is_wanted = self.__claim(future)
        self.__forget(future)
        with self.__delivering, contextlib.suppress(InvalidStateError):  # callbacks run one at a time
            if is_wanted and isinstance(values, BaseException):
                future.set_exception(values)
            elif is_wanted:
                future.set_result(values if is_chunk else values[0])

    def __run_locally(self, arguments: tuple[Any, ...], done: Done) -> None:
        if self._broken:  # this may be its thread, which then holds the lock that `submit` takes
            raise standard.BrokenProcessPool(self._broken)
        super().submit(run_piece, *arguments).add_done_callback(partial(self.__on_local, done))

    def __on_local(self, done: Done, future: Future[Any]) -> None:
        if self._broken and not future.cancelled() and (error := future.exception()) is not None:
            self.__abort(error)
        pass_on(done, future)


def _start_sibling(reference: Callable[[], Any], dispatcher: Dispatcher) -> None:
    """Start the second worker once nodes need its spare. Without fork, workers start only for calls."""
    if dispatcher.scheduler.is_offloading and (executor := reference()) is not None:
        dispatcher.on_tick = tuple
        with executor._shutdown_lock:
            if not executor._shutdown_thread and len(executor._processes) == 1 < executor._max_workers:
                executor._spawn_process()


def _finish_all() -> None:
    for dispatcher in list(_dispatchers):
        if isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
            dispatcher.stop()
        dispatcher.close()
        dispatcher.join()


# It runs before the hook of the standard executors, which was registered earlier.
threading._register_atexit(_finish_all)  # type: ignore[attr-defined]  # private
