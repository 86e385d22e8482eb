"""A future that code in this process settles."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Self, TypeVar

from swarm.client.jobs.future_source import FutureSource
from swarm.client.jobs.futures import Future
from swarm.client.jobs.task_errors import with_cause
from swarm.core.errors import SwarmError, TaskFailed
from swarm.serialization.serialize import dump_value
from swarm.wire.facts import Output

T = TypeVar("T")


class SettableFuture(Future[T]):
    """A :class:`swarm.Future` without a task. The first outcome that it gets stays, also a cancellation.

    It can be waited for and shared like any other, and a call of an actor waits for it as an argument. A task
    takes it as an argument once it is done.
    """

    def __init__(self) -> None:
        super().__init__(FutureSource(), 0)

    def set_result(self, result: T) -> None:  # type: ignore[override]  # the mesh's futures refuse
        """End with a copy of a value; SerializationError if it cannot be pickled."""
        data, encoding, _ = dump_value(result)
        self.settle(Output(b"", len(data), encoding, data))

    def set_exception(self, exception: BaseException) -> None:  # type: ignore[override]  # as above
        """End with an error. One that is not swarm's is raised as a task's would be."""
        if not isinstance(exception, SwarmError):
            exception = with_cause(TaskFailed(str(exception)), exception)
        self.settle(exception)

    def as_input(self, job: FutureSource, submit: Callable[..., Any]) -> Self | None:
        """Return itself if it is done: its bytes travel with the task."""
        return self if self.done() else None
