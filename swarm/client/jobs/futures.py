"""Futures: what a submission gives back at once, and what its result arrives in.

Results stay in the mesh until somebody asks: a small one arrives with the news that its task is done,
a large one is fetched by :meth:`Future.result`. Bytes are unpickled in the caller's thread, once. A
future that nobody holds any more tells the mesh that its result is not wanted.

The state of a future changes exactly once, in the thread of its session; `_lock` guards only the race
between that change and a waiter that registers itself. *Wakers* are the client's own and run in that thread.
*Callbacks* are the user's and run where they may block.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import functools
import itertools
import sys
import threading
import time
import traceback
from collections.abc import Callable, Generator, Iterable, Iterator
from queue import Empty, SimpleQueue
from typing import Any, Final, NoReturn, TypeVar, cast

from swarm.client.console.notebook import is_notebook
from swarm.client.console.stderr import say
from swarm.client.jobs.events import ItemFeed, OnItem
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.standard_state import StandardState
from swarm.client.jobs.task_errors import fresh
from swarm.client.progress import Progress
from swarm.core.errors import (
    LocalProtocolError,
    SwarmError,
    TaskCancelled,
    TaskError,
)
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.serialization.serialize import Reference, load_value
from swarm.wire.facts import Output
from swarm.wire.messages import INLINE_SIZE_MAX

T = TypeVar("T")

FIRST_COMPLETED: Final = "FIRST_COMPLETED"
FIRST_EXCEPTION: Final = "FIRST_EXCEPTION"
ALL_COMPLETED: Final = "ALL_COMPLETED"

FETCH_GRACE_S: Final = 30.0
"""A timeout is for the task: the download of its result gets at least so long."""

_AHEAD_BYTES: Final = 4 * 1024 * 1024
"""Of results that `gather` loads together before all tasks have ended."""
_AHEAD_BYTES_MIN: Final = 1024
"""A smaller result is loaded in no time."""

_lock = threading.Lock()
_held: Final[set[Future[Any]]] = set()
"""Futures with callbacks that have not run: their results are wanted, whoever else holds them."""
_NOT_LOADED: Final = object()
_NO_BAR: Final = contextlib.nullcontext()


class FutureProxy(Reference):
    """Stands for the future `sync` among arguments; see `swarm.aio`."""

    sync: Future[Any]


class Future(Reference, concurrent.futures.Future[T]):
    """One output of a submitted task: a `concurrent.futures.Future` that asyncio and trio can also await.

    Attributes:
        job: where it comes from; usually the job that the task belongs to.
        index: of the task in its job; -1 for an item of a long map that is none, see :meth:`own_task`.
        array: the map of such an item, None for any other future.
        output: which output of the task.
        ran: the name of the node that ran the task and how many seconds it took; None until it has succeeded,
            and in the futures of further outputs.
    """

    __slots__ = ("_callbacks", "_is_read", "_outcome", "_value", "_wakers", "index", "job", "output", "ran")
    array: object = None
    _is_value = False  # of `Mesh.put`, so that any job can take its bytes at once
    # Most futures never meet the standard library, so what it needs of one is made when it first asks.
    _standard: StandardState | None = None
    _load_error: Exception | None = None

    def __init__(self, job: FutureSource, task: int, output: int = 0) -> None:
        self.job: Final = job
        self.index = task
        self.output: Final = output
        self.ran: tuple[str, float] | None = None
        self._outcome: Output | SwarmError | None = None
        self._callbacks: list[Callable[[Any], object]] | None = None
        self._wakers: tuple[Callable[[Any], object], ...] | list[Callable[[Any], object]] = ()
        self._value: Any = _NOT_LOADED
        self._is_read = False

    def __del__(self) -> None:
        try:
            if self.index >= 0:
                self.job.drop(self)
        except AttributeError:
            return

    @property
    def task(self) -> int:
        """The number of the task in its job. An item of a long map becomes a task when this is read."""
        return self.index

    def own_task(self) -> int:
        """Return the index of the task; an item of a map that was none becomes one."""
        return self.index

    def running_task(self) -> int:
        """Return the index of the task that the mesh knows this call's run by, -1 for none."""
        return self.index

    def task_name(self) -> str:
        """Return the name of the task."""
        return self.job.task_name(self.index)

    def dismiss(self) -> None:
        """Do not print the task's error as one that was never retrieved."""
        self.job.dismiss(self.index)

    def done(self) -> bool:
        """Return whether the task has ended: with a result, an error, or cancelled."""
        return self._outcome is not None

    @property
    def progress(self) -> tuple[float, str] | None:
        """How far the task said that it is with `swarm.progress`: (fraction, text); None before it did.

        News begin to come when this is read first, so the first answer of a running task may be None.
        """
        return self.job.progress_of(self.running_task())

    def cancelled(self) -> bool:
        """Return whether the task was cancelled, or needed one that was."""
        return isinstance(self._outcome, TaskCancelled)

    def cancel(self) -> bool:
        """Take the task out of the mesh; return False when it has ended already.

        The future is cancelled at once. A task that waits is not run, and one that runs is killed. It goes on
        only while a task that was submitted before, or the future of another output, needs it.
        """
        if self._outcome is None:
            self.settle(TaskCancelled(f"{self.task_name()} was cancelled by its submitter"))
            if self.cancelled() and self.index >= 0:
                self.job.cancel_task(self.index)
        return self.cancelled()

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Call `callback(future)` once when the task has ended; at once when it already has.

        It is called whether or not the caller keeps the future. The callbacks of a mesh run one after the
        other in a thread of their own, and may wait for results; those of `swarm.aio` run in its event loop.
        An error that one raises is printed, and changes nothing else. One that is added under asyncio finds
        the result loaded, so that it holds up no event loop.
        """
        callbacks = [Future._preload, callback] if is_under_asyncio() else [callback]
        with _lock:
            if self._outcome is None:
                self._callbacks = [*(self._callbacks or ()), *callbacks]
                _held.add(self)
                return
        if len(callbacks) > 1 and self.unfetched() is not None:
            self.job.call_back(functools.partial(run_callbacks, self, callbacks), is_later=True)
        else:
            run_callbacks(self, callbacks)

    def remove_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Forget a callback that has not run yet; one that is not there is no error."""
        with _lock:
            if self._callbacks is not None and callback in self._callbacks:
                self._callbacks.remove(callback)
                if not self._callbacks:
                    _held.discard(self)

    def add_waker(self, waker: Callable[[Any], object]) -> None:
        """Call `waker(future)` in the thread that ends the task, or at once; it must not block or fail."""
        add_waker([self], waker)

    def remove_waker(self, waker: Callable[[Any], object]) -> None:
        """Forget a waker, if it has not run yet."""
        with _lock:
            if waker in self._wakers:
                if isinstance(self._wakers, list):
                    self._wakers.remove(waker)
                else:
                    self._wakers = ()

    def __getitem__(self, name: str | int) -> Future[Any]:
        """Return the future of another output: a program's file by name, or an output by number.

        Raises:
            KeyError: the task has no such output.
        """
        return cast("Future[Any]", self.job.output_future(self, name))

    def __iter__(self) -> Iterator[Any]:
        raise TypeError("a future is not iterable; iterate over its result(), or submit with outputs=N")

    def __repr__(self) -> str:
        return f"<Future {self.task_name()!r} {self._state_name()}>"

    def _repr_html_(self) -> str:
        from swarm.client.views.notebook import future_html

        error = str(self.failure() or "").partition("\n")[0]
        return future_html(self.task_name(), self._state_name(), self.ran, error)

    def _state_name(self) -> str:
        if self._outcome is None:
            return "pending"
        return "done" if isinstance(self._outcome, Output) else "cancelled" if self.cancelled() else "failed"

    def settle(self, outcome: Output | SwarmError) -> None:
        """Give the future its outcome and run its callbacks (session thread).

        The first outcome stays, unless it is a result that nobody has read and the mesh has replaced (P3).
        """
        if isinstance(outcome, SwarmError):
            outcome = fresh(outcome)  # the job keeps it, too, and others may get the same
        with _lock:
            if self._outcome is not None:
                if replaces(outcome, self._outcome) and not self._is_read:
                    self._outcome, self._value = outcome, _NOT_LOADED
                return
            self._outcome = outcome
        if self._wakers or self._callbacks is not None:
            self.notify()

    def replace(self, outcome: Output | SwarmError) -> None:
        """Do :meth:`settle`, also in place of an outcome that nobody has read."""
        with _lock:
            if not self._is_read:
                self._outcome, self._value = None, _NOT_LOADED
        self.settle(outcome)

    def take_object(self, value: object) -> None:
        """Have a result that has no bytes."""
        self._value = value

    def notify(self) -> None:
        """Run the wakers and callbacks of a future that has got its outcome."""
        with _lock:
            wakers, self._wakers = self._wakers, ()
            callbacks, self._callbacks = self._callbacks, None
        for waker in wakers:
            waker(self)
        if callbacks:
            _held.discard(self)
            self.job.call_back(functools.partial(run_callbacks, self, callbacks))

    def leave_behind(self, error: SwarmError) -> None:
        """Be done with an error, if not yet with anything, without callbacks: this is a forked child."""
        self._callbacks, self._wakers = None, ()
        if self._outcome is None:
            self._outcome = error

    def failure(self) -> SwarmError | None:
        """Return the error of a task that has ended badly, None of any other; does not wait."""
        return self._outcome if isinstance(self._outcome, SwarmError) else None

    def outcome(self) -> Output | SwarmError | None:
        """Return the description of the result, or the error; None before the task has ended."""
        return self._outcome

    def unfetched(self) -> Output | None:
        """Return the output whose bytes are still in the mesh, None when there is nothing to fetch."""
        if self._value is _NOT_LOADED and isinstance(self._outcome, Output) and self._outcome.data is None:
            return self._outcome
        return None

    def unload(self) -> None:
        """Drop the bytes of a large value that the mesh has too; they are fetched when they are read."""
        with _lock:
            outcome = self._outcome
            if isinstance(outcome, Output) and outcome.size > INLINE_SIZE_MAX and self.job.can_fetch:
                self._outcome = Output(outcome.digest, outcome.size, outcome.encoding, None)

    def supply(self, output: Output, data: bytes) -> None:
        """Take the bytes of a result before anybody asks for them, unless it was replaced meanwhile."""
        with _lock:
            if self.unfetched() is output:
                self._outcome = Output(output.digest, output.size, output.encoding, data)

    def _load_ahead(self) -> None:
        """Unpickle a result whose bytes are here, without reading it: the mesh may still replace it."""
        outcome = self._outcome
        if self._value is _NOT_LOADED and isinstance(outcome, Output) and outcome.data is not None:
            value = load_value(outcome.data, outcome.encoding)
            with _lock:
                if self._outcome is outcome and self._value is _NOT_LOADED:
                    self._value = value
            self.unload()

    def _has_bytes(self) -> bool:
        return type(self._outcome) is Output and self._outcome.data is not None

    def _must_fetch(self) -> bool:
        """Begin to read the result, which stays the same from now on; return whether it has to be fetched."""
        self._is_read = True
        if self.job.on_read is not None:
            self.job.on_read()
        return self.unfetched() is not None

    def as_input(self, job: FutureSource, submit: Callable[..., Future[Any]]) -> Future[Any] | None:
        """Return what stands for this future in another job, None when nothing can.

        Args:
            job: the other job.
            submit: adds a task that takes no core to it, of a name, a function and its arguments.
        """
        return None

    def _load(self, data: bytes | None = None) -> T:
        """Return the value, or raise the error; `data` are the bytes fetched for it."""
        outcome = self._outcome
        assert outcome is not None, "a future is loaded only when it is done"
        if isinstance(outcome, SwarmError):
            self.dismiss()
            raise outcome.with_traceback(None)
        if self._value is _NOT_LOADED:
            given = data if data is not None else outcome.data
            assert given is not None, "a large result is fetched before it is loaded"
            self._value = load_value(given, outcome.encoding)
            if outcome.size > INLINE_SIZE_MAX:  # bytes that were supplied are not kept beside the value
                self.unload()
        value: T = self._value
        return value

    def result(self, timeout: float | None = None) -> T:
        """Return the task's result, waiting for it.

        Args:
            timeout: seconds to wait for the task, None for ever. The download of a large result may take
                `FETCH_GRACE_S` more.

        Raises:
            TimeoutError: not done in time; the task goes on.
            TaskFailed: the task's own error, with its traceback. It is also an instance of the class that the
                task raised, and has that exception as its `__cause__`.
            TaskCancelled: it was cancelled, or needed one that was; also a `CancelledError`.
            ConnectionLost: no node of the mesh answers any more.
        """
        if self._outcome is None:
            deadline = _deadline_after(timeout)
            with Progress([self]) if is_notebook() else _NO_BAR:
                self._wait_or_raise(timeout)
            timeout = _time_left(deadline)
        if not self._must_fetch():
            return self._load()
        timeout = None if timeout is None else max(timeout, FETCH_GRACE_S)
        return self._load(self.job.fetch_blocking(self.index, self.output, timeout))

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
        for item in self.heard_items(timeout):
            count += 1
            yield item
        yield from items_of(self, self.result(timeout))[count:]

    def heard_items(self, timeout: float | None = None) -> Iterator[Any]:
        """Yield those first items of :meth:`stream` that come before the task has ended."""
        arrived: SimpleQueue[tuple[bytes, int] | None] = SimpleQueue()
        with self.items_until_done(arrived.put):
            while True:
                try:
                    item = arrived.get(timeout=timeout)
                except Empty:
                    reason = self.job.reason_text()
                    raise TimeoutError(f"{self!r} made no item in {timeout} s ({reason})") from None
                if item is None:
                    return
                yield self.load_item(*item)

    def subscribe(self, on_item: OnItem) -> Callable[[], object]:
        """Send the items of a running generator to a function that does not block; return what ends that."""
        if self._outcome is not None:
            return lambda: None
        feed = ItemFeed(self.own_task(), on_item)
        self.job.open_feed(feed)
        return functools.partial(self.job.close_feed, feed)

    @contextlib.contextmanager
    def items_until_done(self, put: Callable[[tuple[bytes, int] | None], object]) -> Iterator[None]:
        """Subscribe to the items for the time of a block that waits for them; None follows the last."""

        def on_done(_future: object) -> None:
            put(None)

        unsubscribe = self.subscribe(put)
        self.add_waker(on_done)
        if self._outcome is None:
            step_aside()
        try:
            yield
        finally:
            self.remove_waker(on_done)
            unsubscribe()

    def load_item(self, data: bytes, encoding: int) -> Any:
        """Return the value of an item of the stream."""
        return load_value(data, encoding)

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
            self.dismiss()
            raise outcome.with_traceback(None)  # else it grows each time
        data = outcome.data
        if data is None:
            data = self.job.fetch_blocking(self.index, self.output, None)
        return data, outcome.encoding

    def exception(self, timeout: float | None = None) -> BaseException | None:
        """Return the task's error, None when it succeeded, waiting until it has ended.

        Of a cancelled task that is `TaskCancelled`, which other futures raise here.

        Raises:
            TimeoutError: not done in time.
        """
        self._wait_or_raise(timeout)
        if self.failure() is not None:
            self.dismiss()
        return self.failure() or self._load_error

    def running(self) -> bool:
        """Return whether the task was given to a node and has not ended; this asks the mesh."""
        task = self.running_task()
        return self._outcome is None and task >= 0 and self.job.is_running(task)

    def _preload(self) -> None:
        try:
            if self.failure() is None:
                self.result()
        except Exception as error:  # asyncio asks `exception()`, and waits for ever if `result()` then raises
            self._load_error = error

    def __await__(self) -> Generator[Any, None, T]:
        """Wait for the result under asyncio, as `asyncio.wrap_future` does, or under trio."""
        if is_under_asyncio():
            import asyncio  # it is loaded already; other programs need not pay for it

            step_aside()
            return asyncio.wrap_future(self).__await__()
        return self._under_trio().__await__()

    async def _under_trio(self) -> T:
        import trio  # executors load this module, and most of them no trio

        await self.wait_done()
        if self.unfetched() is None:
            return self.result()
        return await trio.to_thread.run_sync(self.result, abandon_on_cancel=True)

    async def wait_done(self) -> None:
        """Wait under trio until the task has ended."""
        if self._outcome is not None:
            return
        done, in_loop = sys.modules["trio"].Event(), loop_caller()

        def wake(_future: object) -> None:
            in_loop(done.set)

        self.add_waker(wake)
        step_aside()
        try:
            await done.wait()
        finally:
            self.remove_waker(wake)

    async def result_in_session(self) -> T:
        """Do what :meth:`result` does, in the event loop of the session."""
        await self.wait_done()
        return self._load(await self.job.fetch(self.index, self.output) if self._must_fetch() else None)

    def _refuse(self, *_args: Any, **_kwargs: Any) -> NoReturn:
        """Raise InvalidStateError: only the mesh settles its futures."""
        raise concurrent.futures.InvalidStateError(f"{self!r} is settled by the mesh; cancel() it instead")

    set_result = set_exception = set_running_or_notify_cancel = _refuse

    @property
    def _condition(self) -> threading.Condition:  # type: ignore[override]  # only read
        standard = self._standard_state()
        if self._outcome is not None:  # its waker may be yet to run
            standard.finish(self)
        return standard.condition

    @property
    def _state(self) -> str:  # type: ignore[override]  # only read
        return self._standard_state().state

    @property
    def _waiters(self) -> list[Any]:  # type: ignore[override]  # only read
        return self._standard_state().waiters

    def _get_snapshot(self) -> tuple[bool, bool, T | None, BaseException | None]:
        """Return (done, cancelled, result, error), which asyncio asks for since Python 3.15."""
        if not self.done() or self.cancelled():
            return self.done(), self.done(), None, None
        error = self.exception()
        return True, False, self.result() if error is None else None, error

    def _standard_state(self) -> StandardState:
        if self._standard is None:
            made = StandardState()
            self._standard = vars(self).setdefault("_standard", made)  # two threads may get here
            if self._standard is made:
                self.add_waker(made.finish)
        return self._standard

    def _wait_or_raise(self, timeout: float | None) -> None:
        if not self._wait(timeout):
            raise TimeoutError(f"{self!r} is not done after {timeout} s ({self.job.reason_text()})")

    def _wait(self, timeout: float | None) -> bool:
        if self._outcome is not None:
            return True
        gate = threading.Lock()
        gate.acquire()

        def open_gate(_future: object) -> None:
            gate.release()

        self.add_waker(open_gate)
        step_aside()
        if gate.acquire(timeout=-1 if timeout is None else min(max(0.0, timeout), threading.TIMEOUT_MAX)):
            return True
        self.remove_waker(open_gate)
        return self._outcome is not None


def add_waker(futures: Iterable[Future[Any]], waker: Callable[[Any], object]) -> None:
    """Do `add_waker` for each future.

    Those with no other waker share one tuple, or the collector would have a million more objects. The others
    have a list each, because thousands may wait for one future and a tuple would be copied for each.
    """
    wakers, done = (waker,), []
    with _lock:
        for future in futures:
            if future._outcome is not None:
                done.append(future)
            elif not future._wakers:
                future._wakers = wakers
            elif isinstance(future._wakers, list):
                future._wakers.append(waker)
            else:
                future._wakers = [*future._wakers, waker]
    for future in done:
        waker(future)


def settle_quietly(
    futures: Iterable[Future[Any]], outputs: list[Output], ran: tuple[str, float]
) -> list[Future[Any]]:
    """Give many futures their results at once; return those that the caller has to `notify`."""
    watched = []
    with _lock:
        for future, output in zip(futures, outputs, strict=False):
            if future._outcome is None:
                future.ran, future._outcome = ran, output
                if future._wakers or future._callbacks is not None:
                    watched.append(future)
    return watched


def run_callbacks(future: object, callbacks: list[Callable[[Any], object]]) -> None:
    """Call the done callbacks of a future, and print their errors."""
    for callback in callbacks:
        try:
            callback(future)
        except KeyboardInterrupt:
            raise
        except BaseException:  # others come after it; also `sys.exit()` would end their thread
            say(f"swarm: a done callback of {future!r} has failed:\n{traceback.format_exc()}")


def dismiss_errors(futures: Iterable[object]) -> None:
    """Print no error of these futures: one error was raised for all of them."""
    for future in futures:
        if isinstance(future, Future) and not isinstance(future._outcome, Output):
            future.dismiss()


def loop_caller() -> Callable[..., None]:
    """Return `call(function, *args)`, by which any thread runs a function in this thread's trio loop.

    The function runs at once in this thread, and where there is no loop.
    """
    trio, own = sys.modules["trio"], threading.get_ident()
    try:
        token = trio.lowlevel.current_trio_token()
    except RuntimeError:
        token = None

    def call(function: Callable[..., object], *args: object) -> None:
        if token is None or threading.get_ident() == own:
            function(*args)
        else:
            with contextlib.suppress(trio.RunFinishedError):
                token.run_sync_soon(function, *args)

    return call


def check_return_when(return_when: str) -> None:
    """Raise ValueError unless this is one of the three constants of this module."""
    if return_when not in (FIRST_COMPLETED, FIRST_EXCEPTION, ALL_COMPLETED):
        raise ValueError(
            f"return_when {return_when!r} is not FIRST_COMPLETED, FIRST_EXCEPTION or ALL_COMPLETED"
        )


def is_under_asyncio() -> bool:
    """Return whether an event loop of asyncio runs in this thread."""
    return "asyncio" in sys.modules and sys.modules["asyncio"]._get_running_loop() is not None


def replaces(later: Output | SwarmError, earlier: Output | SwarmError) -> bool:
    """Return whether two outcomes of a task are results that differ: it was made again, and otherwise."""
    return isinstance(later, Output) and isinstance(earlier, Output) and later.digest != earlier.digest


def items_of(future: Future[Any], result: object) -> list[Any]:
    """Return the items of a generator's result.

    Raises:
        TypeError: the task was no generator, and returned no list either.
    """
    if not isinstance(result, list):
        raise TypeError(
            f"{future!r} returned a {type(result).__name__}; only a generator has a stream: take its result()"
        )
    return result


def _deadline_after(timeout: float | None) -> float | None:
    return None if timeout is None else time.monotonic() + timeout


def _time_left(deadline: float | None) -> float | None:
    return None if deadline is None else max(0.0, deadline - time.monotonic())


def _has_foreign(futures: Iterable[object]) -> bool:
    """Return whether some are futures of the standard library, such as those of `Mesh.get_executor`.

    Raises:
        LocalProtocolError: something is no future at all.
    """
    foreign = [kind for kind in set(map(type, futures)) if not issubclass(kind, Future)]
    for kind in foreign:
        if not issubclass(kind, concurrent.futures.Future):
            raise LocalProtocolError(f"a {kind.__name__} is no future to wait for; submit() returns one")
        step_aside()
    return bool(foreign)


def _drained(futures: dict[T, None]) -> Iterator[T]:
    while futures:
        yield futures.popitem()[0]


def as_completed(futures: Iterable[Future[T]], timeout: float | None = None) -> Iterator[Future[T]]:
    """Yield futures as their tasks end, those already done first, and let go of them.

    Args:
        futures: any, doubles are yielded once.
        timeout: seconds for all of them together, None for ever.

    Raises:
        TimeoutError: some are not done in time.
    """
    pending = dict.fromkeys(futures)
    del futures  # it would hold the results that were yielded
    if _has_foreign(pending):
        yield from cast(Any, concurrent.futures.as_completed(cast(Any, _drained(pending)), timeout))
        return
    finished: SimpleQueue[Future[T]] = SimpleQueue()
    deadline = _deadline_after(timeout)
    add_waker(pending, finished.put)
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
            future.remove_waker(finished.put)


def wait(
    futures: Iterable[Future[Any]], timeout: float | None = None, return_when: str = ALL_COMPLETED
) -> tuple[set[Future[Any]], set[Future[Any]]]:
    """Wait for futures and return (done, not done), as `concurrent.futures.wait` does.

    Raises:
        ValueError: `return_when` is not one of the three constants of this module.
    """
    check_return_when(return_when)
    everything = list(dict.fromkeys(futures))
    if _has_foreign(everything):
        sets = concurrent.futures.wait(everything, timeout, return_when)
        return cast("tuple[set[Future[Any]], set[Future[Any]]]", sets)
    if return_when == ALL_COMPLETED or not everything:
        deadline = _deadline_after(timeout)
        for future in everything:
            if not future._wait(_time_left(deadline)):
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


def _wait_for_all(futures: list[Future[T]], timeout: float | None) -> None:
    """Wait until all have results, or raise the first error.

    This thread is woken only once for that. Without a timeout it is also woken whenever a batch of medium
    results is ready, and fetches and unpickles it while the other tasks run.
    """
    ended: SimpleQueue[SwarmError | list[Future[T]] | None] = SimpleQueue()
    left = itertools.count(len(futures) - 1, -1)
    ready: list[Future[T]] = []
    ready_bytes, is_over = 0, False

    def count(future: Future[T]) -> None:
        nonlocal ready, ready_bytes, is_over
        output = future._outcome
        if not isinstance(output, Output) or not next(left):
            is_over = True
            ended.put(future.failure())
        elif timeout is None and _AHEAD_BYTES_MIN <= output.size <= _AHEAD_BYTES and future.job.can_fetch:
            ready.append(future)
            ready_bytes += output.size
            if ready_bytes >= _AHEAD_BYTES:
                ended.put(ready)
                ready, ready_bytes = [], 0

    try:
        add_waker(futures, count)
        if not is_over:
            step_aside()
        wait_s = None if timeout is None else min(max(0.0, timeout), threading.TIMEOUT_MAX)
        while isinstance(error := ended.get(timeout=wait_s), list):
            _fetch_ahead(itertools.takewhile(lambda _: not is_over, error))
    except Empty:
        distinct = set(futures)
        pending = sum([not future.done() for future in distinct])
        raise TimeoutError(f"{pending} of {len(distinct)} futures are not done after {timeout} s") from None
    finally:
        for future in itertools.filterfalse(Future.done, futures):
            future.remove_waker(count)
    if error is not None:
        raise error.with_traceback(None)


def _fetch_ahead(futures: Iterable[Future[Any]]) -> None:
    with contextlib.suppress(Exception):  # unpickling runs the user's code; whoever reads the result is told
        for future in futures:
            if output := future.unfetched():
                future.supply(output, future.job.fetch_blocking(future.task, future.output, FETCH_GRACE_S))
            future._load_ahead()


def gather(futures: Iterable[Future[T]], timeout: float | None = None) -> list[T]:
    """Return the results of futures in their order; raise the first error as soon as one fails.

    Raises:
        TimeoutError: not all are done in time.
        TaskError: what failed first.
    """
    everything = list(futures)
    deadline = _deadline_after(timeout)
    try:
        if _has_foreign(everything):
            for future in as_completed(everything, timeout):
                future.result()
        elif not all(map(Future.done, everything)):
            _wait_for_all([future for future in everything if not future._has_bytes()] or everything, timeout)
        if deadline is None:
            return [future.result() for future in everything]
        return [future.result(_time_left(deadline)) for future in everything]
    except TaskError:
        dismiss_errors(everything)
        raise
