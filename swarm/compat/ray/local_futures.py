"""Futures that this process settles itself. They are swarm's, so an actor's calls can wait for them."""

from __future__ import annotations

import concurrent.futures
import contextlib
import os
from collections.abc import Callable
from typing import Any, Final, cast, final

from swarm.client.callback_thread import CallbackThread
from swarm.client.jobs.futures import Future, FutureJob
from swarm.client.jobs.task_errors import with_cause
from swarm.core.errors import SwarmError, TaskCancelled, TaskFailed
from swarm.serialization.serialize import dump_value
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_RAW


@final
class _NoJob:
    """The part of a job that such futures use."""

    def __init__(self) -> None:
        self.callbacks = CallbackThread()

    def drop(self, _task: int) -> None:
        pass

    cancel_task = drop

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        self.callbacks.put(function)

    def task_name(self, _task: int) -> str:
        return "the task"

    def reason_text(self) -> str:
        return "it waits for other tasks"


_NO_JOB: Final = _NoJob()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: setattr(_NO_JOB, "callbacks", CallbackThread()))


class LocalFuture(Future[Any]):
    """The future of a generator's item, or of one value in a call's result."""

    def __init__(self) -> None:
        super().__init__(cast(FutureJob, _NO_JOB), 0)

    def succeed(self, value: object) -> None:
        """End with a value."""
        data, encoding, _ = dump_value(value)
        self.settle(Output(b"", 0, encoding, data))  # with a size, its bytes would go once read

    def fail(self, error: BaseException) -> None:
        """End with an error."""
        if not isinstance(error, SwarmError):
            error = with_cause(TaskFailed(str(error)), error)
        self.settle(error)


@final
class Deferred(LocalFuture):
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
        future.add_done_callback(lambda _: self.settle(future.failure() or Output(b"", 0, ENCODING_RAW, b"")))

    def fail(self, error: BaseException) -> None:
        """End without a task, unless there is one already."""
        with contextlib.suppress(concurrent.futures.InvalidStateError):
            self.submitted.set_exception(error)
            super().fail(error)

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
