"""`concurrent.futures.ProcessPoolExecutor` on the mesh."""

from __future__ import annotations

import contextlib
import sys
import threading
import weakref
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final

from swarm.pools.calls import call, run_calls
from swarm.pools.session import limit_for, may_spread
from swarm.pools.snapshot.standby import Standby, stand_by
from swarm.pools.work import Done, Promise, Work, name_of, pass_on

if TYPE_CHECKING:
    from swarm.pools.dispatcher import Dispatcher

standard: Any = import_module("concurrent.futures.process")
_Standard: Any = standard.ProcessPoolExecutor
_dispatchers: Final[weakref.WeakSet[Dispatcher]] = weakref.WeakSet()


class ProcessPoolExecutor(_Standard):  # type: ignore[misc]  # its protected members have no stubs
    """A `ProcessPoolExecutor` whose calls run on the mesh, by the rules of :class:`Pool`."""

    _initializer: Any
    _initargs: Any

    def __init__(self, max_workers: int | None = None, *args: Any, **kwargs: Any) -> None:
        super().__init__(max_workers, *args, **kwargs)
        self.__limit = limit_for(max_workers)
        self.__dispatcher: Dispatcher | None = None
        self.__futures: weakref.WeakSet[Future[Any]] = weakref.WeakSet()
        self.__lock, self.__is_shut_down = threading.RLock(), False

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        with self.__lock:
            if self.__is_shut_down and not self._broken:
                raise RuntimeError("cannot schedule new futures after shutdown")
            if is_first := self.__dispatcher is None and may_spread():
                self.__start()
            dispatcher = self.__dispatcher
            if (
                dispatcher is None
                or dispatcher.is_bypassed()
                or self._broken
                or not dispatcher.thread.is_alive()
            ):
                return super().submit(fn, *args, **kwargs)
            if isinstance(fn, partial) and fn.func is standard._process_chunk:  # from `map`
                fn = function = fn.args[0]
                items, promise = args[0], Promise(len(args[0]), dispatcher.wait_for_start)
            else:
                function, items, promise = (
                    partial(call, fn),
                    [(args, kwargs)],
                    Promise(None, dispatcher.wait_for_start),
                )
            work = Work(name_of(fn), function, True, promise.deliver, self.__run_locally)
            work.claim = promise.future.set_running_or_notify_cancel
            if is_first and work.claim():  # as in the standard executor, whose worker is free
                work.claim = None
            work.fixed_size = len(items) if self._max_tasks_per_child else 0
            self.__futures.add(promise.future)
            dispatcher.add(work, items)
            return promise.future

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        with self.__lock:
            self.__is_shut_down = True
        for future in list(self.__futures) if cancel_futures else ():
            future.cancel()
        if (dispatcher := self.__dispatcher) is not None and dispatcher.thread.is_alive():
            if not wait or threading.current_thread() is dispatcher.thread:
                dispatcher.close(partial(super().shutdown, True, cancel_futures=cancel_futures))
                return
            dispatcher.close()
            if isinstance(sys.exception(), KeyboardInterrupt):  # real workers would have got it too
                self.__abort(KeyboardInterrupt())
                cancel_futures = True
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
            with contextlib.suppress(InvalidStateError):
                future.set_exception(error)

    def __start(self) -> None:
        """Start the real workers, which the standard executor also does for its first call."""
        standby = Standby(self._mp_context, self._initializer, self._initargs)
        self._initializer, self._initargs = stand_by, standby.initargs
        for _ in range(min(self._max_workers, 2)):  # it may start one for each call
            super().submit(int)
        standby.processes = list(self._processes.values())
        try:
            from swarm.pools.dispatcher import Dispatcher  # while they start

            tasks_max = self._max_tasks_per_child or 0
            self.__dispatcher = Dispatcher(
                standby, self.__limit, self._max_workers, tasks_max, standard._RemoteTraceback
            )
        except BaseException:  # Ctrl-C; Python waits for the workers when it exits
            standby.release(to_work=True)
            raise
        _dispatchers.add(self.__dispatcher)
        weakref.finalize(self, self.__dispatcher.close)

    def __run_locally(self, arguments: tuple[Any, ...], done: Done) -> None:
        super().submit(run_calls, *arguments).add_done_callback(partial(pass_on, done))


def _finish_all() -> None:
    for dispatcher in list(_dispatchers):
        if isinstance(getattr(sys, "last_value", None), KeyboardInterrupt):
            dispatcher.stop()
        dispatcher.close()
        dispatcher.join()


# It runs before the hook of the standard executors, which was registered earlier.
threading._register_atexit(_finish_all)  # type: ignore[attr-defined]  # private
