"""Changing jobs: cancel, suspend, continue, remove and retry."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final

from swarm.client.errors import Refused
from swarm.client.management.queries import ASK_TIMEOUT_S, Ask, asker, started_jobs, with_work
from swarm.core.errors import SwarmError
from swarm.wire.messages import FAULT

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.management.session import Session
    from swarm.wire.job_part import TaskSpec

CANCEL: Final = "cancel"
SUSPEND: Final = "suspend"
CONTINUE: Final = "continue"


def change_job(ask: Ask, op: str, job: str, task: int | None = None, finish: bool = False) -> dict[str, Any]:
    """Cancel, suspend or continue a job or one task; return the job's row.

    A script is suspended and continued with the jobs that it started; the leader cancels those with it.

    Args:
        ask: asks the mesh.
        op: `CANCEL`, `SUSPEND` or `CONTINUE`.
        job, task: the id or its beginning, and the index of a task or None for all.
        finish: with `SUSPEND`, running tasks may finish.

    Raises:
        SwarmError: there is no such job or task, it cannot be suspended any more, or there is nobody to ask.
    """
    args: dict[str, Any] = {"job": job, "task": task, **({"finish": finish} if op == SUSPEND else {})}
    value = dict(ask(op, args))
    if task is None and op != CANCEL:
        for child in started_jobs(with_work(ask, value)):
            with contextlib.suppress(SwarmError):  # it has ended
                ask(op, {**args, "job": child})
    return with_work(ask, value)


def report_fault(opened: Session, job: bytes, text: str) -> None:
    """Have a job that is done listed as failed, since only a client can check what its tasks did together."""
    with contextlib.suppress(SwarmError, TimeoutError):  # whoever saves its files finds the fault again
        opened.call(FAULT, {"job": job, FAULT: text}, ASK_TIMEOUT_S)


def remove_jobs(
    opened: Session, identities: Iterable[str], on_refusal: Callable[[Refused], None]
) -> list[str]:
    """Delete results, logs and cached files of ended jobs, a script's with its tasks'; return their ids.

    Raises:
        SwarmError: there is nobody to ask.
    """
    ask = asker(opened)
    removed: list[str] = []
    for identity in identities:
        try:
            removed.append(ask("remove", {"job": identity})["job"])
        except Refused as error:
            on_refusal(error)
    for row in ask("jobs", {}) if removed else []:
        if row.get("parent") in removed:
            with contextlib.suppress(Refused):  # it has just expired, or has not ended
                ask("remove", {"job": row["job"]})
                opened.caches.remove(row["job"])
    for job in removed:
        opened.caches.remove(job)
    return removed


def retry_job(opened: Session, row: dict[str, Any]) -> tuple[ClientJob, int, bytes]:
    """Return a job that does what an ended one has not done, the ended one's task count, and its script.

    `row` is from `whole_job`. The script is the payload of its task, b"" for other jobs.

    Raises:
        SwarmError: there is no such job, or nothing of it to run again, or nobody to ask.
    """
    from swarm.client.jobs.graphs import new_job
    from swarm.wire.job_part import COMMANDS, STEPS, job_part_untrusted
    from swarm.wire.messages import KIND_SCRIPT
    from swarm.wire.snapshots import PAYLOAD_KEY

    # A leader of 0.10 needs "split".
    question = {"job": row["job"], "split": True, "script": "script" in row and "is_tolerated" in row}
    job: ClientJob | None = None
    while True:
        first = 0 if job is None else job.builder.task_count()
        told = opened.call("again", {**question, "first": first}, ASK_TIMEOUT_S)
        if job is None:
            job = new_job(
                opened,
                str(told["name"]),
                is_session=False,
                on_error=str(told["on_error"]),
                priority=int(told["priority"]),
                more={"retry_of": told["job"], "shift": told.get("shift", 0)},
            )
            inherited = (
                "keep_s",
                "origins",
                "allows_missing",
                "in_order",
                "has_workspace",
                "fan_outs",
                COMMANDS,
                STEPS,
                PAYLOAD_KEY,
            )
            job.meta.update({key: told[key] for key in inherited if told.get(key) is not None})
        part = job_part_untrusted(bytes(told["part"]))
        brought = {
            int(task): opened.fetch_output(told["job"], *source)
            for task, source in zip(told["bring"], told["sources"], strict=True)
        }
        script = next((task.payload for task in part.tasks if task.kind == KIND_SCRIPT), b"")
        if script and row.get("script"):
            job.meta["script"] = row["script"]
        job.builder.add_specs([resuming(opened, told["job"], one) for one in part.tasks], brought)
        if job.builder.task_count() >= int(told["tasks"]) or not part.tasks:
            job.is_complete = True
            return job, int(told.get("total", told["tasks"])), script


def resuming(opened: Session, job: bytes, spec: TaskSpec) -> TaskSpec:
    """Return a task of an ended job; a script with its last checkpoint, unless that breaks a signature."""
    from swarm.core.ids import short
    from swarm.wire.codec import pack, unpack_untrusted
    from swarm.wire.job_part import TaskSpec
    from swarm.wire.messages import KIND_SCRIPT

    order: Any = unpack_untrusted(spec.payload) if spec.kind == KIND_SCRIPT and not spec.signature else {}
    if "checkpoint" not in order or not (saved := opened.caches.last_checkpoint(short(job))):
        return spec
    work = (spec.kind, spec.name, spec.function, pack({**order, "resume": saved}), spec.inputs)
    return TaskSpec(*work, spec.output_count, spec.options, spec.is_kept)
