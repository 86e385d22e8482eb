"""Whether executors start on this node: where none does, its tasks are better off elsewhere.

One that ends before it is ready says nothing yet: the machine may be out of processes for a moment, and the
node tries again by itself. When that has gone on for a while the node holds back, so that its tasks are given
to others, and looks again after a pause, with the first tasks that come then.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, final

from swarm.exec.pool.executors import OnExit, OnReady

NO_EXECUTOR: Final = "no executor starts here; its log says why"
FAILING_S: Final = 3.0
"""For how long starts must have failed, without one that did not, before the node holds back."""
PAUSE_S: Final = 60.0
"""How long it does so after the last failure."""
FORGET_S: Final = 300.0
"""A failure so long after the one before it begins a row of its own."""


@final
class ExecutorStarts:
    """Hears of executors that become ready or end, and passes that on.

    Args:
        on_ready, on_exit: see `swarm.exec.pool.executors`.
        clock: monotonic seconds.
    """

    def __init__(
        self, on_ready: OnReady, on_exit: OnExit, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._tell_ready: Final = on_ready
        self._tell_exit: Final = on_exit
        self._clock: Final = clock
        self._ready: Final[set[int]] = set()
        self._failures: tuple[float, float] | None = None  # the first and the last of the present row

    def on_ready(self, executor: int, pid: int) -> None:
        """An executor has started."""
        self._ready.add(executor)
        self._failures = None
        self._tell_ready(executor, pid)

    def on_exit(self, executor: int, reason: str, status: str, last_output: str) -> None:
        """An executor has ended, or did not start."""
        if executor in self._ready:
            self._ready.remove(executor)
        else:
            now = self._clock()
            first, last = self._failures or (now, now)
            self._failures = (first if now - last < FORGET_S else now, now)
        self._tell_exit(executor, reason, status, last_output)

    def why_none(self) -> str:
        """Return why this node should have no tasks, "" when executors start or nobody knows."""
        if self._failures is None:
            return ""
        first, last = self._failures
        return NO_EXECUTOR if last - first >= FAILING_S and self._clock() - last < PAUSE_S else ""
