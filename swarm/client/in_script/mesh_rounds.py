"""Submits the rounds of one graph to a mesh."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Hashable
from typing import TYPE_CHECKING, Any, Final, Protocol, final

from swarm.client.jobs.closing import CANCEL_TIMEOUT_S
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.client.progress import Progress
from swarm.core.errors import ConnectionLost, SwarmError, TaskCancelled
from swarm.exec.runtime.progress_reporting import step_aside

if TYPE_CHECKING:
    from swarm.client.in_script.graph_watch import GraphWatch
    from swarm.client.jobs.graph_plans import GraphPlan
    from swarm.client.jobs.job import ClientJob
    from swarm.client.state.job_rules import JobRules


class StartRound(Protocol):
    """Builds and submits a job, and returns its watch."""

    def __call__(self, plan: GraphPlan, keep: list[Hashable], rules: JobRules, /) -> GraphWatch: ...


class Run(Protocol):
    """See `swarm.client.graph_runs.GraphRun`."""

    job: ClientJob
    watch: GraphWatch | None
    shown_job: bytes


@final
class MeshRounds:
    """The `Nodes` of one graph.

    Attributes:
        current: the job of the round that has not been harvested.
    """

    def __init__(self, mesh: Any, run: Run, start: StartRound) -> None:
        self.mesh: Final = mesh
        self.current: ClientJob | None = None
        self._run: Final = run
        self._start: Final = start

    def submit(self, plan: GraphPlan, keep: list[Any], rules: JobRules) -> GraphWatch:
        """Start a round; raises as `Mesh.run_graph`."""
        if self._run.job.is_finished():
            raise TaskCancelled("the job is cancelled")
        watch = self._start(plan, keep, rules)
        self.current = watch.job
        if self._run.watch is None:
            self._run.shown_job = self._run.shown_job or watch.job.job
        return watch

    def wait(self, watch: GraphWatch, deadline: float | None) -> None:
        """Wait until a round is due; raises TimeoutError, and why it has ended otherwise."""

        def has_ended() -> bool:
            return watch.is_due or watch.job.is_finished() or self._run.job.is_finished()

        timeout = None if deadline is None else max(deadline - time.monotonic(), 0.0)
        with Progress([], watch.job):
            step_aside()
            self.mesh.run_trio(lambda: self.mesh.engine.wait_until(has_ended), timeout)
        if not watch.is_due:
            raise watch.job.error or TaskCancelled("the job is cancelled")

    def close(self, watch: GraphWatch, task_count: int, has_failed: bool) -> None:
        """End a harvested job, and have it listed as done with so many tasks, unless one has failed."""
        job = watch.job
        if job is not self._run.job:
            self.in_session(lambda: job.end(TaskCancelled("the script has gone on with its graph")))
        if not has_failed:
            with contextlib.suppress(SwarmError, TimeoutError):  # it is only listed as it has ended
                self.mesh.call(
                    "items", {"session": job.job, "done": task_count, "total": task_count}, ASK_TIMEOUT_S
                )

    def cancel(self) -> None:
        """Cancel the round that is running, if any."""
        if (job := self.current) is not None and not job.is_finished():
            with contextlib.suppress(SwarmError, TimeoutError):
                self.mesh.run_trio(lambda: self.mesh.engine.wait_accepted(job), CANCEL_TIMEOUT_S)
                self.mesh.call("cancel", {"job": job.job}, CANCEL_TIMEOUT_S)
            self.in_session(lambda: job.end(TaskCancelled("the job is cancelled")))

    def in_session(self, function: Callable[[], object]) -> None:
        """Call a function in the session's thread, or here if that has ended."""

        async def call() -> None:
            function()
            self.mesh.engine.notify()
            self.mesh.wake()

        try:
            self.mesh.run_trio(call)
        except ConnectionLost:
            function()
