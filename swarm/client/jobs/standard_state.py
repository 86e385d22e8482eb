"""What `concurrent.futures.wait` and `as_completed` use of a future: its lock, its state and its waiters."""

from __future__ import annotations

import threading
from concurrent.futures._base import CANCELLED_AND_NOTIFIED, FINISHED, PENDING
from typing import Any, Final, final

from swarm.exec.runtime.progress_reporting import step_aside


@final
class StandardState:
    """The state of one future as the standard library keeps it; it changes only under `condition`."""

    def __init__(self) -> None:
        self.condition: Final = threading.Condition()
        self.state: str = PENDING
        self.waiters: Final[list[Any]] = []
        step_aside()  # whoever asks for this is about to wait

    def finish(self, future: Any) -> None:
        """Take that the future is done and tell the waiters; harmless the second time."""
        with self.condition:
            if self.state != PENDING:
                return
            self.state = CANCELLED_AND_NOTIFIED if future.cancelled() else FINISHED
            for waiter in self.waiters:
                if future.cancelled():
                    waiter.add_cancelled(future)
                elif future.failure() is not None:
                    waiter.add_exception(future)
                else:
                    waiter.add_result(future)
