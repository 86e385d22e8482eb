"""A backend for joblib: after :func:`register`, ``with joblib.parallel_config(backend="swarm"):``."""

from __future__ import annotations

import contextlib
import operator
import pickle
import sys
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from types import NoneType
from typing import IO, Any, Final, TypeAlias, cast

import cloudpickle
import joblib
from joblib.externals.loky.process_executor import TerminatedWorkerError
from joblib.parallel import AutoBatchingMixin, FallbackToBackend, ParallelBackendBase

import swarm
from swarm.client.errors import original_errors
from swarm.client.jobs.open_job import OpenJob
from swarm.client.mesh import default_mesh
from swarm.client.tasks import task_of
from swarm.core.errors import AttemptsExhausted, SerializationError
from swarm.serialization.serialize import function_name

__all__ = ["SwarmBackend", "register"]

Call: TypeAlias = tuple[Callable[..., Any], tuple[Any, ...], dict[str, Any]]

_LARGE_BYTES: Final = 65536
_SHARED_MAX: Final = 32
"""So many large arguments are remembered; the one that was used longest ago is forgotten first."""
_CONTAINER_ITEMS_MAX: Final = 32
_CONTAINER_DEPTH_MAX: Final = 4
"""A call, its arguments, and two levels of small tuples, lists and dicts inside them."""


def register() -> None:
    """Make the backend known to joblib under the name "swarm"; harmless the second time."""
    joblib.register_parallel_backend("swarm", SwarmBackend)


class SwarmBackend(AutoBatchingMixin, ParallelBackendBase):
    """Runs each call of a `joblib.Parallel` as a job on the innermost open mesh, else on `swarm.connect()`.

    Each batch is submitted and awaited by a thread of a pool, whose size enforces `n_jobs`. joblib's
    callbacks read the caller's iterator and may block, so they run in those threads too.
    """

    default_n_jobs = -1
    supports_retrieve_callback = True

    def __init__(self, nesting_level: int | None = None) -> None:
        super().__init__(nesting_level=nesting_level)
        self.parallel: Any = None
        self._call = contextlib.ExitStack()

    def configure(self, n_jobs: int = 1, parallel: Any = None, **_other_backends_options: Any) -> int:
        """Return the number of batches that run at once for a Parallel."""
        if parallel is not self.parallel:
            # `parallel_config` gives one backend to every Parallel inside it, and they may run at once.
            own = SwarmBackend(self.nesting_level)
            own.parallel = parallel
            raise FallbackToBackend(own)
        self._n_jobs = self.effective_n_jobs(n_jobs)
        return self._n_jobs

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Return what `n_jobs` means: -1 and None are all slots of the mesh, -2 all but one.

        Raises:
            ValueError: it is 0.
            ConnectFailed: it is negative, no mesh is open, and none can be reached.
        """
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        n_jobs = n_jobs or self.default_n_jobs
        if n_jobs > 0:
            return n_jobs
        with default_mesh() as mesh:
            slots = mesh.slots()
        # With 1, joblib would run the calls in this process, and a mesh of one slot would stay unused.
        return max(slots + 1 + n_jobs, 2 if n_jobs == -1 else 1)

    def start_call(self) -> None:
        """Open the job of a call."""
        with contextlib.ExitStack() as call:
            mesh = call.enter_context(default_mesh())
            self._job = call.enter_context(mesh.open_job("joblib", in_order=True))
            self._shared = _SharedArguments(self._job)
            call.callback(self._shared.clear)
            # Where the slots are the limit, a second batch waits behind each one, which hides the round trip.
            threads = 2 * self._n_jobs if self.parallel.n_jobs == -1 else self._n_jobs
            self._threads = ThreadPoolExecutor(threads, "swarm joblib")
            call.callback(self._threads.shutdown, wait=False, cancel_futures=True)
            self._call = call.pop_all()

    def submit(self, func: Any, callback: Callable[[Future[Any]], object]) -> Future[Any]:
        """Have a batch run, and `callback` called with its future when it has ended."""
        try:
            future = self._threads.submit(_run_in_mesh, self._job, self._shared, func)
        except RuntimeError as error:  # the call was aborted meanwhile, or the interpreter is shutting down
            future = Future()
            future.set_exception(error)
        future.add_done_callback(callback)
        return future

    def retrieve_result_callback(self, out: Future[Any]) -> Any:
        """Return the results of a batch that has ended, or raise its error."""
        return out.result()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Cancel the job of the call; running tasks are killed."""
        self._job.close(cancel=True)

    def stop_call(self) -> None:
        """End the job of the call, which frees its arguments and results."""
        self._call.close()

    def terminate(self) -> None:
        """Forget the batch size, which suits only the calls so far."""
        self.reset_batch_stats()


class _SharedArguments:
    """Stores each large argument of a job in the mesh once; arguments are told apart by identity."""

    def __init__(self, job: OpenJob) -> None:
        self._job = job
        self._lock = threading.Lock()
        self._stored: dict[int, tuple[object, swarm.Future[Any]]] = {}

    def replaced(self, calls: list[Call]) -> list[Any]:
        """Return the calls with a future in the place of each large value."""
        with self._lock:
            # Lists and bytes have no weak references. The count tells what only this table keeps alive.
            alone = _references((object(), None))
            alive = [(key, entry) for key, entry in self._stored.items() if _references(entry) > alone]
            self._stored = dict(alive[-_SHARED_MAX:])
            small: set[int] = set()
            return [self._replaced(call, _CONTAINER_DEPTH_MAX, small) for call in calls]

    def clear(self) -> None:
        """Forget all arguments."""
        self._stored = {}

    def _replaced(self, value: Any, depth: int, small: set[int]) -> Any:
        kind = type(value)
        if kind in (int, float, bool, NoneType) or id(value) in small:
            return value
        if kind in (tuple, list, dict) and depth and len(value) <= _CONTAINER_ITEMS_MAX:
            old = list(value.values()) if kind is dict else value
            new = [self._replaced(item, depth - 1, small) for item in old]
            if all(map(operator.is_, old, new)):
                return value
            return dict(zip(value, new, strict=True)) if kind is dict else kind(new)
        entry = self._stored.pop(id(value), None)
        if entry is None and not _is_large(value):
            small.add(id(value))
            return value
        self._stored[id(value)] = entry = entry or (value, self._job.put(value))
        return entry[1]


def _references(entry: tuple[object, object]) -> int:
    return sys.getrefcount(entry[0])


class _SizeLimit:
    """A file that takes only what a small pickle has."""

    def __init__(self) -> None:
        self.size = 0

    def write(self, data: bytes) -> None:
        self.size += memoryview(data).nbytes
        if self.size > _LARGE_BYTES:
            raise OverflowError


def _is_large(value: object) -> bool:
    """Return whether the pickle of a value is large, without making more of it than that takes."""
    limit = _SizeLimit()
    with contextlib.suppress(Exception):  # the submission explains what cannot be pickled
        cloudpickle.Pickler(cast("IO[bytes]", limit), pickle.HIGHEST_PROTOCOL).dump(value)
    return limit.size > _LARGE_BYTES


def _run_in_mesh(job: OpenJob, shared: _SharedArguments, batch: Any) -> Any:
    """Return the results of a batch; its errors are those that joblib's default backend raises."""
    name = function_name(batch.items[0][0])
    try:
        batch.items = shared.replaced(batch.items)
        future = job.submit(task_of(_run, (batch,), {}, {"name": name}))
    except SerializationError as error:
        raise pickle.PicklingError(f"Could not pickle the task to send it to the workers: {error}") from error
    try:
        with original_errors():
            return future.result()
    except AttemptsExhausted as error:
        raise TerminatedWorkerError(str(error)) from error


def _run(batch: Callable[[], list[Any]]) -> list[Any]:
    """Run a batch in an executor, where nested calls may ask for this backend by name."""
    register()
    return batch()
