"""Where a future comes from: a job, an actor, another client, or code in this process."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from swarm.client.callback_thread import CallbackThread

if TYPE_CHECKING:
    from swarm.client.jobs.events import ItemFeed

_callbacks: Final = [CallbackThread()]
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=lambda: _callbacks.insert(0, CallbackThread()))


class FutureSource:
    """Answers what a future cannot know itself. The defaults suit a future that this process settles.

    Attributes:
        job: the id of the job or actor in the mesh, empty for none.
        counts: of its tasks: (total, done, failed, running).
        can_fetch: whether the mesh keeps large results, so that a future may drop their bytes.
        is_reusable: whether it is a task's graph that does not keep that task from being reused.
        is_of_calls: whether it is the graph of calls that `submit` or `map` may reuse. Results pass between
            it and other jobs as data.
        on_read: is called whenever the program reads a result, in that thread.
    """

    job = b""
    counts = (0, 0, 0, 0)
    can_fetch = False
    is_of_calls = False
    is_reusable = False
    on_read: Callable[[], object] | None = None

    def drop(self, future: Any) -> None:
        """Handle the loss of a future; called by the garbage collector, in any thread."""

    def dismiss(self, task: int) -> None:
        """Do not print the error of a task as one that was never retrieved."""

    def cancel_task(self, task: int) -> None:
        """Handle the cancellation of a future of the task."""

    def is_running(self, task: int) -> bool:
        """Return whether a node has the task; this may ask the mesh."""
        return False

    def call_back(self, function: Callable[[], object], is_later: bool = False) -> None:
        """Have a function of the user's called where it may block; with `is_later`, not in this thread."""
        _callbacks[0].put(function)

    def task_name(self, task: int) -> str:
        """Return the name of a task."""
        return "result"

    def reason_text(self) -> str:
        """Return one line about why a result has not come."""
        return "it has not been set"

    def progress_of(self, task: int) -> tuple[float, str] | None:
        """Return how far a running task said that it is."""
        return None

    def output_future(self, future: Any, which: str | int) -> Any:
        """Return the future of another output of the same task; KeyError when there is none."""
        raise KeyError(f"{future!r} has one result, and no output {which!r}")

    def open_feed(self, feed: ItemFeed) -> None:
        """Send the items of a task's generator to a feed."""

    def close_feed(self, feed: ItemFeed) -> None:
        """Send a feed nothing more."""

    def is_sliced(self, task: int) -> bool:
        """Return whether the outputs of a task are the slices of one object."""
        return False

    def fetch_blocking(self, task: int, output: int, timeout: float | None) -> bytes:
        """Return the bytes of a large result, waiting for them."""
        raise AssertionError("a future keeps its bytes unless its source can fetch them")

    async def fetch(self, task: int, output: int) -> bytes:
        """Return the bytes of a large result."""
        raise AssertionError("a future keeps its bytes unless its source can fetch them")
