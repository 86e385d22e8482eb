"""The jobs that end with a session: the one that takes its tasks, graphs, and those from `Mesh.open_job`."""

from __future__ import annotations

import contextlib
import threading
import time
import weakref
from collections.abc import Callable
from typing import Any, Final, final

import trio

from swarm.client import program_end
from swarm.client.connection.engine import Engine
from swarm.client.connection.script_restart import ask_patiently
from swarm.client.connection.session_loop import SessionLoop
from swarm.client.errors import Diverged
from swarm.client.graph_job import GraphJob
from swarm.client.jobs.closing import (
    CANCEL_TIMEOUT_S,
    cancel_job,
    close_found,
    close_job,
    goes_on,
    keep_results,
    leave_when_served,
)
from swarm.client.jobs.futures import Future
from swarm.client.jobs.graphs import new_job
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.open_job import OpenJob
from swarm.client.jobs.reruns import Rerun, caller, is_left_to_next_attempt
from swarm.client.jobs.shown_output import show_output
from swarm.client.jobs.task_errors import fresh
from swarm.client.management.destinations import Destination, record_destination
from swarm.client.management.session import Session
from swarm.core.errors import LocalProtocolError, SwarmError
from swarm.exec.runtime.current import current
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.exec.runtime.this_task import is_in_task

CLOSED: Final = "this mesh is closed; open another with swarm.connect(), as a forked child has to"


@final
class SessionJobs:
    """Starts the jobs of one mesh when they are needed, and ends them when it closes.

    Args:
        mesh, engine, loop: the mesh, and what runs its session.
        name: of the job that takes the session's tasks.
        is_private: returns whether the mesh is an adapter's, which decides itself what an exit waits for.

    Attributes:
        script: the job of the script that this program is, if that may run again; else "".
        prepare: is given each job that takes the session's tasks, before it starts.
        check: raises a failure that belongs to no task.
        of_calls: the graphs whose futures stand for the session's own.
        is_closing: whether new work is refused.
    """

    def __init__(
        self, mesh: Session, engine: Engine, loop: SessionLoop, name: str, is_private: Callable[[], bool]
    ) -> None:
        self._is_private: Final = is_private
        self.script = ""
        self.prepare: Callable[[ClientJob], object] = id
        self.check: Callable[[], object] = bool
        self.of_calls: Final = weakref.WeakSet[ClientJob]()
        self.is_closing = False
        self._mesh: Final = mesh
        self._engine: Final = engine
        self._loop: Final = loop
        self.name = name
        self._current: ClientJob | None = None
        self._open_jobs: Final[dict[ClientJob, bool]] = {}
        self._graphs: Final[dict[ClientJob, GraphJob]] = {}  # until they have succeeded
        self._reports: Final[dict[object, int]] = {}
        self._rerun: Rerun | None = None
        self._closer = 0
        self._lock = threading.Lock()

    def open(self, job: ClientJob) -> OpenJob:
        """Start a job that its user fills and closes."""
        job.unretrieved.fails_program = True
        self._mesh.start_job(job)
        self._open_jobs[job] = True
        return OpenJob(job, self._engine.bunch, self._close_open_job, self._mesh.wait_accepted, self._report)

    def start_graph(self, job: ClientJob) -> None:
        """Submit a graph, or follow it if it is that of a script's earlier attempt."""
        current.own_work.graph_count += 1
        if job.builder.is_found():
            self._follow(job)
            return
        self._mesh.start_job(job)
        if self.script:
            self._mesh.wait_accepted(job)

    def take_graph(self, graph: GraphJob, is_detached: bool, origins: list[str]) -> GraphJob:
        """Let the end of the session wait for a graph that was started, or leave it to go on; return it.

        Args:
            graph, is_detached: which, and how.
            origins: the user's folder, if the graph's files belong there.
        """
        self._finish_at_exit()
        if is_detached:
            if origins and graph.job.files is not None:
                record_destination(graph.id, Destination(origins[0], tuple(origins), time.time()))
            return graph
        for job in list(self._graphs):  # the failures of some have been retrieved since
            if job.is_finished() and (ended := self._graphs.get(job)) and ended.unread_failure() is None:
                self._graphs.pop(job, None)
        self._graphs[graph.job] = graph
        graph.job.on_change.append(self._forget_if_done)
        self._forget_if_done(graph.job)
        return graph

    def _forget_if_done(self, job: ClientJob) -> None:
        if job.state == "done" and job.is_finished():
            self._graphs.pop(job, None)

    def _finish_at_exit(self) -> None:
        if not is_in_task():  # an executor outlives its tasks
            program_end.unfinished[self] = self._finish

    def _follow(self, job: ClientJob) -> None:
        if self._mesh.shows_output:
            show_output(job)
        self._mesh.in_session(lambda: self._engine.follow_job(job))

    def _report(self, counts: dict[str, object]) -> None:
        def send() -> None:
            session, job = self._engine.session, counts["session"]
            if job in self._reports:  # or they would pile up while the mesh is away
                session.forget_call(self._reports[job])
            with contextlib.suppress(SwarmError):
                self._reports[job] = session.call("items", counts, lambda _: self._reports.pop(job, None))
            self._engine.wake()

        self._loop.call_soon(send)

    def begin_closing(self) -> tuple[bool, int]:
        """Refuse new work; return whether that was so before, and the id of the thread that first asked."""
        with self._lock:
            was_closing, self.is_closing = self.is_closing, True
            self._closer = self._closer or threading.get_ident()
        program_end.unfinished.pop(self, None)
        return was_closing, self._closer

    def leave_behind(self, error: SwarmError) -> None:
        """Fail the futures in a forked child, where a thread of the parent may have held the lock."""
        self._lock, self.is_closing = threading.Lock(), True
        if self._current is not None:
            self._current.table.leave_behind(error)

    def add_work(self, add: Callable[..., Any], *arguments: Any) -> Future[Any]:
        """Add something to the session's job, or to the next one where a script does not repeat itself.

        `add` is called with the job's builder and the arguments, and returns the future.
        """
        while True:
            job = self.current()
            try:
                future: Future[Any] = add(job.builder, *arguments)
            except Diverged:
                with self._lock:
                    if self._current is job:
                        self._current = self._next(job)
            else:
                return future

    def current(self) -> ClientJob:
        """Return the job that takes work now; raises LocalProtocolError when the mesh is closed."""
        job = self._current
        if job is not None and not self.is_closing:
            return job
        with self._lock:
            if self.is_closing:
                raise LocalProtocolError(CLOSED)
            job = self._current
            if job is None:
                job = self._current = self._next(None)
        return job

    def _next(self, before: ClientJob | None) -> ClientJob:
        """Start a job of the session; a script that runs again finds those that it had before."""
        self._finish_at_exit()
        if not self.script:
            job = new_job(self._mesh, self.name, is_session=True, more=caller())
            self.prepare(job)
            self._mesh.start_job(job)
            return job
        if self._rerun is None:
            self._rerun = Rerun(self.script)
            self._rerun.take_answer(ask_patiently(self._mesh, "submitted", self._rerun.question()))
        rerun = self._rerun
        if before is not None:
            rerun.older.append(before)
            self._mesh.in_session(lambda: leave_when_served(self._engine, before))
        found = rerun.take_found()
        if found is not None:
            job = ClientJob(found.job, {}, self._mesh)
            job.builder.go_through(found.digests, found.parts)
            job.builder.record(rerun.older)
            self.prepare(job)
            self._follow(job)
        else:
            job = new_job(self._mesh, self.name, is_session=True, more=rerun.meta())
            job.builder.record(rerun.older)
            self.prepare(job)
            self._mesh.start_job(job)
        return job

    def _close_open_job(self, job: ClientJob, cancel: bool) -> None:
        if self._loop.is_running():
            self._loop.call(lambda: self._end_open_job(job, cancel))

    async def _end_open_job(self, job: ClientJob, cancel: bool) -> None:
        if not (self._open_jobs.pop(job, False) or (cancel and goes_on(job))):
            return
        closed = LocalProtocolError("this job is closed; open another with open_job()")
        job.builder.end(closed)
        if cancel:  # a cancel that overtakes the first part of its job is refused
            with trio.move_on_after(CANCEL_TIMEOUT_S):
                await self._engine.wait_accepted(job)
        await (cancel_job if cancel else close_job)(self._engine, job)
        if not job.is_finished() and not (goes_on(job) and job.builder.parts_taken):
            job.end(closed)  # the mesh has never heard of a job without tasks

    def _all(self) -> list[ClientJob]:
        older = [] if self._rerun is None else self._rerun.older
        return [job for job in [*older, self._current] if job is not None]

    def wait_for_graphs(self) -> None:
        """Wait until the graphs have ended and their files are saved; not in the session's thread."""
        for graph in self._running_graphs():
            if self._loop.is_running():
                graph.wait()

    def _running_graphs(self) -> list[GraphJob]:
        graphs = self._graphs.copy().values()
        return [
            graph for graph in graphs if not (graph.job.is_finished() or is_left_to_next_attempt(graph.job))
        ]

    async def _cancel_graphs(self) -> None:
        # A cancel that overtakes its job is refused, and a detached graph has to arrive in any case.
        with trio.move_on_after(CANCEL_TIMEOUT_S):
            for job in self._engine.unaccepted_jobs():
                if job.is_graph:
                    await self._engine.wait_accepted(job)
        for graph in self._running_graphs():
            if not graph.job.is_named:  # others may wait for that job, and it could not be submitted again
                for job in graph.run.jobs():
                    await cancel_job(self._engine, job)
        self._graphs.clear()

    async def _end_graphs(self, cancel: bool) -> None:
        try:
            for graph in [] if cancel else self._running_graphs():
                step_aside()
                await self._engine.wait_finished(graph.job)
        except trio.Cancelled:
            cancel = True
            raise
        finally:
            if cancel:
                with trio.CancelScope(shield=True):
                    await self._cancel_graphs()

    async def _end_own(self, cancel: bool) -> None:
        for job in self._all():
            close = close_found if job.builder.is_found() else close_job
            await (cancel_job if cancel else close)(self._engine, job)

    async def end(self, cancel: bool) -> None:
        """Wait for the jobs, or cancel them."""
        await self._end_graphs(cancel)
        for job in list(self._open_jobs):
            await self._end_open_job(job, cancel and not goes_on(job))
        await self._end_own(cancel)

    async def secure_results(self) -> None:
        """Fetch the results that are held, and wait until the mesh has the jobs that go on alone."""
        for job in [*self._all(), *self.of_calls]:
            await keep_results(job)
        for job in self._engine.unaccepted_jobs():
            await self._engine.wait_accepted(job)
            if job.error is not None:
                raise job.error

    def raise_unread(self) -> None:
        """Raise the first failure of a graph that was not retrieved, or of a task whose future is gone.

        The error of a future that is held may yet be read. If it never is, the program exits with 1.
        """
        failures = [
            graph.unread_failure() for graph in self._graphs.copy().values() if graph.job.is_finished()
        ]
        self._graphs.clear()
        for job in self._all():
            if (task := job.unretrieved.first_dropped) is not None:
                failures.append(job.failures.get(task) or next(iter(job.failures.values())))
        for failure in filter(None, failures):
            raise fresh(failure)
        self.check()
        for job in self._all():
            if job.unretrieved.first_unread():
                job.unretrieved.fail_unless_read()

    def _finish(self, cancel: bool) -> None:
        """End the work of a program that exits. The session stays open for other exit hooks."""
        if self._is_private() or not self._loop.is_running():
            return
        try:
            if not cancel:
                self.wait_for_graphs()
                self._loop.call(lambda: self._end_own(cancel=False))
                self._loop.call(self.secure_results)
                self.raise_unread()
        finally:
            self._loop.call(self._cancel_graphs)
            self._current = None
