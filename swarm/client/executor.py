"""A mesh as a `concurrent.futures.Executor`.

Calls wait here until a worker is free, so that one that is cancelled has never run, and results are brought
here as they come. A thread does both, and runs the done callbacks, as that of a process pool does.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import functools
import itertools
import os
import threading
import time
import weakref
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from queue import Empty, SimpleQueue
from typing import Any, Final, ParamSpec, Protocol, TypeAlias, TypeVar, final

from swarm.client.errors import original_errors
from swarm.client.jobs.futures import Future
from swarm.core.errors import AttemptsExhausted, ConnectionLost, SwarmError
from swarm.exec.runtime.progress_reporting import step_aside

P = ParamSpec("P")
T = TypeVar("T")

CALLS_PER_SLOT: Final = 2
"""Without `max_workers` the next call is on its way while a slot is busy."""
SLOTS_AGE_S: Final = 5.0
"""How often the slots are counted again while calls wait: nodes come and go."""

_Promise: TypeAlias = "concurrent.futures.Future[Any]"
_Place: TypeAlias = contextlib.AbstractContextManager[None]
_Call: TypeAlias = "tuple[_Promise, Callable[..., Any], tuple[Any, ...], dict[str, Any], _Place]"


class Host(Protocol):
    """What an executor needs of a mesh.

    Attributes:
        on_close: called before the mesh closes, with whether it cancels.
    """

    on_close: list[Callable[[bool], object]]
    is_embedded: bool

    def environment_for(self, workspace: object) -> dict[str, Any] | None:
        """Return the environment of calls with their own option `workspace`, None if it is the mesh's."""

    def slots(self) -> int:
        """Return how many tasks the mesh can run at once."""

    def options(self, **options: Any) -> Any:
        """Return an object whose `submit` reserves no keywords."""

    def in_callers_folder(self, environment: bytes = b"") -> contextlib.AbstractContextManager[None]:
        """Return a block whose calls run in the present current directory, if the nodes have it."""


class Executor(concurrent.futures.Executor):
    """Runs calls on a mesh; made by :meth:`swarm.Mesh.get_executor`.

    Its futures are those of the standard library, and raise the exception of the task itself.

    Args:
        mesh: where calls run.
        max_workers: how many may run at once; None for as many as the mesh has slots.
        release: called when the executor has ended.
        workspace: as for `swarm.connect`; by default that of the mesh.

    Raises:
        ValueError: `max_workers` is less than 1.
    """

    def __init__(
        self,
        mesh: Host,
        max_workers: int | None,
        release: Callable[[], object] = tuple,
        workspace: object = None,
    ) -> None:
        if max_workers is not None and max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        self._dispatcher: Final = _Dispatcher(mesh, max_workers, release, workspace)
        weakref.finalize(self, self._dispatcher.stop)

    @property
    def _max_workers(self) -> int:
        """What dask and others read to size their batches."""
        return self._dispatcher.limit

    def submit(
        self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs
    ) -> concurrent.futures.Future[T]:
        """Schedule ``fn(*args, **kwargs)`` and return its future, which also gets an error of pickling.

        Raises:
            RuntimeError: the executor is shut down, or its mesh is closed.
        """
        promise: concurrent.futures.Future[T] = concurrent.futures.Future()
        self._dispatcher.put((promise, fn, args, kwargs, self._dispatcher.place()))
        step_aside()  # a task cannot tell its node when it waits for such a future
        return promise

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        **more: Any,
    ) -> Iterator[T]:
        """Return an iterator of the results in order, as a process pool does; `chunksize` calls make a task.

        Raises:
            ValueError: `chunksize` is less than 1.
        """
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1.")
        if chunksize == 1:
            return super().map(fn, *iterables, timeout=timeout, **more)
        rows = zip(*iterables, strict=False)
        chunks = iter(lambda: list(itertools.islice(rows, chunksize)), [])
        return _items_of(super().map(functools.partial(_run_chunk, fn), chunks, timeout=timeout, **more))

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Take no more calls; harmless the second time.

        Args:
            wait: return only when all futures are done.
            cancel_futures: cancel those that have not started.
        """
        self._dispatcher.shut_down(wait, cancel_futures)


@final
class _Dispatcher:
    """The thread of an executor. It holds no reference to the executor, which ends when it is dropped."""

    def __init__(
        self, mesh: Host, max_workers: int | None, release: Callable[[], object], workspace: object
    ) -> None:
        self.limit = max_workers or CALLS_PER_SLOT * max(mesh.slots(), 1)
        self._count_at = float("inf") if max_workers else time.monotonic() + SLOTS_AGE_S
        self.mesh = mesh
        self._has_folder = workspace is not False
        self._environment = b""
        is_at_home = mesh.is_embedded and workspace in (None, True)  # then they need no copy of the folder
        environment = mesh.environment_for(False if is_at_home else workspace)
        if environment is not None:
            from swarm.client.specs.environments import packed_environment

            self._environment = packed_environment(environment, self)
        self._submit = mesh.options(environment=environment).submit
        self._release = release
        self._lock = threading.RLock()  # a done callback may submit
        self._is_open = True
        self._waiting: deque[_Call] = deque()
        self._running: dict[Future[Any], _Promise] = {}
        self._ended: SimpleQueue[Future[Any] | None] = SimpleQueue()  # None only wakes the thread
        self._thread = threading.Thread(target=self._run, name="swarm executor", daemon=True)
        mesh.on_close.append(self._on_close)
        _dispatchers.add(self)
        self._thread.start()

    def place(self) -> _Place:
        """Return the block in which to submit a call that the program makes now."""
        if not self._has_folder:
            return contextlib.nullcontext()
        return self.mesh.in_callers_folder(self._environment)

    def put(self, call: _Call) -> None:
        """Start a call or queue it; RuntimeError after the shutdown."""
        with self._lock:
            if not self._is_open or not self._thread.is_alive():  # as in a forked child
                raise RuntimeError("cannot schedule new futures after shutdown")
            if self._waiting or len(self._running) >= self.limit:
                self._waiting.append(call)
                if len(self._waiting) == 1:  # from now on the slots are counted
                    self._ended.put(None)
            else:
                self._start(*call)

    def stop(self) -> None:
        """End when all calls have; the garbage collector may call this, so it takes no lock."""
        self._is_open = False
        self._ended.put(None)

    def shut_down(self, wait: bool, cancel: bool) -> None:
        """See :meth:`Executor.shutdown`."""
        with self._lock:
            self.stop()
        for promise, *_ in self._waiting.copy() if cancel else ():
            promise.cancel()
        if wait and threading.current_thread() is not self._thread:
            self._thread.join()

    def _on_close(self, cancel: bool) -> None:
        self.shut_down(not cancel, cancel)

    def _run(self) -> None:
        try:
            while self._has_work():
                self._step()
        finally:
            self.mesh.on_close.remove(self._on_close)
            with contextlib.suppress(SwarmError):  # every future has been told
                self._release()
            _dispatchers.discard(self)

    def _has_work(self) -> bool:
        with self._lock:
            return bool(self._is_open or self._waiting or self._running)

    def _step(self) -> None:
        news = []
        with contextlib.suppress(Empty):
            news.append(self._ended.get(timeout=SLOTS_AGE_S if self._waiting else None))
        news += [self._ended.get() for _ in range(self._ended.qsize())]
        if self._waiting and time.monotonic() >= self._count_at:
            self._count_at = time.monotonic() + SLOTS_AGE_S
            with contextlib.suppress(SwarmError):  # the calls will tell
                self.limit = CALLS_PER_SLOT * max(self.mesh.slots(), 1)
        with self._lock:  # others start first, as results may take long to come
            ended = deque([(future, self._running.pop(future)) for future in news if future is not None])
            del news
            while self._waiting and len(self._running) < self.limit:
                self._start(*self._waiting.popleft())
        while ended:
            _deliver(*ended.popleft())

    def _start(
        self,
        promise: _Promise,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        place: _Place,
    ) -> None:
        if not promise.set_running_or_notify_cancel():
            return
        try:
            with place:
                future = self._submit(function, *args, **kwargs)
        except BaseException as error:  # pickling runs the user's code
            _settle(promise.set_exception, _as_standard(error))
            if isinstance(error, KeyboardInterrupt) and threading.current_thread() is not self._thread:
                raise
            return
        self._running[future] = promise
        future.add_waker(self._ended.put)


def _deliver(future: Future[Any], promise: _Promise) -> None:
    try:
        with original_errors():
            value = future.result()
    except BaseException as error:  # also a SystemExit of the task is for whoever waits
        _settle(promise.set_exception, _as_standard(error))
    else:
        _settle(promise.set_result, value)


def _settle(setter: Callable[[Any], None], outcome: object) -> None:
    with contextlib.suppress(BaseException):  # a callback that exits must not strand the other futures
        setter(outcome)


def _as_standard(error: BaseException) -> BaseException:
    """Return the error of a process pool for a dead worker or a lost mesh; other errors as they are."""
    if not isinstance(error, (AttemptsExhausted, ConnectionLost)):
        return error
    from concurrent.futures.process import BrokenProcessPool  # loads multiprocessing

    broken = BrokenProcessPool(str(error))
    broken.__cause__ = error
    return broken


def _run_chunk(function: Callable[..., T], rows: list[tuple[Any, ...]]) -> list[T]:
    return [function(*row) for row in rows]


def _items_of(chunks: Iterator[list[T]]) -> Iterator[T]:
    for chunk in chunks:
        chunk.reverse()
        while chunk:
            yield chunk.pop()  # what was yielded is not kept


_dispatchers: Final[set[_Dispatcher]] = set()


def _finish_all() -> None:
    for dispatcher in list(_dispatchers):
        dispatcher.shut_down(True, False)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_dispatchers.clear)
# As the standard executors do: `atexit` would come after other hooks have stopped the nodes.
with contextlib.suppress(RuntimeError):  # first imported while Python exits
    threading._register_atexit(_finish_all)  # type: ignore[attr-defined]  # private
