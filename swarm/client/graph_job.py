"""A graph that was submitted: waiting for it, its results."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable, Mapping
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar, final

from swarm.client.jobs.closing import cancel_job
from swarm.client.jobs.futures import Future
from swarm.client.jobs.reruns import is_left_to_next_attempt
from swarm.client.jobs.task_errors import fresh
from swarm.client.progress import Progress
from swarm.core.ids import short
from swarm.exec.runtime.progress_reporting import step_aside

if TYPE_CHECKING:
    from swarm.client.connection.engine import Engine
    from swarm.client.jobs.job import ClientJob


T = TypeVar("T")


class Connected(Protocol):
    """What a graph needs of the mesh that it was submitted to."""

    @property
    def engine(self) -> Engine:
        """Keeps the session connected."""

    def call(self, op: str, args: Mapping[str, object] | None = None, timeout: float | None = None) -> Any:
        """Return the mesh's answer to a question."""

    def run_trio(self, function: Callable[[], Awaitable[T]], timeout: float | None = None) -> T:
        """Run an async function in the session's thread and return its result."""


@final
class GraphJob:
    """A graph that was submitted.

    Attributes:
        id: the short form of the job's id, as `swarm jobs` shows it.
        futures: of the sinks and of the nodes that are kept, by node.
    """

    def __init__(self, mesh: Connected, job: ClientJob, kept: Mapping[Hashable, Future[Any]]) -> None:
        self.id: Final = short(job.job)
        self.job: Final = job
        self.futures: Final = dict(kept)
        self.mesh = mesh

    @property
    def state(self) -> str:
        """Where the job stands: waiting, running, done, failed or cancelled, as the mesh told last."""
        return self.job.state

    def wait(self, timeout: float | None = None) -> str:
        """Wait until the job has ended and return its state.

        Raises:
            TimeoutError: it has not ended in time; it goes on.
        """
        with Progress(list(self.futures.values()), self.job):
            try:
                step_aside()
                self.mesh.run_trio(lambda: self.mesh.engine.wait_finished(self.job), timeout)
            except TimeoutError:
                raise TimeoutError(f"not done after {timeout} s: {self.job.reason_text()}") from None
        return self.job.state

    def results(self, timeout: float | None = None) -> dict[Hashable, Any]:
        """Return the results of the kept nodes, waiting for the job.

        A program that makes files gives a mapping of their names to their bytes, with "stdout".

        Raises:
            TaskError: the first failure.
            TimeoutError: not done in time.
        """
        self.wait(timeout)
        if self.job.failures and self.job.state != "done":
            raise fresh(next(iter(self.job.failures.values())))
        return {key: self._value(future) for key, future in self.futures.items()}

    def result(self, timeout: float | None = None) -> Any:
        """Return the result of the only kept node; of several, a mapping as :meth:`results`."""
        found = self.results(timeout)
        return next(iter(found.values())) if len(found) == 1 else found

    def cancel(self) -> None:
        """Cancel the job: running tasks are killed, no others start."""
        if self.job.builder.is_found():
            self.mesh.run_trio(self._abandon)
        elif not is_left_to_next_attempt(self.job):
            self.mesh.call("cancel", {"job": self.job.job})

    async def _abandon(self) -> None:
        if not self.job.is_finished():
            self.job.state = "cancelled"
            await cancel_job(self.mesh.engine, self.job)
            self.mesh.engine.notify()

    def _repr_html_(self) -> str | None:
        from swarm.client.views.displays import job_html

        return job_html(self.job.job, self.mesh.call)

    def _value(self, future: Future[Any]) -> Any:
        names = self.job.builder.output_names(future.task)
        if len(names) < 2:
            return future.result()
        if names[0] != "stdout":
            return [future[name].result() for name in names]
        return {name: future[name].result() for name in names}
