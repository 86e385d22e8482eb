"""joblib's default backend on the mesh, by the same rules as the other pools."""

from __future__ import annotations

import operator
import threading
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from importlib import import_module
from typing import TYPE_CHECKING, Any

from joblib.parallel import AutoBatchingMixin, FallbackToBackend, ParallelBackendBase

from swarm.pools.calls import run_calls
from swarm.pools.session import current_session, limit_for, may_spread, say
from swarm.pools.work import Done, Promise, Work, name_of, pass_on

if TYPE_CHECKING:
    from swarm.pools.dispatcher import Dispatcher

_Loky: Any = import_module("joblib.parallel").LokyBackend


class PoolBackend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]  # joblib has no stubs
    """Takes the place of "loky", which it keeps for the calls that need this computer."""

    supports_retrieve_callback = supports_inner_max_num_threads = True

    def __init__(self, **options: Any) -> None:
        super().__init__(nesting_level=options.get("nesting_level"))
        self._options = options
        self.parallel: Any = None
        self._dispatcher: Dispatcher | None = None
        self._local: Any = None
        self._lock = threading.Lock()

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Return how many batches run at once."""
        count: int = self._loky().effective_n_jobs(n_jobs)
        if n_jobs in (None, 1) or not may_spread() or (session := current_session()) is None:
            return count
        return max(_limit(n_jobs) or len(session.slots()), 2)  # with 1, joblib uses no backend

    def configure(self, n_jobs: int = 1, parallel: Any = None, **options: Any) -> int:
        """Prepare for the calls of a `Parallel`, and return how many batches run at once."""
        if n_jobs in (None, 1) or not may_spread() or current_session() is None:
            raise FallbackToBackend(self._loky())
        if (self._options | options).get("initializer"):
            say("a pool runs on this computer: joblib's `initializer` is not spread")
            raise FallbackToBackend(self._loky())
        if parallel is not self.parallel:
            # `parallel_config` gives one backend to every Parallel inside it, and they may run at once.
            own = PoolBackend(**{**self._options, "nesting_level": self.nesting_level})
            own.parallel = parallel
            raise FallbackToBackend(own)
        self._limit, self._local_options = _limit(n_jobs), options
        self._local_count = max(self._loky().effective_n_jobs(n_jobs), 2)
        return self.effective_n_jobs(n_jobs)

    def submit(self, func: Any, callback: Callable[[Future[Any]], object]) -> Any:
        """Have a batch run, and `callback` called with its future when it has ended."""
        from swarm.pools.dispatcher import Dispatcher  # many programs only import joblib

        if self._dispatcher is None:
            traceback = import_module("joblib.externals.loky.process_executor")._RemoteTraceback
            self._dispatcher = Dispatcher(None, self._limit, self._local_count, 0, traceback)
        if self._dispatcher.is_bypassed():
            return self._submit_locally(func, callback)
        promise = Promise(None, self._dispatcher.wait_for_start)
        promise.future.add_done_callback(callback)
        work = Work(name_of(func.items[0][0]), operator.call, False, promise.deliver, self._run_locally)
        self._dispatcher.add(work, [func])
        return promise.future

    apply_async = submit  # its name before joblib 1.5

    def retrieve_result_callback(self, out: Future[Any]) -> Any:
        """Return the results of a batch that has ended, or raise its error."""
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Kill the running calls."""
        if self._local is not None:
            self._local.abort_everything(ensure_ready=False)
        self.terminate()

    def terminate(self) -> None:
        """End the job; the executors stay for the next `Parallel`."""
        if self._dispatcher is not None:
            self._dispatcher.stop()
        if self._local is not None:
            self._local.terminate()
        self._dispatcher = self._local = None
        self.reset_batch_stats()

    def _loky(self) -> Any:
        threads = getattr(self, "inner_max_num_threads", None) or self._options.get("inner_max_num_threads")
        return _Loky(
            **{**self._options, "nesting_level": self.nesting_level, "inner_max_num_threads": threads}
        )

    def _submit_locally(
        self, function: Callable[[], object], callback: Callable[[Future[Any]], object]
    ) -> Any:
        with self._lock:
            if self._local is None:
                self._local = self._loky()
                self._local.configure(self._local_count, self.parallel, **self._local_options)
        return (getattr(self._local, "submit", None) or self._local.apply_async)(function, callback)

    def _run_locally(self, arguments: tuple[Any, ...], done: Done) -> None:
        self._submit_locally(partial(run_calls, *arguments), partial(pass_on, done))


def _limit(n_jobs: int | None) -> int:
    return limit_for(n_jobs if n_jobs and n_jobs > 0 else None)
