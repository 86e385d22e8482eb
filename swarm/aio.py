"""The trio face: the names of `swarm` for programs that run under trio.

::

    async with swarm.aio.connect() as mesh:
        squares = mesh.map(pow, range(1000), [2] * 1000)
        async for done in mesh.as_completed(squares):
            print(await done.result())

Adding work never waits, so `submit`, `map`, `put` and `run_graph` are plain functions here too; results
are awaited. The session lives in the caller's trio loop and ends with the ``async with`` block.
"""

from __future__ import annotations

import contextlib
import math
import sys
from collections.abc import (
    AsyncGenerator,
    AsyncIterable,
    AsyncIterator,
    Callable,
    Generator,
    Hashable,
    Iterable,
    Mapping,
)
from pathlib import Path
from typing import Any, Final, TypeVar, cast, final, overload

import trio

from swarm.client.connection.idempotency import name_work
from swarm.client.connection.locate import find_reach
from swarm.client.connection.transport import NetTransport
from swarm.client.errors import Refused
from swarm.client.jobs.events import ItemFeed
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.futures import ALL_COMPLETED, FIRST_COMPLETED, FIRST_EXCEPTION, BaseFuture, items_of
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.task_errors import fresh
from swarm.client.mesh_base import MeshBase, in_flight_for, info_in, info_of_item, session_name, slots_in
from swarm.client.remote import remote
from swarm.client.specs.signing import chosen_key
from swarm.client.submitter import Start
from swarm.client.task_output import is_shown
from swarm.client.tasks import as_file, program, result_of, task
from swarm.client.waiting import checked_count, futures_in, split_ready
from swarm.client.window import Window
from swarm.core.errors import LocalProtocolError, SwarmError, TaskCancelled
from swarm.core.ids import short
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.serialization.serialize import load_value

__all__ = [
    "ALL_COMPLETED",
    "FIRST_COMPLETED",
    "FIRST_EXCEPTION",
    "Future",
    "GraphJob",
    "Mesh",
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

T = TypeVar("T")

CLOSE_TIMEOUT_S: Final = 5.0
GIVE_UP_STEP_S: Final = 1.0
"""Between two looks whether only cancelled tasks keep a mesh from closing."""


class Future(BaseFuture[T]):
    """A future whose result is awaited."""

    __slots__ = ()

    async def result(self, timeout: float | None = None) -> T:
        """Return the task's result, waiting for it.

        Raises:
            TimeoutError: not done in `timeout` seconds; the task goes on.
            TaskFailed: the task's own error, with its traceback.
            TaskCancelled: it was cancelled, or needed one that was.
            ConnectionLost: no node of the mesh answers any more.
        """
        with _deadline(timeout, f"{self!r} is not done"):
            await self.wait_done()
            if not self._must_fetch():
                return self._load()
            return self._load(await self.job.fetch(self.task, self.output))

    async def exception(self, timeout: float | None = None) -> BaseException | None:
        """Return the task's error, None when it succeeded, waiting until it has ended."""
        with _deadline(timeout, f"{self!r} is not done"):
            await self.wait_done()
        return self.failure()

    async def stream(self) -> AsyncGenerator[Any, None]:
        """Yield the items of a generator task, each soon after it was made; see `swarm.Future.stream`."""
        count = 0
        if self._outcome is None:
            send, receive = trio.open_memory_channel[tuple[bytes, int] | None](math.inf)

            def on_done(_future: object) -> None:
                send.send_nowait(None)

            feed = ItemFeed(self.own_task(), send.send_nowait)
            self.job.open_feed(feed)
            self.add_waker(on_done)
            step_aside()
            try:
                while (item := await receive.receive()) is not None:
                    count += 1
                    yield load_value(*item)
            finally:
                self.remove_waker(on_done)
                self.job.close_feed(feed)
        for value in items_of(self, await self.result())[count:]:
            yield value

    def __getitem__(self, name: str | int) -> Future[Any]:
        """Return the future of another output of the task; KeyError when it has no such output."""
        return cast("Future[Any]", super().__getitem__(name))

    async def wait_done(self) -> None:
        """Wait until the task has ended."""
        if self._outcome is not None:
            return
        done = trio.Event()

        def on_done(_future: object) -> None:
            done.set()

        self.add_waker(on_done)
        step_aside()
        try:
            await done.wait()
        finally:
            self.remove_waker(on_done)

    def __await__(self) -> Generator[Any, None, T]:
        """Wait for the result: ``await future`` is ``await future.result()``."""
        return self.result().__await__()


class Mesh(MeshBase[Future[Any]]):
    """A connected mesh; made by :func:`connect`."""

    def run_graph(
        self,
        graph: object,
        *,
        name: str = "",
        keep: Iterable[Hashable] = (),
        on_error: str = "fail",
        priority: int = 0,
        id: str | None = None,  # noqa: A002 - what the command line calls it
        **defaults: Any,
    ) -> GraphJob:
        """Submit a graph as a job of its own; as `run_graph` of the sync face."""
        job = new_job(self, name, is_session=False, on_error=on_error, priority=priority)
        keep = list(keep)
        kept = add_graph(job, graph, keep, defaults)
        if id is not None:
            name_work(job, id, keep)
            if job.job not in self._once:
                self._start_job(job)
                self._once[job.job] = GraphJob(self, job, kept)
            return cast(GraphJob, self._once[job.job])
        self._start_job(job)
        return GraphJob(self, job, kept)

    def imap(
        self,
        function: Callable[..., Any],
        /,
        *iterables: Iterable[Any] | AsyncIterable[Any],
        ordered: bool = True,
        in_flight: int | None = None,
        **options: Any,
    ) -> AsyncGenerator[Any, None]:
        """Yield the result of a call for each item; as `imap` of the sync face, but the input may be async.

        Use `contextlib.aclosing` around a loop that may end early.
        """
        submitter, kwargs = self._for_each(function, len(iterables), options)
        results = submitter.imap(function, *iterables, ordered=ordered, in_flight=in_flight, **kwargs)
        return cast("AsyncGenerator[Any, None]", results)

    async def results_of(
        self, start: Start[Any], iterables: tuple[Any, ...], ordered: bool, in_flight: int | None
    ) -> AsyncGenerator[Any, None]:
        """Return the iterator of :meth:`imap`."""
        sources: list[Any] = [
            aiter(items) if isinstance(items, AsyncIterable) else iter(items) for items in iterables
        ]
        changed = trio.lowlevel.ParkingLot()
        size = in_flight or in_flight_for(slots_in(await self.nodes()))
        window = Window[Future[Any]](size, ordered, changed.unpark)
        try:
            while not window.is_over():
                if (future := window.take()) is not None:
                    yield await future.result()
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

    async def call(self, op: str, args: Mapping[str, object] | None = None) -> Any:
        """Return the mesh's answer to a question of the session protocol."""
        return await self.engine.call(op, dict(args or {}))

    async def status(self) -> dict[str, Any]:
        """Return what the attached node says about itself and the mesh."""
        return dict(await self.call("status"))

    async def nodes(self) -> list[dict[str, Any]]:
        """Return one mapping for each member of the mesh."""
        return list(await self.call("nodes"))

    async def jobs(self) -> list[dict[str, Any]]:
        """Return one mapping for each job that the mesh knows."""
        return list(await self.call("jobs"))

    async def info(self, future: Future[Any]) -> dict[str, Any]:
        """Return what the mesh knows about the run of a task; as `info` of the sync face."""
        if (task := future.running_task()) < 0:
            return info_of_item(future)
        return info_in(await self.call("job", {"job": future.job.job, "task": task}))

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
        """Return the value of a future, or the values of several; as `get` of the sync face."""
        values = await gather(futures_in(given, "get"), timeout)
        return values[0] if isinstance(given, Future) else values

    async def wait(
        self, given: Iterable[Future[T]], timeout: float | None = None, *, num_returns: int = 1
    ) -> tuple[list[Future[T]], list[Future[T]]]:
        """Wait until so many futures are ready; return (ready, others) as lists, as `wait` of the sync face.

        The function :func:`wait` returns sets.
        """
        everything = futures_in(given, "wait")
        count = checked_count(everything, num_returns)
        with trio.move_on_after(math.inf if timeout is None else timeout):
            async with contextlib.aclosing(as_completed(everything)) as completed:
                done = 0
                while done < count:
                    _ = await anext(completed)
                    done += 1
        return split_ready(everything, count)

    def make_future(self, job: ClientJob, task: int, output: int) -> BaseFuture[Any]:
        """Return a future of this face."""
        return Future(job, task, output)

    def in_session(self, function: Callable[[], object]) -> None:
        """Call a function: the session lives in this loop."""
        function()

    def fetch_blocking(self, job: FutureSource, task: int, output: int, timeout: float | None) -> bytes:
        """Refuse: a trio program awaits its results.

        Raises:
            LocalProtocolError: always.
        """
        raise LocalProtocolError("await the future of a trio mesh; only swarm.connect() waits for results")

    async def close(self, cancel: bool) -> None:
        """Wait for everything submitted, or cancel it; for graphs only until the mesh has them.

        Raises:
            Refused: the mesh did not take a graph.
            ConnectionLost: the mesh went away while it was waited for.
        """
        was_closing, self._is_closing = self._is_closing, True
        if was_closing:
            return
        if self._session_job is not None:
            await self._end_session_job(self._session_job, cancel)
            if not cancel:
                await self.keep_results(self._session_job)
        if not cancel:
            for job in self.engine.unaccepted_jobs():
                await self.engine.wait_accepted(job)
                if job.error is not None:
                    raise job.error

    async def _end_session_job(self, job: ClientJob, cancel: bool) -> None:
        if cancel:
            job.end(TaskCancelled("the session was ended by an error in the program"))
            with (
                trio.CancelScope(shield=True),
                trio.move_on_after(CLOSE_TIMEOUT_S),
                contextlib.suppress(SwarmError),
            ):
                await self.call("cancel", {"job": job.job})
            return
        while job.has_items_left():
            step_aside()
            await trio.sleep(0.01)
        job.is_complete = True
        while job.builder.has_pending() and not job.is_finished():
            self.wake()
            await trio.sleep(0.005)
        if job.builder.parts_taken and not job.is_finished():
            await self.call("close", {"job": job.job, "parts": job.builder.parts_taken})
            step_aside()
            while not job.is_finished() and not await self._give_up(job):
                with trio.move_on_after(GIVE_UP_STEP_S):
                    await self.engine.wait_finished(job)

    async def _give_up(self, job: ClientJob) -> bool:
        """Cancel a job of which nothing is left but cancelled tasks; return whether it is one."""
        with contextlib.suppress(Refused):  # a new leader may not know the job yet
            if job.may_be_given_up() and job.is_given_up(await self.call("job", {"job": job.job})):
                await self.call("cancel", {"job": job.job})
                return True
        return False

    def _add_job(self, job: ClientJob, with_output: bool) -> None:
        self.engine.add_job(job, with_output)


@final
class GraphJob:
    """A graph that was submitted.

    Attributes:
        id: the short form of the job's id.
        futures: of the sinks and of the nodes that are kept, by node.
    """

    def __init__(self, mesh: Mesh, job: ClientJob, kept: Mapping[Hashable, BaseFuture[Any]]) -> None:
        self.id: Final = short(job.job)
        self.job: Final = job
        self.futures: Final = dict(kept)
        self._mesh = mesh

    async def wait(self) -> str:
        """Wait until the job has ended and return its state."""
        step_aside()
        await self._mesh.engine.wait_finished(self.job)
        return self.job.state

    async def results(self) -> dict[Hashable, Any]:
        """Return the results of the kept nodes, waiting for the job; raises the first failure."""
        await self.wait()
        if self.job.failures and self.job.state != "done":
            raise fresh(next(iter(self.job.failures.values())))
        found: dict[Hashable, Any] = {}
        for key, future in self.futures.items():
            assert isinstance(future, Future), "a trio job has trio futures"
            found[key] = await future.result()
        return found

    async def cancel(self) -> None:
        """Cancel the job: running tasks are killed, no others start."""
        await self._mesh.call("cancel", {"job": self.job.job})


@contextlib.asynccontextmanager
async def connect(
    address: str = "",
    *,
    mesh: str = "",
    home: str | Path | None = None,
    name: str = "",
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
) -> AsyncIterator[Mesh]:
    """Connect to a mesh, as :func:`swarm.connect`, for the time of the block.

    Raises:
        ConfigError: a faulty invitation, address or environment.
        ConnectFailed: no mesh is known, or no node of it can be reached.
    """
    reach = find_reach(address, mesh, None if home is None else Path(home))
    opened = Mesh(NetTransport(reach), reach.addresses, reach.mesh, session_name(name))
    opened.signing_key = chosen_key(home)
    opened.use_environment(environment)
    opened.shows_output = is_shown(output)
    async with _running(opened):
        yield opened


@contextlib.asynccontextmanager
async def local(
    nodes: int = 2,
    *,
    cores: float | None = None,
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
) -> AsyncIterator[Mesh]:
    """Start a mesh of this host only, as :func:`swarm.local`, for the time of the block."""
    from swarm.client.connection.locate import Reach
    from swarm.client.local import LocalNodes

    started = LocalNodes(nodes, cores)
    await trio.to_thread.run_sync(started.start)
    try:
        reach = Reach(started.invitation, started.addresses(), "swarm.aio.local()")
        opened = Mesh(NetTransport(reach), reach.addresses, reach.mesh, Path(sys.argv[0]).name or "local")
        opened.use_environment(environment)
        opened.shows_output = is_shown(output)
        async with _running(opened):
            yield opened
    finally:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(started.stop)


async def as_completed(given: Iterable[Future[T]]) -> AsyncGenerator[Future[T], None]:
    """Yield futures as their tasks end, those already done first; doubles once."""
    pending = dict.fromkeys(given)
    send, receive = trio.open_memory_channel[Future[T]](math.inf)
    for future in pending:
        future.add_waker(send.send_nowait)
    try:
        while pending:
            if not receive.statistics().current_buffer_used:
                step_aside()
            future = await receive.receive()
            del pending[future]
            yield future
    finally:
        for future in pending:
            future.remove_waker(send.send_nowait)


async def wait(
    given: Iterable[Future[Any]], timeout: float | None = None, return_when: str = ALL_COMPLETED
) -> tuple[set[Future[Any]], set[Future[Any]]]:
    """Wait for futures and return (done, not done).

    Raises:
        ValueError: `return_when` is not one of the three constants.
    """
    if return_when not in (FIRST_COMPLETED, FIRST_EXCEPTION, ALL_COMPLETED):
        raise ValueError(
            f"return_when {return_when!r} is not FIRST_COMPLETED, FIRST_EXCEPTION or ALL_COMPLETED"
        )
    everything = list(dict.fromkeys(given))
    with trio.move_on_after(math.inf if timeout is None else timeout):
        async with contextlib.aclosing(as_completed(everything)) as completed:
            async for future in completed:
                has_error = future.failure() is not None
                if return_when == FIRST_COMPLETED or (return_when == FIRST_EXCEPTION and has_error):
                    break
    done = {future for future in everything if future.done()}
    return done, set(everything) - done


async def gather(given: Iterable[Future[T]], timeout: float | None = None) -> list[T]:
    """Return the results of futures in order; raise the first error as soon as one fails.

    Raises:
        TimeoutError: not all are done in time.
        TaskError: what failed first.
    """
    everything = list(given)
    with _deadline(timeout, f"not all of {len(everything)} futures are done"):
        async with contextlib.aclosing(as_completed(everything)) as completed:
            async for future in completed:
                error = future.failure()
                if error is not None:
                    raise error.with_traceback(None)
        return [await future.result() for future in everything]
    raise AssertionError("a scope that fails does not end here")


@contextlib.asynccontextmanager
async def _running(mesh: Mesh) -> AsyncIterator[None]:
    """Keep a mesh connected for the time of a block, and close it at the end."""
    failure: BaseException | None = None
    async with trio.open_nursery() as nursery:
        try:
            await nursery.start(mesh.engine.run)
            yield
        except BaseException as error:  # noqa: BLE001 - raised again below, where no nursery wraps it
            failure = error
        try:
            await mesh.close(cancel=failure is not None)
        except SwarmError as error:
            failure = failure or error
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure


@contextlib.contextmanager
def _deadline(timeout: float | None, message: str) -> Any:
    try:
        with trio.fail_after(math.inf if timeout is None else timeout):
            yield
    except trio.TooSlowError:
        raise TimeoutError(f"{message} after {timeout} s") from None
