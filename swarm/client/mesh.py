"""The sync face: a mesh that a program is connected to.

The session runs in a thread of its own with a trio loop; methods that only add work never wait for it.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
import functools
import os
import threading
import time
import types
from collections.abc import Awaitable, Callable, Collection, Generator, Hashable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, Self, TypeVar, cast, overload

import trio

from swarm.client.callback_thread import CallbackThread
from swarm.client.connection.engine import single_error
from swarm.client.connection.idempotency import name_work
from swarm.client.connection.locate import find_reach
from swarm.client.connection.script_restart import start_again, submitted_before
from swarm.client.connection.transport import NetTransport, Transport
from swarm.client.errors import Refused
from swarm.client.executor import Executor
from swarm.client.graph_job import GraphJob
from swarm.client.jobs import futures
from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.futures import BaseFuture, Future
from swarm.client.jobs.graphs import add_graph, new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.open_job import OpenJob
from swarm.client.jobs.reruns import Rerun, caller, script_folder, script_job
from swarm.client.jobs.shared_futures import Loans, is_task, share
from swarm.client.mesh_base import (
    CLOSED,
    MeshBase,
    in_flight_for,
    info_in,
    info_of_item,
    session_name,
    slots_in,
)
from swarm.client.processes.handles import ActorHandle
from swarm.client.processes.mailbox import Site, open_sites, process_box
from swarm.client.processes.process import Process, ask
from swarm.client.processes.spawner import Spawner
from swarm.client.progress import Progress
from swarm.client.specs.shared_future import SharedFuture
from swarm.client.specs.signing import chosen_key
from swarm.client.submitter import Start
from swarm.client.task_output import is_shown, show_output
from swarm.client.waiting import futures_in, wait_for_some
from swarm.client.window import Window
from swarm.core.errors import ConnectionLost, LocalProtocolError, SwarmError, TaskCancelled
from swarm.core.ids import JOB_ID_SIZE, Address, parse_short
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.exec.runtime.this_task import is_in_task
from swarm.serialization.serialize import leave_out_folder

T = TypeVar("T")

CLOSE_TIMEOUT_S: Final = 5.0
_FOLLOW_STEP_S: Final = 1.0
_CANCEL_TRIES: Final = 200

_opening: Final = threading.Lock()
open_meshes: Final[list[Mesh]] = []
"""The meshes that are open in this process, the newest last."""


class Mesh(MeshBase[Future[Any]]):
    """A connected mesh; made by :func:`connect` and :func:`swarm.local`.

    As a context manager it is closed at the end: after a normal end it waits for everything that was
    submitted, after an exception it cancels what is left.
    """

    def __init__(self, transport: Transport, addresses: list[Address], name: str, job_name: str) -> None:
        super().__init__(transport, addresses, name, job_name)
        self._token: trio.lowlevel.TrioToken | None = None
        self._scope = trio.CancelScope()
        self._ready = threading.Event()
        self._error: BaseException | None = None
        self._rerun: Rerun | None = None
        if script_job():  # before anything is pickled: a map pickles its function before it has a job
            leave_out_folder(script_folder())
        self._closer = 0
        self._open_jobs: dict[ClientJob, bool] = {}
        self._loans = Loans(self, self.engine)
        self.is_private = False
        self._site = Site(lambda: (cast(NetTransport, transport).reach, self.engine.addresses()))
        self._spawner = Spawner(self, self._site)
        self._callbacks = CallbackThread()
        self.on_close: list[Callable[[bool], object]] = []
        self._thread = threading.Thread(target=self._main, name="swarm session", daemon=True)

    def open(self) -> Self:
        """Connect.

        Raises:
            ConnectFailed: no node can be reached.
        """
        self._thread.start()
        self._ready.wait()
        if self._error is not None:
            self._thread.join()
            raise self._error
        open_meshes.append(self)
        if not self.is_private:
            open_sites.append(self._site)
        return self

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
        """Submit a graph as a job of its own and return it.

        Args:
            graph: a networkx.DiGraph whose nodes have the attribute "task", a workflow as a mapping, or
                the path of a JSON or TOML file; see `swarm.client.jobs.graphs`.
            name: of the job, for people; by default that of the graph or its file.
            keep: nodes whose results are wanted besides those of the sinks.
            on_error: "fail" ends the job at the first failed task, "continue" only what needs it.
            priority: higher goes first.
            id: any word. The same work under the same word is one job, however often and through whichever
                node it is submitted, also with ``swarm submit --id``, and after it has ended or was
                cancelled; other work under that word, or other nodes in `keep`, are another job. None for a
                new job each time.
            defaults: options (cpus, memory, retries, …) of nodes that do not say theirs.

        Raises:
            GraphError: a cycle, an unknown dependency or too many tasks; the nodes are named and nothing
                is submitted.
            ConfigError: a faulty option, or an id that is no word.
            SerializationError: something in it cannot travel.
        """
        job = new_job(self, name, is_session=False, on_error=on_error, priority=priority)
        keep = list(keep)
        if id is None and not script_job():  # else its id follows from its content, on any mesh
            self.allow_groups(job)
        kept = add_graph(job, graph, keep, defaults)
        if id is not None:
            name_work(job, id, keep)
            with self._naming:
                if job.job not in self._once:
                    self.start_job(job)
                    self._once[job.job] = GraphJob(self, job, kept)
            return cast(GraphJob, self._once[job.job])
        if script_job():
            start_again(self, job, script_job())
        else:
            self.start_job(job)
        return GraphJob(self, job, kept)

    def open_job(
        self,
        name: str,
        *,
        in_order: bool = False,
        fail_fast: bool = False,
        detached: bool = False,
        owner: str = "",
    ) -> OpenJob:
        """Return a new job for tasks and values that are cancelled and freed together.

        It ends with this mesh at the latest, unless it is detached.

        Args:
            name: of the job, for people.
            in_order: of the tasks that are ready, the one that was submitted first starts first; by default
                the one with the longest path to the end of the job does.
            fail_fast: the first task that fails cancels all others.
            detached: it goes on without this client, as a graph does. Closing it, or the mesh, waits only
                until the mesh has all its tasks; only its own ``close(cancel=True)`` cancels it.
            owner: the id of another job. This one then goes on without this client, and after the function
                that opens it has ended, until the owner ends. It is still cancelled with that function.

        Raises:
            LocalProtocolError: the mesh is closed.
        """
        more = {**({} if detached else caller()), "in_order": in_order}
        if owner:
            more["owner"] = parse_short(owner, JOB_ID_SIZE)
        on_error = "fail" if fail_fast else "continue"
        job = new_job(self, name, is_session=not detached, on_error=on_error, more=more)
        self.start_job(job)
        self._open_jobs[job] = True
        return OpenJob(job, self.engine.bunch, self._end_open_job, self.wait_accepted)

    def share(self, future: concurrent.futures.Future[Any]) -> SharedFuture:
        """Return a future in a form that can be pickled, without waiting for it; see :meth:`borrow`.

        Its result is kept until its job ends, unless it is known already and has at most 4 KiB.

        Args:
            future: of a task, of an actor's method, or any other `concurrent.futures.Future`.
        """
        return share(future, self._interactive_job())

    def borrow(self, shared: SharedFuture) -> Future[Any]:
        """Return the future that this or another client has shared.

        Its `result` raises `Refused` if the job that it belongs to has ended without the result, or has
        expired. Its `cancel` leaves the task alone; :meth:`cancel` does not.
        """
        return self._loans.borrow(shared)

    def cancel(self, future: Future[Any]) -> None:
        """Cancel a task together with the tasks that need it; nothing happens if it has ended.

        Raises:
            ConnectionLost: no node of the mesh answers any more.
        """
        job = future.job
        is_unneeded = future.array is not None and future.index < 0  # a task that needs it makes it one
        if future.done() or is_unneeded or not is_task(future):
            future.cancel()
            return
        parts = 0
        if isinstance(job, ClientJob):  # else it is borrowed
            self.wait_accepted(job)
            parts = job.builder.parts_taken
        tasks = dict.fromkeys([future.task, max(future.running_task(), 0) or future.task])
        future.cancel()
        for _ in range(_CANCEL_TRIES):
            with contextlib.suppress(
                Refused
            ):  # this cancels nothing, and is refused until the parts are there
                self.call("cancel", {"job": job.job, "task": [], "parts": parts})
                break
            time.sleep(CLOSE_TIMEOUT_S / _CANCEL_TRIES)
        for task in tasks:
            with contextlib.suppress(Refused):  # it has ended meanwhile
                self.call("cancel", {"job": job.job, "task": task})

    @property
    def spawner(self) -> Spawner:
        """Starts processes and actors."""
        return self._spawner

    def spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Process:
        """Start `function(*args, **kwargs)` as a long-lived process with a pid, and return it.

        It takes 1/16 of a core, starts as soon as a node has room, and is killed when this mesh is closed.
        Choose otherwise with :meth:`options`.

        Raises:
            NoCapacity: no node could ever run it.
            NameTaken: a living process has its name.
            SerializationError: the function or an argument cannot travel.
        """
        return self._spawner.spawn({}, function, args, kwargs)

    def try_spawn(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Process:
        """Do what :meth:`spawn` does, but raise `NoCapacity` when no node has room for it now."""
        return self._spawner.spawn({}, function, args, kwargs, must_fit_now=True)

    def actor(self, kind: type, /, *args: Any, **kwargs: Any) -> ActorHandle:
        """Start a process that holds `kind(*args, **kwargs)`, and return a handle to call its methods.

        It reserves no core, does not restart, and ends when this mesh is closed. Choose otherwise with
        :meth:`options`. Raises as :meth:`spawn`; an error of the constructor is raised by the calls.
        """
        return self._spawner.actor({}, kind, args, kwargs)

    def get_actor(self, name: str, namespace: str = "") -> ActorHandle:
        """Return a handle of the living actor with this name; `UnknownActor` when there is none."""
        return self._spawner.get_actor(name, namespace)

    def process(self, which: object, namespace: str = "") -> Process:
        """Return any process or actor of the mesh by its pid, handle or name; else raise `UnknownActor`."""
        return self._spawner.process(which, namespace)

    def processes(self) -> list[dict[str, Any]]:
        """Return one mapping for each process and actor, as `swarm actors --all --json` shows them."""
        return list(ask(self, "processes", {}))

    def kill(self, which: object, restart: bool = False, namespace: str = "") -> None:
        """End an actor or a process, named as for :meth:`process`; its open calls raise `ActorDied`.

        With `restart` it crashes instead, and starts again if `max_restarts` allows that.
        """
        self._spawner.kill(which, namespace, restart)

    def get_executor(self, max_workers: int | None = None) -> Executor:
        """Return a `concurrent.futures.Executor` that runs calls on this mesh and reserves no keywords.

        Shutting it down leaves the mesh open. Closing the mesh shuts it down first.

        Args:
            max_workers: how many calls may run at once; None for as many as the mesh has slots.

        Raises:
            ValueError: `max_workers` is less than 1.
            LocalProtocolError: the mesh is closed.
        """
        if self._is_closing:
            raise LocalProtocolError(CLOSED)
        return Executor(self, max_workers)

    def imap(
        self,
        function: Callable[..., Any],
        /,
        *iterables: Iterable[Any],
        ordered: bool = True,
        in_flight: int | None = None,
        **options: Any,
    ) -> Generator[Any, None, None]:
        """Yield the result of a call for each item, taking only as much input as keeps the mesh busy.

        The input may be endless. What is in flight is cancelled when the iterator is closed or dropped.

        Args:
            function, iterables, options: as for :meth:`map`.
            ordered: yield in the order of the input; else as the tasks end.
            in_flight: how many calls may be submitted and not yet yielded. By default 4 for each slot of the
                mesh, at least 32.

        Raises:
            TaskError: a task has failed; raised in the place of its result, and ends the iteration.
        """
        submitter, kwargs = self._for_each(function, len(iterables), options)
        results = submitter.imap(function, *iterables, ordered=ordered, in_flight=in_flight, **kwargs)
        return cast("Generator[Any, None, None]", results)

    def results_of(
        self, start: Start[Any], iterables: tuple[Any, ...], ordered: bool, in_flight: int | None
    ) -> Generator[Any, None, None]:
        """Return the iterator of :meth:`imap`."""
        rows, changed = zip(*iterables, strict=False), threading.Event()
        window = Window[Future[Any]](in_flight or in_flight_for(self.slots()), ordered, changed.set)
        try:
            while not window.is_over():
                if (future := window.take()) is not None:
                    yield future.result()
                if window.has_room():
                    try:
                        window.add(start(next(rows)))
                    except Exception as error:  # the results before it come first
                        window.end = error
                elif future is None:
                    step_aside()
                    changed.wait()
                    changed.clear()
        finally:
            window.cancel()

    def start_job(self, job: ClientJob, with_output: bool = False) -> None:
        """Send a job and follow it."""
        with self._lock:
            if self._is_closing:
                raise LocalProtocolError(CLOSED)
        self._start_job(job, with_output)

    def status(self) -> dict[str, Any]:
        """Return what the attached node says about itself and the mesh."""
        return dict(self.call("status"))

    def nodes(self) -> list[dict[str, Any]]:
        """Return one mapping for each member of the mesh."""
        return list(self.call("nodes"))

    def slots(self) -> int:
        """Return how many tasks of one core the living nodes can run at once."""
        return slots_in(self.nodes())

    def jobs(self) -> list[dict[str, Any]]:
        """Return one mapping for each job that the mesh knows."""
        return list(self.call("jobs"))

    def info(self, future: Future[Any]) -> dict[str, Any]:
        """Return what the mesh knows about the run of a task.

        Returns:
            ``state``, ``node``, ``attempts``, ``duration_s``, ``error``, in ``why`` the reason why it waits
            or ran where it did, and in ``notes`` the lines that the task noted (:func:`swarm.this_task`).

        Raises:
            Refused: the mesh does not know the job yet, or has forgotten it.
        """
        if (task := future.running_task()) < 0:
            return info_of_item(future)
        return info_in(self.call("job", {"job": future.job.job, "task": task}))

    def call(self, op: str, args: Mapping[str, object] | None = None, timeout: float | None = None) -> Any:
        """Return the mesh's answer to a question of the session protocol.

        Raises:
            Refused: the mesh says no.
            ConnectionLost: no node of the mesh answers any more.
            TimeoutError: no answer in time.
        """
        return self.run_trio(lambda: self.engine.call(op, dict(args or {})), timeout)

    def as_completed(self, given: Iterable[Future[T]], timeout: float | None = None) -> Iterator[Future[T]]:
        """Yield futures as they end; see :func:`swarm.client.jobs.futures.as_completed`."""
        everything = list(dict.fromkeys(given))
        with Progress(everything) as progress:
            for future in futures.as_completed(everything, timeout):
                progress.pause()
                yield future

    @overload
    def wait(
        self,
        given: Iterable[Future[Any]],
        timeout: float | None = None,
        return_when: str = futures.ALL_COMPLETED,
    ) -> tuple[set[Future[Any]], set[Future[Any]]]: ...

    @overload
    def wait(
        self, given: Iterable[Future[T]], timeout: float | None = None, *, num_returns: int
    ) -> tuple[list[Future[T]], list[Future[T]]]: ...

    def wait(
        self,
        given: Iterable[Future[Any]],
        timeout: float | None = None,
        return_when: str = futures.ALL_COMPLETED,
        *,
        num_returns: int | None = None,
    ) -> tuple[Collection[Future[Any]], Collection[Future[Any]]]:
        """Wait for futures, for at most `timeout` seconds.

        Return lists with `num_returns` (:func:`swarm.client.waiting.wait_for_some`), else the sets (done, not
        done) of :func:`swarm.client.jobs.futures.wait`.
        """
        if num_returns is None:
            everything = list(dict.fromkeys(given))
            with Progress(everything):
                return futures.wait(everything, timeout, return_when)
        return wait_for_some(given, timeout, num_returns)

    @overload
    def get(self, given: Future[T], timeout: float | None = None) -> T: ...

    @overload
    def get(self, given: Iterable[Future[T]], timeout: float | None = None) -> list[T]: ...

    def get(self, given: Future[Any] | Iterable[Future[Any]], timeout: float | None = None) -> Any:
        """Return the value of a future, or the values of several in their order, waiting for them.

        Raises as :meth:`gather`; LocalProtocolError when something given is no future.
        """
        values = self.gather(futures_in(given, "get", concurrent.futures.Future), timeout)
        return values[0] if isinstance(given, concurrent.futures.Future) else values

    def gather(self, given: Iterable[Future[T]], timeout: float | None = None) -> list[T]:
        """Return the results of futures in order; see :func:`swarm.client.jobs.futures.gather`."""
        everything = list(given)
        with Progress(everything):
            return futures.gather(everything, timeout)

    def close(self, cancel: bool = False) -> None:
        """Wait for everything submitted (or cancel it) and end the session; harmless the second time.

        While another thread closes it, this waits for that one, or ends its waiting with `cancel`. Graphs are
        jobs of their own: they are waited for only until the mesh has them, and go on. Done callbacks have
        run when this returns. Results that are held can be read afterwards, large ones up to a bound.

        Raises:
            Refused: the mesh did not take a graph.
            ConnectionLost: the mesh went away while it was waited for.
        """
        try:
            for finish in list(self.on_close):
                finish(cancel)
        except BaseException:  # an interrupt: nothing is waited for any more
            cancel = True
            raise
        finally:
            self._close(cancel)

    def _close(self, cancel: bool) -> None:
        with self._lock:
            was_closing, self._is_closing = self._is_closing, True
            self._closer = self._closer or threading.get_ident()
        if was_closing and not cancel and self._closer != threading.get_ident():
            if not self._callbacks.is_current():  # else the two would wait for each other
                self._thread.join()
            return
        try:
            for opened in list(self._open_jobs):
                self._end_open_job(opened, cancel and not _goes_on(opened))
            older = [] if self._rerun is None else self._rerun.older
            for job in [*older, self._session_job]:
                if not was_closing and job is not None and self._thread.is_alive():
                    self._end_session_job(job, cancel)
                    self._callbacks.drain()
                    if not cancel:
                        self.run_trio(functools.partial(self.keep_results, job))
            if not was_closing and not cancel and self._thread.is_alive():
                self._wait_all_accepted()
                self._spawner.close(cancel=False)
        finally:
            self._spawner.close(cancel=True)
            if self in open_meshes:
                open_meshes.remove(self)
            if self._token is not None and self._thread.is_alive():
                with contextlib.suppress(trio.RunFinishedError):
                    self._token.run_sync_soon(self._scope.cancel)
                self._thread.join()
            self._callbacks.drain()

    def _repr_html_(self) -> str:
        from swarm.client.displays import mesh_html

        return mesh_html(self.name, None if self._is_closing else self.call)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: types.TracebackType | None,
    ) -> None:
        try:
            self.close(cancel=error is not None)
        except SwarmError:
            if error is None:
                raise

    def make_future(self, job: ClientJob, task: int, output: int) -> BaseFuture[Any]:
        """Return a future of this face."""
        return Future(job, task, output)

    def in_session(self, function: Callable[[], object]) -> None:
        """Have a function called in the session's thread."""
        assert self._token is not None, "an open mesh has a trio loop"
        with contextlib.suppress(trio.RunFinishedError):
            self._token.run_sync_soon(function)

    def fetch_blocking(self, job: FutureSource, task: int, output: int, timeout: float | None) -> bytes:
        """Return the bytes of a large result."""
        try:
            return self.run_trio(lambda: self.fetch(job, task, output), timeout)
        except ConnectionLost as error:
            if not self._is_closing:
                raise
            name = job.task_name(task)
            raise ConnectionLost(
                f"the result of {name!r} stayed in the mesh; read large results before closing it"
            ) from error

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Call a function of the user's, but never in the session's thread."""
        if is_later or threading.current_thread() is self._thread:
            self._callbacks.put(function)
        else:
            function()

    def is_running(self, job: FutureSource, task: int) -> bool:
        """Ask the mesh whether a node has a task."""
        try:
            return bool(info_in(self.call("job", {"job": job.job, "task": task}))["state"] == "running")
        except SwarmError:  # it has not arrived there, or the session is over
            return False

    def run_trio(self, function: Callable[[], Awaitable[T]], timeout: float | None = None) -> T:
        """Run an async function in the session's thread and return its result.

        Raises:
            TimeoutError: not done in `timeout` seconds.
            ConnectionLost: the session has ended.
        """

        async def run() -> T:
            with trio.fail_after(float("inf") if timeout is None else timeout):
                return await function()
            raise AssertionError("a scope that fails does not end here")

        assert self._token is not None, "an open mesh has a trio loop"
        try:
            if not self._thread.is_alive():
                raise trio.RunFinishedError
            return trio.from_thread.run(run, trio_token=self._token)
        except trio.TooSlowError:
            raise TimeoutError(f"the mesh did not answer in {timeout} s") from None
        except (trio.RunFinishedError, trio.Cancelled):
            raise ConnectionLost("this session is closed; open another with swarm.connect()") from None

    def follow_job(self, job: ClientJob) -> None:
        """Follow a job that somebody else submitted, with its output."""
        assert self._token is not None, "an open mesh has a trio loop"
        self._token.run_sync_soon(self.engine.follow_job, job)

    def fetch_output(self, job: bytes, task: int, output: int) -> tuple[bytes, int]:
        """Return (bytes, encoding) of a result of any job.

        Raises:
            Refused: the mesh does not have it.
        """
        return self.run_trio(lambda: self.engine.results.fetch(job, task, output))

    def wait_accepted(self, job: ClientJob) -> None:
        """Wait until a complete job is on the disks of its keepers; from then on the mesh answers for it.

        Raises:
            Refused: the mesh did not take it.
            ConnectionLost: no node of the mesh answers any more.
        """
        while True:
            with contextlib.suppress(TimeoutError):  # in steps that an interrupt can end
                self.run_trio(lambda: self.engine.wait_accepted(job), _FOLLOW_STEP_S)
                break
        if job.error is not None:
            raise job.error

    def follow(self, job: ClientJob, give_up: Callable[[ClientJob], bool] | None = None) -> None:
        """Wait until a job has ended, in steps that an interrupt can end.

        Args:
            job: which.
            give_up: asked in each step; True ends the waiting.

        Raises:
            Refused: the mesh did not take it.
            ConnectionLost: no node of the mesh answers any more.
        """
        ended = threading.Event()

        def on_change(changed: ClientJob) -> None:
            if changed.is_finished():
                ended.set()

        job.on_change.append(on_change)
        step_aside()
        while not job.is_finished() and not (give_up is not None and give_up(job)):
            ended.wait(_FOLLOW_STEP_S)
        job.on_change.remove(on_change)
        if job.error is not None:
            raise job.error

    def _next_session_job(self, before: ClientJob | None) -> ClientJob:
        """Start a job of the session; a script that runs again finds those that it had before."""
        parent = script_job()
        if not parent:
            return super()._next_session_job(before)
        if self._rerun is None:
            self._rerun = Rerun(parent)
            self._rerun.take_answer(submitted_before(self, self._rerun.question()))
        rerun = self._rerun
        if before is not None:
            rerun.older.append(before)
        found = rerun.take_found()
        if found is not None:
            job = ClientJob(found.job, {}, self)
            job.builder.go_through(found.digests, found.parts)
            job.builder.record(rerun.older)
            if self.shows_output:
                show_output(job)
            self.follow_job(job)
        else:
            job = new_job(self, self._job_name, is_session=True, more=rerun.meta())
            job.builder.record(rerun.older)
            self._start_job(job)
        return job

    def _end_open_job(self, job: ClientJob, cancel: bool) -> None:
        may_be_running = cancel and _goes_on(job)
        if not (self._open_jobs.pop(job, False) or may_be_running) or not self._thread.is_alive():
            return
        closed = LocalProtocolError("this job is closed; open another with open_job()")
        job.builder.end(closed)
        if cancel:  # a cancel that overtakes the first part of its job is refused
            with contextlib.suppress(SwarmError, TimeoutError):
                self.run_trio(lambda: self.engine.wait_accepted(job), CLOSE_TIMEOUT_S)
        self._end_session_job(job, cancel)
        goes_on = _goes_on(job) and job.builder.parts_taken
        if not job.is_finished() and not goes_on:  # the mesh has never heard of a job without tasks
            job.end(closed)

    def _end_session_job(self, job: ClientJob, cancel: bool) -> None:
        if cancel:
            job.end(TaskCancelled("the session was ended by an error in the program"))
            if job.builder.parts_taken:
                try:
                    self.call("cancel", {"job": job.job}, CLOSE_TIMEOUT_S)
                except (SwarmError, TimeoutError):
                    return  # the mesh cancels the job of a session that does not come back
            return
        while job.has_items_left() and self._thread.is_alive():
            step_aside()
            self._thread.join(0.01)
        job.is_complete = True
        while job.builder.has_pending() and not job.is_finished() and self._thread.is_alive():
            self.wake()
            self._thread.join(0.005)
        if job.builder.parts_taken and not job.is_finished():
            self.call("close", {"job": job.job, "parts": job.builder.parts_taken})
            if _goes_on(job):
                self.wait_accepted(job)
            else:
                self.follow(job, self._give_up)

    def _wait_all_accepted(self) -> None:
        """Wait until the mesh has all of the graphs, which go on without this client."""

        async def unaccepted() -> list[ClientJob]:
            return self.engine.unaccepted_jobs()

        for job in self.run_trio(unaccepted):
            self.wait_accepted(job)

    def _give_up(self, job: ClientJob) -> bool:
        """Cancel a job of which nothing is left but cancelled tasks; return whether it is one."""
        with contextlib.suppress(Refused):  # a new leader may not know the job yet
            if job.may_be_given_up() and job.is_given_up(self.call("job", {"job": job.job})):
                self.call("cancel", {"job": job.job})
                return True
        return False

    def _add_job(self, job: ClientJob, with_output: bool) -> None:
        assert self._token is not None, "an open mesh has a trio loop"
        try:
            self._token.run_sync_soon(self.engine.add_job, job, with_output)
        except trio.RunFinishedError:
            raise ConnectionLost("this session is closed; open another with swarm.connect()") from None

    def _main(self) -> None:
        try:
            trio.run(self._run)
        except BaseException as error:
            self._error = single_error(error)
        finally:
            self._ready.set()

    async def _run(self) -> None:
        self._token = trio.lowlevel.current_trio_token()
        with self._scope:
            async with trio.open_nursery() as nursery:
                await nursery.start(self.engine.run)
                self._ready.set()


def _goes_on(job: ClientJob) -> bool:
    """Return whether a job does without this client once the mesh has its tasks."""
    return job.meta.get("session") is False or "owner" in job.meta


def connect(
    address: str = "",
    *,
    mesh: str = "",
    home: str | Path | None = None,
    name: str = "",
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
) -> Mesh:
    """Connect to a mesh: to the node of this host, else to known addresses, else to whoever answers nearby.

    Args:
        address: ``host:port`` of a node to try first.
        mesh: an invitation; by default SWARM_MESH, the mesh that runs this function, the mesh of the node in
            the home directory, or the one that `swarm login` kept.
        home: the home directory, by default SWARM_HOME or the XDG state directory.
        name: of this session among the jobs, for people; by default that of the program, or of the task.
        environment: what its tasks need besides the nodes' Python: a mapping with `requirements`,
            `py_modules`, `working_dir`, `env_vars`; see `swarm.client.specs.environments`.
        output: show on standard error what tasks print, each line behind its task's name. By default only
            scripts that `swarm submit` runs do, and programs started with ``SWARM_OUTPUT=1``.

    Returns:
        An open mesh; use it as a context manager.

    Raises:
        ConfigError: a faulty invitation, address, name or environment.
        ConnectFailed: no mesh is known, or no node of it can be reached.
    """
    return _unopened(address, mesh, home, name, environment, output).open()


def _unopened(
    address: str = "",
    mesh: str = "",
    home: str | Path | None = None,
    name: str = "",
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
) -> Mesh:
    reach = find_reach(address, mesh, None if home is None else Path(home))
    opened = Mesh(NetTransport(reach), reach.addresses, reach.mesh, session_name(name))
    opened.signing_key = chosen_key(home)
    opened.use_environment(environment)
    opened.shows_output = is_shown(output)
    return opened


def current_mesh() -> Mesh:
    """Return the mesh that was opened last and is still open.

    Raises:
        LocalProtocolError: none is.
    """
    mesh = _innermost()
    if mesh is None:
        raise LocalProtocolError("no mesh is open here; use it inside `with swarm.connect():`")
    return mesh


def own_mesh() -> Mesh:
    """Return the innermost open mesh; where there is none, open one as :func:`connect` does and keep it.

    For processes and actors, which need not close it.

    Raises:
        ConnectFailed: no mesh is open, and none can be reached.
        LocalProtocolError: none is open in a task; later tasks of its executor would find the one kept.
    """
    if is_in_task() and not process_box:
        return current_mesh()
    with _opening:
        return _innermost() or connect()


@contextlib.contextmanager
def default_mesh() -> Iterator[Mesh]:
    """Give the innermost open mesh, else a connection as by :func:`connect` that is closed at the end.

    That connection is nobody else's innermost mesh: it might be closed while they use it.

    Raises:
        ConnectFailed: no mesh is open, and none can be reached.
    """
    mesh = _innermost()
    if mesh is not None:
        yield mesh
        return
    mesh = _unopened()
    mesh.is_private = True
    with mesh.open():
        yield mesh


def _innermost() -> Mesh | None:
    return next((mesh for mesh in open_meshes[::-1] if not mesh.is_private), None)


def submit(function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
    """Submit to the mesh that is open; see :meth:`swarm.client.mesh_base.MeshBase.submit`."""
    return current_mesh().submit(function, *args, **kwargs)


def _close_copies() -> None:
    """Close the meshes in a forked child, which has none of the threads that serve them."""
    futures._lock = threading.Lock()  # a thread of the parent may have held it, or those below
    error = ConnectionLost("this future belongs to the process that forked this one; take its result there")
    for mesh in open_meshes:
        mesh._lock = threading.Lock()
        mesh._is_closing = True
        mesh.on_close.clear()
        mesh._callbacks = CallbackThread()
        for job in (*mesh.engine._jobs.values(), mesh._session_job):
            if job is not None:
                job.table.leave_behind(error)
    open_meshes.clear()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_close_copies)
