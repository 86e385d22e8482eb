"""The RUN frames for one executor; `swarm.wire.executor_frames` has their layout."""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import ExecutorTask, InputValue
from swarm.core.ids import object_path, short
from swarm.exec.worker.function_table import RecentFunctions
from swarm.wire.executor_frames import PIECE, RUN, pack_executor_frame
from swarm.wire.messages import KIND_PROCESS, KIND_PYTHON


@final
class RunFrames:
    """Encodes the tasks of an executor in order, and knows which functions it has.

    Attributes:
        changes: the tasks that ask for other memory, cores or disk than the one before; to be cleared.
    """

    def __init__(self) -> None:
        self.changes: Final[list[ExecutorTask]] = []
        self._functions: Final[RecentFunctions[bool]] = RecentFunctions()
        self._function: InputValue | None = None
        self._job = self._environment = b""
        self._stem = ""
        self._asked = (0, 1.0, 0, False)

    def pack(self, tasks: list[ExecutorTask]) -> tuple[bytes, list[int]]:
        """Return the frames of the tasks, and their handles."""
        frames = [pack_executor_frame(self._frame_of(task)) for task in tasks]
        if len(tasks) > 1:
            awaited = [task.handle for task in tasks if task.is_awaited]
            frames.insert(0, pack_executor_frame([PIECE, tasks[-1].handle, awaited]))
        return b"".join(frames), [task.handle for task in tasks]

    def _frame_of(self, task: ExecutorTask) -> list[object]:
        if task.job != self._job:
            self._job, self._stem = task.job, f"{short(task.job)}."
        is_process = task.kind == KIND_PROCESS
        asked = (task.memory_bytes, task.cpus, task.disk_bytes, is_process)
        if asked != self._asked:
            self._asked = asked
            self.changes.append(task)
        frame: list[object] = [
            RUN,
            task.handle,
            KIND_PYTHON if is_process else task.kind,
            task.name,
            None if task.function is None else self._function_field(task.function),
            task.payload,
            [_input_field(value) if value.digest else object_path(value.name) for value in task.inputs],
            task.output_count,
            self._stem + str(task.task),
            task.memory_bytes,
            task.cpus,
            task.disk_bytes,
            True if task.environment and task.environment == self._environment else task.environment,
            task.attempt,
        ]
        self._environment = task.environment
        if task.units or task.restored or task.signature or task.digest_key:
            frame += [task.units, task.restored, task.signature or None, task.digest_key]
        return frame

    def _function_field(self, function: InputValue) -> object:
        last, self._function = self._function, function
        if last is not None and last.digest == function.digest and last.name == function.name:
            return True
        if self._functions.get(function.digest):
            return [function.digest, function.encoding, None, object_path(function.name)]
        self._functions.put(function.digest, True)
        return _input_field(function)


def _input_field(value: InputValue) -> list[object]:
    name = object_path(value.name) if value.data is None else None
    return [value.digest, value.encoding, value.data, name]
