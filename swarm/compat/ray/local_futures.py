"""The future of a task that is not submitted yet. It is swarm's, so an actor's calls can wait for it."""

from __future__ import annotations

import concurrent.futures
import contextlib
from typing import Any, Final, final

from swarm import Future
from swarm.adapter import SettableFuture
from swarm.errors import TaskCancelled


@final
class Deferred(SettableFuture[Any]):
    """The future of a task that is submitted only once its inputs from other jobs are there.

    Attributes:
        submitted: has the task's own future as its result, from the submission on.
    """

    def __init__(self) -> None:
        super().__init__()
        self.submitted: Final[concurrent.futures.Future[Future[Any]]] = concurrent.futures.Future()

    def bind(self, future: Future[Any]) -> None:
        """End as a future does."""
        try:
            self.submitted.set_result(future)
        except concurrent.futures.InvalidStateError:  # it was cancelled meanwhile
            future.cancel()
            return
        future.add_done_callback(self._on_done)

    def _on_done(self, future: Future[Any]) -> None:
        error = future.failure()
        if error is None:
            self.set_result(b"")
        else:
            self.set_exception(error)

    def fail(self, error: BaseException) -> None:
        """End without a task, unless there is one already."""
        with contextlib.suppress(concurrent.futures.InvalidStateError):
            self.submitted.set_exception(error)
            self.set_exception(error)

    def cancel(self) -> bool:
        """Keep the task from being submitted; return False if it has been."""
        self.fail(TaskCancelled("the task was cancelled before it started"))
        return self.cancelled()

    def result(self, timeout: float | None = None) -> Any:
        """Return the task's result."""
        super().result(timeout)
        return self.submitted.result().result()

    def fetched(self) -> tuple[bytes, int]:
        """Return the bytes and the encoding of the task's result."""
        super().fetched()
        return self.submitted.result().fetched()
