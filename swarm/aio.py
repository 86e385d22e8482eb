"""swarm for programs that run under trio.

::

    async with swarm.aio.connect() as mesh:
        squares = mesh.map(pow, range(1000), [2] * 1000)
        async for done in mesh.as_completed(squares):
            print(await done.result())

Each class here wraps the one of the same name in `swarm`, which documents it, and has that as its attribute
`sync`. Methods that only add work, such as `submit`, stay plain functions and never wait; all that wait are
awaited. The session lives in the caller's event loop and ends with the ``async with`` block.
"""

from __future__ import annotations

import contextlib
import functools
import math
import operator
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Awaitable,
    Callable,
    Generator,
    Hashable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from pathlib import Path
from typing import (
    TYPE_CHECKING,
    Any,
    Concatenate,
    Generic,
    ParamSpec,
    Self,
    TypeVar,
    cast,
    final,
    overload,
)

import trio

from swarm.client import graph_job, submitter
from swarm.client import mesh as sync_mesh
from swarm.client.jobs import futures, open_job
from swarm.client.jobs.futures import ALL_COMPLETED, FIRST_COMPLETED, FIRST_EXCEPTION, loop_caller
from swarm.client.jobs.maps.window import Window, in_flight_for
from swarm.client.local_mesh import LocalMesh
from swarm.client.local_nodes import LocalNodes
from swarm.client.management import handle
from swarm.client.processes import handles, process
from swarm.client.remote import remote
from swarm.client.session_folder import WorkspaceOption
from swarm.client.tasks import as_file, program, result_of, task
from swarm.client.waiting import checked_count, futures_in, split_ready
from swarm.core.errors import SwarmError
from swarm.exec.runtime.progress_reporting import step_aside

__all__ = [
    "ALL_COMPLETED",
    "FIRST_COMPLETED",
    "FIRST_EXCEPTION",
    "ActorHandle",
    "Future",
    "GraphJob",
    "JobHandle",
    "Mesh",
    "OpenJob",
    "Process",
    "Submitter",
    "as_completed",
    "as_file",
    "connect",
    "gather",
    "local",
    "program",
    "remote",
    "result_of",
    "task",
    "wait",
]

P = ParamSpec("P")
S = TypeVar("S")
T = TypeVar("T")


class _Wrapper(Generic[S]):
    """Has the attributes named in `same` as the wrapped object has them."""

    def __init__(self, sync: S) -> None:
        self.sync = sync

    def __init_subclass__(cls, same: str = "") -> None:
        super().__init_subclass__()
        for name in same.split():
            setattr(cls, name, property(operator.attrgetter(f"sync.{name}"), _setter(name), doc=""))

    def __repr__(self) -> str:
        return repr(self.sync)

    if TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any: ...


def _setter(name: str) -> Callable[[Any, object], None]:
    return lambda self, value: setattr(self.sync, name, value)


def _unwrapped(value: Any) -> Any:
    return value.sync if isinstance(value, _Wrapper) else value


def _call(
    method: Callable[..., Any], self: _Wrapper[Any], args: Iterable[Any], kwargs: dict[str, Any]
) -> Any:
    return method(self.sync, *map(_unwrapped, args), **kwargs)


def _plain(
    method: Callable[Concatenate[Any, P], Any], wrap: Callable[[Any], T]
) -> Callable[Concatenate[Any, P], T]:
    """Return a method that calls one of the wrapped object, which does not wait, and wraps its result."""

    @functools.wraps(method)
    def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return wrap(_call(method, self, args, kwargs))

    return call


def _awaited(
    method: Callable[Concatenate[Any, P], Any], wrap: Callable[[Any], T]
) -> Callable[Concatenate[Any, P], Awaitable[T]]:
    """Do the same for a method that waits: it runs in a thread, and goes on if its caller is cancelled."""

    @functools.wraps(method)
    async def call(self: Any, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return wrap(await _in_thread(lambda: _call(method, self, args, kwargs)))

    return call


async def _in_thread(function: Callable[[], T]) -> T:
    own = trio.CapacityLimiter(1)  # these threads only wait, perhaps for each other
    return await trio.to_thread.run_sync(function, abandon_on_cancel=True, limiter=own)


@final
class Future(
    _Wrapper[futures.Future[T]],
    futures.FutureProxy,
    same="add_waker array cancel cancelled done failure index job notify outcome output own_task progress "
    "ran remove_waker running_task supply task task_name unfetched unload wait_done",
):
    """A future whose result is awaited. It also has `done`, `cancel`, `progress` and the like."""

    def __init__(self, sync: futures.Future[T]) -> None:
        self.sync = sync

    async def result(self, timeout: float | None = None) -> T:
        """Return the task's result, waiting for it; raises as :meth:`swarm.Future.result`."""
        with _deadline(timeout, self):
            return await self.sync.result_in_session()

    async def exception(self, timeout: float | None = None) -> BaseException | None:
        """Return the task's error, None when it succeeded, waiting until it has ended."""
        with _deadline(timeout, self):
            await self.sync.wait_done()
        return self.sync.exception()

    running = _awaited(futures.Future.running, _unwrapped)

    async def stream(self) -> AsyncGenerator[Any, None]:
        """Yield the items of a generator task, each soon after it was made; see `swarm.Future.stream`."""
        send, receive = trio.open_memory_channel[tuple[bytes, int] | None](math.inf)
        count = 0
        with self.sync.items_until_done(functools.partial(loop_caller(), send.send_nowait)):
            while (item := await receive.receive()) is not None:
                count += 1
                yield self.sync.load_item(*item)
        for value in futures.items_of(self.sync, await self.result())[count:]:
            yield value

    def add_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Call `callback(future)` in the event loop when the task has ended; at once when it already has."""
        self.sync.add_done_callback(_Callback(self, callback))

    def remove_done_callback(self, callback: Callable[[Any], object]) -> None:
        """Forget a callback that has not run yet; one that is not there is no error."""
        self.sync.remove_done_callback(_Callback(self, callback))

    def __getitem__(self, name: str | int) -> Future[Any]:
        """Return the future of another output of the task; KeyError when it has no such output."""
        return Future(self.sync[name])

    def __await__(self) -> Generator[Any, None, T]:
        """Wait for the result: ``await future`` is ``await future.result()``."""
        return self.sync.result_in_session().__await__()

    def __iter__(self) -> Iterator[Any]:
        return iter(self.sync)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Future) and other.sync is self.sync

    def __hash__(self) -> int:
        return id(self.sync)

    def _repr_html_(self) -> str:
        return self.sync._repr_html_()


@final
class _Callback:
    """A done callback that runs in the event loop, also when another thread ends its future."""

    def __init__(self, future: Future[Any], function: Callable[[Any], object]) -> None:
        self._future, self.function, self._in_loop = future, function, loop_caller()

    def __call__(self, _sync: object) -> None:
        self._in_loop(futures.run_callbacks, self._future, [self.function])

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Callback) and other.function == self.function

    def __hash__(self) -> int:
        return hash(self.function)


def _all_wrapped(given: list[futures.Future[Any]]) -> list[Future[Any]]:
    return list(map(Future, given))


@final
class ActorHandle(handles.ActorHandle):
    """The handle of an actor whose methods return this module's futures. It travels as an ordinary one."""

    def __init__(self, sync: handles.ActorHandle) -> None:
        vars(self).update(vars(sync))

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = super().__getattr__(name)
        return lambda *args, **kwargs: Future(method(*args, **kwargs))


@final
class Process(_Wrapper[process.Process], same="pid"):
    """A long-lived process in the mesh."""

    on_output = _awaited(process.Process.on_output, _unwrapped)
    info = _awaited(process.Process.info, _unwrapped)
    wait_started = _awaited(process.Process.wait_started, _unwrapped)
    wait = _awaited(process.Process.wait, _unwrapped)
    kill = _awaited(process.Process.kill, _unwrapped)


@final
class GraphJob(_Wrapper[graph_job.GraphJob], same="id job state"):
    """A graph that was submitted."""

    @functools.cached_property
    def futures(self) -> dict[Hashable, Future[Any]]:
        """Of the sinks and of the nodes that are kept, by node."""
        return {key: Future(future) for key, future in self.sync.futures.items()}

    async def wait(self, timeout: float | None = None) -> str:
        """Wait until the job has ended and return its state; TimeoutError if it has not in time."""
        step_aside()
        with _deadline(timeout, f"job {self.id}"):
            await self.sync.mesh.engine.wait_finished(self.job)
        return self.sync.state

    async def results(
        self, timeout: float | None = None, *, return_exceptions: bool = False
    ) -> dict[Hashable, Any]:
        """Return the results of the kept nodes, waiting for the job; see :meth:`swarm.GraphJob.results`."""
        await self.wait(timeout)
        return await _in_thread(functools.partial(self.sync.results, return_exceptions=return_exceptions))

    @graph_job.node_first
    async def result(self, timeout: float | None = None, *, node: Hashable = None) -> Any:
        """Return the result of a node, or of the only kept one; see :meth:`swarm.GraphJob.result`."""
        await self.wait(timeout)
        return await _in_thread(functools.partial(self.sync.result, timeout=timeout, node=node))

    cancel = _awaited(graph_job.GraphJob.cancel, _unwrapped)


@final
class JobHandle(_Wrapper[handle.JobHandle], same="id"):
    """A job in the mesh, whoever submitted it."""

    info = _awaited(handle.JobHandle.info, _unwrapped)
    tasks = _awaited(handle.JobHandle.tasks, _unwrapped)
    wait = _awaited(handle.JobHandle.wait, _unwrapped)
    logs = _awaited(handle.JobHandle.logs, _unwrapped)
    results = _awaited(handle.JobHandle.results, _unwrapped)
    save = _awaited(handle.JobHandle.save, _unwrapped)
    fetch_task = _awaited(handle.JobHandle.fetch_task, _unwrapped)
    debug = _awaited(handle.JobHandle.debug, _unwrapped)
    cancel = _awaited(handle.JobHandle.cancel, _unwrapped)
    suspend = _awaited(handle.JobHandle.suspend, _unwrapped)
    resume = _awaited(handle.JobHandle.resume, _unwrapped)
    remove = _awaited(handle.JobHandle.remove, _unwrapped)

    async def retry(self) -> JobHandle:
        """Start and return a job for the tasks that did not succeed."""
        return JobHandle(await _in_thread(self.sync.retry))


@final
class OpenJob(_Wrapper[open_job.OpenJob], same="bunch id reason report_items"):
    """Tasks and values that are cancelled and freed together; use it with ``async with``."""

    submit = _plain(open_job.OpenJob.submit, Future)
    put = _plain(open_job.OpenJob.put, Future)
    put_piece = _plain(open_job.OpenJob.put_piece, Future)
    share = _plain(open_job.OpenJob.share, _unwrapped)
    owns = _plain(open_job.OpenJob.owns, bool)
    flush = _awaited(open_job.OpenJob.flush, _unwrapped)
    close = _awaited(open_job.OpenJob.close, _unwrapped)

    async def gather(self, given: Iterable[Future[T]]) -> list[T]:
        """Return the results of futures in order; raises the error of the job's first task that failed."""
        return await _in_thread(functools.partial(self.sync.gather, [future.sync for future in given]))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with trio.CancelScope(shield=error is not None):
            await self.close(cancel=error is not None)


@final
class Submitter(_Wrapper[submitter.Submitter]):
    """Submits calls with the same options; made by :meth:`Mesh.options`."""

    options = _plain(submitter.Submitter.options, lambda sync: Submitter(sync))  # type: ignore[arg-type]  # noqa: PLW0108 - undefined yet
    submit = _plain(submitter.Submitter.submit, Future)
    call = _plain(submitter.Submitter.call, Future)
    map = _plain(submitter.Submitter.map, _all_wrapped)
    spawn = _awaited(submitter.Submitter.spawn, Process)
    try_spawn = _awaited(submitter.Submitter.try_spawn, Process)
    actor = _awaited(submitter.Submitter.actor, ActorHandle)

    def imap(
        self,
        function: Callable[..., Any],
        /,
        *iterables: Any,
        ordered: bool = True,
        in_flight: int | None = None,
        **kwargs: Any,
    ) -> AsyncGenerator[Any, None]:
        """Yield the result of a call for each item; see :meth:`Mesh.imap`."""
        start = self.sync.imap_starter(function, iterables, in_flight, kwargs)
        return Mesh(cast(sync_mesh.Mesh, self.sync.target)).results_of(start, iterables, ordered, in_flight)


@final
class Mesh(
    _Wrapper[sync_mesh.Mesh],
    same="call_back engine environment name nodes_started on_close shows_output signing_key spawner "
    "use_environment",
):
    """A connected mesh; made by :func:`connect` and :func:`local`."""

    add_work = _plain(sync_mesh.Mesh.add_work, Future)
    submit = _plain(sync_mesh.Mesh.submit, Future)
    submit_task = _plain(sync_mesh.Mesh.submit_task, Future)
    put = _plain(sync_mesh.Mesh.put, Future)
    share = _plain(sync_mesh.Mesh.share, _unwrapped)
    borrow = _plain(sync_mesh.Mesh.borrow, Future)
    map = _plain(sync_mesh.Mesh.map, _all_wrapped)
    options = _plain(sync_mesh.Mesh.options, Submitter)  # type: ignore[arg-type]  # `self` may be a keyword
    run_graph = _plain(sync_mesh.Mesh.run_graph, GraphJob)  # type: ignore[arg-type]  # as above
    open_job = _plain(sync_mesh.Mesh.open_job, OpenJob)
    cancel = _awaited(sync_mesh.Mesh.cancel, _unwrapped)
    spawn = _awaited(sync_mesh.Mesh.spawn, Process)
    try_spawn = _awaited(sync_mesh.Mesh.try_spawn, Process)
    process = _awaited(sync_mesh.Mesh.process, Process)
    processes = _awaited(sync_mesh.Mesh.processes, _unwrapped)
    actor = _awaited(sync_mesh.Mesh.actor, ActorHandle)
    get_actor = _awaited(sync_mesh.Mesh.get_actor, ActorHandle)
    kill = _awaited(sync_mesh.Mesh.kill, _unwrapped)
    call = _awaited(sync_mesh.Mesh.call, _unwrapped)
    status = _awaited(sync_mesh.Mesh.status, _unwrapped)
    nodes = _awaited(sync_mesh.Mesh.nodes, _unwrapped)
    slots = _awaited(sync_mesh.Mesh.slots, _unwrapped)
    jobs = _awaited(sync_mesh.Mesh.jobs, _unwrapped)
    list_jobs = _awaited(sync_mesh.Mesh.list_jobs, _unwrapped)
    get_job = _awaited(sync_mesh.Mesh.get_job, JobHandle)
    info = _awaited(sync_mesh.Mesh.info, _unwrapped)
    get_executor = _awaited(sync_mesh.Mesh.get_executor, _unwrapped)

    def imap(
        self,
        function: Callable[..., Any],
        /,
        *iterables: Any,
        ordered: bool = True,
        in_flight: int | None = None,
        **options: Any,
    ) -> AsyncGenerator[Any, None]:
        """Yield the result of a call for each item; as :meth:`swarm.Mesh.imap`, but the input may be async.

        Use `contextlib.aclosing` around a loop that may end early.
        """
        each, kwargs = self.sync.for_each(function, len(iterables), options)
        return Submitter(each).imap(function, *iterables, ordered=ordered, in_flight=in_flight, **kwargs)

    async def results_of(
        self, start: submitter.Start, iterables: tuple[Any, ...], ordered: bool, in_flight: int | None
    ) -> AsyncGenerator[Any, None]:
        """Return the iterator of :meth:`imap`."""
        sources: list[Any] = [
            aiter(items) if isinstance(items, AsyncIterable) else iter(items) for items in iterables
        ]
        changed = trio.lowlevel.ParkingLot()
        window = Window(in_flight or in_flight_for(await self.slots()), ordered, changed.unpark)
        try:
            while not window.is_over():
                if (future := window.take()) is not None:
                    yield await future.result_in_session()
                if window.has_room():
                    try:
                        args = []
                        for source in sources:
                            is_async = isinstance(source, AsyncIterator)
                            args.append(await anext(source) if is_async else next(source))
                        window.add(start(tuple(args)))
                    except Exception as error:  # noqa: BLE001 - raised after the results before it
                        window.end = error
                elif future is None:
                    step_aside()
                    await changed.park()
        finally:
            window.cancel()

    def as_completed(self, given: Iterable[Future[T]]) -> AsyncGenerator[Future[T], None]:
        """Yield futures as they end."""
        return as_completed(given)

    async def gather(self, given: Iterable[Future[T]], timeout: float | None = None) -> list[T]:
        """Return the results of futures in order; see :func:`gather`."""
        return await gather(given, timeout)

    @overload
    async def get(self, given: Future[T], timeout: float | None = None) -> T: ...

    @overload
    async def get(self, given: Iterable[Future[T]], timeout: float | None = None) -> list[T]: ...

    async def get(self, given: Future[Any] | Iterable[Future[Any]], timeout: float | None = None) -> Any:
        """Return the value of a future, or the values of several; as :meth:`swarm.Mesh.get`."""
        values = await gather(futures_in(given, "get", Future), timeout)
        return values[0] if isinstance(given, Future) else values

    async def wait(
        self, given: Iterable[Future[T]], timeout: float | None = None, *, num_returns: int = 1
    ) -> tuple[list[Future[T]], list[Future[T]]]:
        """Wait until so many futures are ready; return (ready, others) as lists, unlike :func:`wait`."""
        everything = futures_in(given, "wait", Future)
        count = checked_count(everything, num_returns)
        with trio.move_on_after(math.inf if timeout is None else timeout):
            async with contextlib.aclosing(as_completed(everything)) as completed:
                for _ in range(count):
                    _ = await anext(completed)
        return split_ready(everything, count)

    async def close(self, cancel: bool = False) -> None:
        """Wait for everything submitted, or cancel it; as :meth:`swarm.Mesh.close`."""
        with trio.CancelScope(shield=cancel):
            await self.sync.close_in_session(cancel, _in_thread)


def connect(
    address: str = "",
    *,
    mesh: str = "",
    home: str | Path | None = None,
    name: str = "",
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
    workspace: WorkspaceOption = None,
) -> contextlib.AbstractAsyncContextManager[Mesh]:
    """Connect to a mesh, as :func:`swarm.connect`, for the time of an ``async with`` block."""
    return _running(
        lambda: sync_mesh.unopened_mesh(address, mesh, home, name, environment, output, workspace)
    )


@contextlib.asynccontextmanager
async def local(
    nodes: int = 2,
    *,
    cores: float | None = None,
    tags: Sequence[str] = (),
    resources: Mapping[str, int] | None = None,
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
    workspace: WorkspaceOption = None,
) -> AsyncIterator[Mesh]:
    """Start a mesh of this host only, as :func:`swarm.local`, for the time of the block."""
    started = LocalNodes(nodes, cores, tags, resources or ())
    try:
        await trio.to_thread.run_sync(started.start)
        async with _running(lambda: LocalMesh(started, environment, output, workspace)) as mesh:
            yield mesh
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(started.stop)


async def as_completed(given: Iterable[Future[T]]) -> AsyncGenerator[Future[T], None]:
    """Yield futures as their tasks end, those already done first; doubles once."""
    pending = {future.sync: future for future in given}
    del given  # it would hold the results that were yielded
    send, receive = trio.open_memory_channel[futures.Future[T]](math.inf)
    wake = functools.partial(loop_caller(), send.send_nowait)
    futures.add_waker(pending, wake)
    try:
        while pending:
            if not receive.statistics().current_buffer_used:
                step_aside()
            yield pending.pop(await receive.receive())
    finally:
        for future in pending:
            future.remove_waker(wake)


async def wait(
    given: Iterable[Future[Any]], timeout: float | None = None, return_when: str = ALL_COMPLETED
) -> tuple[set[Future[Any]], set[Future[Any]]]:
    """Wait for futures and return (done, not done); as :func:`swarm.wait`."""
    futures.check_return_when(return_when)
    everything = set(given)
    with trio.move_on_after(math.inf if timeout is None else timeout):
        async with contextlib.aclosing(as_completed(everything)) as completed:
            async for future in completed:
                has_error = future.failure() is not None
                if return_when == FIRST_COMPLETED or (return_when == FIRST_EXCEPTION and has_error):
                    break
    done = {future for future in everything if future.done()}
    return done, everything - done


async def gather(given: Iterable[Future[T]], timeout: float | None = None) -> list[T]:
    """Return the results of futures in order; raises as :func:`swarm.gather`, as soon as one fails."""
    everything = list(given)
    with _deadline(timeout, f"one of {len(everything)} futures"):
        async with contextlib.aclosing(as_completed(everything)) as completed:
            async for future in completed:
                if (error := future.failure()) is not None:
                    futures.dismiss_errors([one.sync for one in everything])
                    raise error.with_traceback(None)
        return [await future for future in everything]


@contextlib.asynccontextmanager
async def _running(make: Callable[[], sync_mesh.Mesh]) -> AsyncIterator[Mesh]:
    """Keep a mesh connected for the time of a block, and close it at the end."""
    mesh = Mesh(make())
    failure: BaseException | None = None
    session = trio.CancelScope()

    async def serve(task_status: trio.TaskStatus[None]) -> None:
        with session:
            await mesh.sync.serve(task_status)

    async with trio.open_nursery() as nursery:
        try:
            await nursery.start(serve)
            session.shield = True  # it has to tell the mesh that the block was cancelled
            yield mesh
        except BaseException as error:  # noqa: BLE001 - raised again below, where no nursery wraps it
            failure = error
        try:
            await mesh.close(cancel=failure is not None)
        except SwarmError as error:
            failure = failure or error
        finally:
            session.cancel()
    if failure is not None:
        raise failure


@contextlib.contextmanager
def _deadline(timeout: float | None, what: object) -> Iterator[None]:
    with trio.move_on_after(math.inf if timeout is None else timeout) as scope:
        yield
    if scope.cancelled_caught:
        raise TimeoutError(f"{what} is not done after {timeout} s")
