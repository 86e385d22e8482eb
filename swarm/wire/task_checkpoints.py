"""The state that a long task has saved, on the wire: ``[serial, inputs_digest, data, kind]``.

The kind is left out for `ORDINARY`, and releases before 0.4 ignore it.

Not to be confused with the checkpoints of sessions (`swarm.wire.checkpoint`).
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, JobId
from swarm.core.records import Record
from swarm.wire.codec import Body, body_of

CHECKPOINT_SIZE_MAX: Final = 8 * 1024 * 1024
"""Bytes of a compressed state."""
ORDINARY: Final = 0
"""It is written without a sync, and dropped when there are too many."""
PINNED: Final = 1
"""It is never dropped while its process lives, and not written: the disk keeps the last `DURABLE` one."""
DURABLE: Final = 2
"""Likewise never dropped, and synced."""
PINNED_SIZE_MAX: Final = 4096
"""A larger one is `ORDINARY`."""
SNAPSHOT_MARK: Final = b"/snapshot"
"""Follows the `inputs_digest` of a head (`swarm.wire.snapshots`), so that nodes before 0.7 ignore it."""


@final
class TaskCheckpoint(Record):
    """One saved state of a task.

    Attributes:
        serial: one more than that of the checkpoint before it, over all attempts; the highest counts.
        inputs_digest: of the run that saved it; a run with other inputs starts afresh.
        data: only executors read it (`swarm.exec.runtime.checkpointing`).
        kind: how it is kept.
    """

    __slots__ = ("data", "inputs_digest", "kind", "serial")

    def __init__(self, serial: int, inputs_digest: bytes, data: bytes, kind: int = ORDINARY) -> None:
        self.serial: Final = serial
        self.inputs_digest: Final = inputs_digest
        self.data: Final = data
        self.kind: Final = kind if len(data) <= PINNED_SIZE_MAX else ORDINARY

    def fields(self) -> tuple[object, ...]:
        return (self.serial, self.inputs_digest, self.data, self.kind)

    def is_snapshot(self) -> bool:
        """Return whether its data are the head of a snapshot."""
        return self.inputs_digest.endswith(SNAPSHOT_MARK)

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        fields: list[object] = [self.serial, self.inputs_digest, self.data]
        return fields if self.kind == ORDINARY else [*fields, self.kind]


def task_checkpoint_untrusted(field: object) -> TaskCheckpoint | None:
    """Return the checkpoint in a field, None for nil; raises DecodeError."""
    if field is None:
        return None
    body = body_of(field)
    serial, digest, data = body.take_index(), body.take_bytes(), body.take_bytes()
    saved = TaskCheckpoint(serial, digest, data, body.take_index() if body.has_more() else ORDINARY)
    if len(saved.data) > CHECKPOINT_SIZE_MAX:
        raise DecodeError(f"a checkpoint of {len(saved.data)} bytes")
    return saved


def checkpoint_row_untrusted(row: list[object]) -> tuple[JobId, int, TaskCheckpoint | None]:
    """Return (job, task, checkpoint) of a TASK_CHECKPOINT; raises DecodeError."""
    body = Body(row)
    return (body.take_id(JOB_ID_SIZE), body.take_index(), task_checkpoint_untrusted(body.take_any()))
