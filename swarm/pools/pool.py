"""`multiprocessing.Pool` on the mesh."""

from __future__ import annotations

import itertools
import math
import multiprocessing
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any

from swarm.pools.calls import call, run_calls
from swarm.pools.session import limit_for, may_spread
from swarm.pools.snapshot.standby import Standby, stand_by
from swarm.pools.work import Deliver, Done, Work, name_of

if TYPE_CHECKING:
    from swarm.pools.dispatcher import Dispatcher

standard: Any = import_module("multiprocessing.pool")
_Standard: Any = standard.Pool


class Pool(_Standard):  # type: ignore[misc]  # its protected members have no stubs
    """A `multiprocessing.Pool` whose calls run on the mesh, with the files of the current folder.

    It uses the innermost open mesh, else the one that :func:`swarm.connect` reaches. Without a mesh, or when
    its calls need this computer, it says why and is the standard pool. Arguments and errors are the same.

    Args:
        processes: None, or about the number of local cores, is the whole mesh. Another number is a limit.
    """

    _dispatcher: Dispatcher | None = None

    def __init__(
        self,
        processes: int | None = None,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        maxtasksperchild: int | None = None,
        context: Any = None,
    ) -> None:
        # `ThreadPool` calls the constructor of whatever is called `Pool` in its module.
        if not (
            Pool in type(self).__mro__ and may_spread() and (initializer is None or callable(initializer))
        ):
            _Standard.__init__(self, processes, initializer, initargs, maxtasksperchild, context)
            return
        self._state = standard.INIT
        standby = Standby(context or multiprocessing.get_context(), initializer, initargs)
        super().__init__(processes, stand_by, standby.initargs, maxtasksperchild, context)
        standby.processes = list(self._pool)
        from swarm.pools.dispatcher import Dispatcher  # while the workers start

        self._dispatcher = Dispatcher(
            standby, limit_for(processes), self._processes, maxtasksperchild or 0, standard.RemoteTraceback
        )
        weakref.finalize(self, self._dispatcher.close)

    def apply_async(
        self, func: Any, args: Any = (), kwds: Any = None, callback: Any = None, error_callback: Any = None
    ) -> Any:
        if (dispatcher := self._spreading()) is None:
            return super().apply_async(func, args, kwds or {}, callback, error_callback)
        result = _ApplyResult(self, callback, error_callback)
        work = Work(name_of(func), partial(call, func), True, partial(_set_each, result), self._run_locally)
        dispatcher.add(work, [(args, kwds or {})])
        return result

    def imap(self, func: Any, iterable: Any, chunksize: int = 1, **more: Any) -> Any:
        if more or chunksize < 1 or (dispatcher := self._spreading()) is None:
            return super().imap(func, iterable, chunksize, **more)
        return self._stream(dispatcher, standard.IMapIterator(self), func, iterable, chunksize)

    def imap_unordered(self, func: Any, iterable: Any, chunksize: int = 1, **more: Any) -> Any:
        if more or chunksize < 1 or (dispatcher := self._spreading()) is None:
            return super().imap_unordered(func, iterable, chunksize, **more)
        return self._stream(dispatcher, standard.IMapUnorderedIterator(self), func, iterable, chunksize)

    def close(self) -> None:
        super().close()
        if self._dispatcher is not None:
            self._dispatcher.close()

    def terminate(self) -> None:
        if self._dispatcher is not None:
            self._dispatcher.stop()
        super().terminate()

    def join(self) -> None:
        super().join()
        if self._dispatcher is not None:
            self._dispatcher.join()

    def _map_async(
        self,
        func: Any,
        iterable: Any,
        mapper: Any,
        chunksize: Any = None,
        callback: Any = None,
        error_callback: Any = None,
    ) -> Any:
        if (chunksize is not None and chunksize < 1) or (dispatcher := self._spreading()) is None:
            return super()._map_async(func, iterable, mapper, chunksize, callback, error_callback)
        items = iterable if type(iterable) is range else list(iterable)
        result = _MapResult(self, min(len(items), 1), len(items), callback, error_callback)
        chunksize = chunksize or math.ceil(len(items) / (4 * self._processes))
        work = self._work(func, mapper is standard.starmapstar, partial(_set_slice, result), chunksize)
        dispatcher.add(work, items)
        return result

    def _stream(self, dispatcher: Dispatcher, result: Any, func: Any, iterable: Any, chunksize: int) -> Any:
        work = self._work(func, False, partial(_set_each, result), chunksize)
        work.stream_size = chunksize
        if type(iterable) in (list, tuple, range):
            result._set_length(len(iterable))
            dispatcher.add(work, iterable[:])
        else:
            dispatcher.feed(work, iterable, partial(_end_stream, result))
        return result if chunksize == 1 else _in_chunks(result, chunksize)

    def _work(self, func: Any, is_star: bool, deliver: Deliver, chunksize: int) -> Work:
        fixed_size = chunksize if self._maxtasksperchild else 0  # which counts chunks
        return Work(name_of(func), func, is_star, deliver, self._run_locally, fixed_size=fixed_size)

    def _spreading(self) -> Dispatcher | None:
        super()._check_running()
        return None if self._dispatcher is None or self._dispatcher.is_bypassed() else self._dispatcher

    def _check_running(self) -> None:
        # What was accepted before `close` may still turn out to need the real workers.
        if self._dispatcher is None or threading.current_thread() is not self._dispatcher.thread:
            super()._check_running()

    def _run_locally(self, arguments: tuple[Any, ...], done: Done) -> None:
        super().apply_async(run_calls, arguments, {}, done, done)


class _ApplyResult(standard.ApplyResult):  # type: ignore[misc]  # as for `Pool`
    def wait(self, timeout: float | None = None) -> None:
        if (pool := self._pool) is not None and not self.ready():
            pool._dispatcher.wait_for_start(timeout)
        super().wait(timeout)


class _MapResult(_ApplyResult, standard.MapResult):  # type: ignore[misc]  # likewise
    pass


def _set_each(result: Any, start: int, values: list[Any], errors: dict[int, BaseException]) -> None:
    for at, value in enumerate(values):
        result._set(start + at, (at not in errors, errors.get(at, value)))


def _set_slice(result: Any, start: int, values: list[Any], errors: dict[int, BaseException]) -> None:
    """Fill in a `MapResult` whose chunks have one item, without a call for each."""
    result._number_left -= len(values) - 1
    if result._success:
        result._value[start : start + len(values)] = values
    if errors and start < getattr(result, "_failed_at", math.inf):  # the first item's error, not the quickest
        result._failed_at, result._success = start, True
    result._set(start, (False, errors[min(errors)]) if errors else (True, values[:1]))


def _end_stream(result: Any, count: int, error: Exception | None) -> None:
    if error is not None:
        result._set(count, (False, error))
    result._set_length(count + (error is not None))


def _in_chunks(results: Iterator[Any], size: int) -> Iterator[Any]:
    """Yield results as the standard pool does with a `chunksize`: an error takes the place of its chunk."""
    while chunk := list(itertools.islice(results, size)):
        yield from chunk
