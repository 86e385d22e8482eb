"""joblib's default backend with nodes as further workers."""

from __future__ import annotations

import copy
import multiprocessing
import operator
import time
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from importlib import import_module
from queue import SimpleQueue
from typing import Any, Final

from joblib.parallel import FallbackToBackend

from swarm.pools import summary
from swarm.pools.acceptance import futures
from swarm.pools.calls import ARGUMENTS, run_piece
from swarm.pools.core.policy import TICK_S
from swarm.pools.dispatcher import Dispatcher
from swarm.pools.options import limit_for, may_spread, options
from swarm.pools.sharing import added_bytes
from swarm.pools.work import Done, Work, name_of, pass_on

_Loky: Any = import_module("joblib.parallel").LokyBackend
_AHEAD_S: Final = 120.0
_AHEAD_BYTES: Final = 128 * 1024 * 1024
_AHEAD_MAX: Final = 256
_BATCH_MIN_S: Final = 0.02
"""Below this, joblib is still making its batches larger."""


class PoolBackend(_Loky):  # type: ignore[misc]  # joblib has no stubs
    """Takes the place of "loky" under `swarm python`, and gives each `Parallel` a backend of its own."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(**settings)
        self._settings = settings

    def configure(self, n_jobs: int = 1, parallel: Any = None, **settings: Any) -> int:
        """Raise FallbackToBackend with that backend."""
        own = {
            **self._settings,
            "nesting_level": self.nesting_level,
            "inner_max_num_threads": self.inner_max_num_threads,
        }
        if n_jobs in (None, 1) or not may_spread() or not (self.in_main_thread() or self.nesting_level == 0):
            raise FallbackToBackend(_Loky(**own))
        if (self._settings | settings).get("initializer"):
            summary.reasons[summary.OBSTACLE] = "joblib's `initializer` is not spread"
            raise FallbackToBackend(_Loky(**own))
        if getattr(parallel, "timeout", None) is not None and parallel.return_generator:
            summary.reasons[summary.OBSTACLE] = "joblib's `timeout` is not spread together with `return_as`"
            raise FallbackToBackend(_Loky(**own))
        is_inline = self.effective_n_jobs(n_jobs) == 1 and not getattr(parallel, "return_generator", False)
        raise FallbackToBackend((InlineBackend if is_inline else ProcessBackend)(**own))


class ProcessBackend(_Loky):  # type: ignore[misc]  # as above
    """Runs the batches of one `Parallel` in loky's workers and on nodes."""

    supports_timeout = True
    _dispatcher: Dispatcher | None = None
    _count = _limit = _ahead_count = _batch_bytes = 0
    _last: Any = None
    _is_reading = False
    _read_at = 0.0

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Return how many batches joblib prepares at once. With 1 it would use no backend."""
        return max(int(super().effective_n_jobs(n_jobs)), 2)

    def configure(self, n_jobs: int = 1, parallel: Any = None, **settings: Any) -> int:
        """Prepare for the calls of a `Parallel`, and return how many batches it prepares at once."""
        self._count, self._limit = super().effective_n_jobs(n_jobs), limit_for(n_jobs if n_jobs > 0 else None)
        # Otherwise joblib watches the clock itself, and counts the time that was lost on a node.
        self.supports_retrieve_callback = getattr(parallel, "timeout", None) is None
        return int(super().configure(n_jobs, parallel, **settings))

    def start_call(self) -> None:
        """Begin with joblib's own `pre_dispatch`."""
        self._ahead_count, self._read_at = 0, time.monotonic() + TICK_S

    def submit(self, func: Any, callback: Callable[[Future[Any]], object]) -> Any:
        """Have a batch run, and `callback` called with its future when it has ended."""
        if (dispatcher := self._dispatcher) is None:
            dispatcher = self._dispatcher = Dispatcher(None, options.placement(), self._count, self._limit, 0)
            dispatcher.on_tick = partial(self._on_tick, dispatcher)
        if self.parallel.return_generator and getattr(self.parallel, "return_ordered", True):
            dispatcher.apply(dispatcher.scheduler.on_ordered, _name_of(func))
        future, self._last = futures.Future(dispatcher), func
        future.add_done_callback(callback)
        # joblib sizes its batches by the clock, so a script's next attempt must find each call by itself.
        is_cut = dispatcher.is_replayed and self.parallel.batch_size == "auto"
        items = [(_with_one_call(func, one),) for one in func.items] if is_cut else [(func,)]
        work = Work(ARGUMENTS, operator.call, items, partial(self._deliver, future), self._run_locally)
        work.owner = id(future)
        dispatcher.add(_name_of(func), [work])
        return future

    apply_async = submit  # its name before joblib 1.5

    def retrieve_result(self, out: Future[Any], timeout: float | None = None) -> Any:
        """Return the results of a batch; `multiprocessing.TimeoutError` after so many seconds."""
        try:
            out.exception(timeout)
        except TimeoutError:
            raise multiprocessing.TimeoutError from None
        return self.retrieve_result_callback(out)

    def batch_completed(self, batch_size: int, duration: float) -> None:
        """Size the next batches as if none had waited behind those that were read ahead."""
        own_s = duration / (1 + self._ahead_count / (2 * max(self._count, 2)))
        run_s = _batch_s(last) if (last := self._last) else 0.0
        super().batch_completed(batch_size, max(own_s, min(run_s, duration)))

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Kill the running calls."""
        self._stop()
        super().abort_everything(ensure_ready)

    def terminate(self) -> None:
        """End the job; all workers stay for the next `Parallel`."""
        self._stop()
        super().terminate()

    def _stop(self) -> None:
        dispatcher, self._dispatcher, self._last = self._dispatcher, None, None
        self._is_reading = False
        if dispatcher is not None:
            dispatcher.stop()

    def _deliver(self, future: Future[Any], values: Any) -> None:
        if isinstance(values, BaseException):
            future.set_exception(values)
        else:
            future.set_result([one for some in values for one in some])

    def _run_locally(self, arguments: tuple[Any, ...], done: Done) -> None:
        self._workers.submit(run_piece, *arguments).add_done_callback(partial(pass_on, done))

    def _on_tick(self, dispatcher: Dispatcher) -> None:
        """Read further than joblib's default, which would leave no batch for a node."""
        parallel, scheduler, last = self.parallel, dispatcher.scheduler, self._last
        if last is None or time.monotonic() < self._read_at:
            return
        self._read_at = time.monotonic() + TICK_S
        if (is_reading := parallel._original_iterator is not None) != self._is_reading:
            self._is_reading = is_reading
            dispatcher.apply(scheduler.on_source, _name_of(last), None, is_reading)
        if is_reading and str(parallel.pre_dispatch).replace(" ", "") == "2*n_jobs":
            slots = sum([node.slots for node in list(scheduler.backlog.nodes.values())])
            batch_s = _batch_s(last) or 1.0
            wanted = min(int(_AHEAD_S * self._count / batch_s), _AHEAD_MAX) + 4 * slots
            if batch_s >= _BATCH_MIN_S or slots:
                self._read_ahead(min(wanted, 4 * self._ahead_count + 32), last)

    def _read_ahead(self, wanted: int, last: Any) -> None:
        parallel = self.parallel
        with parallel._lock:
            while (
                self._ahead_count < wanted
                and parallel._original_iterator is not None
                and self._last is not None
            ):
                if self._ahead_count * self._batch_bytes > _AHEAD_BYTES:
                    return
                self._ahead_count += 1
                parallel.dispatch_next()
                if self._ahead_count.bit_count() == 1 and (new := self._last) is not None:  # a sample
                    self._batch_bytes = added_bytes(last.items, new.items)


def _name_of(batch: Any) -> str:
    return name_of(batch.items[0][0])


def _batch_s(batch: Any) -> float:
    """Return how long a batch of this function takes on this computer, or 0 if that is unknown."""
    return summary.account.costs[_name_of(batch)].local.value


def _with_one_call(batch: Any, call: object) -> Any:
    single = copy.copy(batch)
    single.items, single._reducer_callback = [call], batch._reducer_callback
    return single


class InlineBackend(ProcessBackend):
    """On one core joblib runs the calls in the program's own thread, and so do the local ones here."""

    supports_retrieve_callback = supports_timeout = False
    _workers = None

    def configure(self, n_jobs: int = 1, parallel: Any = None, **_settings: Any) -> int:
        """Start no process."""
        self.parallel, self._count, self._limit = parallel, 1, limit_for(None)
        self._calls: SimpleQueue[Callable[[], object]] = SimpleQueue()
        return self.effective_n_jobs(n_jobs)

    def start_call(self) -> None:
        """Do without loky's folder for mapped arrays."""
        super().start_call()
        self.parallel._reducer_callback = None

    def retrieve_result(self, out: Future[Any], timeout: float | None = None) -> Any:
        """Run local calls until a batch has ended, and return its results."""
        while not out.done():
            self._calls.get()()
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Drop the calls."""
        self._stop()
        self._calls = SimpleQueue()

    def _deliver(self, future: Future[Any], values: Any) -> None:
        super()._deliver(future, values)
        self._calls.put(tuple)

    def _run_locally(self, arguments: tuple[Any, ...], done: Done) -> None:
        def run() -> None:
            try:
                result: object = run_piece(*arguments)
            except Exception as error:
                result = error
            done(result)

        self._calls.put(run)
