"""Frames between a node and its executors: u32 little-endian length, then one msgpack array.

To an executor: ``[RUN, handle, kind, name, function | nil, payload, inputs, output_count, stem,
memory_bytes, cpus, disk_bytes, environment, attempt, units]`` where units, missing for none, are ``[name,
[number, ...]]`` of each resource; function and each input are ``[digest, encoding, data | nil, file name |
nil]`` and `stem` is ``<job>.<task>``: output i larger than INLINE_SIZE_MAX is written to
``<store>/<stem>.<i>``. A function's data is nil when this executor was given it before, and the function
is ``true`` when it is that of the last frame which had one. So is the environment of the last RUN.

From an executor: ``[READY, pid]``, ``[DONE, handle, outputs, duration_s]`` (outputs as in
`swarm.wire.facts`), ``[FAILED, handle, failure, duration_s]``, ``[OUTPUT, handle, stream, data]``, ``[BESIDE,
handle, is memory short?, optional?]``: the task waits for others or its client, and gives its cores back
(`swarm.exec.worker.blocked_tasks`), ``[LEFT, count]``: it has nothing to do, and its tasks left so many
processes (0: only files or memory) behind. The node's end of the channel adds ``[RECALLED, handles]``: tasks
that the executor will not run (`swarm.exec.ipc.permits`), and ``[STOPPED, handle, failure, duration_s]``: the
executor is killed because this task broke a limit.

With ``[WHEELS, [[digest, size], ...]]`` an executor asks for wheels in the store. The node answers ``[WHEELS,
reason]``, with "" when they are there.

With ``[RANGE, start, size, remote layer]`` it asks for bytes that other nodes have. The node answers
``[RANGE, bytes | reason]``.

With ``[CLAIM, 0, name, is it wanted?]`` a process takes a unit of a resource or gives it back. The node
answers ``[CLAIM, names, job]``: all that the process has claimed, and a job that holds that resource.
``[RENAME, name]`` tells an executor what its node is called from the next task on.

A task saves its state with ``[CHECKPOINT, handle, data, kind]`` (`swarm.wire.task_checkpoints`). A RUN that
resumes has these data after its units. Its signature or nil, and its key for digests, follow. A RUN has all
of these four, or none.

With ``[GRACE, 1]`` a process asks for SIGTERM, and `GRACE_S` to act on it, before it is killed.
``[GRACE, 0]`` says that it has stopped. The executor of a script or command gets SIGTERM unasked, and answers
``[GRACE, 1]`` if it has files to store.

With ``[HIBERNATE, handle, until, does it watch the members?, state, status, last output, last note]`` a
process gives up its executor for a while (`swarm.exec.pool.hibernation`).

``[CPU_SHARE, handle, share, seconds]`` says that a command has computed for so long with this share of a
core. The node's end adds ``[WITHDRAWN, handle]``: it has had no effect, and will have none.

``[STARTED, handle]`` says that an executor has entered the environment of its first task and loaded its
function. Until then the task can be withdrawn, and the time is no part of its duration.

``[SNAPSHOT, handle, job, new segments, head, is it a checkpoint?]`` announces a snapshot of a script or
command (`swarm.wire.snapshots`). ``[SEEK, handle, offset]`` says where its next standard output belongs.

``[EVIDENCE, handle, data]`` comes before the end of a traced command of a map (`swarm.wire.evidence`).

``[PIECE, last handle, awaited handles]`` comes before tasks that were given together. The others'
successes wait in the shared page until the last one has ended. An input of theirs may be a bare file name: an
output of an earlier one. If that one failed or was recalled, the executor answers ``[DECLINED, handle]`` and
does not run the task.
"""

from __future__ import annotations

from typing import Final

import msgpack

from swarm.core.errors import DecodeError
from swarm.wire.codec import pack

RUN: Final = 1
READY: Final = 2
DONE: Final = 3
FAILED: Final = 4
OUTPUT: Final = 5
RECALLED: Final = 6
STOPPED: Final = 7
BESIDE: Final = 8
LEFT: Final = 9
CHECKPOINT: Final = 10
DECLINED: Final = 11
WHEELS: Final = 12
GRACE: Final = 13
CLAIM: Final = 14
HIBERNATE: Final = 15
CPU_SHARE: Final = 16
WITHDRAWN: Final = 17
SNAPSHOT: Final = 18
SEEK: Final = 19
EVIDENCE: Final = 20
RANGE: Final = 21
RENAME: Final = 22
STARTED: Final = 23
PIECE: Final = 24

RANGE_BYTES_MAX: Final = 2 * 1024 * 1024
GRACE_S: Final = 10.0

CANCELLED: Final = "cancelled"
JOB_OVER: Final = "its job is over"
OUT_OF_TIME: Final = "its task ran out of time"
STOP_REASONS: Final = (CANCELLED, JOB_OVER, OUT_OF_TIME)
"""The reasons of a `KillExecutor` for which a script or command gets a signal first, and keeps its files."""

PRINTED_SIZE_MAX: Final = 16 * 1024 * 1024
"""Bytes of printed output that a node passes on for one attempt at once; executors send up to twice that."""

FRAME_SIZE_MAX: Final = 256 * 1024 * 1024
_PREFIX: Final = 4


def pack_executor_frame(fields: list[object]) -> bytes:
    """Return a frame: its length and its msgpack."""
    payload = pack(fields)
    return len(payload).to_bytes(_PREFIX, "little") + payload


class ExecutorFrameReader:
    """Cuts a byte stream into frames."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> list[list[object]]:
        """Return the frames completed by `data`, oldest first.

        Raises:
            DecodeError: these are not frames; the stream is of no further use.
        """
        self._buffer += data
        frames: list[list[object]] = []
        start = 0
        buffer = self._buffer
        while len(buffer) - start >= _PREFIX:
            size = int.from_bytes(buffer[start : start + _PREFIX], "little")
            if size > FRAME_SIZE_MAX:
                raise DecodeError(f"an executor's frame of {size} bytes")
            if len(buffer) - start - _PREFIX < size:
                break
            start += _PREFIX
            frames.append(_frame_untrusted(bytes(buffer[start : start + size])))
            start += size
        if start:
            del buffer[:start]
        return frames


def _frame_untrusted(payload: bytes) -> list[object]:
    try:
        fields = msgpack.unpackb(payload, strict_map_key=False)
    except (ValueError, TypeError, msgpack.exceptions.UnpackException) as error:
        raise DecodeError(f"an executor's frame is not msgpack: {error}") from None
    if not isinstance(fields, list) or not fields or not isinstance(fields[0], int):
        raise DecodeError("an executor's frame is an array that starts with its kind")
    return fields
