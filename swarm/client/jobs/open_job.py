"""A job that takes tasks until it is closed, beside the job of the session."""

from __future__ import annotations

import concurrent.futures
import types
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager
from typing import Any, Self, TypeVar, final

from swarm.client.jobs.futures import Future, gather
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.shared_futures import share
from swarm.client.jobs.task_errors import fresh
from swarm.client.progress import Progress
from swarm.client.specs.shared_future import SharedFuture
from swarm.client.specs.tasks import Call, Program
from swarm.core.durability import Durability
from swarm.core.errors import TaskFailed
from swarm.core.ids import short
from swarm.wire.messages import SESSION_EXPIRED

T = TypeVar("T")


@final
class OpenJob:
    """Tasks and values that are cancelled and freed together; made by :meth:`swarm.Mesh.open_job`.

    Any thread may use it. As a context manager it is closed at the end, and cancelled after an exception.
    Its futures can be arguments only of its own tasks.
    """

    def __init__(
        self,
        job: ClientJob,
        bunch: Callable[[], AbstractContextManager[None]],
        close: Callable[[ClientJob, bool], None],
        flush: Callable[[ClientJob], None],
        report: Callable[[dict[str, object]], None] | None = None,
    ) -> None:
        self._job = job
        self._bunch = bunch
        self._close = close
        self._flush = flush
        self._report = report

    @property
    def id(self) -> str:
        """The short form of the job's id, as `swarm jobs` shows it."""
        return short(self._job.job)

    @property
    def reason(self) -> str:
        """Why the job cannot go on at present, or why it has ended; "" while it runs."""
        return self._job.reason

    @property
    def has_expired(self) -> bool:
        """Whether the mesh has cancelled it because this program was out of reach, as during sleep."""
        return self._job.reason == SESSION_EXPIRED

    def submit(self, task: Call | Program) -> Future[Any]:
        """Submit what :func:`swarm.task` or :func:`swarm.program` made; as :meth:`swarm.Mesh.submit`."""
        return self._job.builder.add_task(task)

    def put(self, value: object) -> Future[Any]:
        """Store a value once, for many tasks to use; as :meth:`swarm.Mesh.put`."""
        return self._job.builder.add_value(value, durability=Durability.REPLICATED)  # it may be unloaded

    def put_piece(self, value: object) -> Future[Any]:
        """Store a value without keeping it in this process; the job must store no other values.

        The job then makes no checkpoints, for which the client would fetch all such values at once.
        """
        self._job.builder.retention.stop_checkpoints()
        future = self.put(value)
        future.unload()
        return future

    def share(self, future: concurrent.futures.Future[Any]) -> SharedFuture:
        """As :meth:`swarm.Mesh.share`; this job stores the outcome of a future that is no task."""
        return share(future, self._job)

    def owns(self, future: object) -> bool:
        """Return whether something is a future of this job, and so can be an argument of its tasks."""
        return isinstance(future, Future) and future.job is self._job

    def report_items(self, done: int, total: int | None) -> None:
        """Have `swarm jobs` and the dashboard count the program's items in place of the job's tasks.

        `total` is None while it is unknown. Call it about once a second, since a new leader does not know
        earlier reports; it never waits or raises. A job that ends with all items done is shown as done.
        """
        if self._report is not None and self._job.builder.parts_taken:
            self._report({"session": self._job.job, "done": done, "total": total})

    def flush(self) -> None:
        """Wait until the mesh has everything that was submitted so far; the job stays open."""
        self._flush(self._job)

    def bunch(self) -> AbstractContextManager[None]:
        """Return a block whose tasks are sent together at its end, which costs less; do not wait in it."""
        return self._bunch()

    def gather(self, futures: Iterable[Future[T]]) -> list[T]:
        """Return the results of futures in order.

        Raises:
            TaskError: one has failed. The error is that of the first task of the job that failed, which says
                more than that of a task that was not run because of it.
        """
        everything = list(futures)
        try:
            with Progress(everything, self._job):
                return gather(everything)
        except TaskFailed as error:
            first = next(iter(self._job.failures.copy().values()), error)
        self._job.unretrieved.dismiss_all()
        raise fresh(first)

    def close(self, cancel: bool = False) -> None:
        """Wait for all tasks, or cancel them, and end the job; harmless the second time.

        Raises:
            ConnectionLost: the mesh went away while it was waited for.
        """
        self._close(self._job, cancel)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: types.TracebackType | None,
    ) -> None:
        self.close(cancel=error is not None)
        job = self._job
        failures = job.failures.copy()
        if error is None and job.meta["on_error"] == "fail" and not job.is_quiet():
            if failures and not any(map(job.unretrieved.is_dismissed, failures)):
                job.unretrieved.add(*next(iter(failures.items())))
