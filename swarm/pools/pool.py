"""`multiprocessing.Pool` with nodes as further workers."""

from __future__ import annotations

import contextlib
import itertools
import math
import multiprocessing
import sys
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator, Sized
from functools import partial
from importlib import import_module
from typing import Any, final

from swarm.pools.acceptance.timeouts import wait_awake, wait_longer
from swarm.pools.calls import ARGUMENTS, KEYWORDS, MAP, STARMAP, run_piece
from swarm.pools.core.state import Wait
from swarm.pools.dispatcher import Dispatcher
from swarm.pools.feeder import CHUNK_BYTES_MIN, PIPE_BYTES, Feeder
from swarm.pools.options import ON_MESH, limit_for, may_spread
from swarm.pools.sharing import is_immutable
from swarm.pools.snapshot.shell import context_for_cells
from swarm.pools.snapshot.standby import Standby, stand_by
from swarm.pools.work import Done, Work, name_of

standard: Any = import_module("multiprocessing.pool")
_Standard: Any = standard.Pool
_BLOCKING: Any = object()
"""In place of the callback, which only `map` and `starmap` leave out."""
_ORPHANED_S = 2.0
"""A living worker releases the lock of the queue as soon as the pool sends it the sentinel."""


class Pool(_Standard):  # type: ignore[misc]  # its protected members have no stubs
    """A `multiprocessing.Pool` whose calls run on the mesh, with the files of the current folder.

    It uses the innermost open mesh, else the one that :func:`swarm.connect` reaches. Calls that no node can
    run go to the standard pool's workers, and a line says why. Arguments and errors are the standard pool's.

    Args:
        processes: None, or about the number of local cores, is the whole mesh. Another number is a limit.
    """

    _dispatcher: Dispatcher | None = None
    _placement = ON_MESH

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
        self._state, placement = standard.INIT, self._placement
        context = context or (context_for_cells() if placement is ON_MESH else None)
        standby = Standby(
            context or multiprocessing.get_context(), initializer, initargs, placement.is_remote
        )
        self.__workers = workers = _Workers(self.Process, maxtasksperchild)  # type: ignore[has-type]
        self.Process = workers.new_process
        super().__init__(processes, stand_by, standby.initargs, maxtasksperchild, context)
        standby.processes = list(self._pool)
        self._dispatcher = Dispatcher(
            standby, placement, self._processes, limit_for(processes), maxtasksperchild or 0
        )
        self._dispatcher.on_tick = partial(workers.report_deaths, self._dispatcher)
        self.__feeder, self.__delivering = Feeder(self._dispatcher), threading.RLock()
        weakref.finalize(self, self._dispatcher.close)

    def apply_async(
        self, func: Any, args: Any = (), kwds: Any = None, callback: Any = None, error_callback: Any = None
    ) -> Any:
        if (dispatcher := self._dispatcher) is None:
            return super().apply_async(func, args, kwds or {}, callback, error_callback)
        self._check_running()
        result = _ApplyResult(self, callback, error_callback)
        work = self.__work(KEYWORDS if kwds else ARGUMENTS, func, [(args, kwds) if kwds else args], result, 0)
        if dispatcher.placement.is_remote or dispatcher.scheduler.open_count >= self._processes:
            self.__feeder.freeze(work)
        self.__feeder.add(name_of(func), [work])
        return result

    def imap(self, func: Any, iterable: Any, chunksize: int = 1, **more: Any) -> Any:
        if more or chunksize < 1 or self._dispatcher is None:
            return self.__standard().imap(func, iterable, chunksize, **more)
        self._dispatcher.apply(self._dispatcher.scheduler.on_ordered, name_of(func))
        return self.__stream(_IMapIterator, func, iterable, chunksize)

    def imap_unordered(self, func: Any, iterable: Any, chunksize: int = 1, **more: Any) -> Any:
        if more or chunksize < 1 or self._dispatcher is None:
            return self.__standard().imap_unordered(func, iterable, chunksize, **more)
        return self.__stream(_IMapUnorderedIterator, func, iterable, chunksize)

    def close(self) -> None:
        super().close()
        if self._dispatcher is not None:
            self._dispatcher.close()

    def terminate(self) -> None:
        if self._dispatcher is not None:
            self._dispatcher.stop()
        super().terminate()

    def join(self) -> None:
        if self._state == standard.CLOSE:  # that thread ends after the last result
            handler = self._worker_handler
            wait_awake(lambda seconds: handler.join(seconds) or not handler.is_alive())
        super().join()
        if self._dispatcher is not None:
            self._dispatcher.join()

    @staticmethod
    def _help_stuff_finish(inqueue: Any, task_handler: Any, size: int) -> None:
        """Ctrl-C can kill an idle worker that holds the queue's lock, and workers often wait for nodes."""
        if inqueue._rlock.acquire(timeout=_ORPHANED_S) or task_handler.is_alive():
            with contextlib.suppress(ValueError):  # its holder was only slow
                inqueue._rlock.release()
            _Standard._help_stuff_finish(inqueue, task_handler, size)

    def _map_async(
        self,
        func: Any,
        iterable: Any,
        mapper: Any,
        chunksize: Any = None,
        callback: Any = _BLOCKING,
        error_callback: Any = None,
    ) -> Any:
        if is_blocking := callback is _BLOCKING:
            callback = None
        if (chunksize is not None and chunksize < 1) or self._dispatcher is None:
            return super()._map_async(func, iterable, mapper, chunksize, callback, error_callback)
        self._check_running()
        items = iterable if isinstance(iterable, Sized) else list(iterable)
        size = len(items) and (chunksize or math.ceil(len(items) / (4 * self._processes)))
        result = _MapResult(self, size, len(items), callback, error_callback)
        works = self.__chunks(STARMAP if mapper is standard.starmapstar else MAP, func, items, size, result)
        if _is_in_memory(items):
            self.__feeder.add(name_of(func), list(works if is_blocking else self.__freezing(works)))
        else:
            self.__feeder.feed(name_of(func), works, len(items))
        return result

    def __standard(self) -> Any:
        if self._dispatcher is not None and self._dispatcher.standby is not None:
            self._dispatcher.standby.release()
        return super()

    def __stream(self, kind: type, func: Any, iterable: Any, size: int) -> Any:
        self._check_running()
        result = kind(self)
        works = self.__chunks(MAP if size > 1 else ARGUMENTS, func, iterable, size, result)
        if _is_in_memory(iterable):
            self.__feeder.feed(name_of(func), self.__freezing(works), len(iterable))
        else:
            self.__feeder.feed(name_of(func), works, None)
        return result if size == 1 else (item for chunk in result for item in chunk)

    def __freezing(self, works: Iterator[Work]) -> Iterator[Work]:
        """Pickle the chunks that the standard pool's workers and pipe would take at once."""
        room = PIPE_BYTES
        for at, work in enumerate(works):
            if work.is_mutable():
                work.freeze()
            room -= (at >= self._processes) * (work.size_bytes + CHUNK_BYTES_MIN)
            work.size_bytes = 0  # the scheduler must still see the chunks behind it
            yield work
            if room <= 0:
                break
        yield from works

    def __chunks(self, style: int, func: Any, iterable: Any, size: int, result: Any) -> Iterator[Work]:
        count, is_lazy, is_stream = 0, not _is_in_memory(iterable), not isinstance(result, _MapResult)
        try:
            source = zip(iterable) if style == ARGUMENTS else iter(iterable)
            while items := tuple(itertools.islice(source, size)):
                work = self.__work(style, func, items, result, count)
                if is_lazy and is_stream:  # a generator may yield the same buffer again
                    work.freeze()
                    work.frozen = None if is_immutable(items) else work.frozen
                elif is_lazy:
                    work.size_bytes = PIPE_BYTES * len(items)
                yield work
                count += 1
        except Exception as error:
            yield self.__work(ARGUMENTS, standard._helper_reraises_exception, [(error,)], result, count)
            count += 1
        if is_stream:
            result._set_length(count)

    def __work(self, style: int, func: Any, items: Any, result: Any, at: int) -> Work:
        work = Work(style, func, items, partial(self.__deliver, result, at, style), self.__run_locally)
        work.owner = id(result)
        return work

    def __deliver(self, result: Any, at: int, style: int, values: Any) -> None:
        with self.__delivering:  # the standard pool has one thread for results and callbacks
            if isinstance(values, BaseException):
                result._set(at, (False, values))
            else:
                result._set(at, (True, values if style in (MAP, STARMAP) else values[0]))

    def __run_locally(self, arguments: tuple[Any, ...], done: Done) -> None:
        job = next(standard.job_counter)
        self._cache[job] = _PieceResult(self._cache, self.__workers, done)
        self._taskqueue.put(([(job, job, run_piece, arguments, {})], None))


@final
class _Workers:
    """Counts the workers that have died with a piece, which the standard pool replaces without a word."""

    def __init__(self, new_process: Callable[..., Any], tasks_max: int | None) -> None:
        self._new_process, self._tasks_max = new_process, tasks_max or math.inf
        self._alive: list[Any] = []
        self.result_count = self._ended_count = self._failed_count = 0

    def new_process(self, *args: Any, **kwargs: Any) -> Any:
        for process in [one for one in self._alive if one.exitcode is not None]:
            self._alive.remove(process)
            self._ended_count += 1
            self._failed_count += process.exitcode != 0
        self._alive.append(self._new_process(*args, **kwargs))
        return self._alive[-1]

    def report_deaths(self, dispatcher: Dispatcher) -> None:
        if self._ended_count:
            count = max(self._failed_count, self._ended_count - int(self.result_count / self._tasks_max))
            dispatcher.apply(dispatcher.scheduler.on_workers_replaced, count)


@final
class _PieceResult:
    """Takes the place of an `ApplyResult`, at a fraction of its cost."""

    def __init__(self, cache: dict[int, Any], workers: _Workers, done: Done) -> None:
        self._cache, self._workers, self._done = cache, workers, done

    def _set(self, job: int, outcome: tuple[bool, Any]) -> None:
        del self._cache[job]
        self._workers.result_count += 1
        self._done(outcome[1])


class _ApplyResult(standard.ApplyResult):  # type: ignore[misc]  # as for `Pool`
    def wait(self, timeout: float | None = None) -> None:
        if (dispatcher := getattr(self._pool, "_dispatcher", None)) is not None and not self.ready():
            dispatcher.wait_for_start(timeout)
            if not wait_awake(self._event.wait, timeout):
                wait_longer(dispatcher, self._event.wait, Wait({id(self)}, sys.maxsize, timeout or 0.0))


class _IMapIterator(standard.IMapIterator):  # type: ignore[misc]  # likewise
    def next(self, timeout: float | None = None) -> Any:
        has_next = partial(self._take_into, values := list[Any]())
        if not wait_awake(has_next, timeout):
            wait = Wait({id(self)}, 1, timeout or 0.0, isinstance(self, _IMapUnorderedIterator))
            if (pool := self._pool) is None or not wait_longer(pool._dispatcher, has_next, wait):
                return super().next(0)
        return values.pop()

    __next__ = next  # noqa: A003 - as in the standard class

    def _take_into(self, values: list[Any], seconds: float) -> bool:
        try:
            values.append(super().next(seconds))
        except multiprocessing.TimeoutError as error:
            if error.__cause__ is not None:  # a call has raised it
                raise
        return bool(values)


class _IMapUnorderedIterator(_IMapIterator, standard.IMapUnorderedIterator):  # type: ignore[misc]  # likewise
    pass


class _MapResult(_ApplyResult, standard.MapResult):  # type: ignore[misc]  # likewise
    _failed_at = math.inf

    def _set(self, at: int, outcome: tuple[bool, Any]) -> None:
        if not outcome[0] and at < self._failed_at:  # a detour over a node must not change the error
            self._failed_at, self._success = at, True
        super()._set(at, outcome)


def _is_in_memory(items: Any) -> bool:
    """Return whether an iterable has all its items already, so that reading ahead costs nothing."""
    return isinstance(items, Sized) and (type(items).__module__ == "builtins" or hasattr(items, "__array__"))
