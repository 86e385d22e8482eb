"""Processes that wait without an executor, as a schedule does between its runs.

A process sends HIBERNATE with its state. The pool ends its executor, and later gives the same task, with that
state, to a new one. The execution core hears of neither: to the mesh the process runs all the time, and keeps
its attempt, its log and what it has reserved.
"""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable
from typing import Final, final

import trio

from swarm.core.effects import ExecutorTask
from swarm.wire.codec import Body
from swarm.wire.executor_frames import OUTPUT
from swarm.wire.live import STREAM_NOTES, STREAM_PROGRESS

LOOK_S: Final = 10.0
"""Between two looks at the clock, which may be set, and at the members."""
CLOCK_STEP_S: Final = 240.0
"""A larger step of the clock wakes a process, which knows what that means for its time."""
STATUS_LOOKS: Final = 6
"""The status is repeated after so many looks: a new leader may lack it."""


@final
class Hibernation:
    """What the node keeps of one such process.

    Args:
        task: as its last executor was given it.
        frame: its HIBERNATE.

    Attributes:
        task: for its next executor.
        scope: of the wait; it is cancelled when the process is stopped.

    Raises:
        DecodeError: the frame is malformed.
    """

    def __init__(self, task: ExecutorTask, frame: list[object]) -> None:
        body = Body(frame[2:])
        self._until, self._watches_members = body.take_int(), body.take_bool()
        self.task: Final = _resumed(task, body.take_bytes())
        self._status: list[object] = [OUTPUT, task.handle, STREAM_PROGRESS, body.take_bytes()]
        self._last_words: list[list[object]] = [
            [OUTPUT, task.handle, stream, body.take_bytes()] for stream in (2, STREAM_NOTES)
        ]
        self.scope: Final = trio.CancelScope()

    async def wait(
        self, tell: Callable[[list[list[object]]], None], have_members_changed: Callable[[], bool]
    ) -> None:
        """Return when the process is to wake, up to `LOOK_S` late; `tell` takes frames in its name."""
        for count in itertools.count():
            if count % STATUS_LOOKS == 0:
                tell([self._status])
            before = time.time()
            await trio.sleep(LOOK_S - trio.current_time() % LOOK_S)  # all share one wake-up
            if time.time() >= self._until or abs(time.time() - before) > CLOCK_STEP_S:
                return
            if self._watches_members and have_members_changed():
                return

    def stop(self) -> list[list[object]]:
        """Never wake it; return the frames with which it would have stopped, the first time."""
        self.scope.cancel()
        frames, self._last_words = self._last_words, []
        return frames


def _resumed(task: ExecutorTask, state: bytes) -> ExecutorTask:
    return ExecutorTask(
        task.handle,
        task.job,
        task.task,
        task.attempt,
        task.kind,
        task.name,
        task.function,
        task.payload,
        task.inputs,
        task.output_count,
        task.memory_bytes,
        task.cpus,
        task.disk_bytes,
        task.environment,
        task.units,
        state,
        task.signature,
    )
