"""A graph that was submitted: waiting for it, its results."""

from __future__ import annotations

import contextlib
import functools
import time
from collections.abc import Awaitable, Callable, Hashable, Mapping
from numbers import Real
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar, final

from swarm.client.console.notebook import cells, is_notebook
from swarm.client.console.stderr import say, say_once
from swarm.client.errors import Refused
from swarm.client.jobs.closing import CANCEL_TIMEOUT_S, cancel_job
from swarm.client.jobs.futures import Future
from swarm.client.jobs.reruns import is_left_to_next_attempt
from swarm.client.jobs.task_errors import fresh
from swarm.client.progress import Progress
from swarm.core.errors import GraphError, SwarmError, TaskCancelled
from swarm.core.ids import short
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.serialization.serialize import load_value
from swarm.wire.job_part import ALLOWS_FAILURE

if TYPE_CHECKING:
    from swarm.client.connection.engine import Engine
    from swarm.client.graph_runs import GraphRun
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

    def fetch_output(self, job: bytes, task: int, output: int) -> tuple[bytes, int]:
        """Return the bytes and the encoding of a result."""


def node_first(method: Callable[..., T]) -> Callable[..., T]:
    """Let a method take its keyword `node` first, where a number that is no node is a timeout."""

    @functools.wraps(method)
    def call(self: Any, *args: Any, **kwargs: Any) -> T:
        is_timeout = not args or (
            isinstance(args[0], Real | None) and args[0] not in self.job.builder.graph.nodes
        )
        if not is_timeout and "node" not in kwargs:
            return method(self, *args[1:], node=args[0], **kwargs)
        return method(self, *args, **kwargs)

    return call


@final
class GraphJob:
    """A graph that was submitted."""

    def __init__(self, mesh: Connected, job: ClientJob, kept: Mapping[Hashable, Future[Any]]) -> None:
        self.run: Final[GraphRun] = job.graph_run
        self.job: Final = job
        self._futures: Final = dict(kept)
        self.mesh = mesh
        self._is_told = False
        job.unretrieved.keep_only(lambda _task: False)  # to be another task's input is not to be read
        if is_notebook() and not job.is_detached:  # as Ctrl-C ends the graphs of a program
            cells().on_interrupt.append(self._cancel_for_cell)

    @property
    def id(self) -> str:
        """The short form of the job's id, as `swarm jobs` shows it."""
        return short(self.run.shown_job or self.job.job)

    @property
    def futures(self) -> dict[Hashable, Future[Any]]:
        """Of the sinks and the kept nodes, by node. One is done when its task's files are saved."""
        if self.job.files is not None:
            self.job.files.save_early()
        self.run.go_on_unasked()
        return self._futures

    @property
    def state(self) -> str:
        """Where the job stands: waiting, running, done, failed or cancelled, as the mesh told last."""
        if self.run.is_due():  # the program may be polling it
            self.run.go_on_unasked()
        return self.job.state

    def wait(self, timeout: float | None = None) -> str:
        """Wait until the job has ended and return its state. That does not retrieve a failure.

        Raises:
            TimeoutError: it has not ended in time; it goes on.
        """
        began_s = time.monotonic()
        try:
            if not self._may_go_on():  # so that results can be read after the mesh has closed
                with Progress(list(self._futures.values()), self.job):
                    step_aside()
                    self.mesh.run_trio(lambda: self.mesh.engine.wait_until(self._may_go_on), timeout)
            if not self.job.is_finished():
                self.run.go_on(None if timeout is None else timeout - (time.monotonic() - began_s))
        except TimeoutError:
            raise TimeoutError(f"not done after {timeout} s: {self.job.reason_text()}") from None
        self.run.catch_up()
        if self.job.state == "failed" and ALLOWS_FAILURE in self.job.meta:  # the program may never ask
            say_once(f"job {self.id} failed: {self.job.reason}")
        return self.job.state

    def _may_go_on(self) -> bool:
        return self.job.is_finished() or self.run.is_due()

    def results(
        self, timeout: float | None = None, *, return_exceptions: bool = False
    ) -> dict[Hashable, Any]:
        """Return the results of the kept nodes, waiting for the job.

        A program that makes files gives a mapping of their names to their bytes, with "stdout".

        Args:
            timeout: seconds to wait, None for ever.
            return_exceptions: a node without a result gives its `TaskError`, which is not raised.

        Raises:
            TaskError: the first failure, unless edges with `allow_failure` gave all kept nodes a result.
            TimeoutError: not done in time.
        """
        self.wait(timeout)
        self._is_told = True
        if return_exceptions:
            return {key: future.exception() or self._value(future) for key, future in self._futures.items()}
        if (failure := self._failure()) is not None:
            raise fresh(failure)
        return {key: self._value(future) for key, future in self._futures.items()}

    def _failure(self) -> SwarmError | None:
        errors = map(Future.failure, self._futures.values())
        is_tolerated = ALLOWS_FAILURE in self.job.meta and not any(errors)
        if self.job.state == "done" or is_tolerated:
            return None
        return next(iter(self.job.failures.values()), None)

    def unread_failure(self) -> SwarmError | None:
        """Return why the ended job has not succeeded, unless the program has cancelled it or got an error."""
        failed = [future for future in self._futures.values() if future.failure() is not None]
        if self._is_told or any([self.job.unretrieved.is_dismissed(future.index) for future in failed]):
            return None
        if self.job.state == "cancelled":
            return self._failure() or TaskCancelled(f"job {self.id} was cancelled before it had ended")
        return self.job.error or self._failure()

    @node_first
    def result(self, timeout: float | None = None, *, node: Hashable = None) -> Any:
        """Return the result of a node, as in ``result("total")``, waiting for the job.

        Without a node: that of the only kept node; of several, a mapping as :meth:`results`.

        Args:
            timeout: seconds to wait, None for ever.
            node: its key. It may be given first and without the keyword, whatever its type. In an
                expression, a task or its function's name will do.

        Raises:
            TaskError: why this node has no result; without a node, the first failure.
            GraphError: the job has no such node, or its result was not kept and is gone.
            TimeoutError: not done in time.
        """
        nodes = self.job.builder.graph.nodes
        if node is None:
            found = self.results(timeout)
            return next(iter(found.values())) if len(found) == 1 else found
        node, *others = self.job.builder.graph.aliases.get(node, [node])
        if others:
            raise GraphError(f"{len(others) + 1} tasks call that function; pass one, or a name like {node!r}")
        if node not in nodes:
            from swarm.client.jobs.graph_import import unknown_node  # it loads networkx

            raise GraphError(unknown_node(node, nodes))
        self.wait(timeout)
        if node in self._futures:
            return self._value(self._futures[node])
        return self._unkept_value(node)

    def cancel(self) -> None:
        """Cancel the job: running tasks are killed, no others start."""
        self._is_told = True
        if self.run.is_left_to_script():
            self.run.cancel()
        elif self.job.builder.is_found():
            self.mesh.run_trio(self._abandon)
        elif not is_left_to_next_attempt(self.job):
            with contextlib.suppress(TimeoutError):  # a cancel that overtakes its job is refused
                self.mesh.run_trio(lambda: self.mesh.engine.wait_accepted(self.job), CANCEL_TIMEOUT_S)
            self.mesh.call("cancel", {"job": self.job.job})

    def _cancel_for_cell(self) -> None:
        if not self.job.is_finished():
            with contextlib.suppress(SwarmError):  # it has just ended, or its mesh is closed
                self.cancel()
                say(f"swarm: job {self.id} is cancelled; run it with reuse=True to keep its finished tasks\n")

    async def _abandon(self) -> None:
        if not self.job.is_finished():
            self.job.state = "cancelled"
            await cancel_job(self.mesh.engine, self.job)
            self.mesh.engine.notify()

    def _repr_html_(self) -> str | None:
        from swarm.client.views.displays import job_html

        return job_html(self.job.job, self.mesh.call) if self.run.watch is not None else None

    def _value(self, future: Future[Any]) -> Any:
        names = self.job.builder.names.outputs_of(future.task)
        if len(names) < 2:
            return future.result()
        return _combined(names, [future[name].result() for name in names])

    def _unkept_value(self, node: Hashable) -> Any:
        if self.run.has_run_here():
            return self._value_in_script(node)
        builder = self.job.builder
        task = builder.graph.nodes[node]
        names = builder.names.outputs_of(task)
        outputs = range(1 if self.job.is_sliced(task) else len(names) or 1)  # slices load as one list
        failures = self.job.failures
        if error := failures.get(task) or failures.get(-1):  # the whole job's, as a missing edge
            self._is_told = True
            raise fresh(error)
        with contextlib.suppress(Refused):
            if (
                builder.task_name(task)[-1:] != "]" or node not in builder.graph.fan_outs
            ):  # else it has no collector
                values = [
                    load_value(*self.mesh.fetch_output(self.job.job, task, output)) for output in outputs
                ]
                return values[0] if len(values) == 1 else _combined(names, values)
        if failures:
            self._is_told = True
            raise fresh(next(iter(failures.values())))
        raise _not_stored(node)

    def _value_in_script(self, node: Hashable) -> Any:
        was_told, self._is_told = self._is_told, True
        if (found := self.run.unkept(node)) is None:
            raise fresh(next(iter(self.job.failures.values()), _not_stored(node)))
        self._is_told = was_told
        names, values = found
        return values[0] if len(values) == 1 else _combined(names, values)


def _not_stored(node: Hashable) -> GraphError:
    return GraphError(f"the result of {node!r} is not stored; use run_graph(..., keep=[{node!r}])")


def _combined(names: tuple[str, ...], values: list[Any]) -> Any:
    return dict(zip(names, values, strict=True)) if names[0] == "stdout" else values
