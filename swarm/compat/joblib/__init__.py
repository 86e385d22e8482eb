"""A backend for joblib: after :func:`register`, ``with joblib.parallel_config(backend="swarm"):``."""

from __future__ import annotations

import contextlib
import pickle
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import joblib
from joblib.externals.loky.process_executor import TerminatedWorkerError
from joblib.parallel import AutoBatchingMixin, FallbackToBackend, ParallelBackendBase

from swarm.adapter import OpenJob, default_mesh, function_name, original_errors, task_of
from swarm.adapter.files import workspace_environment
from swarm.adapter.serialization import reducing
from swarm.compat.joblib.batches import Step, split_batch
from swarm.compat.joblib.caches import Caches
from swarm.compat.joblib.memmaps import NOT_VISIBLE, Memmaps, check_copies, copies
from swarm.errors import AttemptsExhausted, SerializationError, TaskFailed

__all__ = ["SwarmBackend", "register"]


def register() -> None:
    """Make the backend known to joblib under the name "swarm"; harmless the second time."""
    joblib.register_parallel_backend("swarm", SwarmBackend)


class SwarmBackend(AutoBatchingMixin, ParallelBackendBase):
    """Runs each call of a `joblib.Parallel` as a job on the innermost open mesh, else on `swarm.connect()`.

    Each batch is submitted and awaited by a thread of a pool, whose size enforces `n_jobs`. joblib's
    callbacks read the caller's iterator and may block, so they run in those threads too.

    Args:
        nesting_level: as for joblib's own backends.
        workspace: as for `swarm.connect`.
    """

    default_n_jobs = -1
    supports_retrieve_callback = True

    def __init__(self, nesting_level: int | None = None, *, workspace: object = False) -> None:
        super().__init__(nesting_level=nesting_level)
        self._workspace = workspace
        self.parallel: Any = None
        self._call = contextlib.ExitStack()

    def configure(self, n_jobs: int = 1, parallel: Any = None, **_other_backends_options: Any) -> int:
        """Return the number of batches that run at once for a Parallel."""
        if parallel is not self.parallel:
            # `parallel_config` gives one backend to every Parallel inside it, and they may run at once.
            own = SwarmBackend(self.nesting_level, workspace=self._workspace)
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
            mesh = self._mesh = call.enter_context(default_mesh())
            self._memmaps = call.enter_context(contextlib.closing(Memmaps()))
            self._caches = Caches()
            environment = None if mesh.is_embedded else workspace_environment(mesh, self._workspace)
            self._options = {"environment": environment} if environment else {}
            if not mesh.is_embedded and environment is None:
                call.callback(self._caches.warn)
            job = mesh.open_job("joblib", in_order=True, workspace=environment is not None)
            self._job = call.enter_context(job)
            # Where the slots are the limit, a second batch waits behind each one, which hides the round trip.
            threads = 2 * self._n_jobs if self.parallel.n_jobs == -1 else self._n_jobs
            self._threads = ThreadPoolExecutor(threads, "swarm joblib")
            call.callback(self._threads.shutdown, wait=False, cancel_futures=True)
            self._call = call.pop_all()

    def submit(self, func: Any, callback: Callable[[Future[Any]], object]) -> Future[Any]:
        """Have a batch run, and `callback` called with its future when it has ended."""
        place = self._mesh.in_callers_folder()
        try:
            future = self._threads.submit(
                _run_in_mesh, self._job, self._memmaps, self._caches, func, place, self._options
            )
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


def _run_in_mesh(
    job: OpenJob,
    memmaps: Memmaps,
    caches: Caches,
    batch: Any,
    place: contextlib.AbstractContextManager[None],
    options: dict[str, Any],
) -> Any:
    """Return the results of a batch; its errors are those that joblib's default backend raises."""
    try:
        with place, original_errors():
            return _result(job, memmaps, caches, batch, options)
    except AttemptsExhausted as error:
        raise TerminatedWorkerError(str(error)) from error
    except ValueError as error:
        if memmaps.paths and "read-only" in str(error):
            paths = ", ".join(map(repr, list(memmaps.paths)))
            error.add_note(
                f"A memmap is read-only on a node that cannot see its file ({paths}); "
                f"return the values from the function, and write them in your program"
            )
        raise


def _result(job: OpenJob, memmaps: Memmaps, caches: Caches, batch: Any, options: dict[str, Any]) -> Any:
    def reduce(item: Any) -> Any:
        caches.note(item)
        return memmaps.reduce(item)

    options, has_copies = {**options, "name": function_name(batch.items[0][0])}, memmaps.with_copies
    try:
        with memmaps.lock, reducing(reduce):
            if memmaps.is_closed:
                raise RuntimeError("the call has ended")
            future = job.submit(task_of(_join_and_run, split_batch(batch), {}, options))
    except SerializationError as error:
        raise pickle.PicklingError(f"Could not pickle the task to send it to the workers: {error}") from error
    try:
        return future.result()
    except TaskFailed as error:
        if has_copies or NOT_VISIBLE not in str(error):
            raise
    memmaps.with_copies = True  # the arguments could not be loaded, so no call has run
    return _result(job, memmaps, caches, batch, options)


def _by_value() -> Callable[..., list[Any]]:
    """Return a local function: it travels by value, so nodes of every release can run it."""

    def join_and_run(batch: Any, steps: list[Step], *large: object) -> list[Any]:
        made: list[object] = []
        for kind, items, holes in steps:
            for place, number in holes.items():
                items[place] = made[number] if number >= 0 else large[~number]
            made.append(tuple(items) if kind is tuple else items)
        batch.items = made[-1]
        return _run(batch)

    return join_and_run


_join_and_run = _by_value()


def _run(batch: Callable[[], list[Any]]) -> list[Any]:
    """Run a batch in an executor, where nested calls may ask for this backend by name."""
    register()
    try:
        results = batch()
        check_copies()
    finally:
        copies.clear()
    return results
