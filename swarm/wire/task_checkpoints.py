"""The state that a long task has saved, on the wire: ``[serial, inputs_digest, data]``.

Not to be confused with the checkpoints of sessions (`swarm.wire.checkpoint`).
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, JobId
from swarm.core.records import Record
from swarm.wire.codec import Body

CHECKPOINT_SIZE_MAX: Final = 8 * 1024 * 1024
"""Bytes of a compressed state."""


@final
class TaskCheckpoint(Record):
    """One saved state of a task.

    Attributes:
        serial: one more than that of the checkpoint before it, over all attempts; the highest counts.
        inputs_digest: of the run that saved it; a run with other inputs starts afresh.
        data: only executors read it (`swarm.exec.runtime.checkpointing`).
    """

    __slots__ = ("data", "inputs_digest", "serial")

    def __init__(self, serial: int, inputs_digest: bytes, data: bytes) -> None:
        self.serial: Final = serial
        self.inputs_digest: Final = inputs_digest
        self.data: Final = data

    def fields(self) -> tuple[object, ...]:
        return (self.serial, self.inputs_digest, self.data)

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        return [self.serial, self.inputs_digest, self.data]


def task_checkpoint_untrusted(field: object) -> TaskCheckpoint | None:
    """Return the checkpoint in a field, None for nil; raises DecodeError."""
    if field is None:
        return None
    body = Body([field]).take_body()
    saved = TaskCheckpoint(body.take_index(), body.take_bytes(), body.take_bytes())
    if len(saved.data) > CHECKPOINT_SIZE_MAX:
        raise DecodeError(f"a checkpoint of {len(saved.data)} bytes")
    return saved


def checkpoint_row_untrusted(row: list[object]) -> tuple[JobId, int, TaskCheckpoint | None]:
    """Return (job, task, checkpoint) of a TASK_CHECKPOINT; raises DecodeError."""
    body = Body(row)
    return (body.take_id(JOB_ID_SIZE), body.take_index(), task_checkpoint_untrusted(body.take_any()))
