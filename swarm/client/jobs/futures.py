"""Futures: what a submission gives back at once, and what its result arrives in.

Results stay in the mesh until somebody asks: a small one arrives with the news that its task is done,
a large one is fetched by :meth:`Future.result`. Bytes are unpickled in the caller's thread, once. A
future that nobody holds any more tells the mesh that its result is not wanted.

The state of a future changes exactly once, in the thread of its session; `_lock` guards only the race
between that change and a waiter that registers itself.
"""

from __future__ import annotations

import threading
import time
import traceback
from collections.abc import Callable, Iterable, Iterator
from queue import Empty, SimpleQueue
from typing import Any, Final, Generic, Protocol, TypeVar, cast

from swarm.client.errors import fresh
from swarm.client.jobs.events import ItemFeed
from swarm.client.jobs.stall_notice import Standstill
from swarm.client.stderr import say
from swarm.core.errors import (
    AttemptsExhausted,
    LocalProtocolError,
    SwarmError,
    TaskCancelled,
    TaskError,
    TaskFailed,
    TaskTimedOut,
)
from swarm.core.ids import JobId
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.serialization.serialize import Reference, load_exception, load_value
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import (
    ERROR_CANCELLED,
    ERROR_DEPENDENCY,
    ERROR_DEPENDENCY_CANCELLED,
    ERROR_EXECUTOR_DIED,
    ERROR_NODE,
    ERROR_TIMEOUT,
)

T = TypeVar("T")

FIRST_COMPLETED: Final = "FIRST_COMPLETED"
FIRST_EXCEPTION: Final = "FIRST_EXCEPTION"
ALL_COMPLETED: Final = "ALL_COMPLETED"

_lock = threading.Lock()
_NOT_LOADED: Final = object()


class FutureJob(Protocol):
    """What futures need of their job; `swarm.client.jobs.job.ClientJob` documents the attributes."""

    job: JobId
    counts: tuple[int, int, int, int]

    @property
    def standstill(self) -> Standstill:
        """Says why the job stands still."""

    def drop(self, task: int) -> None:
        """Take that a future of the task is gone; called by the garbage collector, in any thread."""

    def cancel_task(self, task: int) -> None:
        """Take that a future of the task was cancelled."""

    def task_name(self, task: int) -> str:
        """Return the name of a task."""

    def reason_text(self) -> str:
        """Return one line about where the job stands."""

    def progress_of(self, task: int) -> tuple[float, str] | None:
        """Return how far a running task said that it is."""

    def output_future(self, future: BaseFuture[Any], which: str | int) -> BaseFuture[Any]:
        """Return the future of another output of the same task."""

    def open_feed(self, feed: ItemFeed) -> None:
        """Have the items of a task's generator told to a feed."""

    def close_feed(self, feed: ItemFeed) -> None:
        """Tell a feed nothing more."""

    def fetch_blocking(self, task: int, output: int, timeout: float | None) -> bytes:
        """Return the bytes of a large result, waiting for them."""

    async def fetch(self, task: int, output: int) -> bytes:
        """Return the bytes of a large result."""
        ...


class BaseFuture(Reference, Generic[T]):
    """One output of a submitted task; the part that the sync and the trio face share.

    Attributes:
        job: the job that the task belongs to.
        task: index of the task in its job.
        output: which output of the task.
    """

    __slots__ = ("__weakref__", "_callbacks", "_is_read", "_outcome", "_value", "job", "output", "task")

    def __init__(self, job: FutureJob, task: int, output: int = 0) -> None:
        self.job: Final = job
        self.task: Final = task
        self.output: Final = output
        self._outcome: Output | SwarmError | None = None
        self._callbacks: list[Callable[[Any], object]] | None = None
        self._value: Any = _NOT_LOADED
        self._is_read = False

    def __del__(self) -> None:
        try:
            self.job.drop(self.task)
        except AttributeError:
            return

    def done(self) -> bool:
        """Return whether the task has ended: with a result, an error, or cancelled."""
        return self._outcome is not None

    @property
    def progress(self) -> tuple[float, str] | None:
        """How far the task said that it is with `swarm.progress`: (fraction, text); None before it did.

        News begin to come when this is read first, so the first answer of a running task may be None.
        """
        return self.job.progress_of(self.task)

    def cancelled(self) -> bool:
        """Return whether the task was cancelled, or needed one that was."""
        return isinstance(self._outcome, TaskCancelled)

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Call `callback(future)` once when the task has ended; at once when it already has.

        It runs in the thread of the session: it must be quick and must not wait for futures. An error that it
        raises is printed, and changes nothing else.
        """
        with _lock:
            if self._outcome is None:
                if self._callbacks is None:
                    self._callbacks = []
                self._callbacks.append(callback)
                return
        self._call(callback)

    def remove_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Forget a callback that has not run yet; one that is not there is no error."""
        with _lock:
            if self._callbacks is not None and callback in self._callbacks:
                self._callbacks.remove(callback)

    def __getitem__(self, name: str | int) -> BaseFuture[Any]:
        """Return the future of another output: a program's file by name, or an output by number.

        Raises:
            KeyError: the task has no such output.
        """
        return self.job.output_future(self, name)

    def __iter__(self) -> Iterator[Any]:
        raise TypeError("a future is not iterable; iterate over its result(), or submit with outputs=N")

    def __repr__(self) -> str:
        state = (
            "pending" if self._outcome is None else "done" if isinstance(self._outcome, Output) else "failed"
        )
        if self.cancelled():
            state = "cancelled"
        return f"<Future {self.job.task_name(self.task)!r} {state}>"

    def settle(self, outcome: Output | SwarmError) -> None:
        """Give the future its outcome and run its callbacks (session thread).

        The first outcome stays, unless it is a result that nobody has read and the mesh has replaced (P3).
        """
        if isinstance(outcome, SwarmError):
            outcome = fresh(outcome)  # the job keeps it, too, and others may get the same
        with _lock:
            if self._outcome is not None:
                if replaces(outcome, self._outcome) and not self._is_read:
                    self._outcome = outcome
                return
            self._outcome = outcome
            callbacks, self._callbacks = self._callbacks, None
        if callbacks is not None:
            for callback in callbacks:
                self._call(callback)

    def _call(self, callback: Callable[[Any], object]) -> None:
        try:
            callback(self)
        except KeyboardInterrupt:
            raise
        except BaseException:  # others wait for what comes after it; also `sys.exit()` would end the session
            say(f"swarm: a done callback of {self!r} has failed:\n{traceback.format_exc()}")

    def leave_behind(self, error: SwarmError) -> None:
        """Be done with an error, if not yet with anything, without callbacks: this is a forked child."""
        self._callbacks = None
        if self._outcome is None:
            self._outcome = error

    def failure(self) -> SwarmError | None:
        """Return the error of a task that has ended badly, None of any other; does not wait."""
        return self._outcome if isinstance(self._outcome, SwarmError) else None

    def _unfetched(self) -> Output | None:
        """Return the output whose bytes are still in the mesh, None when there is nothing to fetch."""
        self._is_read = self._outcome is not None
        if self._value is _NOT_LOADED and isinstance(self._outcome, Output) and self._outcome.data is None:
            return self._outcome
        return None

    def fetched(self) -> tuple[bytes, int]:
        """Return the bytes and the encoding of the result, waiting for them; only the sync face can.

        Raises:
            TaskError: the task has failed.
        """
        raise LocalProtocolError("a future of another session cannot be an argument here: await its result")

    def _load(self, data: bytes | None = None) -> T:
        """Return the value, or raise the error; `data` are the bytes fetched for it."""
        outcome = self._outcome
        assert outcome is not None, "a future is loaded only when it is done"
        if isinstance(outcome, SwarmError):
            raise outcome.with_traceback(None)
        if self._value is _NOT_LOADED:
            given = data if data is not None else outcome.data
            assert given is not None, "a large result is fetched before it is loaded"
            self._value = load_value(given, outcome.encoding)
        return cast(T, self._value)


class Future(BaseFuture[T]):
    """A future of the sync face; see the methods of `concurrent.futures.Future`, which it resembles."""

    __slots__ = ()

    def result(self, timeout: float | None = None) -> T:
        """Return the task's result, waiting for it.

        Args:
            timeout: seconds to wait, None for ever.

        Raises:
            TimeoutError: not done in time; the task goes on.
            TaskFailed: the task's own error, with its traceback; `__cause__` is the exception itself when
                it can be rebuilt here.
            TaskCancelled: it was cancelled, or needed one that was.
            ConnectionLost: no node of the mesh answers any more.
        """
        if self._outcome is None:
            deadline = None if timeout is None else time.monotonic() + timeout
            if not self._wait(timeout):
                raise TimeoutError(f"{self!r} is not done after {timeout} s ({self.job.reason_text()})")
            timeout = None if deadline is None else max(0.0, deadline - time.monotonic())
        output = self._unfetched()
        if output is None:
            return self._load()
        return self._load(self.job.fetch_blocking(self.task, self.output, timeout))

    def stream(self, timeout: float | None = None) -> Iterator[Any]:
        """Yield the items of a generator task, each soon after it was made, while the generator goes on.

        Each item comes once and in order, also when the task had to begin again elsewhere. What was not heard
        of in time (after some 16 MB, or a single item over 8 MB) comes when the task is done.

        Args:
            timeout: seconds to wait for each item, None for ever.

        Raises:
            TimeoutError: nothing came in time.
            TypeError: the task returned something that has no items.
            TaskError: the task has failed, after the items that were heard of.
        """
        count = 0
        if self._outcome is None:
            arrived: SimpleQueue[tuple[bytes, int] | None] = SimpleQueue()

            def on_done(_future: object) -> None:
                arrived.put(None)

            feed = ItemFeed(self.task, arrived.put)
            self.job.open_feed(feed)
            self.add_done_callback(on_done)
            try:
                while (item := self._next_item(arrived, timeout)) is not None:
                    count += 1
                    yield load_value(*item)
            finally:
                self.remove_done_callback(on_done)
                self.job.close_feed(feed)
        yield from items_of(self, self.result(timeout))[count:]

    def _next_item(
        self, arrived: SimpleQueue[tuple[bytes, int] | None], timeout: float | None
    ) -> tuple[bytes, int] | None:
        step_aside()
        try:
            return arrived.get(timeout=timeout)
        except Empty:
            raise TimeoutError(f"{self!r} made no item in {timeout} s ({self.job.reason_text()})") from None

    def fetched(self) -> tuple[bytes, int]:
        """Return the bytes and the encoding of the result, waiting for them.

        Raises:
            TaskError: the task has failed.
            ConnectionLost: no node of the mesh answers any more.
        """
        self._wait(None)
        outcome = self._outcome
        assert outcome is not None, "who has waited has an outcome"
        if isinstance(outcome, SwarmError):
            raise outcome.with_traceback(None)  # else it grows each time
        data = outcome.data
        if data is None:
            data = self.job.fetch_blocking(self.task, self.output, None)
        return data, outcome.encoding

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Return the task's error, None when it succeeded, waiting until it has ended.

        Raises:
            TimeoutError: not done in time.
        """
        if not self._wait(timeout):
            raise TimeoutError(f"{self!r} is not done after {timeout} s ({self.job.reason_text()})")
        return self.failure()

    def cancel(self) -> bool:
        """Say that the result is not wanted; return whether it was early enough.

        The future is cancelled at once. The mesh may still run the task, because others may wait for it; but
        closing the mesh does not wait for tasks that were cancelled, and ends them.
        """
        if self._outcome is not None:
            return False
        self.settle(TaskCancelled(f"{self.job.task_name(self.task)} was cancelled by its submitter"))
        self.job.cancel_task(self.task)
        return self.cancelled()

    def __getitem__(self, name: str | int) -> Future[Any]:
        """Return the future of another output of the task; KeyError when it has no such output."""
        return cast("Future[Any]", super().__getitem__(name))

    def _wait(self, timeout: float | None) -> bool:
        if self._outcome is not None:
            return True
        gate = threading.Lock()
        gate.acquire()

        def open_gate(_future: object) -> None:
            gate.release()

        self.add_done_callback(open_gate)
        step_aside()
        if gate.acquire(timeout=-1 if timeout is None else min(max(0.0, timeout), threading.TIMEOUT_MAX)):
            return True
        self.remove_done_callback(open_gate)
        return self._outcome is not None


def replaces(later: Output | SwarmError, earlier: Output | SwarmError) -> bool:
    """Return whether two outcomes of a task are results that differ: it was made again, and otherwise."""
    return isinstance(later, Output) and isinstance(earlier, Output) and later.digest != earlier.digest


def items_of(future: BaseFuture[Any], result: object) -> list[Any]:
    """Return the items of a generator's result.

    Raises:
        TypeError: the task was no generator, and returned no list either.
    """
    if not isinstance(result, list):
        raise TypeError(
            f"{future!r} returned a {type(result).__name__}; only a generator has a stream: take its result()"
        )
    return result


def error_of(failure: Failure, name: str, node: str) -> TaskError:
    """Return the exception that a failure is raised as.

    Args:
        failure: what the mesh reported.
        name: of the task.
        node: name of the node that ran it.
    """
    where = f" on {node}" if node else ""
    message = f"{failure.type_name}: {failure.message}" if failure.type_name else failure.message
    text = f"task {name!r} failed{where}: {message}"
    error: TaskFailed
    if failure.kind == ERROR_CANCELLED:
        return TaskCancelled(f"task {name!r} was cancelled")
    if failure.kind in (ERROR_DEPENDENCY, ERROR_DEPENDENCY_CANCELLED):
        text = f"task {name!r} was not run: {failure.message.removeprefix('not run: ')}"
        if failure.kind == ERROR_DEPENDENCY_CANCELLED:
            return TaskCancelled(text)
        error = TaskFailed(text, name, node, failure.traceback)
    elif failure.kind == ERROR_TIMEOUT:
        error = TaskTimedOut(text, name, node, failure.traceback)
    elif failure.kind in (ERROR_EXECUTOR_DIED, ERROR_NODE):
        error = AttemptsExhausted(text, name, node, failure.traceback)
    else:
        error = TaskFailed(text, name, node, failure.traceback)
    if failure.status.isdecimal() and failure.status.isascii():
        error.exit_code = int(failure.status[:10])
    elif failure.status:
        error.signal = failure.status
    error.__cause__ = load_exception(failure.pickled)
    return error


def as_completed(futures: Iterable[Future[T]], timeout: float | None = None) -> Iterator[Future[T]]:
    """Yield futures as their tasks end, those already done first.

    Args:
        futures: any, doubles are yielded once.
        timeout: seconds for all of them together, None for ever.

    Raises:
        TimeoutError: some are not done in time.
    """
    pending = dict.fromkeys(futures)
    finished: SimpleQueue[Future[T]] = SimpleQueue()
    deadline = None if timeout is None else time.monotonic() + timeout
    for future in pending:
        future.add_done_callback(finished.put)
    count = len(pending)
    try:
        while pending:
            left = None
            if deadline is not None:
                left = min(max(0.0, deadline - time.monotonic()), threading.TIMEOUT_MAX)
            if finished.empty():
                step_aside()
            try:
                future = finished.get(timeout=left)
            except Empty:
                raise TimeoutError(
                    f"{len(pending)} of {count} futures are not done after {timeout} s"
                ) from None
            del pending[future]
            yield future
    finally:
        for future in pending:
            future.remove_done_callback(finished.put)


def wait(
    futures: Iterable[Future[Any]], timeout: float | None = None, return_when: str = ALL_COMPLETED
) -> tuple[set[Future[Any]], set[Future[Any]]]:
    """Wait for futures and return (done, not done), as `concurrent.futures.wait` does.

    Raises:
        ValueError: `return_when` is not one of the three constants of this module.
    """
    if return_when not in (FIRST_COMPLETED, FIRST_EXCEPTION, ALL_COMPLETED):
        raise ValueError(
            f"return_when {return_when!r} is not FIRST_COMPLETED, FIRST_EXCEPTION or ALL_COMPLETED"
        )
    everything = list(dict.fromkeys(futures))
    if return_when == ALL_COMPLETED or not everything:
        deadline = None if timeout is None else time.monotonic() + timeout
        for future in everything:
            if not future._wait(None if deadline is None else max(0.0, deadline - time.monotonic())):
                break
    else:
        try:
            for future in as_completed(everything, timeout):
                if return_when == FIRST_COMPLETED or future.failure() is not None:
                    break
        except TimeoutError:
            pass
    done = {future for future in everything if future.done()}
    return done, set(everything) - done


def gather(futures: Iterable[Future[T]], timeout: float | None = None) -> list[T]:
    """Return the results of futures in their order; raise the first error as soon as one fails.

    Raises:
        TimeoutError: not all are done in time.
        TaskError: what failed first.
    """
    everything = list(futures)
    deadline = None if timeout is None else time.monotonic() + timeout
    if not all(future.done() for future in everything):
        for future in as_completed(everything, timeout):
            error = future.failure()
            if error is not None:
                raise error.with_traceback(None)
    return [
        future.result(None if deadline is None else max(0.0, deadline - time.monotonic()))
        for future in everything
    ]
