"""From the frames of an executor to the inputs of the execution core."""

from __future__ import annotations

from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE
from swarm.exec.worker.core import ExecCore
from swarm.wire.codec import Body
from swarm.wire.executor_frames import (
    BESIDE,
    CHECKPOINT,
    CLAIM,
    CPU_SHARE,
    DECLINED,
    DONE,
    EVIDENCE,
    FAILED,
    LEFT,
    OUTPUT,
    RECALLED,
    SEEK,
    SNAPSHOT,
    STARTED,
    STOPPED,
    WITHDRAWN,
)
from swarm.wire.facts import failure_untrusted, outputs_untrusted
from swarm.wire.messages import ERROR_NODE


def take_executor_frame(core: ExecCore, executor: int, fields: list[object], now: float) -> None:
    """Give one frame of an executor to the core.

    Raises:
        DecodeError: this is no frame of an executor; nothing was changed.
    """
    body = Body(fields)
    kind = body.take_int()
    if kind == RECALLED:
        handles = body.take_ints()
        core.on_tasks_recalled(executor, handles, now)
        return
    handle = body.take_int()
    if kind == DONE:
        outputs = outputs_untrusted(body.take_list())
        core.on_task_done(executor, handle, outputs, body.take_number(), now)
    elif kind in (FAILED, STOPPED):
        failure = failure_untrusted(body.take_list())
        # Who could not run a task may lack what an earlier one deleted: a fresh executor takes over.
        stops = kind == STOPPED or failure.kind == ERROR_NODE
        core.on_task_failed(executor, handle, failure, body.take_number(), now, stops)
    elif kind == EVIDENCE:
        core.on_task_evidence(executor, handle, body.take_bytes())
    elif kind == BESIDE:
        refusal = core.beside.take(executor, handle, body.has_more() and body.take_bool())
        is_optional = body.has_more() and body.take_bool()
        if refusal is not None and not is_optional:
            core.on_task_failed(executor, handle, refusal, 0.0, now, True)
        core.is_dirty = core.may_report = True
    else:
        _take_news(core, executor, kind, handle, body, now)


def _take_news(core: ExecCore, executor: int, kind: int, handle: int, body: Body, now: float) -> None:
    if kind == CPU_SHARE:
        core.on_cpu_share(executor, handle, body.take_number(), body.take_number(), now)
    elif kind == STARTED:
        core.on_executor_started(executor, now)
    elif kind == WITHDRAWN:
        core.on_task_withdrawn(executor, handle, now)
    elif kind == CHECKPOINT:
        core.on_task_checkpoint(executor, handle, body.take_bytes(), body.take_index(), now)
    elif kind == SNAPSHOT:
        core.on_segments(body.take_id(JOB_ID_SIZE), outputs_untrusted(body.take_list()), now)
        core.on_task_snapshot(executor, handle, body.take_bytes(), body.take_bool(), now)
    elif kind == SEEK:
        core.on_task_seek(executor, handle, body.take_int())
    elif kind == CLAIM:
        name = body.take_text()
        core.claims.take(executor, name, body.take_bool())
        core.is_dirty = True
    elif kind == DECLINED:
        core.on_task_declined(executor, handle, now)
    elif kind == LEFT:
        core.retire(executor)
        core.is_dirty = True
    elif kind == OUTPUT:
        stream = body.take_int()
        core.on_task_output(executor, handle, stream, body.take_bytes(), now)
    else:
        raise DecodeError(f"an executor sends no frames of kind {kind}")
